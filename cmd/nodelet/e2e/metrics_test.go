package e2e

import (
	"context"
	"io"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const crasher = `
apiVersion: v1
kind: Pod
metadata: {name: crasher}
spec:
  terminationGracePeriodSeconds: 2
  volumes: [{name: out, hostPath: {path: OUT}}]
  initContainers:
  - name: prepare
    image: nodelet.local/busybox:1
    command: [sh, -c, "sleep 1"]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo main >> /out/crasher; [ $(wc -l < /out/crasher) -gt 1 ] || exit 3; trap 'exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// metricValue returns the value of a series, zero when there is none.
func (n *node) metricValue(series string) float64 {
	n.t.Helper()
	return n.metricValueAt("/metrics", series)
}

// metricValueAt is metricValue for any path that serves metrics.
func (n *node) metricValueAt(path, series string) float64 {
	n.t.Helper()
	body, err := n.client.open(context.Background(), path)
	require.NoError(n.t, err)
	text, err := io.ReadAll(body)
	require.NoError(n.t, err)
	require.NoError(n.t, body.Close())
	m := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (.*)$`).FindSubmatch(text)
	if m == nil {
		return 0
	}
	value, err := strconv.ParseFloat(string(m[1]), 64)
	require.NoError(n.t, err)
	return value
}

// TestRealMetrics checks the metrics of a pod that starts, crashes, restarts and is deleted.
func TestRealMetrics(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("crasher", crasher)
		n.awaitOutputLines("crasher", "main", "main")
		n.awaitReady("crasher")
		for _, c := range []struct {
			series string
			want   float64
		}{
			{"kubelet_running_pods", 1},
			{`kubelet_running_containers{container_state="running"}`, 1},
			{"kubelet_started_pods_total", 1},
			{`kubelet_started_containers_total{container_type="container"}`, 2},
			{`kubelet_started_containers_total{container_type="init_container"}`, 1},
			{`kubelet_terminated_containers_total{container_type="container",exit_code="3"}`, 1},
			{"kubelet_pod_start_duration_seconds_count", 1},
			{`kubelet_runtime_operations_total{operation_type="run_podsandbox"}`, 1},
			{`kubelet_runtime_operations_total{operation_type="start_container"}`, 3},
			{`kubelet_runtime_operations_errors_total{operation_type="start_container"}`, 0},
			{`nodelet_events_total{reason="Started",type="Normal"}`, 3},
		} {
			require.InDelta(t, c.want, n.metricValue(c.series), 0, c.series)
		}
		n.remove("crasher")
		n.awaitGone("crasher")
		require.Zero(t, n.metricValue("kubelet_running_pods"))
		require.Zero(t, n.metricValue(`kubelet_active_pods{static="true"}`))
		require.Zero(t, n.metricValue(`kubelet_running_containers{container_state="exited"}`))
		require.InDelta(t, 1, n.metricValue(`kubelet_terminated_containers_total{container_type="container",exit_code="0"}`), 0)
		require.NotZero(t, n.metricValue(`kubelet_runtime_operations_total{operation_type="stop_podsandbox"}`))
		require.NotZero(t, n.metricValue(`kubelet_runtime_operations_total{operation_type="remove_podsandbox"}`))
		require.NotZero(t, n.metricValue("process_start_time_seconds"))
	})
}
