package metrics_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

func requireLines(t *testing.T, m *metrics.Metrics, lines ...string) {
	t.Helper()
	_, body := scrape(t, m, "")
	for _, line := range lines {
		require.Contains(t, body, "\n"+line+"\n")
	}
}

func TestCertificateSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := metrics.New(metrics.Options{})
		end := time.Now().Add(time.Hour)
		m.WatchCertificate(metrics.CertificateClient, func() time.Time { return end })
		requireLines(t, m, "kubelet_certificate_manager_client_ttl_seconds 3600", "kubelet_certificate_manager_client_expiration_renew_errors 0")
		require.NotContains(t, families(t, m), "kubelet_certificate_manager_server_ttl_seconds")

		m.WatchCertificate(metrics.CertificateServer, func() time.Time { return time.Time{} })
		m.CertificateRenewalFailed(metrics.CertificateServer)
		time.Sleep(61 * time.Minute)
		requireLines(t, m, "kubelet_certificate_manager_client_ttl_seconds -60", "kubelet_certificate_manager_server_ttl_seconds +Inf",
			"kubelet_certificate_manager_client_expiration_renew_errors 0", "kubelet_server_expiration_renew_errors 1")

		m.WatchCertificate(metrics.CertificateClient, func() time.Time { return end.Add(time.Hour) })
		requireLines(t, m, "kubelet_certificate_manager_client_ttl_seconds 3540")
	})
}

func TestClusterSeries(t *testing.T) {
	m := metrics.New(metrics.Options{})
	m.Request("api:6443", "GET", 200, time.Second)
	m.Request("api:6443", "GET", 0, time.Second)
	m.CgroupOperation("create", time.Second)
	m.StorageOperation(metrics.VolumeMount, time.Second, true)
	m.WatchVersion(func() string { return "v1.34.3+nodelet-1.2.3" })
	m.WatchClaims(func() []metrics.Claim {
		return []metrics.Claim{{Namespace: "shop", Name: "data", CapacityBytes: 100, AvailableBytes: 60, UsedBytes: 35, Inodes: 10, InodesFree: 7}}
	})
	const claim = `{namespace="shop",persistentvolumeclaim="data"} `
	requireLines(t, m,
		`rest_client_requests_total{code="200",host="api:6443",method="GET"} 1`,
		`rest_client_requests_total{code="<error>",host="api:6443",method="GET"} 1`,
		`rest_client_request_duration_seconds_sum{host="api:6443",verb="GET"} 2`,
		`kubelet_cgroup_manager_duration_seconds_count{operation_type="create"} 1`,
		`storage_operation_duration_seconds_count{operation_name="volume_mount",status="fail-unknown",volume_plugin="all"} 1`,
		"kubelet_volume_stats_capacity_bytes"+claim+"100", "kubelet_volume_stats_available_bytes"+claim+"60",
		"kubelet_volume_stats_used_bytes"+claim+"35", "kubelet_volume_stats_inodes"+claim+"10",
		"kubelet_volume_stats_inodes_free"+claim+"7", "kubelet_volume_stats_inodes_used"+claim+"3")
	_, body := scrape(t, m, "")
	require.Regexp(t, `kubernetes_build_info\{.*git_version="v1.34.3\+nodelet-1.2.3",.*major="1",minor="34",.*\} 1`, body)
}

func TestClusterPodsAreNotStatic(t *testing.T) {
	m := metrics.New(metrics.Options{})
	m.Watch(func() metrics.State {
		return metrics.State{
			Desired: 7, Active: 5, Cluster: &metrics.ClusterPods{Desired: 4, Active: 3},
			WorkingPods: map[metrics.WorkingPodLabels]int{{Lifecycle: "sync", Config: "desired", Cluster: true}: 3},
			Volumes:     map[string]metrics.Volumes{"kubernetes.io/secret": {Desired: 2, Actual: 1}},
		}
	})
	requireLines(t, m, `kubelet_desired_pods{static=""} 4`, `kubelet_desired_pods{static="true"} 3`,
		`kubelet_active_pods{static=""} 3`, `kubelet_active_pods{static="true"} 2`,
		`kubelet_working_pods{config="desired",lifecycle="sync",static=""} 3`, `kubelet_working_pods{config="desired",lifecycle="sync",static="true"} 0`,
		`volume_manager_total_volumes{plugin_name="kubernetes.io/secret",state="actual_state_of_world"} 1`)
}
