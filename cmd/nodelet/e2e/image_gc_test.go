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

	"nodelet.dev/nodelet/internal/test/testenv"
)

const mebibyte = 1 << 20

// TestRealImageCollection fills a small image store and looks at what is left of
// it. The agent is told to look by a new configuration.
func TestRealImageCollection(t *testing.T) {
	bin := binary(t)
	for _, f := range testenv.Flavors(t) {
		t.Run(string(f), func(t *testing.T) {
			c := testenv.ForTestWith(t, testenv.Options{Flavor: f, StoreBytes: 160 * mebibyte})
			n := newNode(t, bin, c.Endpoint())
			n.configure("imageMinimumGCAge: 1s\n")
			list := map[string]v1.Image{}
			for _, name := range []string{"running", "waits", "pinned", "done", "spare-1", "spare-2", "spare-3"} {
				image, err := testenv.Big(t.Context(), name, 6*mebibyte)
				require.NoError(t, err)
				list["nodelet.local/"+name+":1"] = image
			}
			require.NoError(t, c.Import(t.Context(), list))
			n.images("pin", "nodelet.local/pinned:1")
			n.start()
			n.apply("running", podOf("running", "nodelet.local/running:1", "Never"))
			n.apply("waits", strings.Replace(podOf("waits", "nodelet.local/waits:1", "IfNotPresent"), "  containers:",
				"  initContainers: [{name: first, image: "+testenv.BusyboxImage+", command: [sleep, \"1000\"]}]\n  containers:", 1))
			n.apply("done", strings.Replace(podOf("done", "nodelet.local/done:1", "Never"), `command: [sleep, "1000"]`, `command: ["true"]`, 1)+"  restartPolicy: Never\n")
			n.awaitReady("running")
			n.await("done", "succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
			here := func(name string) bool { return strings.Contains(n.images("ls"), "nodelet.local/"+name+" ") }

			t.Run("for space", func(t *testing.T) {
				for i := 4; !storeFull(t, c, 88); i++ {
					image, err := testenv.Big(t.Context(), fmt.Sprintf("spare-%d", i), 6*mebibyte)
					require.NoError(t, err)
					require.NoError(t, c.Import(t.Context(), map[string]v1.Image{fmt.Sprintf("nodelet.local/spare-%d:1", i): image}))
				}
				n.look("images are removed", "", func() bool { return len(n.nodeEvents("ImagesRemoved")) > 0 })
				require.False(t, storeFull(t, c, 85))
				n.stays(here)
			})
			t.Run("all that nothing needs", func(t *testing.T) {
				n.look("no spare image is left", "imageGCHighThresholdPercent: 1\nimageGCLowThresholdPercent: 0\n",
					func() bool { return !strings.Contains(n.images("ls"), "nodelet.local/spare") })
				n.stays(here)
				n.eventually("that it was not enough is told", func() bool { return len(n.nodeEvents("FreeDiskSpaceFailed")) > 0 })
				p := n.pods()["done"]
				require.Equal(t, corev1.PodSucceeded, p.Status.Phase, "its dead container may go, and its end is known")
			})
			t.Run("a pod starts after all others have gone", func(t *testing.T) {
				for _, name := range []string{"running", "waits", "done"} {
					n.remove(name)
					n.awaitGone(name)
				}
				n.look("their images are gone", "imageGCHighThresholdPercent: 2\nimageGCLowThresholdPercent: 0\n",
					func() bool { return !here("running") && !here("done") && !here("waits") && !here("busybox") })
				require.True(t, here("pinned"))
				require.True(t, here("pause"), "no pod can start without it")
				n.apply("pinned", podOf("pinned", "nodelet.local/pinned:1", "Never"))
				n.awaitReady("pinned")
			})
		})
	}
}

// stays checks that what something needs is there, and untouched.
func (n *node) stays(here func(string) bool) {
	n.t.Helper()
	for _, name := range []string{"running", "waits", "pinned", "done", "pause", "busybox"} {
		require.True(n.t, here(name), name)
	}
	p := n.pods()["running"]
	require.True(n.t, isReady(&p))
	require.Zero(n.t, restarts(&p, "main"))
}

// look makes the agent look at the images with other limits, again and again,
// until something holds: it must have seen an image before it removes it.
func (n *node) look(what, limits string, holds func() bool) {
	n.t.Helper()
	deadline := time.Now().Add(patience)
	for hours := 1000; !holds(); hours++ {
		require.True(n.t, time.Now().Before(deadline), "it never came: %s", what)
		n.configure(fmt.Sprintf("imageMinimumGCAge: 1s\nimageMaximumGCAge: %dh\n%s", hours, limits)) // another one each time
		n.hangUp()
		for began := time.Now(); !holds() && time.Since(began) < 2*time.Second; {
			time.Sleep(20 * time.Millisecond)
		}
	}
}

func (n *node) hangUp() {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	require.NoError(n.t, n.process.Process.Signal(syscall.SIGHUP))
}

// storeFull reports whether the file system of the images is full to that part.
func storeFull(t *testing.T, c *testenv.Containerd, percent uint64) bool {
	t.Helper()
	var st syscall.Statfs_t
	require.NoError(t, syscall.Statfs(filepath.Join(c.Dir(), "root"), &st))
	return 100-100*st.Bavail/st.Blocks >= percent
}
