package kubeadm

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	// workspaceParent is on disk, which /tmp often is not.
	workspaceParent  = "/var/tmp"
	workspacePattern = "nodelet-kubeadm-*"
	cgroupRecord     = "cgroup.json"
)

// workspace holds a cluster's host resources: a directory and a cgroup. The test process holds a lock on the directory,
// so that a later run can detect and remove the workspace of a killed test.
type workspace struct {
	dir    string
	lock   *os.File
	cgroup cgroup
}

func newWorkspace() (*workspace, error) {
	if err := removeAbandoned(); err != nil {
		return nil, err
	}
	parent, err := parentCgroup()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(workspaceParent, workspacePattern)
	if err != nil {
		return nil, err
	}
	w := &workspace{dir: dir, cgroup: parent.child(filepath.Base(dir))}
	if err := w.create(); err != nil {
		return nil, errors.Join(err, w.remove())
	}
	return w, nil
}

func (w *workspace) create() error {
	record, err := json.Marshal(w.cgroup)
	if err != nil {
		return err
	}
	if err := w.tryLock(); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(w.dir, cgroupRecord), record, 0o600); err != nil {
		return err
	}
	if err := w.cgroup.create(); err != nil {
		return err
	}
	return w.cgroup.limitMemory(memoryBytes)
}

func (w *workspace) tryLock() (err error) {
	if w.lock, err = os.Open(w.dir); err != nil {
		return err
	}
	return unix.Flock(int(w.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
}

func removeAbandoned() (err error) {
	records, _ := filepath.Glob(filepath.Join(workspaceParent, workspacePattern, cgroupRecord)) // the pattern is valid
	for _, path := range records {
		w := &workspace{dir: filepath.Dir(path)}
		// Trust only root-owned directories: any user can create one here, and its cgroup.json lists paths that root
		// deletes.
		var stat unix.Stat_t
		if unix.Lstat(w.dir, &stat) != nil || stat.Uid != 0 {
			continue
		}
		record, readErr := os.ReadFile(path)
		if readErr == nil && json.Unmarshal(record, &w.cgroup) == nil && w.tryLock() == nil {
			err = errors.Join(err, w.remove())
		}
		_ = w.lock.Close()
	}
	return err
}

// remove keeps the directory if the cgroup remains, so that the next run can retry.
func (w *workspace) remove() (err error) {
	defer func() { _ = w.lock.Close() }()
	// A cgroup stays busy for a moment after its last process exits.
	if !testenv.Poll(10*time.Second, 100*time.Millisecond, func() bool { err = w.cgroup.remove(); return err == nil }) {
		return fmt.Errorf("cannot remove the cgroups of %s: %w", w.dir, err)
	}
	return os.RemoveAll(w.dir)
}
