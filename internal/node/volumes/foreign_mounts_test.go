package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

const shareBytes = 1 << 20

// foreignMounts are the ways in which a container can cover a directory. base is on the file system of that directory.
func foreignMounts() map[string]func(t *testing.T, base, target string) {
	return map[string]func(t *testing.T, base, target string){
		"tmpfs": func(t *testing.T, _, target string) {
			t.Helper()
			require.NoError(t, unix.Mount("tmpfs", target, "tmpfs", 0, "size=1100k"))
		},
		"bind mount of the same file system": func(t *testing.T, base, target string) {
			t.Helper()
			source := filepath.Join(base, "source")
			require.NoError(t, os.Mkdir(source, 0o700))
			require.NoError(t, unix.Mount(source, target, "", unix.MS_BIND, ""))
		},
	}
}

// fillShare returns a function that checks that the share is unchanged.
func fillShare(t *testing.T, dir string) (check func()) {
	t.Helper()
	require.NoError(t, os.Chmod(dir, 0o710))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "film"), make([]byte, shareBytes), 0o600))
	require.NoError(t, os.Symlink("film", filepath.Join(dir, "link")))
	return func() {
		t.Helper()
		require.Equal(t, os.ModeDir|0o710, modeOf(t, dir))
		require.Equal(t, os.FileMode(0o600), modeOf(t, filepath.Join(dir, "film")))
		require.FileExists(t, filepath.Join(dir, "link"))
	}
}

func TestForeignMountOfEmptyDirIsNeitherMeasuredNorEmptied(t *testing.T) {
	unshare.Require(t)
	for kind, mount := range foreignMounts() {
		for medium, v := range map[string]corev1.Volume{"disk": emptyDirVolume("e"), "memory": memoryVolume("e", "")} {
			for place, below := range map[string]string{"on": "", "in": "deep/mnt"} {
				t.Run(kind+" "+place+" "+medium, func(t *testing.T) {
					m, p := newManager(t), testPod([]corev1.Volume{v})
					require.NoError(t, m.SetUp(t.Context(), p))
					dir := m.EmptyDir(uid, "e")
					share := filepath.Join(dir, below)
					require.NoError(t, os.MkdirAll(share, 0o700))
					own := []string{filepath.Join(dir, "a", "own"), filepath.Join(dir, "z", "own")}
					for _, path := range own {
						require.NoError(t, os.MkdirAll(path, 0o700))
					}
					mount(t, filepath.Join(dir, "a"), share)
					checkShare := fillShare(t, share)
					if below != "" { // the source of a bind mount is in the volume, so the volume is measured without it
						require.NoError(t, unix.Mount("tmpfs", filepath.Join(dir, "a"), "tmpfs", 0, ""))
					}

					used, err := m.Usage(t.Context(), p, "e")
					require.NoError(t, err)
					require.Less(t, used.Bytes, int64(shareBytes))
					require.Empty(t, m.FullMemoryVolume(p))
					require.NoError(t, m.Empty(t.Context(), p, "e"))
					checkShare()
					require.NoError(t, m.ResetEmptyDir(t.Context(), p, "e"))
					checkShare()
					if below != "" {
						require.NoDirExists(t, own[1], "the pod's own files are deleted")
					}
				})
			}
		}
	}
}

func TestFileMountedInEmptyDirIsNeitherMeasuredNorRemoved(t *testing.T) {
	unshare.Require(t)
	m, p := newManager(t), testPod([]corev1.Volume{emptyDirVolume("e")})
	require.NoError(t, m.SetUp(t.Context(), p))
	source, target := filepath.Join(m.pods, "film"), filepath.Join(m.EmptyDir(uid, "e"), "film")
	require.NoError(t, os.WriteFile(source, make([]byte, shareBytes), 0o600))
	require.NoError(t, os.WriteFile(target, nil, 0o600))
	require.NoError(t, unix.Mount(source, target, "", unix.MS_BIND, ""))
	used, err := m.Usage(t.Context(), p, "e")
	require.NoError(t, err)
	require.EqualValues(t, 1, used.Inodes)
	require.NoError(t, m.Empty(t.Context(), p, "e"))
	require.FileExists(t, target)
}

func TestTearDownKeepsTheFilesOfAShareOnAnEmptyDir(t *testing.T) {
	unshare.Require(t)
	for _, v := range []corev1.Volume{emptyDirVolume("e"), memoryVolume("e", "")} {
		m, p, server := newManager(t), testPod([]corev1.Volume{v}), t.TempDir()
		require.NoError(t, m.SetUp(t.Context(), p))
		checkShare := fillShare(t, server)
		require.NoError(t, unix.Mount(server, m.EmptyDir(uid, "e"), "", unix.MS_BIND, ""))
		require.NoError(t, m.TearDown(t.Context(), uid))
		checkShare()
	}
}

func TestForeignTmpfsIsNotEnlarged(t *testing.T) {
	unshare.Require(t)
	m, p := newManager(t), testPod([]corev1.Volume{memoryVolume("e", "8Mi")})
	p.Annotations = map[string]string{pod.WorkloadAnnotation: "deployment/p"}
	require.NoError(t, m.SetUp(t.Context(), p))
	require.NoError(t, unix.Mount("tmpfs", m.EmptyDir(uid, "e"), "tmpfs", 0, "size=1m"))
	require.NoError(t, m.Refresh(t.Context(), p))
	var stat unix.Statfs_t
	require.NoError(t, unix.Statfs(m.EmptyDir(uid, "e"), &stat))
	require.EqualValues(t, 1<<20, stat.Blocks*uint64(stat.Bsize))
}

func TestFSGroupSkipsForeignMounts(t *testing.T) {
	needs.Root(t)
	unshare.Require(t)
	for kind, mount := range foreignMounts() {
		t.Run(kind, func(t *testing.T) {
			m := newManager(t)
			share := filepath.Join(m.pods, "claim", "mnt")
			require.NoError(t, os.MkdirAll(share, 0o700))
			mount(t, m.pods, share)
			checkShare := fillShare(t, share)
			applyFSGroup(t, filepath.Dir(share), 77, nil)
			checkShare()
		})
	}
}

func TestContentUpdateSkipsForeignMounts(t *testing.T) {
	unshare.Require(t)
	for kind, mount := range foreignMounts() {
		for place, below := range map[string]string{"on": "", "in": "mnt"} {
			t.Run(kind+" "+place, func(t *testing.T) {
				item := corev1.DownwardAPIVolumeFile{Path: "labels", FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.labels"}}
				m, p := newManager(t), testPod([]corev1.Volume{{
					Name:        "d",
					DownwardAPI: &corev1.DownwardAPIVolumeSource{Items: []corev1.DownwardAPIVolumeFile{item}},
				}}, mountOf("d"))
				require.NoError(t, m.SetUp(t.Context(), p))
				share := filepath.Join(contentPlugin{m.host}.contentDir(uid, &p.Spec.Volumes[0]), below)
				require.NoError(t, os.MkdirAll(share, 0o700))
				mount(t, m.pods, share)
				checkShare := fillShare(t, share)
				p.Labels = map[string]string{"a": "b"}
				require.Equal(t, below == "", m.SetUp(t.Context(), p) != nil)
				require.NoError(t, m.Refresh(t.Context(), p))
				checkShare()
			})
		}
	}
}
