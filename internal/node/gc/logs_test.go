package gc

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestLogVictims(t *testing.T) {
	for name, tc := range map[string]struct{ logs, present, want []uint32 }{
		"current and previous logs are kept":       {[]uint32{3, 0, 2, 1}, []uint32{3, 2}, []uint32{0, 1}},
		"logs of existing containers are kept":     {[]uint32{0, 5, 6, 7}, []uint32{0, 7}, []uint32{5}},
		"the latest logs outlive their containers": {[]uint32{4, 5}, nil, nil},
		"container created after the listing":      {[]uint32{6, 7, 8}, []uint32{6, 7}, nil},
		"none":                                     {},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, tc.want, LogVictims(tc.logs, tc.present)) })
	}
}

func TestLogsAreRemovedWithTheirContainers(t *testing.T) {
	s := newSandbox("s", 0, true)
	s.Key = types.NamespacedName{Namespace: "shop", Name: "web"}
	o := pod.Observation{Sandboxes: []pod.Sandbox{s}, Containers: []pod.Container{
		ctr("a3", "a", "s", 3, pod.StateRunning), ctr("a2", "a", "s", 2, pod.StateExited), ctr("a1", "a", "s", 1, pod.StateExited),
	}}
	logs := t.TempDir()
	write := func(name string) {
		path := filepath.Join(logs, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
	for _, name := range []string{
		"shop_web_u/a/0.log", "shop_web_u/a/1.log", "shop_web_u/a/1.log.20260203-040500.gz", "shop_web_u/a/2.log", "shop_web_u/a/3.log",
		"shop_web_u/b/0.log", "shop_web_u/notes", "shop_web_other/a/0.log",
	} {
		write(name)
	}
	rt := &fakeRuntime{pods: map[types.UID]pod.Observation{"u": o}, fail: "a1"}
	c := Collector{Runtime: rt, HasWorker: all, PodLogsDir: logs}
	require.ErrorContains(t, c.Collect(t.Context()), "cannot remove a1")
	require.NoFileExists(t, filepath.Join(logs, "shop_web_u/a/0.log"), "its container was already removed")
	require.FileExists(t, filepath.Join(logs, "shop_web_u/a/1.log"), "the container is still there")

	rt.fail = ""
	require.NoError(t, c.Collect(t.Context()))
	left, err := filepath.Glob(filepath.Join(logs, "*/*/*"))
	require.NoError(t, err)
	for i := range left {
		left[i], _ = filepath.Rel(logs, left[i])
	}
	require.Equal(t, []string{"shop_web_other/a/0.log", "shop_web_u/a/2.log", "shop_web_u/a/3.log", "shop_web_u/b/0.log"}, left)
	require.FileExists(t, filepath.Join(logs, "shop_web_u/notes"))
}

func TestRemoveLogsOf(t *testing.T) {
	logs := t.TempDir()
	for _, name := range []string{"a_b_u1", "a_b_u11", "xu1"} {
		require.NoError(t, os.MkdirAll(filepath.Join(logs, name, "c"), 0o700))
	}
	require.NoError(t, RemoveLogsOf(logs, "u1"))
	left, err := os.ReadDir(logs)
	require.NoError(t, err)
	require.Len(t, left, 2)
	require.NoDirExists(t, filepath.Join(logs, "a_b_u1"))
	require.NoError(t, RemoveLogsOf(filepath.Join(logs, "none"), "u1"))
}

func TestRemoveLogsOfKeepsTheFilesOfAMount(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	logs := t.TempDir()
	share := filepath.Join(logs, "a_b_u1", "c")
	require.NoError(t, os.MkdirAll(filepath.Join(share, "archive"), 0o700))
	require.NoError(t, unix.Mount(share, share, "", unix.MS_BIND, ""))
	defer func() { require.NoError(t, unix.Unmount(share, 0)) }()
	require.ErrorContains(t, RemoveLogsOf(logs, "u1"), "it is a mount")
	require.DirExists(t, filepath.Join(share, "archive"))
}

func TestLogsAreCollectedUnderEveryNameOfAPod(t *testing.T) {
	logs := t.TempDir()
	var files []string
	for _, name := range []string{"shop_web_u/a/0.log", "shop_web-edge_u/a/1.log", "shop_web-edge_u/a/2.log", "shop_web-edge_u/a/3.log"} {
		path := filepath.Join(logs, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		files = append(files, path)
	}
	rt := &fakeRuntime{pods: map[types.UID]pod.Observation{"u": {Sandboxes: []pod.Sandbox{newSandbox("s", 0, true)}}}}
	c := Collector{Runtime: rt, HasWorker: all, PodLogsDir: logs}
	require.NoError(t, c.Collect(t.Context()))
	left, err := filepath.Glob(filepath.Join(logs, "*/*/*"))
	require.NoError(t, err)
	require.Equal(t, files[2:], left)
}
