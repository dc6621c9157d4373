package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// samples returns the named subset of all.
func samples(all map[string]float64, names ...string) map[string]float64 {
	out := map[string]float64{}
	for _, name := range names {
		out[name] = all[name]
	}
	return out
}

// A pod with an init container and a slow pull starts, crashes once, is updated to an image that cannot start, and is
// deleted.
func TestPodLifecycleMetrics(t *testing.T) {
	images := []fakecri.Image{{Ref: "app:1", PullLatency: 40 * time.Second, Size: 600 << 20}, {Ref: "init:1", Present: true}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		web := editedPod(newPod("web"), func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{{Name: "prepare", Image: "init:1", Command: []string{"sh", "-c", "sleep 70"}}}
		})
		s.send("file", web)
		s.advance(5 * time.Second)
		early := s.scrape()
		require.Equal(s, map[string]float64{
			"kubelet_running_pods": 1, `kubelet_desired_pods{static="true"}`: 1, `kubelet_active_pods{static="true"}`: 1,
			`kubelet_working_pods{config="desired",lifecycle="sync",static="true"}`: 1,
			`nodelet_pod_waits{reason="PodInitializing"}`:                           early[`nodelet_pod_waits{reason="PodInitializing"}`],
			"kubelet_pod_start_duration_seconds_count":                              0, `nodelet_source_pods{source="file"}`: 1,
		}, samples(early, "kubelet_running_pods", `kubelet_desired_pods{static="true"}`, `kubelet_active_pods{static="true"}`,
			`kubelet_working_pods{config="desired",lifecycle="sync",static="true"}`, `nodelet_pod_waits{reason="PodInitializing"}`,
			"kubelet_pod_start_duration_seconds_count", `nodelet_source_pods{source="file"}`))
		require.NotZero(s, early[`nodelet_pod_waits{reason="PodInitializing"}`])

		s.advance(2 * time.Minute)
		afterStart := s.scrape()
		require.InDelta(s, 1, afterStart["kubelet_pod_start_duration_seconds_count"], 0)
		require.Greater(s, afterStart["kubelet_pod_start_duration_seconds_sum"], 70.0)
		require.InDelta(s, 1, afterStart["kubelet_pod_start_sli_duration_seconds_count"], 0)
		require.Less(s, afterStart["kubelet_pod_start_sli_duration_seconds_sum"], 5.0, "the SLI excludes the pull and the init container, which overlap")
		require.InDelta(s, 2, afterStart[`kubelet_image_pull_duration_seconds_count{image_size_in_bytes="500MB-1GB"}`], 0, "early, and for the start")
		require.InDelta(s, 80, afterStart[`kubelet_image_pull_duration_seconds_sum{image_size_in_bytes="500MB-1GB"}`], 0)
		require.NotZero(s, afterStart[`kubelet_pod_worker_duration_seconds_count{operation_type="create"}`])
		require.Zero(s, afterStart[`kubelet_pod_worker_duration_seconds_count{operation_type="sync"}`])

		require.NoError(s, s.cri.ExitNamed(containerKey(s, "web", "main"), 3, ""))
		s.advance(30 * time.Second)
		s.cri.Inject(fakecri.Fault{RPC: "CreateContainer", Times: 1})
		require.NoError(s, s.cri.ExitNamed(containerKey(s, "web", "main"), 3, ""))
		s.advance(time.Minute)
		s.send("file")
		s.advance(time.Minute)
		last := s.scrape()
		require.Equal(s, map[string]float64{
			"kubelet_started_pods_total":                                                                      1,
			"kubelet_started_pods_errors_total":                                                               0,
			`kubelet_started_containers_total{container_type="init_container"}`:                               1,
			`kubelet_started_containers_total{container_type="container"}`:                                    4,
			`kubelet_terminated_containers_total{container_type="init_container",exit_code="0"}`:              1,
			`kubelet_terminated_containers_total{container_type="container",exit_code="3"}`:                   2,
			`kubelet_started_containers_errors_total{code="CreateContainerError",container_type="container"}`: 1,
			`kubelet_runtime_operations_total{operation_type="run_podsandbox"}`:                               1,
			`kubelet_runtime_operations_total{operation_type="pull_image"}`:                                   2,
			`kubelet_runtime_operations_errors_total{operation_type="create_container"}`:                      1,
			"kubelet_running_pods": 0, `kubelet_active_pods{static="true"}`: 0, `kubelet_desired_pods{static="true"}`: 0,
			`kubelet_running_containers{container_state="running"}`: 0,
			`nodelet_events_total{reason="Started",type="Normal"}`:  4,
		}, samples(last, "kubelet_started_pods_total", "kubelet_started_pods_errors_total",
			`kubelet_started_containers_total{container_type="init_container"}`, `kubelet_started_containers_total{container_type="container"}`,
			`kubelet_terminated_containers_total{container_type="init_container",exit_code="0"}`,
			`kubelet_terminated_containers_total{container_type="container",exit_code="3"}`,
			`kubelet_started_containers_errors_total{code="CreateContainerError",container_type="container"}`,
			`kubelet_runtime_operations_total{operation_type="run_podsandbox"}`, `kubelet_runtime_operations_total{operation_type="pull_image"}`,
			`kubelet_runtime_operations_errors_total{operation_type="create_container"}`,
			"kubelet_running_pods", `kubelet_active_pods{static="true"}`, `kubelet_desired_pods{static="true"}`,
			`kubelet_running_containers{container_state="running"}`, `nodelet_events_total{reason="Started",type="Normal"}`))
		require.NotZero(s, last[`kubelet_pod_worker_duration_seconds_count{operation_type="sync"}`])
		require.NotZero(s, last[`kubelet_pod_worker_duration_seconds_count{operation_type="kill"}`])
		require.NotZero(s, last["nodelet_state_write_duration_seconds_count"])
		require.NotZero(s, last["kubelet_pleg_relist_duration_seconds_count"])
		require.NotZero(s, last["kubelet_pleg_last_seen_seconds"])
	})
}

// An adopted pod does not count as a pod start.
func TestAdoptedPodMetrics(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("web"))
		s.advance(10 * time.Second)
		require.InDelta(s, 1, s.scrape()["kubelet_pod_start_sli_duration_seconds_count"], 0)
		s.restart()
		s.send("file", newPod("web"))
		s.advance(time.Minute)
		all := s.scrape()
		require.Zero(s, all["kubelet_pod_start_duration_seconds_count"])
		require.Zero(s, all["kubelet_pod_start_sli_duration_seconds_count"])
		require.Zero(s, all["kubelet_started_pods_total"])
		require.InDelta(s, 1, all["kubelet_running_pods"], 0)
		require.InDelta(s, 1, all[`kubelet_running_containers{container_state="running"}`], 0)
	})
}

// The metrics distinguish pods that wait for resources from terminating pods.
func TestPendingPodMetrics(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(maxPods(1))
		slow := editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 9999"} })
		s.send("file", slow, newPod("b"))
		all := s.scrape()
		require.InDelta(s, 2, all[`kubelet_desired_pods{static="true"}`], 0)
		require.InDelta(s, 1, all[`kubelet_active_pods{static="true"}`], 0)
		require.InDelta(s, 1, all[`nodelet_pod_waits{reason="OutOfpods"}`], 0)
		s.send("file", newPod("b"))
		all = s.scrape()
		require.InDelta(s, 1, all[`kubelet_working_pods{config="orphan",lifecycle="terminating",static="true"}`], 0)
	})
}

// Probes are counted by result, with the kubelet's labels. The series of deleted and replaced pods are removed.
func TestProbeMetrics(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", probedPod("a"), probedPod("b"))
		s.advance(9 * time.Second)
		s.touch("a", "main", "/up", "/alive")
		s.advance(11 * time.Second)
		series := func(name, kind, result string) string {
			return `prober_probe_total{container="main",namespace="shop",pod="` + name + `",pod_uid="` + string(s.uid(name)) +
				`",probe_type="` + kind + `",result="` + result + `"}`
		}
		all := s.scrapeHandler(s.a.ProbeMetrics())
		require.InDelta(s, 2, all[series("a", "Startup", "failed")], 0, "the repetitions are not counted")
		require.InDelta(s, 1, all[series("a", "Startup", "successful")], 0)
		require.InDelta(s, s.execs("a", "/alive"), all[series("a", "Liveness", "successful")], 0)
		require.InDelta(s, 3, all[series("a", "Readiness", "failed")], 0)
		require.NotZero(s, all[series("b", "Startup", "failed")])
		require.InDelta(s, 3, all[`prober_probe_duration_seconds_count{container="main",namespace="shop",pod="a",probe_type="Startup"}`], 0)

		oldSeries := series("a", "Startup", "failed")
		s.send("file", editedPod(probedPod("a"), func(p *corev1.Pod) { p.Spec.HostNetwork = true }))
		s.advance(time.Minute)
		all = s.scrapeHandler(s.a.ProbeMetrics())
		require.NotContains(s, all, oldSeries)
		require.InDelta(s, all[series("a", "Startup", "failed")],
			all[`prober_probe_duration_seconds_count{container="main",namespace="shop",pod="a",probe_type="Startup"}`], 0, "only the current instance is counted")
		require.NotZero(s, all[series("a", "Startup", "failed")])
		for name := range all {
			require.NotContains(s, name, `pod="b"`)
		}
		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.scrapeHandler(s.a.ProbeMetrics()))
	})
}
