package enforcer

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
)

func TestAddressBelongsToThePodSeenLast(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	named := func(name string) *corev1.Pod {
		return &corev1.Pod{Name: name, UID: types.UID(name)}
	}
	observed := func(name string, second int64, sandboxes ...pod.Sandbox) *podsync.Report {
		r := &podsync.Report{Pod: named(name), Status: &corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.9.0.9"}}}}
		r.Observed.TakenAt, r.Observed.Sandboxes, r.Record.Sandbox.Stopped = at(second), sandboxes, []string{"stopped"}
		return r
	}
	ready := pod.Sandbox{Ready: true, IPs: []string{"10.9.0.2"}}
	stored := &podsync.Report{Pod: named("stored"), Status: &corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.9.0.2"}}}}
	start := map[types.UID]sighting{"new": {pod: named("new"), ips: ready.IPs, at: at(2)}}
	died := func(container pod.Container, hostNetwork bool) *podsync.Report {
		r := observed("dead", 5, pod.Sandbox{})
		r.Pod.Spec.HostNetwork, r.Record.Sandbox.IPs, r.Observed.Containers = hostNetwork, ready.IPs, []pod.Container{container}
		return r
	}
	running, exited := pod.Container{State: pod.StateRunning}, pod.Container{State: pod.StateExited}
	for name, tt := range map[string]struct {
		reports []*podsync.Report
		starts  map[types.UID]sighting
		want    string
	}{
		"the runtime is down":        {[]*podsync.Report{stored}, nil, "stored 10.9.0.2"},
		"a start after a reboot":     {[]*podsync.Report{stored}, start, "new 10.9.0.2"},
		"a start before any report":  {[]*podsync.Report{observed("old", 1, ready), observed("new", 1)}, start, "new 10.9.0.2"},
		"an outdated report":         {[]*podsync.Report{observed("new", 3, ready), observed("old", 1, ready)}, nil, "new 10.9.0.2"},
		"a stop after the start":     {[]*podsync.Report{observed("new", 3, pod.Sandbox{ID: "stopped", IPs: ready.IPs})}, start, ""},
		"a dead sandbox has network": {[]*podsync.Report{observed("old", 1, pod.Sandbox{IPs: ready.IPs})}, nil, "old 10.9.0.2"},
		"containers outlive it":      {[]*podsync.Report{died(running, false)}, nil, "dead 10.9.0.2"},
		"its address was reused":     {[]*podsync.Report{died(exited, false), observed("new", 3, ready)}, nil, "new 10.9.0.2"},
		"it had the node's address":  {[]*podsync.Report{died(running, true)}, nil, ""},
	} {
		var got []string
		for _, e := range endpointsOf(tt.reports, tt.starts) {
			got = append(got, e.Pod.Name, e.Address.String())
		}
		require.Equal(t, tt.want, strings.Join(got, " "), name)
	}
}

// recordingFilter is the table that an earlier agent has left.
type recordingFilter struct {
	Filter
	applied chan []policies.Endpoint
}

func (recordingFilter) Exists() bool                  { return true }
func (recordingFilter) Watch(context.Context, func()) {}

func (f recordingFilter) Apply(_ context.Context, _ policies.Rules, endpoints []policies.Endpoint, _ netip.Addr) error {
	f.applied <- endpoints
	return nil
}

// An agent that is killed just after the start of a pod has not stored its address.
func TestRulesStayUntilAdoptedPodsAreInspected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pods, filter := cache.New(), recordingFilter{applied: make(chan []policies.Endpoint, 10)}
		report := podsync.Report{Pod: &corev1.Pod{UID: "db"}}
		report.Record.Status = &corev1.PodStatus{}
		pods.Put(report)
		e := New(Options{
			Config: config.NewCurrent(config.Default()), Pods: pods, Filter: filter,
			DNSAddress: func() netip.Addr { return netip.Addr{} }, DNSChanged: func() <-chan struct{} { return nil },
			WithConfiguredLabels: maps.Clone[map[string]map[string]string],
			PodsBypassHost:       func(context.Context) (bool, error) { return false, nil },
		})
		e.Set(policies.Set{Policies: []policies.Policy{{Key: types.NamespacedName{Namespace: "other"}}}})
		go func() { _ = e.Run(t.Context()) }()
		time.Sleep(adoptionTimeout / 2)
		require.Empty(t, filter.applied)

		report.Observed.TakenAt, report.Observed.Sandboxes = time.Now(), []pod.Sandbox{{Ready: true, IPs: []string{"10.9.0.2"}}}
		pods.Put(report)
		require.Len(t, <-filter.applied, 1)
	})
}

func TestOnlyOurOwnLoadingResetsTheGlobalSwitches(t *testing.T) {
	bin, settings := t.TempDir(), filepath.Join(t.TempDir(), "bridge")+"/"
	t.Setenv("PATH", bin)
	require.ErrorContains(t, canLoadBridgeFilter(t.Context(), settings), "br_netfilter cannot be loaded")
	require.ErrorContains(t, loadBridgeFilter(t.Context(), settings), "br_netfilter cannot be loaded")

	script := fmt.Sprintf("#!/bin/sh\n[ $1 = br_netfilter ] || exit 0\n/bin/mkdir %s; for t in ip ip6 arp; do printf 1 > %[1]sbridge-nf-call-${t}tables; done\n", settings)
	require.NoError(t, os.WriteFile(filepath.Join(bin, "modprobe"), []byte(script), 0o700))
	require.NoError(t, canLoadBridgeFilter(t.Context(), settings))
	require.NoDirExists(t, settings)
	switches := func() string {
		var values []byte
		for _, table := range []string{"iptables", "ip6tables", "arptables"} {
			value, err := os.ReadFile(settings + "bridge-nf-call-" + table)
			require.NoError(t, err)
			values = append(values, value...)
		}
		return string(values)
	}
	require.NoError(t, loadBridgeFilter(t.Context(), settings))
	require.Equal(t, "000", switches())

	require.NoError(t, os.WriteFile(settings+"bridge-nf-call-iptables", []byte("1"), 0o600)) // as Docker does
	require.NoError(t, loadBridgeFilter(t.Context(), settings))
	require.Equal(t, "100", switches())
}
