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
func TestResting(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		scratch := func(p *corev1.Pod) {
			p.Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
		}
		a, b := asking("a", "2", scratch), asking("b", "2")
		s.send("file", a, b)
		require.Equal(s, []string{"a main"}, s.running())
		uid := s.uid("a")
		kept := filepath.Join(s.cfg.RootDirectory, "pods", string(uid), "volumes", "kubernetes.io~empty-dir", "scratch", "kept")
		require.NoError(s, os.WriteFile(kept, nil, 0o600))

		require.NoError(s, s.a.StopPod(s.Context(), "shop", "a", nil))
		s.after(15 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		critical := asking("critical", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(2_000_000_000)) })
		s.send("file", a, b, critical)
		s.after(15 * time.Second)
		require.Equal(s, []string{"critical main"}, s.running())
		require.FileExists(s, kept, "a stopped pod is never preempted")

		require.NoError(s, s.a.StartPod(s.Context(), "shop", "a"))
		s.after(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running())
		require.Equal(s, "OutOfcpu", s.shown("a").Status.Reason)
		require.Equal(s, 1, s.reasons("a")["OutOfcpu"])
		s.stop()
		s.node = s.a.components.Facts.Allocatable
		s.start()
		s.send("file", a, critical)
		s.after(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running())
		s.send("file", a)
		s.after(15 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Equal(s, uid, s.uid("a"))
		require.FileExists(s, kept)
	})
}

// A critical pod preempts others when it resumes, as it does at first admission.
func TestRestingCritical(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		critical := asking("critical", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(2_000_000_000)) })
		s.send("file", critical)
		require.NoError(s, s.a.StopPod(s.Context(), "shop", "critical", nil))
		s.after(15 * time.Second)
		s.send("file", critical, asking("a", "2"))
		require.Equal(s, []string{"a main"}, s.running())
		require.NoError(s, s.a.StartPod(s.Context(), "shop", "critical"))
		s.after(15 * time.Second)
		require.Equal(s, []string{"critical main"}, s.running())
	})
}

// A resuming pod queues with the pending pods by priority. Otherwise a higher-priority pod would preempt it and delete
// its volumes.
func TestRestingOrder(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		a, b := s.crowdedOut()
		uid := s.uid("a")
		critical := asking("critical", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(2_000_000_000)) })
		s.send("file", a, b, critical)
		s.after(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running())
		require.Equal(s, uid, s.uid("a"))
		s.send("file", a, b)
		s.after(15 * time.Second)
		require.Equal(s, []string{"a main"}, s.running(), "the resuming pod is older than the pending one")
	})
}

// A drain or node shutdown does not release the pods' resources.
func TestRestingDrained(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		a, b := s.crowdedOut()
		require.NoError(s, s.a.Drain(s.Context()))
		s.after(time.Minute)
		require.Empty(s, s.running())
		require.Equal(s, "OutOfcpu", s.shown("a").Status.Reason)
		s.stop()
		s.node = s.a.components.Facts.Allocatable
		s.start()
		s.send("file", a, b)
		require.NoError(s, s.a.Undrain(s.Context()))
		s.after(time.Minute)
		require.Equal(s, []string{"b main"}, s.running())
	})
}

// crowdedOut returns a pod that waits to resume, and the pod that took its resources while it was stopped.
func (s *stage) crowdedOut() (a, b *corev1.Pod) {
	s.threeCores()
	a, b = asking("a", "2"), asking("b", "2")
	s.send("file", a, b)
	require.NoError(s, s.a.StopPod(s.Context(), "shop", "a", nil))
	s.after(15 * time.Second)
	require.NoError(s, s.a.StartPod(s.Context(), "shop", "a"))
	s.after(15 * time.Second)
	require.Equal(s, []string{"b main"}, s.running())
	return a, b
}

// A running pod can grow into a stopped pod's resources. A stopped pod can be resized up to the node's allocatable
// resources.
func TestRestingResize(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		s.send("file", asking("a", "2"), asking("b", "1"))
		require.NoError(s, s.a.StopPod(s.Context(), "shop", "a", nil))
		s.after(15 * time.Second)
		s.send("file", asking("a", "3"), asking("b", "2"))
		s.after(15 * time.Second)
		require.Equal(s, "2", s.shown("b").Status.ContainerStatuses[0].AllocatedResources.Cpu().String())
		require.NoError(s, s.a.StartPod(s.Context(), "shop", "a"))
		s.after(15 * time.Second)
		require.Equal(s, "cannot start Pod shop/a: cpu: requested 3, other pods hold 2 of 3; it starts when there is room", s.shown("a").Status.Message)
	})
}
