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

// searchedVolume is a hostPath volume with the files db and sub/deep/log, which have not changed since the time since.
type searchedVolume struct {
	*testing.T
	m     *volumes.Manager
	pod   *corev1.Pod
	dir   string
	since time.Time
}

func newSearchedVolume(t *testing.T) *searchedVolume {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "volume") //nolint:usetesting // /tmp may be a tmpfs, which is a trace
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	v := &searchedVolume{T: t, m: volumes.New(volumes.Options{Root: t.TempDir()}), dir: dir}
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
func (v *searchedVolume) startImage() {
	v.since = time.Now()
	time.Sleep(20 * time.Millisecond)
}

func (v *searchedVolume) path(name string) string { return filepath.Join(v.dir, name) }
func (v *searchedVolume) write(name string) {
	require.NoError(v, os.WriteFile(v.path(name), []byte("data"), 0o644))
}

func (v *searchedVolume) mount() *corev1.VolumeMount {
	return &v.pod.Spec.Containers[0].VolumeMounts[0]
}

func (v *searchedVolume) search(ctx context.Context) pod.Trace {
	return FindChange(ctx, v.m, v.pod, v.pod.Spec.Containers[0].Name, v.since)
}

// addSocket adds a socket that is older than the image.
func (v *searchedVolume) addSocket(path string) {
	require.NoError(v, unix.Mknod(path, unix.S_IFSOCK|0o644, 0))
	v.startImage()
}

func (v *searchedVolume) mountEmptyDirWithSocket() {
	require.NoError(v, os.MkdirAll(v.m.EmptyDir(v.pod.UID, "run"), 0o755))
	v.addSocket(filepath.Join(v.m.EmptyDir(v.pod.UID, "run"), "db.sock"))
	v.mount().Name = "run"
}

func TestWhatIsNoTrace(t *testing.T) {
	for name, act := range map[string]func(v *searchedVolume){
		"a read":                    func(v *searchedVolume) { _, err := os.ReadFile(v.path("db")); require.NoError(v, err) },
		"the mode of a directory":   func(v *searchedVolume) { require.NoError(v, os.Chmod(v.dir, 0o700)) },
		"a write to read-only data": func(v *searchedVolume) { v.mount().ReadOnly = true; v.write("db") },
		"a write beside a subPath":  func(v *searchedVolume) { v.mount().SubPath = "sub"; v.write("db") },
		"the target of a link": func(v *searchedVolume) {
			require.NoError(v, os.Symlink("../db", v.path("sub/link")))
			v.mount().SubPath = "sub"
			v.startImage()
			v.write("db")
		},
		"a sidecar's shared socket": func(v *searchedVolume) {
			v.mountEmptyDirWithSocket()
			v.pod.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "IS_INJECTED", Value: "true"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newSearchedVolume(t)
			act(v)
			require.Zero(t, v.search(t.Context()))
		})
	}
}

func TestChangedFileIsATrace(t *testing.T) {
	for name, tt := range map[string]struct {
		file string
		act  func(v *searchedVolume)
	}{
		"a write":         {"sub/deep/log", func(v *searchedVolume) { v.write("sub/deep/log") }},
		"a new file":      {"sub", func(v *searchedVolume) { v.write("sub/.lock") }},
		"a deleted file":  {"", func(v *searchedVolume) { require.NoError(v, os.Remove(v.path("db"))) }},
		"a mounted file":  {"", func(v *searchedVolume) { v.mount().SubPath = "db"; v.write("db") }},
		"a subPathExpr":   {"db", func(v *searchedVolume) { v.mount().SubPathExpr = "$(NAME)"; v.write("db") }},
		"a deleted mount": {"", func(v *searchedVolume) { v.mount().SubPath = "db"; require.NoError(v, os.Remove(v.path("db"))) }},
		"a write with an old mtime": {"db", func(v *searchedVolume) {
			v.write("db")
			require.NoError(v, os.Chtimes(v.path("db"), time.Time{}, v.since.Add(-time.Hour)))
		}},
		"a write through a memory map": {"db", func(v *searchedVolume) {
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
			v := newSearchedVolume(t)
			tt.act(v)
			require.Equal(t, pod.Trace{Kind: pod.TraceChangedFile, Name: "data", File: tt.file}, v.search(t.Context()))
		})
	}
}

func TestWhatMayHideAChangeIsATrace(t *testing.T) {
	for name, tt := range map[string]struct {
		want pod.TraceKind
		act  func(v *searchedVolume)
	}{
		"a socket":                      {pod.TraceSpecialFile, func(v *searchedVolume) { v.addSocket(v.path("sub/db.sock")) }},
		"a socket in a read-only mount": {pod.TraceSpecialFile, func(v *searchedVolume) { v.mount().ReadOnly = true; v.addSocket(v.path("db.sock")) }},
		"a socket in an emptyDir":       {pod.TraceSpecialFile, (*searchedVolume).mountEmptyDirWithSocket},
		"a device":                      {pod.TraceSpecialFile, func(v *searchedVolume) { v.pod.Spec.Volumes[0].HostPath.Path = os.DevNull }},
		"a block volume": {pod.TraceSpecialFile, func(v *searchedVolume) {
			v.pod.Spec.Containers[0].VolumeDevices = []corev1.VolumeDevice{{Name: "data"}}
		}},
		"NFS": {pod.TraceFileSystem, func(v *searchedVolume) {
			v.pod.Spec.Volumes[0].VolumeSource = corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{}}
		}},
		"a tmpfs in the volume": {pod.TraceFileSystem, func(v *searchedVolume) {
			unshare.Require(v)
			require.NoError(v, unix.Mount("tmpfs", v.path("sub"), "tmpfs", 0, ""))
			v.Cleanup(func() { require.NoError(v, unix.Unmount(v.path("sub"), 0)) })
			v.startImage()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			v := newSearchedVolume(t)
			tt.act(v)
			require.Equal(t, tt.want, v.search(t.Context()).Kind)
		})
	}
}

func TestSearchThatRunsOutOfTimeIsATrace(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	require.Equal(t, pod.Trace{Kind: pod.TraceLongSearch, Name: "data"}, newSearchedVolume(t).search(ctx))
}
