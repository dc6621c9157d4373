package cgroups

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/manager"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/sets"
)

// mountPoint is where the hierarchies are.
const mountPoint = "/sys/fs/cgroup"

// kernel changes groups.
type kernel interface {
	machine() Machine
	// apply makes a group with all above it, if it is not there, and sets it.
	apply(n Name, d Driver, v Values) error
	// set sets a group that is there.
	set(n Name, d Driver, v Values) error
	exists(n Name, d Driver) bool
	// claim holds a group that is there until this process ends, or the holder is
	// closed. The error is errClaimed when somebody else holds it.
	claim(n Name, d Driver) (holder io.Closer, err error)
	// below lists the directories in a group.
	below(n Name, d Driver) ([]string, error)
	// pids lists the processes in a group and below it.
	pids(n Name, d Driver) ([]int, error)
	// usage measures a group that is there.
	usage(n Name, d Driver) (Usage, error)
	// stats reads the counters of the group at a path.
	stats(group string) (Stats, error)
	// remove removes a group and all below it. There must be no processes.
	remove(n Name, d Driver) error
	// removeEmpty removes a group that has nothing below it, and reports whether it is gone.
	removeEmpty(n Name, d Driver) bool
}

// linux is the kernel of this machine, through the library of runc.
type linux struct {
	known Machine
	// tops are the hierarchies: the one, or those of the controllers. Beside the
	// ones that limit something the runtime uses others too, and leaves directories
	// of the pod in all of them.
	tops []string
	// groupOf is the library's way to change one group.
	groupOf func(*cgroups.Cgroup) (cgroups.Manager, error)
}

func newLinux() *linux {
	l := &linux{
		known:   Machine{V2: cgroups.IsCgroup2UnifiedMode(), HugepageSizes: HugepageSizes(), Features: ReadFeatures()},
		groupOf: manager.New,
	}
	if l.known.V2 {
		l.tops = []string{mountPoint}
	} else {
		l.tops = hierarchies()
	}
	return l
}

// hierarchies lists the directories of the first version's controllers. Those
// that share one are linked to it.
func hierarchies() []string {
	entries, err := os.ReadDir(mountPoint)
	if err != nil {
		return nil // apply tells
	}
	var tops []string
	for _, e := range entries {
		if e.IsDir() {
			tops = append(tops, filepath.Join(mountPoint, e.Name()))
		}
	}
	return tops
}

func (l *linux) machine() Machine { return l.known }

// config describes a group to the library.
func config(n Name, d Driver, r *cgroups.Resources) *cgroups.Cgroup {
	c := &cgroups.Cgroup{Resources: r, Systemd: d == Systemd}
	if d != Systemd {
		c.Path = n.Path(d)
		return c
	}
	c.Name = n.unit()
	if len(n) > 1 {
		c.Parent = n[:len(n)-1].unit()
	} else {
		c.Parent = "-" + sliceSuffix
	}
	return c
}

func (l *linux) apply(n Name, d Driver, v Values) error {
	r := v.resources(l.known)
	m, err := l.groupOf(config(n, d, r))
	if err != nil {
		return err
	}
	if err := m.Apply(-1); err != nil {
		return asked(n, d, err)
	}
	return asked(n, d, m.Set(r))
}

func (l *linux) set(n Name, d Driver, v Values) error {
	r := v.resources(l.known)
	m, err := l.groupOf(config(n, d, r))
	if err != nil {
		return err
	}
	return asked(n, d, m.Set(r))
}

// dirs are the directories of a group that are there.
func (l *linux) dirs(n Name, d Driver) []string {
	var found []string
	for _, top := range l.tops {
		dir := filepath.Join(top, n.Path(d))
		if _, err := os.Stat(dir); err == nil {
			found = append(found, dir)
		}
	}
	return found
}

func (l *linux) exists(n Name, d Driver) bool {
	path := n.Path(d)
	return slices.ContainsFunc(l.tops, func(top string) bool { return unix.Access(filepath.Join(top, path), unix.F_OK) == nil })
}

var errClaimed = errors.New("another agent that runs has its pods in it: each needs a cgroupRoot of its own")

// claim locks the directory. Nothing is left behind for the next one to wonder about.
func (l *linux) claim(n Name, d Driver) (io.Closer, error) {
	dirs := l.dirs(n, d)
	if len(dirs) == 0 {
		return nil, os.ErrNotExist
	}
	dir, err := os.Open(dirs[0])
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = errClaimed
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

func (l *linux) below(n Name, d Driver) ([]string, error) {
	all := sets.New[string]()
	var failures []error
	for _, dir := range l.dirs(n, d) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			failures = append(failures, err)
		}
		for _, e := range entries {
			if e.IsDir() {
				all.Insert(e.Name())
			}
		}
	}
	return sets.List(all), errors.Join(failures...)
}

func (l *linux) pids(n Name, d Driver) ([]int, error) {
	all := sets.New[int]()
	var failures []error
	for _, dir := range l.dirs(n, d) {
		pids, err := cgroups.GetAllPids(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			failures = append(failures, err)
		}
		all.Insert(pids...)
	}
	return sets.List(all), errors.Join(failures...)
}

func (l *linux) remove(n Name, d Driver) error {
	if d == Systemd {
		m, err := l.groupOf(config(n, d, &cgroups.Resources{SkipDevices: true}))
		if err != nil {
			return err
		}
		if err := m.Destroy(); err != nil {
			return asked(n, d, err)
		}
	}
	var failures []error
	for _, dir := range l.dirs(n, d) {
		if err := cgroups.RemovePath(dir); err != nil {
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}

func (l *linux) removeEmpty(n Name, d Driver) bool {
	path, gone := n.Path(d), true
	for _, top := range l.tops {
		err := unix.Rmdir(filepath.Join(top, path))
		gone = gone && (err == nil || errors.Is(err, unix.ENOENT))
	}
	return gone
}
