package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// A stopped pod releases its resources but keeps its volumes, and must be admitted again to resume.
func TestStoppedPodReleasesResources(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		scratch := func(p *corev1.Pod) {
			p.Spec.Volumes = []corev1.Volume{{Name: "scratch", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
		}
		a, b := podWithCPU("a", "2", scratch), podWithCPU("b", "2")
		s.send("file", a, b)
		require.Equal(s, []string{"a main"}, s.running())
		uid := s.uid("a")
		kept := filepath.Join(s.cfg.RootDirectory, "pods", string(uid), "volumes", "kubernetes.io~empty-dir", "scratch", "kept")
		require.NoError(s, os.WriteFile(kept, nil, 0o600))

		require.NoError(s, s.a.StopPod(s.Context(), "shop", "a", nil))
		s.advance(15 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		critical := podWithCPU("critical", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(2_000_000_000)) })
		s.send("file", a, b, critical)
		s.advance(15 * time.Second)
		require.Equal(s, []string{"critical main"}, s.running())
		require.FileExists(s, kept, "a stopped pod is never preempted")

		require.NoError(s, s.a.StartPod(s.Context(), "shop", "a"))
		s.advance(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running())
		require.Equal(s, "OutOfcpu", s.getPod("a").Status.Reason)
		require.Equal(s, 1, s.eventCounts("a")["OutOfcpu"])
		s.stop()
		s.allocatable = s.a.components.NodeInfo.Allocatable
		s.start()
		s.send("file", a, critical)
		s.advance(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running())
		s.send("file", a)
		s.advance(15 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Equal(s, uid, s.uid("a"))
		require.FileExists(s, kept)
	})
}

// A critical pod preempts others when it resumes, as it does at first admission.
func TestResumedCriticalPodPreempts(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		critical := podWithCPU("critical", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(2_000_000_000)) })
		s.send("file", critical)
		require.NoError(s, s.a.StopPod(s.Context(), "shop", "critical", nil))
		s.advance(15 * time.Second)
		s.send("file", critical, podWithCPU("a", "2"))
		require.Equal(s, []string{"a main"}, s.running())
		require.NoError(s, s.a.StartPod(s.Context(), "shop", "critical"))
		s.advance(15 * time.Second)
		require.Equal(s, []string{"critical main"}, s.running())
	})
}

// A resuming pod queues with the pending pods by priority. Otherwise a higher-priority pod would preempt it and delete
// its volumes.
func TestResumeOrder(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		a, b := s.displaceStoppedPod()
		uid := s.uid("a")
		critical := podWithCPU("critical", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(2_000_000_000)) })
		s.send("file", a, b, critical)
		s.advance(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running())
		require.Equal(s, uid, s.uid("a"))
		s.send("file", a, b)
		s.advance(15 * time.Second)
		require.Equal(s, []string{"a main"}, s.running(), "the resuming pod is older than the pending one")
	})
}

// A drain or node shutdown does not release the pods' resources.
func TestDrainKeepsResources(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		a, b := s.displaceStoppedPod()
		require.NoError(s, s.a.Drain(s.Context()))
		s.advance(time.Minute)
		require.Empty(s, s.running())
		require.Equal(s, "OutOfcpu", s.getPod("a").Status.Reason)
		s.stop()
		s.allocatable = s.a.components.NodeInfo.Allocatable
		s.start()
		s.send("file", a, b)
		require.NoError(s, s.a.Undrain(s.Context()))
		s.advance(time.Minute)
		require.Equal(s, []string{"b main"}, s.running())
	})
}

// A running pod can grow into a stopped pod's resources. A stopped pod can be resized up to the node's allocatable
// resources.
func TestResizeWithStoppedPod(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		s.send("file", podWithCPU("a", "2"), podWithCPU("b", "1"))
		require.NoError(s, s.a.StopPod(s.Context(), "shop", "a", nil))
		s.advance(15 * time.Second)
		s.send("file", podWithCPU("a", "3"), podWithCPU("b", "2"))
		s.advance(15 * time.Second)
		require.Equal(s, "2", s.getPod("b").Status.ContainerStatuses[0].AllocatedResources.Cpu().String())
		require.NoError(s, s.a.StartPod(s.Context(), "shop", "a"))
		s.advance(15 * time.Second)
		require.Equal(s, "cpu: requested 3, other pods hold 2 of 3; it starts when enough resources are free", s.getPod("a").Status.Message)
	})
}
