// Package atomicfile replaces files so that a reader sees either the old or the new content, even after a power
// failure.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Replace writes a file atomically, creating its directory if needed. An existing file keeps its mode and owner.
func Replace(path string, data []byte, mode fs.FileMode) error {
	staged, err := Stage(path, data, mode)
	if err != nil {
		return err
	}
	if err := os.Rename(staged, path); err != nil {
		return errors.Join(err, os.Remove(staged))
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the renames and removals in a directory durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	if err = dir.Sync(); errors.Is(err, syscall.EINVAL) { // some shared file systems cannot sync a directory
		err = nil
	}
	return errors.Join(err, dir.Close())
}

// StagedPattern matches the names of the files that Stage creates.
const StagedPattern = ".*.new-[0-9]*"

// Stage is the first half of Replace. It returns a hidden file that the caller renames to path or removes.
func Stage(path string, data []byte, mode fs.FileMode) (string, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	uid, gid := 0, 0
	if info, err := os.Stat(path); err == nil {
		if st, is := info.Sys().(*syscall.Stat_t); is {
			mode, uid, gid = info.Mode().Perm(), int(st.Uid), int(st.Gid)
		}
	}
	// The name is hidden, so that programs that read the whole directory skip it.
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".new-*")
	if err != nil {
		return "", err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Chmod(mode))
	if os.Geteuid() == 0 {
		err = errors.Join(err, f.Chown(uid, gid))
	}
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}
