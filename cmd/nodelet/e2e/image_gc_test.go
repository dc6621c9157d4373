package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const mebibyte = 1 << 20

// TestRealImageCollection fills a small image store and checks which images survive garbage collection.
func TestRealImageCollection(t *testing.T) {
	needs.Isolation(t)
	bin := binary(t)
	for _, f := range testenv.Flavors(t) {
		t.Run(string(f), func(t *testing.T) {
			c := testenv.ForTestWith(t, testenv.Options{Flavor: f, StoreBytes: 160 * mebibyte})
			n := newNode(t, bin, c.Endpoint())
			n.configure("imageMinimumGCAge: 1s\n")
			list := map[string]v1.Image{}
			for _, name := range []string{"running", "waits", "pinned", "done", "spare-1", "spare-2", "spare-3"} {
				image, err := testenv.LargeImage(t.Context(), name, 6*mebibyte)
				require.NoError(t, err)
				list["nodelet.local/"+name+":1"] = image
			}
			require.NoError(t, c.Import(t.Context(), list))
			n.images("pin", "nodelet.local/pinned:1")
			n.start()
			n.apply("running", podWithImage("running", "nodelet.local/running:1", "Never"))
			n.apply("waits", strings.Replace(podWithImage("waits", "nodelet.local/waits:1", "IfNotPresent"), "  containers:",
				"  initContainers: [{name: first, image: "+testenv.BusyboxImage+", command: [sleep, \"1000\"]}]\n  containers:", 1))
			n.apply("done", strings.Replace(podWithImage("done", "nodelet.local/done:1", "Never"), `command: [sleep, "1000"]`, `command: ["true"]`, 1)+"  restartPolicy: Never\n")
			n.awaitReady("running")
			n.await("done", "succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
			present := func(name string) bool { return strings.Contains(n.images("ls"), "nodelet.local/"+name+" ") }

			t.Run("above the high threshold", func(t *testing.T) {
				for i := 4; !imageFSUsageAtLeast(t, c, 88); i++ {
					image, err := testenv.LargeImage(t.Context(), fmt.Sprintf("spare-%d", i), 6*mebibyte)
					require.NoError(t, err)
					require.NoError(t, c.Import(t.Context(), map[string]v1.Image{fmt.Sprintf("nodelet.local/spare-%d:1", i): image}))
				}
				n.collectImagesUntil("images are removed", "imageGCHighThresholdPercent: 85\n",
					func() bool { return len(n.nodeEvents("ImagesRemoved")) > 0 })
				require.False(t, imageFSUsageAtLeast(t, c, 85))
				n.requireNeededImages(present)
			})
			t.Run("all unused images", func(t *testing.T) {
				n.collectImagesUntil("no spare image is left", "imageGCHighThresholdPercent: 1\nimageGCLowThresholdPercent: 0\n",
					func() bool { return !strings.Contains(n.images("ls"), "nodelet.local/spare") })
				n.requireNeededImages(present)
				require.Empty(t, n.nodeEvents("FreeDiskSpaceFailed"), "routine collection on a standalone node does not warn")
				p := n.pods()["done"]
				require.Equal(t, corev1.PodSucceeded, p.Status.Phase, "the phase survives garbage collection")
			})
			t.Run("a pod starts after all others have gone", func(t *testing.T) {
				for _, name := range []string{"running", "waits", "done"} {
					n.remove(name)
					n.awaitGone(name)
				}
				n.collectImagesUntil("their images are gone", "imageGCHighThresholdPercent: 2\nimageGCLowThresholdPercent: 0\n",
					func() bool {
						return !present("running") && !present("done") && !present("waits") && !present("busybox")
					})
				require.True(t, present("pinned"))
				require.True(t, present("pause"), "no pod can start without it")
				n.apply("pinned", podWithImage("pinned", "nodelet.local/pinned:1", "Never"))
				n.awaitReady("pinned")
			})
		})
	}
}

// requireNeededImages checks that used and pinned images are present, and that the running pod is unaffected.
func (n *node) requireNeededImages(present func(string) bool) {
	n.t.Helper()
	for _, name := range []string{"running", "waits", "pinned", "done", "pause", "busybox"} {
		require.True(n.t, present(name), name)
	}
	p := n.pods()["running"]
	require.True(n.t, isReady(&p))
	require.Zero(n.t, restarts(&p, "main"))
}

// collectImagesUntil triggers image GC by reloading the configuration with limits, until a condition holds. One pass is not enough,
// because an image's age counts from the pass that first sees it.
func (n *node) collectImagesUntil(what, limits string, holds func() bool) {
	n.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for hours := 1000; !holds(); hours++ {
		require.True(n.t, time.Now().Before(deadline), "timed out: %s", what)
		n.configure(fmt.Sprintf("imageMinimumGCAge: 1s\nimageMaximumGCAge: %dh\n%s", hours, limits)) // only a change triggers GC
		n.reload()
		for began := time.Now(); !holds() && time.Since(began) < 2*time.Second; {
			time.Sleep(20 * time.Millisecond)
		}
	}
}

func (n *node) reload() {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	require.NoError(n.t, n.process.Process.Signal(syscall.SIGHUP))
}

// imageFSUsageAtLeast reports whether the image file system's usage is at least percent.
func imageFSUsageAtLeast(t *testing.T, c *testenv.Containerd, percent uint64) bool {
	t.Helper()
	var st syscall.Statfs_t
	require.NoError(t, syscall.Statfs(filepath.Join(c.Dir(), "root"), &st))
	return 100-100*st.Bavail/st.Blocks >= percent
}
