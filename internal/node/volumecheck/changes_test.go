package volumecheck

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestMain(m *testing.M) {
	unshare.Enter() // one test mounts for real
	m.Run()
}

// checkedVolume is a hostPath volume with the files db and sub/deep/log, which have not changed since the time since.
type checkedVolume struct {
	*testing.T
	m       *volumes.Manager
	pod     *corev1.Pod
	dir     string
	since   time.Time
	listing pod.Listing
}

func newCheckedVolume(t *testing.T) *checkedVolume {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "volume") //nolint:usetesting // /tmp may be a tmpfs, which hides changes
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	v := &checkedVolume{T: t, m: volumes.New(volumes.Options{Root: t.TempDir()}), dir: dir}
	v.pod = &corev1.Pod{UID: "uid", Spec: corev1.PodSpec{
		Volumes:    []corev1.Volume{{Name: "data", HostPath: &corev1.HostPathVolumeSource{Path: dir}}, {Name: "run", EmptyDir: &corev1.EmptyDirVolumeSource{}}},
		Containers: []corev1.Container{{Name: "c", VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}}},
	}}
	require.NoError(t, os.MkdirAll(v.path("sub/deep"), 0o755))
	v.write("db")
	v.write("sub/deep/log")
	v.startImage()
	return v
}

// startImage waits for the next tick of the clock that stamps files.
func (v *checkedVolume) startImage() {
	v.since = time.Now()
	v.listing = pod.Listing{Before: "id", Hashes: ListVolumes(v.Context(), v.m, v.pod, "c")}
	time.Sleep(20 * time.Millisecond)
}

func (v *checkedVolume) path(name string) string { return filepath.Join(v.dir, name) }
func (v *checkedVolume) write(name string) {
	require.NoError(v, os.WriteFile(v.path(name), []byte("data"), 0o644))
}

func (v *checkedVolume) mount() *corev1.VolumeMount {
	return &v.pod.Spec.Containers[0].VolumeMounts[0]
}

func (v *checkedVolume) check(ctx context.Context) pod.DataChange {
	return FindChange(ctx, v.m, v.pod, v.pod.Spec.Containers[0].Name, v.since, v.listing)
}

// addSocket adds a socket that is older than the image.
func (v *checkedVolume) addSocket(path string) {
	require.NoError(v, unix.Mknod(path, unix.S_IFSOCK|0o644, 0))
	v.startImage()
}

func (v *checkedVolume) mountEmptyDirWithSocket() {
	v.addSocket(filepath.Join(v.mountEmptyDir(), "db.sock"))
}

// mountEmptyDir mounts an emptyDir with the directory a/b instead of the hostPath.
func (v *checkedVolume) mountEmptyDir() (dir string) {
	dir, v.mount().Name = v.m.EmptyDir(v.pod.UID, "run"), "run"
	require.NoError(v, os.MkdirAll(filepath.Join(dir, "a/b"), 0o755))
	return dir
}

func TestWhatIsNoChange(t *testing.T) {
	for name, act := range map[string]func(v *checkedVolume){
		"a read":                    func(v *checkedVolume) { _, err := os.ReadFile(v.path("db")); require.NoError(v, err) },
		"the mode of a directory":   func(v *checkedVolume) { require.NoError(v, os.Chmod(v.dir, 0o700)) },
		"a write to read-only data": func(v *checkedVolume) { v.mount().ReadOnly = true; v.write("db") },
		"a write beside a subPath":  func(v *checkedVolume) { v.mount().SubPath = "sub"; v.write("db") },
		"the target of a link": func(v *checkedVolume) {
			require.NoError(v, os.Symlink("../db", v.path("sub/link")))
			v.mount().SubPath = "sub"
			v.startImage()
			v.write("db")
		},
		"a link from an emptyDir to a socket's directory": func(v *checkedVolume) {
			v.addSocket(v.path("db.sock"))
			require.NoError(v, os.Symlink(v.dir, filepath.Join(v.mountEmptyDir(), "a/link")))
		},
		"a socket deep in a read-only hostPath": func(v *checkedVolume) { v.mount().ReadOnly = true; v.addSocket(v.path("sub/db.sock")) },
		"a sidecar's shared socket": func(v *checkedVolume) {
			v.mountEmptyDirWithSocket()
			v.pod.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "IS_INJECTED", Value: "true"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newCheckedVolume(t)
			act(v)
			require.Zero(t, v.check(t.Context()))
		})
	}
}

func TestChangedFileIsFound(t *testing.T) {
	for name, tt := range map[string]struct {
		file string
		act  func(v *checkedVolume)
	}{
		"a write":         {"sub/deep/log", func(v *checkedVolume) { v.write("sub/deep/log") }},
		"a new file":      {"sub", func(v *checkedVolume) { v.write("sub/.lock") }},
		"a deleted file":  {"", func(v *checkedVolume) { require.NoError(v, os.Remove(v.path("db"))) }},
		"a mounted file":  {"", func(v *checkedVolume) { v.mount().SubPath = "db"; v.write("db") }},
		"a subPathExpr":   {"db", func(v *checkedVolume) { v.mount().SubPathExpr = "$(NAME)"; v.write("db") }},
		"a deleted mount": {"", func(v *checkedVolume) { v.mount().SubPath = "db"; require.NoError(v, os.Remove(v.path("db"))) }},
		"a write with an old mtime": {"db", func(v *checkedVolume) {
			v.write("db")
			require.NoError(v, os.Chtimes(v.path("db"), time.Time{}, v.since.Add(-time.Hour)))
		}},
		"a write through a memory map": {"db", func(v *checkedVolume) {
			f, err := os.OpenFile(v.path("db"), os.O_RDWR, 0)
			require.NoError(v, err)
			data, err := unix.Mmap(int(f.Fd()), 0, 4, unix.PROT_WRITE, unix.MAP_SHARED)
			require.NoError(v, err)
			data[0]++
			require.NoError(v, unix.Munmap(data))
			require.NoError(v, f.Close())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			v := newCheckedVolume(t)
			tt.act(v)
			require.Equal(t, pod.DataChange{Kind: pod.ChangeInFile, Name: "data", File: tt.file}, v.check(t.Context()))
		})
	}
}

func TestWhatMayHideAChangeCountsAsOne(t *testing.T) {
	for name, tt := range map[string]struct {
		want pod.ChangeKind
		act  func(v *checkedVolume)
	}{
		"a socket":                      {pod.HiddenBySpecialFile, func(v *checkedVolume) { v.addSocket(v.path("sub/db.sock")) }},
		"a socket in a read-only mount": {pod.HiddenBySpecialFile, func(v *checkedVolume) { v.mount().ReadOnly = true; v.addSocket(v.path("db.sock")) }},
		"a socket in an emptyDir":       {pod.HiddenBySpecialFile, (*checkedVolume).mountEmptyDirWithSocket},
		"a device":                      {pod.HiddenBySpecialFile, func(v *checkedVolume) { v.pod.Spec.Volumes[0].HostPath.Path = os.DevNull }},
		"a socket deep in an emptyDir": {pod.HiddenBySpecialFile, func(v *checkedVolume) {
			v.addSocket(filepath.Join(v.mountEmptyDir(), "a/b/db.sock"))
		}},
		"a block volume": {pod.HiddenBySpecialFile, func(v *checkedVolume) {
			v.pod.Spec.Containers[0].VolumeDevices = []corev1.VolumeDevice{{Name: "data"}}
		}},
		"NFS": {pod.HiddenByFileSystem, func(v *checkedVolume) {
			v.pod.Spec.Volumes[0].VolumeSource = corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{}}
		}},
		"a tmpfs in the volume": {pod.HiddenByFileSystem, func(v *checkedVolume) {
			unshare.Require(v)
			require.NoError(v, unix.Mount("tmpfs", v.path("sub"), "tmpfs", 0, ""))
			v.Cleanup(func() { require.NoError(v, unix.Unmount(v.path("sub"), 0)) })
			v.startImage()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			v := newCheckedVolume(t)
			tt.act(v)
			require.Equal(t, tt.want, v.check(t.Context()).Kind)
		})
	}
}

func TestTimeoutCountsAsAChange(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	require.Equal(t, pod.DataChange{Kind: pod.HiddenByTimeout, Name: "data"}, newCheckedVolume(t).check(ctx))
}
