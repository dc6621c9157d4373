package kubeletapi

import (
	"context"
	"errors"
	"net/http"
	"testing"

	ocicgroups "github.com/opencontainers/cgroups"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/stats"
)

func (u fakeStats) Sample(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, stats.Counters, error) {
	out, err := u.Usage(ctx, pods)
	disk := cgroups.Device{Major: 8}
	return out, stats.Counters{
		Node: []procfs.NetDevLine{{Name: "lan0", RxBytes: 9}}, Devices: map[cgroups.Device]string{disk: "/dev/sda"},
		Pods: map[types.UID]stats.PodCounters{"uid-db": {
			Interfaces: []procfs.NetDevLine{{
				Name: "eth0", RxBytes: 1, TxBytes: 2, RxPackets: 3, TxPackets: 4, RxDropped: 5, TxDropped: 6, RxErrors: 7, TxErrors: 8,
			}},
			Containers: map[string]cgroups.Stats{"app": {
				Throttling: ocicgroups.ThrottlingData{Periods: 40, ThrottledPeriods: 30, ThrottledTime: 25e8}, CacheBytes: 11, SwapBytes: 12,
				Disks: map[cgroups.Device]cgroups.DiskStats{disk: {Reads: 13, Writes: 14, ReadBytes: 15, WrittenBytes: 16}},
			}},
		}},
	}, err
}

// statsWithoutRates fails a test that waits for CPU rates.
type statsWithoutRates struct {
	fakeStats

	t *testing.T
}

func (s statsWithoutRates) Usage(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	s.t.Error("the request has waited for CPU rates")
	return s.fakeStats.Usage(ctx, pods)
}

func TestMetricsDoNotWaitForRates(t *testing.T) {
	get := newAuthorizedClient(t, func(o *Options) { o.Stats = statsWithoutRates{t: t} })
	for _, path := range []string{"/metrics/resource", "/metrics/cadvisor"} {
		_, body := get(path)
		require.Contains(t, body, "container_cpu_usage_seconds_total")
	}
}

func TestCadvisorCounters(t *testing.T) {
	_, body := newAuthorizedClient(t, func(*Options) {})("/metrics/cadvisor")
	const (
		rest    = `id="/kubepods/poduid-db/c-db",image="busybox",name="c-db",namespace="shop",pod="db-edge"} `
		app     = `{container="app",` + rest
		disk    = `{container="app",device="/dev/sda",` + rest
		network = `{container="",id="/kubepods/poduid-db",image="",interface="eth0",name="",namespace="shop",pod="db-edge"} `
	)
	for _, line := range []string{
		"cpu_cfs_periods_total" + app + "40", "cpu_cfs_throttled_periods_total" + app + "30", "cpu_cfs_throttled_seconds_total" + app + "2.5",
		"memory_cache" + app + "11", "memory_swap" + app + "12",
		"fs_reads_total" + disk + "13", "fs_writes_total" + disk + "14", "fs_reads_bytes_total" + disk + "15", "fs_writes_bytes_total" + disk + "16",
		"network_receive_bytes_total" + network + "1", "network_transmit_bytes_total" + network + "2",
		"network_receive_packets_total" + network + "3", "network_transmit_packets_total" + network + "4",
		"network_receive_packets_dropped_total" + network + "5", "network_transmit_packets_dropped_total" + network + "6",
		"network_receive_errors_total" + network + "7", "network_transmit_errors_total" + network + "8",
		`network_receive_bytes_total{container="",id="/",image="",interface="lan0",name="",namespace="",pod=""} 9`,
	} {
		require.Contains(t, body, "\ncontainer_"+line+" 1000000\n")
	}
}

func TestSLIs(t *testing.T) {
	var failure error
	h := sliHandler(func() error { return failure })
	_, body := doRequest(t, h, "", http.MethodGet, "/metrics/slis")
	require.Contains(t, body, `kubernetes_healthcheck{name="syncloop",type="healthz"} 1`)
	failure = errors.New("stuck")
	_, body = doRequest(t, h, "", http.MethodGet, "/metrics/slis")
	require.Contains(t, body, `kubernetes_healthcheck{name="syncloop",type="healthz"} 0`)
	require.Contains(t, body, `kubernetes_healthchecks_total{name="syncloop",status="error",type="healthz"} 1`)
	require.Contains(t, body, `kubernetes_healthchecks_total{name="ping",status="success",type="healthz"} 2`)
}
