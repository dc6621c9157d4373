package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// TestProbes follows all three probes from a container's start to its restart.
func TestProbes(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(probedPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].LivenessProbe.TerminationGracePeriodSeconds = new(int64(7)) }))
		s.touch("a", "main", "/alive", "/ready")
		s.advance(20 * time.Second)
		require.False(s, s.ready("a"), "the startup probe has not passed")
		require.Equal(s, 62, s.execs("a", "/up"), "five regular runs, and their repetitions")
		require.Zero(s, s.execs("a", "/ready")+s.execs("a", "/alive"))
		require.Equal(s, 5, s.eventCounts("a")["Unhealthy"])

		s.touch("a", "main", "/up")
		s.advance(5 * time.Second)
		require.True(s, s.ready("a"), "readiness is probed as soon as the startup probe passes")
		s.remove("a", "main", "/ready")
		s.advance(10 * time.Second)
		require.True(s, s.ready("a"), "two failures are below the threshold")
		s.advance(5 * time.Second)
		require.False(s, s.ready("a"))
		require.Equal(s, 64, s.execs("a", "/up"), "the early pass and its confirmation")
		s.touch("a", "main", "/ready")
		s.advance(5 * time.Second)
		require.True(s, s.ready("a"))

		before := s.containerID("a", "main")
		s.remove("a", "main", "/alive")
		s.advance(16 * time.Second)
		require.NotEqual(s, before, s.containerID("a", "main"))
		require.Equal(s, []int64{7}, s.stopTimeouts("a"))
		require.Contains(s, s.events("a"), "Killing Container main failed liveness probe, will be restarted")
		require.Contains(s, s.events("a"), `Unhealthy Liveness probe failed: cat: can't open '/alive': No such file or directory`+"\n")
		st := s.getPod("a").Status.ContainerStatuses[0]
		require.EqualValues(s, 1, st.RestartCount)
		require.False(s, *st.Started, "a restarted container must pass the startup probe again")
		require.False(s, st.Ready)

		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.a.Pods(s.Context()).Items)
		require.Zero(s, s.a.components.Prober.Len())
	})
}

// A restarted agent reports the stored probe results immediately and does not repeat startup probes. It still detects
// failures that began while it was down (INV-10).
func TestProbesAcrossRestarts(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		pods := []*corev1.Pod{probedPod("healthy"), probedPod("unready"), probedPod("starting")}
		s.send("file", pods...)
		for _, name := range []string{"healthy", "unready"} {
			s.touch(name, "main", "/up", "/alive")
		}
		s.touch("healthy", "main", "/ready")
		s.touch("starting", "main", "/alive", "/ready")
		s.advance(30 * time.Second)
		ids := map[string]string{}
		for _, p := range pods {
			ids[p.Name] = s.containerID(p.Name, "main")
		}
		checkStatus := func() {
			require.True(s, s.ready("healthy"))
			require.False(s, s.ready("unready"), "readiness never flaps")
			require.False(s, s.ready("starting"))
			require.True(s, *s.getPod("healthy").Status.ContainerStatuses[0].Started)
			require.False(s, *s.getPod("starting").Status.ContainerStatuses[0].Started)
		}
		checkStatus()
		for range 3 {
			startupProbes := s.execs("healthy", "/up")
			s.stop()
			time.Sleep(time.Minute)
			s.start()
			for range 200 {
				checkStatus()
				s.advance(50 * time.Millisecond)
			}
			s.send("file", pods...)
			checkStatus()
			require.Equal(s, startupProbes, s.execs("healthy", "/up"))
			require.Equal(s, ids["healthy"], s.containerID("healthy", "main"))
			require.Zero(s, s.getPod("healthy").Status.ContainerStatuses[0].RestartCount)
		}
		s.stop()
		s.start()
		s.remove("healthy", "main", "/alive")
		s.advance(21 * time.Second)
		require.NotEqual(s, ids["healthy"], s.containerID("healthy", "main"), "liveness is still probed")
	})
}

// A runtime outage is not a probe failure, even if it affects only exec calls.
func TestProbesWithoutRuntime(t *testing.T) {
	needs.Long(t)
	for _, mode := range []fakecri.Mode{fakecri.FailBefore, fakecri.HangBefore} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			s.send("file", probedPod("a"))
			s.touch("a", "main", "/up", "/alive", "/ready")
			s.advance(10 * time.Second)
			require.True(s, s.ready("a"))
			id := s.containerID("a", "main")
			eventCount := s.eventCounts("a")["Unhealthy"]
			s.cri.Inject(fakecri.Fault{Times: -1, Mode: mode})
			for range 60 {
				s.advance(10 * time.Second)
				require.True(s, s.ready("a"))
			}
			s.cri.ClearFaults()
			s.advance(3 * time.Minute)
			require.Equal(s, id, s.containerID("a", "main"))
			require.Equal(s, eventCount, s.eventCounts("a")["Unhealthy"])
			s.remove("a", "main", "/ready")
			s.advance(time.Minute)
			require.False(s, s.ready("a"), "the probes run again")
		})
	}
}

// A hung exec probe is killed and counts as a failure, and its processes never accumulate.
func TestStuckProbe(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) {
			stuck := fileProbe("")
			stuck.Exec.Command = []string{"sleep", "100000"}
			stuck.TimeoutSeconds, stuck.PeriodSeconds = 3, 1
			p.Spec.Containers[0].ReadinessProbe = stuck
		}))
		s.advance(10 * time.Minute)
		require.False(s, s.ready("a"))
		var last time.Time
		calls := s.calls("ExecSync", "a")
		require.InDelta(s, 150, len(calls), 5)
		for _, c := range calls[:len(calls)-1] {
			require.False(s, c.Began.Before(last))
			require.Equal(s, codes.DeadlineExceeded, status.Code(c.Err))
			last = c.Ended
		}
		require.Contains(s, s.events("a"), `Unhealthy Readiness probe failed: command timed out: "sleep 100000" timed out after 3s`)
		timeoutSeries := `nodelet_probe_timeouts_total{container="main",namespace="shop",pod="a",pod_uid="` + string(s.uid("a")) + `",probe_type="Readiness"}`
		require.InDelta(s, len(calls), s.scrapeHandler(s.a.ProbeMetrics())[timeoutSeries], 1)
	})
}

// Later containers wait for a sidecar's startup probe. A sidecar that fails it is restarted regardless of the pod's
// restart policy.
func TestSidecarStartup(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) {
			always := corev1.ContainerRestartPolicyAlways
			side := corev1.Container{Name: "side", Image: "side:1", RestartPolicy: &always, StartupProbe: fileProbe("/up"), ReadinessProbe: fileProbe("/ready")}
			p.Spec.RestartPolicy = corev1.RestartPolicyNever
			p.Spec.InitContainers = []corev1.Container{side}
		}))
		s.advance(16 * time.Second)
		require.Equal(s, []string{"a side"}, s.running())
		s.advance(time.Second)
		require.EqualValues(s, 1, s.getPod("a").Status.InitContainerStatuses[0].RestartCount)
		s.touch("a", "side", "/up")
		s.advance(6 * time.Second)
		require.Equal(s, []string{"a main", "a side"}, s.running())
		require.False(s, s.ready("a"), "a sidecar's readiness counts")
		s.touch("a", "side", "/ready")
		s.advance(6 * time.Second)
		require.True(s, s.ready("a"))
	})
}

// A container that keeps failing its probe is restarted with back-off.
func TestProbeLoop(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].LivenessProbe = fileProbe("/never") }))
		s.advance(10 * time.Minute)
		starts := s.calls("StartContainer", "a")
		var waits []int
		for i := range starts[1:6] {
			waits = append(waits, int((starts[i+1].Began.Sub(starts[i].Began) - 15*time.Second).Round(time.Second).Seconds()))
		}
		require.Equal(s, []int{0, 10, 20, 40, 80}, waits)
	})
}
