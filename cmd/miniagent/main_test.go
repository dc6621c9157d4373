package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const web = "{kind: Pod, metadata: {name: web}, spec: {containers: [{name: app, image: 'app:1'}]}}"

// node is a fake runtime and a directory of manifests, on a virtual clock. The end-to-end test TestMiniAgent runs the real process.
type node struct {
	t    *testing.T
	fake *fakecri.Server
	dir  string
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{t: t, fake: fakecri.New(fakecri.Options{PullAny: true}), dir: t.TempDir()}
	t.Cleanup(n.fake.Close)
	n.write("web.yaml", web)
	return n
}

// settle waits for less than the period of syncCh, so that no test passes because of a periodic sync.
func settle() {
	time.Sleep(10 * time.Second)
	synctest.Wait()
}

func (n *node) start() (stop func()) {
	stopCh, result := make(chan struct{}), make(chan error)
	go func() {
		result <- run(stopCh, runtime.Options{Dialer: n.fake.Bufconn()}, n.dir, filepath.Join(n.dir, "root"))
	}()
	stop = sync.OnceFunc(func() {
		close(stopCh)
		require.NoError(n.t, <-result)
		settle()
	})
	n.t.Cleanup(stop)
	settle()
	return stop
}

func (n *node) write(name, text string) {
	require.NoError(n.t, os.WriteFile(filepath.Join(n.dir, name), []byte(text), 0o600))
	settle()
}

func (n *node) remove(name string) {
	require.NoError(n.t, os.Remove(filepath.Join(n.dir, name)))
	settle()
}

func (n *node) calls(method string) int {
	return len(slices.DeleteFunc(n.fake.Calls(), func(c fakecri.Call) bool { return c.RPC != method }))
}

func TestPodIsRestartedUpdatedReplacedAndDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.start()
		require.NoError(t, n.fake.Exit(n.fake.Snapshot().Containers[0].ID, 1, ""))
		settle()
		require.Equal(t, 2, n.calls("StartContainer"))

		n.write("web.yaml", strings.Replace(web, "app:1", "app:2", 1))
		require.Equal(t, 3, n.calls("StartContainer"))
		require.Equal(t, 1, n.calls("RunPodSandbox"))

		n.write("web.yaml", strings.Replace(web, "spec: {", "spec: {hostname: renamed, ", 1))
		require.Equal(t, 2, n.calls("RunPodSandbox"))
		require.Len(t, n.fake.Snapshot().Sandboxes, 1)

		n.remove("web.yaml")
		require.Empty(t, n.fake.Snapshot().Sandboxes)
	})
}

func TestPodsSurviveBadFilesAndTheAgentsExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		stop := n.start()
		changed := strings.Replace(web, "app:1", "app:2", 1)
		for _, text := range []string{
			"", web[:30], strings.Replace(web, "name: app", "name: App", 1), changed + "\n---\n" + web, changed + strings.Repeat(" ", maxFileBytes),
		} {
			n.write("web.yaml", text)
		}
		stop()
		n.start()
		require.Equal(t, 1, n.calls("StartContainer"))
		require.Zero(t, n.calls("StopContainer"))
	})
}

func TestHousekeepingDeletesOrphansOnceTheManifestsLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.write("old.yaml", strings.Replace(web, "web", "old", 1))
		stop := n.start()
		stop()
		n.remove("root/state.db")
		n.write("old.yaml", "{")
		n.start()
		require.Zero(t, n.calls("StopContainer"))

		n.remove("old.yaml")
		require.Len(t, n.fake.Snapshot().Sandboxes, 1)
		require.Equal(t, "web", n.fake.Snapshot().Sandboxes[0].Pod)
		require.Equal(t, 2, n.calls("StartContainer"), "the declared pod is adopted")
	})
}

func TestManifestsAreSentOnlyWhenTheyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, configCh := newNode(t), make(chan *desiredState, 100)
		ctx, cancel := context.WithCancel(t.Context())
		defer settle()
		defer cancel()
		go watchManifests(ctx, n.dir, "/root", configCh)
		settle()
		require.Len(t, configCh, 1)
		n.write("web.yaml", web)
		require.Len(t, configCh, 1)
		n.remove("web.yaml")
		require.Len(t, configCh, 2)
	})
}

func TestFileHoldsOnePod(t *testing.T) {
	const manifest = "# a comment\n---\nkind: Pod\nmetadata: {name: a}\n"
	desired := desiredState{pods: map[types.UID]*corev1.Pod{}}
	require.ErrorContains(t, desired.add([]byte(manifest+manifest), "/"), "one Pod")
	require.NoError(t, desired.add([]byte(manifest), "/"))
}

func TestLoaderReportsEachErrorOnceAndRecovers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pods")
	loader := manifestLoader{dir: dir, rootDir: "/"}
	requireErrorOnce := func(want string) {
		t.Helper()
		_, _, err := loader.load()
		require.ErrorContains(t, err, want)
		_, changed, err := loader.load()
		require.NoError(t, err)
		require.False(t, changed)
	}
	requireErrorOnce("no such file or directory")

	require.NoError(t, os.Mkdir(dir, 0o700))
	path := filepath.Join(dir, "web.yaml")
	require.NoError(t, os.WriteFile(path, []byte(web+strings.Repeat(" ", maxFileBytes)), 0o600))
	requireErrorOnce("web.yaml: the file is larger than 1 MiB")
	require.NoError(t, os.WriteFile(path, []byte("kind: Service"), 0o600))
	requireErrorOnce("web.yaml: the file must hold one Pod")

	require.NoError(t, os.WriteFile(path, []byte(web), 0o600))
	desired, changed, err := loader.load()
	require.NoError(t, err)
	require.True(t, changed)
	require.Len(t, desired.pods, 1)
}
