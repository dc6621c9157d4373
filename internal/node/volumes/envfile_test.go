package volumes

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestEnvValue(t *testing.T) {
	m := newManager(t)
	p := testPod([]corev1.Volume{emptyDirVolume("e"), hostPathVolume("h", "/etc", "")})
	require.NoError(t, m.SetUp(t.Context(), p))
	dir := m.EmptyDir(uid, "e")
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("A='stolen'\n"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "env"), []byte("# comment\n\nA='one'\n  B='two\nlines' # why\nEMPTY=''\n"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "bad"), []byte("A=one\n"), 0o600))
	require.NoError(t, os.Symlink("env", filepath.Join(dir, "link")))
	require.NoError(t, os.Symlink(secret, filepath.Join(dir, "out")))
	require.NoError(t, os.Symlink(strings.Repeat("../", 20)+secret, filepath.Join(dir, "up")))
	require.NoError(t, unix.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	require.NoError(t, os.Truncate(filepath.Join(dir, "bad"), 0))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "bad"), []byte("A=one\n"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "large"), nil, 0o600))
	require.NoError(t, os.Truncate(filepath.Join(dir, "large"), envFileMax+1))
	tests := []struct {
		volume, path, key string
		want              string
		found             bool
		wantErr           string
	}{
		{"e", "env", "A", "one", true, ""},
		{"e", "link", "A", "one", true, ""},
		{"e", "env", "B", "two\nlines", true, ""},
		{"e", "env", "C", "", false, ""},
		{"e", "env", "EMPTY", "", true, ""},
		{"e", "none", "A", "", false, ""},
		{"e", "bad", "A", "", false, "cannot read file bad of volume"},
		{"e", "large", "A", "", false, "larger than"},
		{"e", "pipe", "A", "", false, "it is a pipe"},
		{"e", "out", "A", "", false, "cannot open file out"},
		{"e", "up", "A", "", false, "cannot open file up"},
		{"h", "passwd", "A", "", false, `volume "h" is not an emptyDir`},
		{"gone", "env", "A", "", false, `volume "gone" is not an emptyDir`},
	}
	for _, tt := range tests {
		got, found, err := m.EnvValue(p, &corev1.FileKeySelector{VolumeName: tt.volume, Path: tt.path, Key: tt.key})
		if tt.wantErr != "" {
			require.ErrorContainsf(t, err, tt.wantErr, "%s %s", tt.path, tt.key)
			continue
		}
		require.NoErrorf(t, err, "%s %s", tt.path, tt.key)
		require.Equalf(t, tt.want, got, "%s %s", tt.path, tt.key)
		require.Equalf(t, tt.found, found, "%s %s", tt.path, tt.key)
	}
}

func TestUsage(t *testing.T) {
	unshare.Require(t)
	m := newManager(t)
	p := testPod([]corev1.Volume{emptyDirVolume("e")})
	require.NoError(t, m.SetUp(t.Context(), p))
	dir := m.EmptyDir(uid, "e")
	before, err := m.Usage(t.Context(), p, "e")
	require.NoError(t, err)
	outside := filepath.Join(t.TempDir(), "outside")
	data := make([]byte, 1<<20)
	for i := range data {
		data[i] = byte(i*7919 + i>>8) // incompressible
	}
	require.NoError(t, os.WriteFile(outside, data, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "d"), 0o700))
	f, err := os.Create(filepath.Join(dir, "d/one"))
	require.NoError(t, err)
	_, err = f.Write(data)
	require.NoError(t, err)
	require.NoError(t, f.Sync()) // blocks are counted when they are on the disk
	require.NoError(t, f.Close())
	require.NoError(t, os.Link(filepath.Join(dir, "d/one"), filepath.Join(dir, "two")))
	require.NoError(t, os.Symlink(outside, filepath.Join(dir, "link")))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "mnt"), 0o700))
	require.NoError(t, unix.Mount("tmpfs", filepath.Join(dir, "mnt"), "tmpfs", 0, ""))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "mnt/x"), data, 0o600))
	after, err := m.Usage(t.Context(), p, "e")
	require.NoError(t, err)
	require.GreaterOrEqual(t, after.Bytes-before.Bytes, int64(len(data)))
	require.Less(t, after.Bytes-before.Bytes, int64(len(data)+len(data)/2), "hard links count once; symlink targets and nested mounts are excluded")
	require.Equal(t, int64(3), after.Inodes-before.Inodes, "a directory, a file with two names, and a link")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	partial, err := m.Usage(canceled, p, "e")
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, int64(1), partial.Inodes, "the partial count is returned")
	podFiles, err := m.UsageExcludingVolumes(t.Context(), uid)
	require.NoError(t, err)
	require.Less(t, podFiles.Bytes, int64(1<<20), "volumes are excluded")
	mounts, err := m.Mounts(t.Context(), Request{Pod: p, Container: "c", HostsText: fixedHosts("x")})
	require.NoError(t, err)
	require.Len(t, mounts, 2)
	for i := range mounts { // the hosts file and the termination message
		f, err := os.OpenFile(mounts[i].HostPath, os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.Write(data)
		require.NoError(t, errors.Join(err, f.Sync(), f.Close()))
	}
	podFiles, err = m.UsageExcludingVolumes(t.Context(), uid)
	require.NoError(t, err)
	require.GreaterOrEqual(t, podFiles.Bytes, int64(2*len(data)))
	_, err = m.Mounts(t.Context(), Request{Pod: p, Container: "c", Attempt: 1, HostsText: fixedHosts("x")})
	require.NoError(t, errors.Join(err, m.resetHosts(uid, fixedHosts("x"))))
	podFiles, err = m.UsageExcludingVolumes(t.Context(), uid)
	require.NoError(t, err)
	require.Less(t, podFiles.Bytes, int64(1<<20), "the previous message is truncated")
	_, err = m.Usage(t.Context(), p, "gone")
	require.ErrorContains(t, err, `cannot measure volume "gone"`)
}
