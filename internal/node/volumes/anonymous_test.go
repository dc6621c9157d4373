package volumes

import (
	"io/fs"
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

// imageVolumeTest has a pod with the host path "disk" and the emptyDir "scratch".
type imageVolumeTest struct {
	*testing.T

	m         *Manager
	p         *corev1.Pod
	disk      string
	anonymous AnonymousVolumes
}

func newImageVolumeTest(t *testing.T, mounts ...corev1.VolumeMount) *imageVolumeTest {
	t.Helper()
	needs.Root(t)
	unshare.Require(t)
	m := newManager(t)
	disk := filepath.Join(filepath.Dir(m.pods), "disk")
	require.NoError(t, os.Mkdir(disk, 0o700))
	p := testPod([]corev1.Volume{hostPathVolume("disk", disk, ""), emptyDirVolume("scratch")}, mounts...)
	require.NoError(t, m.SetUp(t.Context(), p))
	return &imageVolumeTest{t, m, p, disk, AnonymousVolumes{Dirs: map[string]string{}, MayHide: func() bool { return true }}}
}

func diskAt(path string) corev1.VolumeMount { return corev1.VolumeMount{Name: "disk", MountPath: path} }

// declare adds a VOLUME with the owner 70:71, the mode 0710 and the given subdirectories.
func (s *imageVolumeTest) declare(at string, entries ...string) {
	dir := s.TempDir()
	for _, name := range entries {
		require.NoError(s, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	require.NoError(s, os.Chown(dir, 70, 71))
	require.NoError(s, os.Chmod(dir, 0o710))
	s.anonymous.Dirs[at] = dir
}

// replace returns the added mounts.
func (s *imageVolumeTest) replace() ([]pod.Mount, error) {
	before, err := s.m.Mounts(s.Context(), Request{Pod: s.p, Container: "c"})
	require.NoError(s, err)
	after, err := s.m.ReplaceAnonymous(s.Context(), s.p, &s.p.Spec.Containers[0], before, s.anonymous)
	if err != nil {
		return nil, err
	}
	require.Equal(s, before, after[:len(before)])
	return after[len(before):], nil
}

func (s *imageVolumeTest) requireAccess(part string, want access) {
	s.Helper()
	_, err := s.replace()
	require.NoError(s, err)
	info, err := os.Stat(filepath.Join(s.disk, part))
	require.NoError(s, err)
	want.mode |= fs.ModeDir
	require.Equal(s, want, accessOf(info, pod.IDRange{}))
}

func TestImageVolumeGetsItsPartOfTheVolume(t *testing.T) {
	type (
		mounts  = []corev1.VolumeMount
		volumes = map[string][]string
		parts   = map[string]string
	)
	scratchAt := func(path string) corev1.VolumeMount { return corev1.VolumeMount{Name: "scratch", MountPath: path} }
	data := volumes{"/db/data": nil}
	for name, tt := range map[string]struct {
		mounts  mounts
		volumes volumes
		want    parts
	}{
		"below":             {mounts{diskAt("/db")}, data, parts{"/db/data": "data"}},
		"far below":         {mounts{diskAt("db/")}, volumes{"/db/17/data": nil}, parts{"/db/17/data": "17/data"}},
		"below a subPath":   {mounts{{Name: "disk", MountPath: "/db", SubPath: "pg"}}, data, parts{"/db/data": "pg/data"}},
		"beside":            {mounts{diskAt("/d")}, data, parts{}},
		"above":             {mounts{diskAt("/db/data/main")}, data, parts{}},
		"read-only":         {mounts{{Name: "disk", MountPath: "/db", ReadOnly: true}}, data, parts{}},
		"emptyDir":          {mounts{scratchAt("/db")}, data, parts{}},
		"emptyDir between":  {mounts{scratchAt("/db/17"), diskAt("/db")}, volumes{"/db/17/data": nil}, parts{}},
		"emptyDir above":    {mounts{diskAt("/db/17"), scratchAt("/db")}, volumes{"/db/17/data": nil}, parts{"/db/17/data": "data"}},
		"image has files":   {mounts{diskAt("/db")}, volumes{"/db/data": {"seed"}}, parts{}},
		"mount inside":      {mounts{diskAt("/db"), scratchAt("/db/data/tmp")}, volumes{"/db/data": {"tmp"}}, parts{"/db/data": "data"}},
		"nested":            {mounts{diskAt("/db")}, volumes{"/db/a": {"b"}, "/db/a/b": nil}, parts{"/db/a": "a", "/db/a/b": "a/b"}},
		"nested with files": {mounts{diskAt("/db")}, volumes{"/db/a": {"b", "seed"}, "/db/a/b": nil}, parts{"/db/a/b": "a/b"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newImageVolumeTest(t, tt.mounts...)
			for at, entries := range tt.volumes {
				s.declare(at, entries...)
			}
			added, err := s.replace()
			require.NoError(t, err)
			require.Len(t, added, len(tt.want))
			for _, mount := range added {
				require.NoError(t, os.WriteFile(filepath.Join(mount.HostPath, "rows"), nil, 0o600))
				s.requireAccess(tt.want[mount.ContainerPath], access{70, 71, 0o710})
			}
			require.NoError(t, s.m.TearDown(t.Context(), uid))
			require.NoDirExists(t, s.m.PodDir(uid))
			for _, part := range tt.want {
				require.FileExists(t, filepath.Join(s.disk, part, "rows"))
			}
		})
	}
}

func TestImageVolumeSetsAccessOnlyOnAnEmptyDirectory(t *testing.T) {
	s := newImageVolumeTest(t, diskAt("/db"))
	s.declare("/db/17/data")
	s.requireAccess("17", access{0, 0, 0o755})
	dir := filepath.Join(s.disk, "17/data")
	require.NoError(t, os.Chown(dir, 5, 6))
	s.requireAccess("17/data", access{70, 71, 0o710})

	require.NoError(t, os.Chown(s.anonymous.Dirs["/db/17/data"], 65536+70, 65536+71))
	s.anonymous.Users = pod.IDRange{First: 65536, Length: 65536}
	s.requireAccess("17/data", access{70, 71, 0o710})

	s.p.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: new(int64(9))}
	s.requireAccess("17/data", access{70, 71, 0o710})
	applyFSGroup(t, s.disk, 9, nil)
	s.requireAccess("17/data", access{70, 9, 0o770 | fs.ModeSetgid})

	require.NoError(t, os.WriteFile(filepath.Join(dir, "rows"), nil, 0o600))
	require.NoError(t, os.Chown(dir, 5, 6))
	require.NoError(t, unix.Chmod(dir, 0o700))
	s.requireAccess("17/data", access{5, 6, 0o700})
}

func TestImageVolumeIsMountedIfTheOwnerCannotBeSet(t *testing.T) {
	s := newImageVolumeTest(t, diskAt("/db"))
	s.declare("/db/data")
	require.NoError(t, os.Mkdir(filepath.Join(s.disk, "data"), 0o700))
	require.NoError(t, unix.Mount(s.disk, s.disk, "", unix.MS_BIND, ""))
	require.NoError(t, unix.Mount("", s.disk, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	added, err := s.replace()
	require.NoError(t, err)
	require.Len(t, added, 1)
}

func TestImageVolumeMustBeADirectoryInTheVolume(t *testing.T) {
	outside := t.TempDir()
	before := modeOf(t, outside)
	for target, isValid := range map[string]bool{"real": true, "file": false, "missing": false, "..": false, outside: false} {
		s := newImageVolumeTest(t, diskAt("/db"))
		s.declare("/db/data")
		require.NoError(t, os.Mkdir(filepath.Join(s.disk, "real"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(s.disk, "file"), nil, 0o600))
		require.NoError(t, os.Symlink(target, filepath.Join(s.disk, "data")))
		_, err := s.replace()
		if isValid {
			s.requireAccess(target, access{70, 71, 0o710})
		} else {
			require.ErrorContains(t, err, "make that path a directory in the volume", target)
		}
	}
	require.Equal(t, before, modeOf(t, outside))
}

func TestImageVolumeWithFilesNamesTheMountThatWorks(t *testing.T) {
	for want, mount := range map[string]corev1.VolumeMount{
		`{name: disk, mountPath: "/db/17/data", subPath: "17/data"}`:    diskAt("db/"),
		`{name: disk, mountPath: "/db/17/data", subPath: "pg/17/data"}`: {Name: "disk", MountPath: "/db", SubPath: "pg"},
	} {
		s := newImageVolumeTest(t, mount)
		s.declare("/db/17/data", "seed")
		s.anonymous.MayHide = func() bool { return false }
		_, err := s.replace()
		require.ErrorContains(t, err, want)
		require.Equal(t, pod.ReasonFailedMount, pod.ReasonOf(err, ""))
	}
	err := hiddenError(&corev1.Container{}, corev1.VolumeMount{MountPath: "/db", SubPathExpr: "$(POD)"}, "/db/data")
	require.ErrorContains(t, err, `subPathExpr: "$(POD)/data"`)
}

func TestImageVolumeThatCannotBeInspectedStaysAnonymous(t *testing.T) {
	s := newImageVolumeTest(t, diskAt("/db"))
	s.anonymous.Dirs["/db/data"] = filepath.Join(t.TempDir(), "elsewhere")
	s.anonymous.MayHide = func() bool { return false }
	added, err := s.replace()
	require.NoError(t, err)
	require.Empty(t, added)
}

// With shared propagation, the bind mount would receive a copy of the disk, and unmounting that copy would unmount the disk.
func TestTearDownOfImageVolumeKeepsALateDiskMounted(t *testing.T) {
	s := newImageVolumeTest(t, diskAt("/db"))
	s.declare("/db/data")
	require.NoError(t, unix.Mount(s.disk, s.disk, "", unix.MS_BIND, ""))
	require.NoError(t, unix.Mount("", s.disk, "", unix.MS_SHARED, ""))
	_, err := s.replace()
	require.NoError(t, err)
	late := filepath.Join(s.disk, "data")
	require.NoError(t, unix.Mount("tmpfs", late, "tmpfs", 0, ""))
	checkDisk := fillShare(t, late)
	require.NoError(t, s.m.TearDown(t.Context(), uid))
	checkDisk()
}
