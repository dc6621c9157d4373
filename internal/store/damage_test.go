package store

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/unshare"
)

// Any damage is detected when the file is opened, and the file is moved aside.
func TestDamaged(t *testing.T) {
	good := func(t *testing.T) []byte {
		t.Helper()
		path := filepath.Join(t.TempDir(), "state.db")
		s, err := Open(path)
		require.NoError(t, err)
		for i := range 40 {
			require.NoError(t, s.Put(instance(strconv.Itoa(i))))
		}
		require.NoError(t, s.Close())
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return data
	}
	damage := map[string]func([]byte) []byte{
		"text":          func([]byte) []byte { return []byte("hello, this is no database at all") },
		"truncated":     func(b []byte) []byte { return b[:6*4096] },
		"no meta pages": func(b []byte) []byte { clear(b[:8192]); return b },
		"zeroed":        func(b []byte) []byte { clear(b[8192:]); return b },
		"noise": func(b []byte) []byte {
			for i := 8192; i < len(b); i += 7 {
				b[i] ^= 0x5a
			}
			return b
		},
	}
	for name, applyDamage := range damage {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "state.db")
			require.NoError(t, os.WriteFile(path, applyDamage(good(t)), 0o600))
			_, err := Open(path)
			var corrupt *CorruptError
			require.ErrorAs(t, err, &corrupt)
			s, salvage, err := OpenOrSalvage(path, time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC))
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Close()) }()
			require.Equal(t, path+".corrupt-20260504T030201Z", salvage.MovedTo)
			require.FileExists(t, salvage.MovedTo)
			require.NoError(t, s.Put(instance("a")))
			require.NoError(t, s.RemoveOldCorruptFiles(time.Date(2026, 5, 11, 3, 2, 0, 0, time.UTC)))
			require.FileExists(t, salvage.MovedTo)
			require.NoError(t, s.RemoveOldCorruptFiles(time.Date(2026, 5, 11, 3, 2, 2, 0, time.UTC)))
			require.NoFileExists(t, salvage.MovedTo, "the corrupt file must expire because it may contain Secrets")
			require.FileExists(t, path)
		})
	}
}

// A full disk yields a FullError and loses no stored data.
func TestFullDisk(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	dir := t.TempDir()
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=512k"))
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	path := filepath.Join(dir, "state.db")
	s, err := Open(path)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, s.Put(instance("first")))
	filler := filepath.Join(dir, "filler")
	require.ErrorIs(t, os.WriteFile(filler, make([]byte, 1<<20), 0o600), syscall.ENOSPC)

	stored := map[string]bool{"first": true}
	for i := 0; ; i++ {
		uid := strconv.Itoa(i)
		err = s.Put(instance(uid))
		if err != nil {
			break
		}
		stored[uid] = true
		require.Less(t, i, 10000)
	}
	var full *FullError
	require.ErrorAs(t, err, &full)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Regexp(t, "^cannot write "+path+": the disk is full: the file system at "+dir+` has [\d.]+ (Ki)?B free of 512\.0 KiB: .*no space left on device; free some space$`, err.Error())
	require.ErrorIs(t, s.Check(), syscall.ENOSPC)
	require.NoError(t, os.Remove(filler))
	require.NoError(t, s.Put(instance("after")))
	require.NoError(t, s.Check())
	stored["after"] = true

	s = reopen(t, s)
	all, err := s.All()
	require.NoError(t, err)
	found := map[string]bool{}
	for _, i := range all {
		found[string(i.UID())] = true
	}
	require.Equal(t, stored, found)
}

// Asynchronous writes are retried on a full disk, and Check reports the failure.
func TestAsyncOnFullDisk(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	dir := t.TempDir()
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=512k"))
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(filepath.Join(dir, "state.db"))
		require.NoError(t, err)
		filler := filepath.Join(dir, "filler")
		require.ErrorIs(t, os.WriteFile(filler, make([]byte, 1<<20), 0o600), syscall.ENOSPC)
		for i := range 100 {
			require.NoError(t, s.Async().Put(instance(strconv.Itoa(i))))
		}
		require.NoError(t, s.Check())
		time.Sleep(time.Hour)
		require.ErrorIs(t, s.Check(), syscall.ENOSPC)
		require.ErrorIs(t, s.Sync("7"), syscall.ENOSPC)
		require.NoError(t, os.Remove(filler))
		time.Sleep(retryDelay)
		synctest.Wait()
		require.NoError(t, s.Check())
		s = reopen(t, s)
		all, err := s.All()
		require.NoError(t, err)
		require.Len(t, all, 100)
		require.NoError(t, s.Close())
	})
}

func TestFullDiskAtOpen(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	dir := t.TempDir()
	require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=16k"))
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, 0)) })
	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 1<<20), 0o600), syscall.ENOSPC)
	_, err := Open(filepath.Join(dir, "state.db"))
	var full *FullError
	require.ErrorAs(t, err, &full)
}
