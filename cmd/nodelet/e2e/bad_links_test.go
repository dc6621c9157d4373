package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/images/pullprogress"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// forEachRegistryNode runs a test on each containerd version, with a started agent and Debian's registry over plain HTTP.
func forEachRegistryNode(t *testing.T, test func(t *testing.T, n *node, c *testenv.Containerd, r *testenv.DebianRegistry)) {
	t.Helper()
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n, r := newNode(t, bin, c.Endpoint()), testenv.StartDebianRegistry(t)
		n.configure("imagePullFallback: Local\n")
		n.start()
		test(t, n, c, r)
	})
}

func largeImage(t *testing.T, version string, size int) v1.Image {
	t.Helper()
	image, err := testenv.LargeImage(t.Context(), version, size)
	require.NoError(t, err)
	return image
}

// TestRealOutagesUseLocalImage: whatever is not a refusal leaves the local image usable, even for a restarted containerd.
func TestRealOutagesUseLocalImage(t *testing.T) {
	needs.Isolation(t)
	forEachRegistryNode(t, func(t *testing.T, n *node, c *testenv.Containerd, r *testenv.DebianRegistry) {
		t.Helper()
		image := r.Push("app404:1", busybox(t, "1"))
		n.images("pull", image)
		require.Contains(t, n.images(), "/app404")
		for name, fault := range map[string]http.HandlerFunc{
			"closed": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			"s522":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(522) },
			"s400":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) },
			"portal": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Log in</html>") },
		} {
			r.Fail(fault)
			n.apply(name, podWithImage(name, image, "Always"))
			n.awaitReady(name)
		}
		require.NoError(t, c.Restart(t.Context()))
		n.apply("later", podWithImage("later", image, "Never"))
		n.awaitReady("later")
	})
}

// TestRealCutDownloadResumes: a layer of 50 MB arrives over a link that breaks every 10 MB, with a restart of the agent.
func TestRealStalledDownloadUsesLocalImage(t *testing.T) {
	needs.Isolation(t)
	forEachRegistryNode(t, func(t *testing.T, n *node, _ *testenv.Containerd, r *testenv.DebianRegistry) {
		t.Helper()
		image := r.Push("app:1", busybox(t, "1"))
		n.images("pull", image)
		r.Push("app:1", largeImage(t, "2", 5e6))
		r.StallAt.Store(r.Sent.Load() + 1e6)
		n.apply("app", podWithImage("app", image, "Always"))
		require.True(t, testenv.Poll(2*pullprogress.StallAfter, time.Second, func() bool { return isReady(new(n.pods()["app"])) }))
	})
}

func TestRealCutDownloadResumes(t *testing.T) {
	needs.Isolation(t)
	forEachRegistryNode(t, func(t *testing.T, n *node, c *testenv.Containerd, r *testenv.DebianRegistry) {
		t.Helper()
		const size, cut = 50e6, 10e6
		n.images("pull", r.Push("base:1", busybox(t, "1")))
		image := r.Push("big:1", largeImage(t, "1", size))
		r.Sent.Store(0)
		r.CutEvery.Store(cut)
		r.BytesPerSecond.Store(2 * cut)
		n.apply("big", podWithImage("big", image, "IfNotPresent"))
		n.eventually("the link has broken", func() bool { return r.Sent.Load() > cut })
		n.kill()
		n.eventually("nodelet images pull has continued", func() bool {
			_ = n.command("images", "pull", image, "--runtime-endpoint", n.endpoint, "--config", n.config()).Run() // the link cuts it
			return r.Sent.Load() > 4*cut
		})
		n.start()
		n.awaitReady("big")
		t.Logf("%d bytes for a layer of %d", r.Sent.Load(), int(size))
		require.Less(t, float64(r.Sent.Load()), 1.2*size)
		require.NotContains(t, ctr(t, c, "leases", "ls"), "nodelet-pull")
	})
}

// TestRealRestartDoesNotWaitForDownloads: more slow downloads than nodelet and containerd run at once.
func TestRealRestartDoesNotWaitForDownloads(t *testing.T) {
	needs.Isolation(t)
	forEachRegistryNode(t, func(t *testing.T, n *node, c *testenv.Containerd, r *testenv.DebianRegistry) {
		t.Helper()
		image := r.Push("app:latest", busybox(t, "1"))
		n.images("pull", image)
		r.BytesPerSecond.Store(20e3)
		for i := range 5 {
			name := fmt.Sprint("big", i)
			n.apply(name, podWithImage(name, r.Push(name+":1", largeImage(t, name, 20e6)), "IfNotPresent"))
		}
		n.eventually("the downloads run", func() bool { return strings.Count(ctr(t, c, "content", "active"), "layer-") >= 3 })
		n.apply("app", podWithImage("app", image, "Always"))
		n.awaitReady("app")
		require.Empty(t, n.podEvents("app", "PullFallback"))
	})
}

// TestRealWrongArchitecture: neither a new tag nor a moved one replaces a working container.
func TestRealWrongArchitecture(t *testing.T) {
	needs.Isolation(t)
	forEachRegistryNode(t, func(t *testing.T, n *node, _ *testenv.Containerd, r *testenv.DebianRegistry) {
		t.Helper()
		config, err := busybox(t, "2").ConfigFile()
		require.NoError(t, err)
		config.Architecture = "s390x"
		foreign, err := mutate.ConfigFile(busybox(t, "2"), config)
		require.NoError(t, err)
		image := r.Push("app:1", busybox(t, "1"))
		n.apply("app", podWithImage("app", image, "Always"))
		before := n.awaitReady("app")

		n.apply("app", podWithImage("app", r.Push("app:2", foreign), "Always"))
		n.eventually("the cause is reported", func() bool { return strings.Contains(n.output("events", "app"), "another architecture") })
		after := n.awaitReady("app")
		require.Equal(t, containerID(&before, "main"), containerID(&after, "main"))

		r.Push("app:1", foreign)
		n.apply("moved", podWithImage("moved", image, "Always"))
		n.awaitReady("moved")
		version, err := n.command("exec", "--run-dir", filepath.Join(n.dir, "run"), "moved", "--", "cat", "/etc/version").Output()
		require.NoError(t, err)
		require.Equal(t, "1", strings.TrimSpace(string(version)))
		require.Contains(t, n.podEvents("moved", "PullFallback"), "another architecture")
	})
}

// TestRealDamagedImageIsPulledAgain: the pod keeps its UID.
func TestRealDamagedImageIsPulledAgain(t *testing.T) {
	needs.Isolation(t)
	forEachRegistryNode(t, func(t *testing.T, n *node, c *testenv.Containerd, r *testenv.DebianRegistry) {
		t.Helper()
		image := r.Push("app:1", largeImage(t, "1", 100))
		n.images("pull", image)
		files, err := filepath.Glob(c.Dir() + "/root/io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs/data/filler")
		require.NoError(t, err)
		require.Len(t, files, 1)
		require.NoError(t, os.Truncate(files[0], 0))
		n.apply("app", strings.Replace(podWithImage("app", image, "IfNotPresent"), `[sleep, "1000"]`,
			`[sh, -c, "test -s /data/filler && exec sleep 1000"]`, 1))
		before := n.await("app", "crashing", func(p *corev1.Pod) bool { return restarts(p, "main") > 0 && !isReady(p) })

		n.output("stop", "app")
		n.images("rm", "--force", image)
		n.output("start", "app")
		n.eventually("the repaired container stays up", func() bool {
			return n.command("exec", "--run-dir", filepath.Join(n.dir, "run"), "app", "--", "test", "-s", "/data/filler").Run() == nil
		})
		require.Equal(t, before.UID, n.awaitReady("app").UID)
	})
}
