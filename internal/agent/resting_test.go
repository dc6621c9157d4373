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

// TestResting: a stopped pod gives its room away and keeps its volumes, whoever takes its
// place, and asks for room when it is to go on.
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
		require.FileExists(s, kept, "what is at rest does not end for anybody")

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

// TestRestingCritical: one that the node cannot do without has others make room when it is
// started again, as when it came.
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

// TestRestingOrder: one that is to go on takes its turn among those that wait, by priority. It
// would end for the more important one else, and its volumes with it.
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
		require.Equal(s, []string{"a main"}, s.running(), "it was there before the other waits")
	})
}

// TestRestingDrained: that the node was drained, or went down, gives nobody room.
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

// crowdedOut is a pod that was stopped and started again, and one that took its room.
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

// TestRestingResize: a pod that runs can grow into the room of one at rest, which may ask for
// any size that the node has.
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
