package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// migratingPod has an init container that runs for some seconds, and then a server with the image app:1.
func migratingPod(seconds string) *corev1.Pod {
	return editedPod(newPod("a"), func(p *corev1.Pod) {
		p.Spec.InitContainers = []corev1.Container{{Name: "migrate", Image: "migrate:1", Command: []string{"sleep", seconds}}}
	})
}

func missingTag(ref string) fakecri.Image {
	return fakecri.Image{Ref: ref, PullError: status.Error(codes.NotFound, "no such tag")}
}

func TestLaterImageIsPulledWhileInitContainerRuns(t *testing.T) {
	images := []fakecri.Image{{Ref: "migrate:1", PullLatency: time.Minute}, {Ref: "app:1", PullLatency: 2 * time.Minute}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		s.send("file", migratingPod("60"))
		s.advance(59 * time.Second)
		require.Equal(s, []string{"migrate:1"}, s.pulled(), "the init container's image has the link to itself")
		s.advance(time.Minute + 5*time.Second)
		require.Equal(s, []string{"migrate:1", "app:1"}, s.pulled(), "the pull outlasts the init container")
		s.cri.SetImage(fakecri.Image{Ref: "app:1"}) // the second pull has nothing to download
		s.advance(time.Minute)
		require.True(s, s.ready("a"))
	})
}

func TestEarlyPullFailureIsShownAndDelaysNothing(t *testing.T) {
	withAgent(t, fakecri.Options{Images: []fakecri.Image{missingTag("app:1")}}, fileSource, func(s *testAgent) {
		s.send("file", migratingPod("1000"))
		s.advance(2 * time.Second)
		row := diagnosis.RowOf(s.getPod("a"))
		require.Equal(s, "Init:0/1", row.Status)
		require.Regexp(s, `^main: .*app:1.*; init container migrate has not finished`, row.Why)

		s.advance(990 * time.Second) // the back-off has reached five minutes
		s.cri.SetImage(fakecri.Image{Ref: "app:1"})
		s.advance(10 * time.Second)
		require.True(s, s.ready("a"))
		require.Zero(s, diagnosis.RowOf(s.getPod("a")).Restarts)
	})
}

func TestTagThatMovesAfterAnEarlyPullStartsItsNewBuild(t *testing.T) {
	for _, policy := range []corev1.PullPolicy{corev1.PullAlways, corev1.PullIfNotPresent} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			p := migratingPod("60")
			p.Spec.Containers[0].ImagePullPolicy = policy
			s.send("file", p)
			s.advance(10 * time.Second)
			require.Contains(s, s.pulled(), "app:1")
			s.cri.SetImage(fakecri.Image{Ref: "app:1", ID: newBuild})
			s.advance(time.Minute)
			require.Equal(s, newBuild, s.created(string(s.uid("a")), "main", 0).GetImage().GetImage(), policy)
		})
	}
}

func TestEarlyImageStartsIfTheRegistryHasGone(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := migratingPod("60")
		p.Spec.Containers[0].ImagePullPolicy = corev1.PullIfNotPresent
		s.send("file", p)
		s.advance(10 * time.Second)
		s.cri.SetImage(fakecri.Image{Ref: "app:1", Present: true, PullError: status.Error(codes.Unavailable, "connection refused")})
		s.advance(55 * time.Second)
		require.True(s, s.ready("a"))
		require.Equal(s, 2, s.pulledImages()["app:1"])
	})
}

func TestEarlyPullsTakeTurns(t *testing.T) {
	withAgent(t, fakecri.Options{Images: []fakecri.Image{{Ref: "app:1", PullLatency: time.Minute}}}, fileSource, func(s *testAgent) {
		p := migratingPod("600")
		p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "proxy", Image: "proxy:1"})
		s.send("file", p)
		s.advance(50 * time.Second)
		require.Equal(s, []string{"migrate:1", "app:1"}, s.pulled())
		s.advance(20 * time.Second)
		require.Contains(s, s.pulled(), "proxy:1")
	})
}

// The running init container may need the rest of the disk.
func TestRealEarlyPullNeedsRoom(t *testing.T) {
	needs.Isolation(t)
	disk := t.TempDir()
	require.NoError(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=10m"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(disk, 0)) })
	for usedMiB, pulls := range map[int]int{4: 1, 6: 0} {
		require.NoError(t, os.WriteFile(filepath.Join(disk, "data"), make([]byte, usedMiB<<20), 0o600))
		withAgent(t, fakecri.Options{ImageFilesystem: disk}, fileSource, func(s *testAgent) {
			s.send("file", migratingPod("60"))
			s.advance(50 * time.Second)
			require.Equal(s, pulls, s.pulledImages()["app:1"], "with %d MiB used", usedMiB)
			s.advance(20 * time.Second)
			require.True(s, s.ready("a"))
		})
	}
}

func TestEarlyPullLeavesAPresentImageAlone(t *testing.T) {
	images := []fakecri.Image{{Ref: "migrate:1", Present: true}, {Ref: "app:1", Present: true}}
	withAgent(t, fakecri.Options{Images: images}, fileSource, func(s *testAgent) {
		p := migratingPod("60")
		p.Spec.Containers[0].ImagePullPolicy = corev1.PullAlways
		s.send("file", p)
		s.advance(10 * time.Second)
		require.Empty(s, s.pulled())
		require.Len(s, s.eventsWithReason("a", "Pulled"), 1, "only that of the init container")
	})
}

func TestImagesArePulledWhileAHookRuns(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.cri.SetImage(fakecri.Image{Ref: "task:1", PullLatency: time.Minute})
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m1")
		c.applyFor(50 * time.Second)
		require.Equal(c, []string{"task:1"}, c.pulled(), "the hook's image has the link to itself")
		c.advance(20 * time.Second)
		c.expect(apps.ReasonWaitingForHook)
		require.Equal(c, []string{"task:1", "app:1"}, c.pulled())
		c.applyFor(2 * time.Minute)

		// A failure neither affects the hook, nor delays the release after a late push.
		c.cri.SetImage(missingTag("app:2"))
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m2")
		c.mainContainer().Image = "app:2"
		c.applyFor(55 * time.Second)
		require.Equal(c, 1, c.pulledImages()["app:2"])
		c.cri.SetImage(fakecri.Image{Ref: "app:2"})
		require.Equal(c, "m2", c.applyFor(7*time.Second))
		require.Equal(c, 2, c.pulledImages()["app:2"])
		require.Equal(c, "-web-0 +web-0=2", c.applyFor(time.Minute))
	})
}
