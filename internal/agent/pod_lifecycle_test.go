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

// A crash loop has exact back-off delays, with no runtime calls in between.
func TestCrashLoop(t *testing.T) {
	for _, flavor := range []fakecri.Flavor{fakecri.Containerd24, fakecri.Containerd16} {
		withAgent(t, fakecri.Options{Flavor: flavor}, fileSource, func(s *testAgent) {
			s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", "sleep 1; exit 3"} }))
			s.advance(20 * time.Minute)
			starts := s.calls("StartContainer", "a")
			var waits []int
			for i := range starts[1:7] {
				waits = append(waits, int((starts[i+1].Began.Sub(starts[i].Began) - time.Second).Round(time.Second).Seconds()))
			}
			// Without events the relist detects the exit, but the delay still counts from the exit time.
			require.InDelta(s, 0, waits[0], 1)
			require.Equal(s, []int{10, 20, 40, 80, 160}, waits[1:], string(flavor))
			require.Equal(s, "CrashLoopBackOff", s.getPod("a").Status.ContainerStatuses[0].State.Waiting.Reason)
			require.EqualValues(s, len(starts)-1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
			require.Equal(s, len(starts), s.eventCounts("a")["Started"])
			require.Equal(s, 1, s.cri.MaxRunning(containerKey(s, "a", "main")))
		})
	}
}

// With runtime events, the first restart does not wait for a relist.
func TestRestartAtOnce(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.advance(30 * time.Second)
		require.NoError(s, s.cri.ExitNamed(containerKey(s, "a", "main"), 1, ""))
		s.advance(100 * time.Millisecond)
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// Lost runtime events can delay a sync, but never prevent it (INV-22).
func TestLostEvents(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.cri.Inject(fakecri.Fault{RPC: "Event", Times: -1})
		s.send("file", newPod("a"))
		require.Equal(s, []string{"a main"}, s.running(), "the worker inspects the pod itself")
		require.NoError(s, s.cri.ExitNamed(containerKey(s, "a", "main"), 1, ""))
		s.advance(time.Minute + time.Second)
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// Deleting a pod cancels its pull.
func TestStopDuringPull(t *testing.T) {
	withAgent(t, fakecri.Options{Latency: map[string]time.Duration{"PullImage": time.Hour}}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		require.Len(s, s.calls("PullImage", ""), 1)
		s.send("file")
		s.advance(time.Second)
		require.Equal(s, codes.Canceled, status.Code(s.calls("PullImage", "")[0].Err))
		require.Empty(s, s.a.Pods(s.Context()).Items)
		require.Empty(s, s.cri.Snapshot().Sandboxes)
	})
}

// An update to an image that cannot be pulled leaves the pod running, and the error is reported.
func TestBadImage(t *testing.T) {
	withAgent(t, fakecri.Options{Images: []fakecri.Image{{Ref: "app:2", PullError: status.Error(codes.NotFound, "no such tag")}}}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.send("file", editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
		s.advance(time.Hour)
		require.Empty(s, s.stopTimeouts("a"))
		require.Equal(s, []string{"a main"}, s.running())
		require.Positive(s, s.eventCounts("a")["Failed"])
		pulls := 0
		for _, c := range s.calls("PullImage", "") {
			if c.Image == "app:2" {
				pulls++
			}
		}
		require.InDelta(s, 16, pulls, 2)
	})
}

// Each CRI call of a pod's lifecycle fails once in each fault mode. The pod still starts and terminates, and no
// container runs twice.
func TestFaultsAtEveryCall(t *testing.T) {
	needs.Long(t)
	modes := []fakecri.Mode{fakecri.FailBefore, fakecri.FailAfter, fakecri.HangBefore, fakecri.HangAfter, fakecri.Late}
	for _, rpc := range []string{
		"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox", "RemoveContainer", "RemovePodSandbox",
		"PullImage", "ListPodSandbox", "ListContainers", "ContainerStatus", "PodSandboxStatus", "ImageStatus",
	} {
		for _, mode := range modes {
			if rpc == "PullImage" && mode != fakecri.FailBefore && mode != fakecri.FailAfter {
				continue // pulls have no timeout
			}
			t.Run(rpc+" "+mode.String(), func(t *testing.T) {
				t.Parallel()
				withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
					s.cri.Inject(fakecri.Fault{RPC: rpc, Mode: mode, Delay: time.Second})
					s.send("file", newPod("a"), oneShotPod("b"))
					s.advance(10 * time.Minute)
					require.Equal(s, []string{"a main"}, s.running())
					require.Equal(s, corev1.PodSucceeded, s.getPod("b").Status.Phase)
					main, once := containerKey(s, "a", "main"), containerKey(s, "b", "once")
					require.Equal(s, 1, s.cri.TotalStarts(once), "INV-7: a completed container must not run again")
					s.send("file")
					s.advance(10 * time.Minute)
					require.Empty(s, s.a.Pods(s.Context()).Items)
					require.Empty(s, s.cri.Snapshot().String())
					require.Equal(s, 1, s.cri.MaxRunning(main), "INV-1: a container must not run twice concurrently")
					require.Equal(s, 1, s.cri.TotalStarts(main))
				})
			})
		}
	}
}

// oneShotPod returns a pod that runs to completion.
func oneShotPod(name string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) {
		p.Spec.RestartPolicy = corev1.RestartPolicyNever
		p.Spec.Containers[0] = corev1.Container{Name: "once", Image: "app:1", Command: []string{"sh", "-c", "sleep 2"}}
	})
}

// Without events, a pod that appears and vanishes between two relists is seen only by its worker. The loss must still
// be detected (INV-22).
func TestPodVanishesBetweenRelists(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		s.advance(5 * time.Second) // the event stream is connected, and the next relist is a minute away
		s.cri.Inject(fakecri.Fault{RPC: "Event", Times: -1})
		s.send("file", newPod("a"))
		s.settle()
		require.Equal(s, []string{"a main"}, s.running())
		s.cri.Wipe()
		s.advance(2 * time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
	})
}
