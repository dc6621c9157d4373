package volumes

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// A claim's directory outlives its pods until it is explicitly deleted.
func TestClaims(t *testing.T) {
	unshare.Require(t)
	m := contentManager(t, newFakeObjects())
	key := types.NamespacedName{Namespace: "n", Name: "data"}
	v := volumeOf(t, `persistentVolumeClaim: {claimName: data}`)
	p := testPod([]corev1.Volume{v}, corev1.VolumeMount{Name: "v", MountPath: "/v"})
	left, err := m.Claims.List()
	require.NoError(t, err)
	require.Empty(t, left)
	err = m.SetUp(t.Context(), p)
	require.Equal(t, pod.ClassMissing, pod.ClassOf(err))
	require.ErrorContains(t, err, `cannot set up volume "v": PersistentVolumeClaim n/data not found; the pod starts once it exists`)
	require.NoDirExists(t, m.Claims.dir(key))

	bindClaims(m.Claims, dataClaim())
	require.NoError(t, m.SetUp(t.Context(), p))
	require.Equal(t, fs.ModeDir|0o777, modeOf(t, m.Claims.dir(key)))
	mounts, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
	require.NoError(t, err)
	require.Equal(t, m.Claims.dir(key), mounts[0].HostPath)
	require.False(t, mounts[0].ReadOnly)
	p.Spec.Volumes[0].PersistentVolumeClaim.ReadOnly = true
	mounts, err = m.Mounts(t.Context(), Request{Pod: p, Container: "c"})
	require.NoError(t, err)
	require.True(t, mounts[0].ReadOnly)
	p.Spec.Volumes[0].PersistentVolumeClaim.ReadOnly = false

	file := filepath.Join(m.Claims.dir(key), "file")
	require.NoError(t, os.WriteFile(file, []byte("x"), 0o600))
	bindClaims(m.Claims, claims.Manifests{})
	require.NoError(t, m.SetUp(t.Context(), p), "its current pod keeps the claim")
	require.NoError(t, m.TearDown(t.Context(), uid))
	require.FileExists(t, file, "the data outlives the pod")
	require.Equal(t, pod.ClassMissing, pod.ClassOf(m.SetUp(t.Context(), p)), "a new pod cannot use a removed claim")
	left, err = m.Claims.List()
	require.NoError(t, err)
	require.Equal(t, []Claim{{Key: key, Path: m.Claims.dir(key)}}, left)

	// Nothing is removed below a mount.
	require.NoError(t, os.Mkdir(filepath.Join(m.Claims.dir(key), "mnt"), 0o700))
	require.NoError(t, unix.Mount("tmpfs", filepath.Join(m.Claims.dir(key), "mnt"), "tmpfs", 0, ""))
	require.ErrorContains(t, m.Claims.Delete(left[0]), "is mounted")
	require.NoError(t, unix.Unmount(filepath.Join(m.Claims.dir(key), "mnt"), 0))
	require.NoError(t, m.Claims.Delete(left[0]))
	require.NoDirExists(t, m.Claims.dir(key))
	bindClaims(m.Claims, dataClaim())
	require.NoError(t, m.SetUp(t.Context(), p))
	require.NoFileExists(t, file, "a claim of the same name starts empty")
	require.NoError(t, m.Claims.Sweep(t.Context()))
	entries, err := os.ReadDir(filepath.Join(m.Claims.root, removedDir))
	require.NoError(t, err)
	require.Empty(t, entries)
	require.DirExists(t, m.Claims.dir(key))
}

// fsGroup is applied once per pod, so later mode changes survive an agent restart.
func TestFSGroupAppliesOncePerPod(t *testing.T) {
	needs.Root(t)
	m := contentManager(t, newFakeObjects())
	bindClaims(m.Claims, dataClaim())
	p := testPod([]corev1.Volume{volumeOf(t, `persistentVolumeClaim: {claimName: data}`)}, mountOf("v"))
	p.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: new(int64(77))}
	require.NoError(t, m.SetUp(t.Context(), p))
	dir := m.Claims.dir(types.NamespacedName{Namespace: "n", Name: "data"})
	require.Equal(t, fs.ModeDir|fs.ModeSetgid|0o777, modeOf(t, dir))
	key := filepath.Join(dir, "key")
	require.NoError(t, os.WriteFile(key, nil, 0o600))
	require.NoError(t, os.Chmod(dir, 0o700))
	require.NoError(t, m.SetUp(t.Context(), p))
	require.Equal(t, fs.FileMode(0o600), modeOf(t, key))
	require.Equal(t, fs.ModeDir|0o700, modeOf(t, dir).Perm()|fs.ModeDir)

	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, m.SetUp(t.Context(), p))
	require.Equal(t, fs.ModeDir|fs.ModeSetgid|0o777, modeOf(t, dir), "fsGroup also applies to a new directory")

	another := p.DeepCopy()
	another.UID = "another"
	require.NoError(t, os.WriteFile(key, nil, 0o600))
	require.NoError(t, m.SetUp(t.Context(), another))
	require.Equal(t, fs.FileMode(0o660), modeOf(t, key), "fsGroup is applied again for the next pod")
}

// fsGroup applies to existing files without following symlinks. OnRootMismatch checks only the root.
func TestApplyFSGroup(t *testing.T) {
	needs.Root(t)
	dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
	require.NoError(t, os.WriteFile(outside, nil, 0o600))
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "d/e"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "d/e/f"), nil, 0o701))
	require.NoError(t, os.Chmod(filepath.Join(dir, "d/e/f"), 0o701))
	require.NoError(t, os.Symlink(outside, filepath.Join(dir, "d/link")))
	require.NoError(t, os.Symlink("e/f", filepath.Join(dir, "d/inner")))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "mnt"), 0o700))
	require.NoError(t, unix.Mount("tmpfs", filepath.Join(dir, "mnt"), "tmpfs", 0, "mode=0700"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(filepath.Join(dir, "mnt"), 0)) })
	check := func(path string, mode fs.FileMode, group int64) {
		t.Helper()
		info, err := os.Lstat(path)
		require.NoError(t, err)
		_, gid := ownerOf(info)
		require.Equal(t, group, gid)
		if mode != 0 {
			require.Equal(t, mode, info.Mode())
		}
	}
	apply := func(group int64, policy corev1.PodFSGroupChangePolicy) {
		t.Helper()
		applyFSGroup(t, dir, group, &policy)
	}
	apply(77, corev1.FSGroupChangeAlways)
	for _, path := range []string{"", "d", "d/e"} {
		check(filepath.Join(dir, path), 0, 77)
	}
	check(filepath.Join(dir, "d/e"), fs.ModeDir|fs.ModeSetgid|0o770, 77)
	check(filepath.Join(dir, "d/e/f"), 0o761, 77)
	check(filepath.Join(dir, "d/link"), 0, 77)
	check(outside, 0o600, 0)
	check(filepath.Join(dir, "mnt"), fs.ModeDir|0o700, 0)

	require.NoError(t, os.Lchown(filepath.Join(dir, "d/e/f"), -1, 0))
	apply(77, corev1.FSGroupChangeOnRootMismatch)
	check(filepath.Join(dir, "d/e/f"), 0o761, 0)
	apply(78, corev1.FSGroupChangeOnRootMismatch)
	check(filepath.Join(dir, "d/e/f"), 0o761, 78)
	require.NoError(t, os.Lchown(filepath.Join(dir, "d/e/f"), -1, 0))
	applyFSGroup(t, dir, 78, nil)
	check(filepath.Join(dir, "d/e/f"), 0o761, 78)
}

func applyFSGroup(t *testing.T, dir string, group int64, policy *corev1.PodFSGroupChangePolicy) {
	t.Helper()
	p, log := testPod(nil), newManager(t).events
	p.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: &group, FSGroupChangePolicy: policy}
	require.NoError(t, Ownership{log}.Apply(t.Context(), p, dir))
	require.Empty(t, log.List())
}
