package volumes

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// nestedPod mounts the ConfigMap settings at /app, and inside it a key of the Secret login at each file and the whole Secret at each
// directory.
func nestedPod(t *testing.T, outer string, files, dirs []string) *corev1.Pod {
	t.Helper()
	inner := volumeOf(t, `secret: {secretName: login}`)
	inner.Name = "inner"
	mounts := []corev1.VolumeMount{{Name: "v", MountPath: "/app/"}}
	for _, path := range files {
		mounts = append(mounts, corev1.VolumeMount{Name: "inner", MountPath: "/app/" + path, SubPath: "user"})
	}
	for _, path := range dirs {
		mounts = append(mounts, corev1.VolumeMount{Name: "inner", MountPath: "/app/" + path})
	}
	return testPod([]corev1.Volume{volumeOf(t, outer), inner}, mounts...)
}

// outerDir returns the directory that the container of a nestedPod gets at /app.
func outerDir(t *testing.T, m *Manager, p *corev1.Pod) string {
	t.Helper()
	require.NoError(t, m.SetUp(t.Context(), p))
	mounts, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
	require.NoError(t, err)
	return mounts[0].HostPath
}

// The kernel detaches a mount whose mount point is deleted, so each mount point must remain the same file.
func TestMountPointsOutlastUpdates(t *testing.T) {
	unshare.Require(t)
	objects := newFakeObjects()
	m := contentManager(t, objects)
	files, dirs := []string{"a", "conf.d/a", "new-file"}, []string{"conf.d/tls", "x/y/z"}
	p := nestedPod(t, `configMap: {name: settings, optional: true, items: [
		{key: a, path: a}, {key: a, path: conf.d/a}, {key: b.conf, path: conf.d/b}, {key: later, path: conf.d/later}]}`, files, dirs)
	dir := outerDir(t, m, p)
	before := map[string]os.FileInfo{}
	for _, path := range slices.Concat(files, dirs) {
		info, err := os.Lstat(filepath.Join(dir, path))
		require.NoError(t, err)
		require.Equal(t, slices.Contains(dirs, path), info.IsDir(), path)
		before[path] = info
	}
	require.Equal(t, "two", textOf(t, dir+"/conf.d/b"))
	require.Equal(t, "1", textOf(t, m.PodDir(uid)+"/volumes/kubernetes.io~configmap/v/a"), "other containers still see the key")

	objects.configMaps["n/settings"] = &corev1.ConfigMap{Data: map[string]string{"later": "3"}}
	require.NoError(t, m.Refresh(t.Context(), p))
	require.Equal(t, "3", textOf(t, dir+"/conf.d/later"))
	require.NoFileExists(t, dir+"/conf.d/b")
	require.Equal(t, dir, outerDir(t, m, p), "a restarted container gets the same copy")
	for path, old := range before {
		info, err := os.Lstat(filepath.Join(dir, path))
		require.NoError(t, err)
		require.True(t, os.SameFile(old, info), path)
	}
	require.NoError(t, m.TearDown(t.Context(), uid))
	require.NoDirExists(t, m.PodDir(uid))
}

func TestRemovedInnerMountUncoversTheKey(t *testing.T) {
	unshare.Require(t)
	m := contentManager(t, newFakeObjects())
	const outer = `configMap: {name: settings}`
	require.Empty(t, textOf(t, outerDir(t, m, nestedPod(t, outer, []string{"a"}, []string{"tls"}))+"/a"))
	require.Equal(t, "1", textOf(t, outerDir(t, m, nestedPod(t, outer, nil, []string{"tls"}))+"/a"))
}

func TestContainerWithInnerMountRestartsWithoutItsConfigMap(t *testing.T) {
	unshare.Require(t)
	objects := newFakeObjects()
	m, p := contentManager(t, objects), nestedPod(t, `configMap: {name: settings}`, nil, []string{"tls"})
	outerDir(t, m, p)
	delete(objects.configMaps, "n/settings")
	require.Equal(t, "1", textOf(t, outerDir(t, m, p)+"/a"))
}

func TestCopyWithMountPointsFollowsThePin(t *testing.T) {
	unshare.Require(t)
	objects := newFakeObjects()
	objects.configMaps["n/settings@good"] = &corev1.ConfigMap{Data: map[string]string{"a": "0"}}
	m, p := contentManager(t, objects), nestedPod(t, `configMap: {name: settings}`, nil, []string{"tls"})
	pinned := pod.WithDirectives(p, pod.Directives{Containers: map[string]pod.Inputs{"c": {ConfigMaps: "settings@good"}}})
	dir := outerDir(t, m, pinned)
	require.NoError(t, m.Refresh(t.Context(), pinned))
	require.Equal(t, "0", textOf(t, dir+"/a"))
	require.NoError(t, m.Refresh(t.Context(), p))
	require.Equal(t, "1", textOf(t, dir+"/a"))
}

func TestVolumeAroundTheServiceAccountHasItsMountPoint(t *testing.T) {
	unshare.Require(t)
	p := testPod([]corev1.Volume{volumeOf(t, `secret: {secretName: login}`)}, corev1.VolumeMount{Name: "v", MountPath: "/var/run/secrets"})
	require.DirExists(t, outerDir(t, contentManager(t, newFakeObjects()), p)+"/kubernetes.io/serviceaccount")
}
