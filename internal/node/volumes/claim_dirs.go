package volumes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/internal/apis/claims"
)

// removedDir holds the data of deleted claims until Sweep has erased it. No namespace has this name.
const removedDir = ".removed"

// dir returns the claim's own directory.
func (s *ClaimStore) dir(key types.NamespacedName) string {
	return filepath.Join(s.root, key.Namespace, key.Name)
}

func isClaimKey(key types.NamespacedName) bool {
	return len(validation.IsDNS1123Label(key.Namespace))+len(validation.IsDNS1123Subdomain(key.Name)) == 0
}

// hasDir reports whether a claim has a directory, or a symbolic link in its place. Other files are not claims.
func (s *ClaimStore) hasDir(key types.NamespacedName) bool {
	if !isClaimKey(key) {
		return false
	}
	if s.jobs.awaitAnswer(s.dir(key)) != nil {
		return true
	}
	info, err := os.Lstat(s.dir(key))
	return err == nil && info.Mode()&(fs.ModeDir|fs.ModeSymlink) != 0
}

// mayHaveData is false only for a directory that is certainly empty or absent.
func mayHaveData(dir string) bool {
	f, err := openRootDir(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	_, err = f.Readdirnames(1)
	return f.Close() != nil || !errors.Is(err, io.EOF)
}

// entries returns the names of everything in the directories of namespaces.
func (s *ClaimStore) entries() ([]types.NamespacedName, error) {
	if err := s.jobs.awaitAnswer(s.root); err != nil {
		return nil, err
	}
	namespaces, err := os.ReadDir(s.root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var keys []types.NamespacedName
	for _, ns := range namespaces {
		names, err := os.ReadDir(filepath.Join(s.root, ns.Name()))
		if err != nil && !errors.Is(err, unix.ENOTDIR) && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, name := range names {
			keys = append(keys, types.NamespacedName{Namespace: ns.Name(), Name: name.Name()})
		}
	}
	return keys, nil
}

// createDir creates the directory of a claim unless it exists. It appears with its final mode, because pods that
// share the claim may be set up concurrently.
func (s *ClaimStore) createDir(dir string) (created bool, err error) {
	if exists(dir) {
		info, err := os.Stat(dir) // a symbolic link may lead to an unmounted disk
		if err == nil && !info.IsDir() {
			err = fmt.Errorf("%s is %s", dir, describeFileType(info.Mode()))
		}
		return false, err
	}
	// removedDir is created early, so that a claim can be deleted when the disk is full.
	if err := errors.Join(os.MkdirAll(filepath.Dir(dir), dirMode), os.MkdirAll(filepath.Join(s.root, removedDir), dirMode)); err != nil {
		return false, err
	}
	tempDir, err := os.MkdirTemp(filepath.Dir(dir), ".new-*")
	if err != nil {
		return false, err
	}
	if err = unix.Chmod(tempDir, 0o777); err == nil {
		err = unix.Renameat2(unix.AT_FDCWD, tempDir, unix.AT_FDCWD, dir, unix.RENAME_NOREPLACE)
	}
	if errors.Is(err, unix.EINVAL) { // NFS and FUSE lack the flag; os.Rename looks for an existing directory first
		err = os.Rename(tempDir, dir)
	}
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, fs.ErrExist):
		return false, os.Remove(tempDir)
	}
	return false, errors.Join(err, os.Remove(tempDir))
}

// discard moves a directory to where Sweep erases it, so that a crash leaves a claim either whole or gone. It refuses a
// directory that is mounted or contains a mount (INV-15).
func (s *ClaimStore) discard(dir string) error {
	if target, err := os.Readlink(dir); err == nil {
		return fmt.Errorf("%s is a symbolic link to %q; remove the link and its target yourself", dir, target)
	}
	if err := checkUnmounted(dir); err != nil {
		return err
	}
	removed := filepath.Join(s.root, removedDir)
	if err := os.MkdirAll(removed, dirMode); err != nil {
		return err
	}
	return os.Rename(dir, filepath.Join(removed, rand.Text()))
}

// Sweep erases the data of deleted claims and copies until ctx is done; the next call continues.
func (s *ClaimStore) Sweep(ctx context.Context) error {
	return errors.Join(s.discardInterruptedCopy(), s.eraseDiscarded(ctx))
}

func (s *ClaimStore) eraseDiscarded(ctx context.Context) error {
	dir := filepath.Join(s.root, removedDir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if err = errors.Join(err, RemoveTree(ctx, filepath.Join(dir, e.Name()))); ctx.Err() != nil {
			return nil //nolint:nilerr // timed out
		}
	}
	if err != nil {
		return fmt.Errorf("cannot erase the data of deleted claims: %w", err)
	}
	return nil
}

// Size returns the disk space that the data of a claim takes.
func (s *ClaimStore) Size(ctx context.Context, c Claim) (int64, error) {
	if c.Volume.Type == claims.TypeNFS {
		return 0, errors.New("an NFS export is not measured")
	}
	if err := s.jobs.awaitAnswer(c.Path); err != nil {
		return 0, err
	}
	if c.Volume.Path == "" && !exists(c.Path) { // the first pod creates the directory
		return 0, nil
	}
	used, err := usageOf(ctx, resolveSymlinks(c.Path))
	return used.Bytes, err
}

// resolveSymlinks returns a path without symbolic links, if it exists.
func resolveSymlinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}
