package agent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestBootEndsBackoff(t *testing.T) {
	withAgent(t, fakecri.Options{Programs: releasedPrograms()}, fileSource, func(s *testAgent) {
		crashing := editedPod(newPod("crashing"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:bad" })
		s.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "app:1", Times: -1, Err: errors.New("not found")})
		s.send("file", crashing, newPod("pulling"))
		s.advance(6 * time.Minute)
		attemptsAfter := func(restart func()) (starts, pulls int) {
			starts, pulls = len(s.calls("StartContainer", "crashing")), len(s.calls("PullImage", ""))
			restart()
			s.send("file", crashing, newPod("pulling"))
			s.advance(20 * time.Second)
			return len(s.calls("StartContainer", "crashing")) - starts, len(s.calls("PullImage", "")) - pulls
		}
		starts, _ := attemptsAfter(s.restart)
		require.Zero(s, starts, "a restart of the agent keeps the back-off")

		starts, pulls := attemptsAfter(s.bootAgain)
		require.Equal(s, 2, starts, "at once, and after the first delay")
		require.GreaterOrEqual(s, pulls, 2, "only the pod that lacks its image pulls")
	})
}

func TestSandboxErrorShowsAfterBoot(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Times: 3, Err: errors.New("no sandbox image")})
		s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Mode: fakecri.Slow, Delay: time.Minute})
		s.bootAgain()
		s.send("file", newPod("a"))
		for range 30 { // during the back-off, and during a slow attempt
			s.advance(time.Second)
			require.Contains(s, diagnosis.RowOf(s.getPod("a")).Why, "no sandbox image")
		}
		s.advance(time.Minute)
		require.Equal(s, "Running", diagnosis.RowOf(s.getPod("a")).Status)
	})
}

func TestAdoptedPodWaitsForLateDisk(t *testing.T) {
	unshare.Require(t)
	point, err := os.MkdirTemp("/var/tmp", "nodelet-test-") //nolint:usetesting // no disk below /tmp is recorded
	require.NoError(t, err)
	require.NoError(t, unix.Mount("disk", point, "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, errors.Join(unix.Unmount(point, 0), os.Remove(point))) })
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := newPod("album")
		p.Spec.Volumes = []corev1.Volume{{Name: "data", HostPath: &corev1.HostPathVolumeSource{Path: point}}}
		p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
		s.send("file", p)
		require.NoError(s, os.RemoveAll(filepath.Join(s.cfg.RootDirectory, "host-paths")), "earlier versions kept no records")
		s.restart()

		require.NoError(s, unix.Unmount(point, 0))
		s.bootAgain()
		s.send("file", p)
		s.advance(6 * time.Minute)
		require.Empty(s, s.running())
		require.Contains(s, diagnosis.RowOf(s.getPod("album")).Why, "was on a disk at "+point)
		require.Equal(s, "Unavailable shop/pod/album", s.problems())
		require.Contains(s, s.cause("Unavailable"), "it waits for host path "+point)
		require.Contains(s, s.a.Problems()[0].Remedy, "provide the disk")

		require.NoError(s, unix.Mount("disk", point, "tmpfs", 0, ""))
		s.advance(11 * time.Second)
		require.Equal(s, []string{"album main"}, s.running())
	})
}
