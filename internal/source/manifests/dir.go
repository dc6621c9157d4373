// Package manifests changes the manifest directory for apply, diff and delete. It plans a whole command first, and
// rejects a plan that would lose an object before any file changes.
package manifests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/source"
)

// Dir is a snapshot of a manifest directory.
type Dir struct {
	// FollowsGit means that the agent delivers a repository into the directory, and so owns the files that it has delivered.
	FollowsGit bool

	path          string
	files         []*Manifest     // ordered by path
	existingPaths map[string]bool // paths of all entries, including those that are not manifests
	filesOf       map[Ref][]int   // the indexes of the files that name each object, valid or not
}

// Open reads a directory. One that does not exist is empty. A caller that will commit a plan calls Lock first.
func Open(path string) (*Dir, error) {
	if err := checkIsDirectory(path); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("cannot list the manifests: %w", err)
	}
	d := &Dir{path: path, existingPaths: map[string]bool{}, filesOf: map[Ref][]int{}}
	for _, e := range entries {
		d.existingPaths[filepath.Join(path, e.Name())] = true
	}
	files, err := source.ReadDir(path)
	for i, name := range slices.Sorted(maps.Keys(files)) {
		f := newManifest(name, files[name])
		d.files = append(d.files, f)
		for _, ref := range slices.AppendSeq(slices.Clone(f.refs), maps.Keys(f.reconciled)) {
			d.filesOf[ref] = append(d.filesOf[ref], i)
		}
	}
	return d, err
}

// filesWith returns the files that name any of some objects, ordered by path. It spares a command with many inputs the comparison of
// each input with each file.
func (d *Dir) filesWith(refs ...Ref) (files []*Manifest) {
	var indexes []int
	for _, ref := range refs {
		indexes = append(indexes, d.filesOf[ref]...)
	}
	slices.Sort(indexes)
	for _, i := range slices.Compact(indexes) {
		files = append(files, d.files[i])
	}
	return files
}

// EachObject calls visit for every object in the directory. The namespace is empty for a cluster-scoped kind.
func (d *Dir) EachObject(visit func(kind, namespace, name string)) {
	for _, f := range d.files {
		for _, ref := range f.refs {
			visit(ref.Kind, ref.Namespace, ref.Name)
		}
	}
}

func checkIsDirectory(path string) error {
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		return fmt.Errorf("cannot change %s: it is a file with all manifests; edit it", path)
	}
	return nil
}

// ErrLocked means that another process held the lock for all of LockTimeout.
var ErrLocked = errors.New("another process holds the lock")

// LockTimeout is how long Lock waits.
const LockTimeout = time.Minute

// Lock creates a directory if needed and locks it against other commands. It calls waiting once if that takes more than
// a second. The lock is flock(2) on the directory itself, so a killed command leaves nothing behind.
func Lock(ctx context.Context, path string, waiting func()) (unlock func(), err error) {
	if err := checkIsDirectory(path); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the manifest directory: %w", err)
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot lock the manifest directory: %w", err)
	}
	unlock = func() { _ = dir.Close() } // nothing was written to it
	ctx, cancel := context.WithTimeoutCause(ctx, LockTimeout, ErrLocked)
	defer cancel()
	for slow := time.After(time.Second); ; {
		err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return unlock, nil
		}
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = context.Cause(ctx)
		}
		if err != nil {
			unlock()
			return nil, fmt.Errorf("cannot lock %s: %w", path, err)
		}
		select {
		case <-slow:
			waiting()
		case <-time.After(10 * time.Millisecond):
		}
	}
}
