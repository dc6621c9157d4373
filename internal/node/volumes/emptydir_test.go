package volumes

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestEmpty(t *testing.T) {
	unshare.Require(t)
	m := newManager(t)
	p := testPod([]corev1.Volume{emptyDirVolume("e")})
	require.NoError(t, m.SetUp(t.Context(), p))
	dir := m.EmptyDir(p.UID, "e")
	before, err := os.Stat(dir)
	require.NoError(t, err)
	outside := filepath.Join(t.TempDir(), "kept")
	require.NoError(t, os.WriteFile(outside, []byte("a"), 0o600))
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "deep", "er"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "deep", "er", "f"), make([]byte, 1<<16), 0o600))
	require.NoError(t, os.Symlink(outside, filepath.Join(dir, "link")))

	require.NoError(t, m.Empty(t.Context(), p, "e"))
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
	after, err := os.Stat(dir)
	require.NoError(t, err)
	require.True(t, os.SameFile(before, after))
	require.Equal(t, before.Mode(), after.Mode())
	require.FileExists(t, outside)

	require.ErrorContains(t, m.Empty(t.Context(), p, "gone"), `cannot empty volume "gone"`)
	require.Error(t, m.Empty(t.Context(), &corev1.Pod{UID: ".."}, "e"))

	// A memory-backed emptyDir is emptied too.
	inMemory := testPod([]corev1.Volume{{Name: "m", EmptyDir: &corev1.EmptyDirVolumeSource{Medium: corev1.StorageMediumMemory}}})
	require.NoError(t, m.SetUp(t.Context(), inMemory))
	t.Cleanup(func() { require.NoError(t, unmountAll(m.EmptyDir(inMemory.UID, "m"))) })
	require.NoError(t, os.WriteFile(filepath.Join(m.EmptyDir(inMemory.UID, "m"), "f"), nil, 0o600))
	require.NoError(t, m.Empty(t.Context(), inMemory, "m"))
	require.NoFileExists(t, filepath.Join(m.EmptyDir(inMemory.UID, "m"), "f"))

	// Nested mounts are untouched.
	inside := filepath.Join(dir, "mnt")
	require.NoError(t, os.Mkdir(inside, 0o700))
	require.NoError(t, unix.Mount("tmpfs", inside, "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, unmountAll(inside)) })
	require.NoError(t, os.WriteFile(filepath.Join(inside, "f"), nil, 0o600))
	require.NoError(t, m.Empty(t.Context(), p, "e"))
	require.FileExists(t, filepath.Join(inside, "f"))
}

func TestHugePagesEmptyDir(t *testing.T) {
	needs.Root(t)
	m, v := newManager(t), memoryVolume("huge", "5Mi")
	v.EmptyDir.Medium = corev1.StorageMediumHugePages
	p := testPod([]corev1.Volume{v})
	p.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: new(int64(7))}
	require.ErrorContains(t, m.SetUp(t.Context(), p), "needs a resource limit")
	p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{"hugepages-2Mi": resource.MustParse("8Mi"), "hugepages-1Gi": resource.MustParse("1Gi")}
	require.ErrorContains(t, m.SetUp(t.Context(), p), "several sizes")
	v.EmptyDir.Medium = "HugePages-4Mi"
	require.ErrorContains(t, m.SetUp(t.Context(), p), "needs a resource limit")

	v.EmptyDir.Medium = "HugePages-2048Ki"
	require.NoError(t, m.SetUp(t.Context(), p))
	dir := m.EmptyDir(uid, "huge")
	var stat unix.Statfs_t
	require.NoError(t, unix.Statfs(dir, &stat))
	require.EqualValues(t, unix.HUGETLBFS_MAGIC, stat.Type)
	require.EqualValues(t, 2<<20, stat.Bsize)
	require.EqualValues(t, 2, stat.Blocks)
	require.Equal(t, fs.ModeDir|fs.ModeSetgid|0o777, modeOf(t, dir))
	require.NoError(t, errors.Join(os.Mkdir(dir+"/map", 0o700), m.SetUp(t.Context(), p)))
	require.DirExists(t, dir+"/map")
	require.NoError(t, m.TearDown(t.Context(), uid))
	require.NoDirExists(t, dir)
}
