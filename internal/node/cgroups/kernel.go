package cgroups

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/manager"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/sets"
)

// mountPoint is the root of the cgroup file systems.
const mountPoint = "/sys/fs/cgroup"

// kernelCPUPeriod is the CPU period of a new cgroup, in microseconds.
const kernelCPUPeriod = 100_000

// kernel abstracts the cgroup file system.
type kernel interface {
	machine() Machine
	// apply creates a cgroup and its parents if needed, and sets its limits.
	apply(n Name, d Driver, v Values) error
	// set updates an existing cgroup.
	set(n Name, d Driver, v Values) error
	exists(n Name, d Driver) bool
	// claim locks a cgroup until the process exits or holder is closed. It returns errClaimed if it is already locked.
	claim(n Name, d Driver) (holder io.Closer, err error)
	// below lists a cgroup's children.
	below(n Name, d Driver) ([]string, error)
	// pids lists the processes in a group and below it.
	pids(n Name, d Driver) ([]int, error)
	// usage measures an existing cgroup.
	usage(n Name, d Driver) (Usage, error)
	// stats reads the counters of the group at a path.
	stats(group string) (Stats, error)
	// remove removes a group and all below it. There must be no processes.
	remove(n Name, d Driver) error
	// removeEmpty removes a group that has nothing below it, and reports whether it is gone.
	removeEmpty(n Name, d Driver) bool
}

// linux implements kernel with runc's cgroups library.
type linux struct {
	known Machine
	// mounts has the v2 hierarchy or all v1 hierarchies. The runtime leaves pod directories even in those without
	// limits.
	mounts []string
	// groupOf returns the library's manager for a cgroup.
	groupOf func(*cgroups.Cgroup) (cgroups.Manager, error)
}

func newLinux() *linux {
	l := &linux{
		known:   Machine{V2: cgroups.IsCgroup2UnifiedMode(), HugepageSizes: HugepageSizes(), Features: ReadFeatures()},
		groupOf: manager.New,
	}
	if l.known.V2 {
		l.mounts = []string{mountPoint}
	} else {
		l.mounts = hierarchies()
	}
	return l
}

// hierarchies lists the cgroup v1 mounts, skipping the symlinks of co-mounted controllers.
func hierarchies() []string {
	entries, err := os.ReadDir(mountPoint)
	if err != nil {
		return nil // apply reports the error
	}
	var mounts []string
	for _, e := range entries {
		if e.IsDir() {
			mounts = append(mounts, filepath.Join(mountPoint, e.Name()))
		}
	}
	return mounts
}

func (l *linux) machine() Machine { return l.known }

// config returns the opencontainers/cgroups configuration of a cgroup.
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
	if d == Cgroupfs && !l.known.V2 && len(n) > 1 && strings.HasPrefix(n.last(d), podPrefix) {
		// For each write to a cpuset or a CPU quota, the kernel visits the cgroups of all pods. The runtime creates the
		// cpuset, in which nothing is set here, and a new cgroup already has no quota.
		if r.CpuQuota == -1 && r.CpuPeriod == kernelCPUPeriod && !l.exists(n, d) {
			r.CpuQuota, r.CpuPeriod = 0, 0
		}
		paths := maps.Clone(m.GetPaths())
		delete(paths, "cpuset")
		if m, err = manager.NewWithPaths(config(n, d, r), paths); err != nil {
			return err
		}
	}
	if err := m.Apply(-1); err != nil {
		return systemdError(n, d, err)
	}
	return systemdError(n, d, m.Set(r))
}

func (l *linux) set(n Name, d Driver, v Values) error {
	r := v.resources(l.known)
	m, err := l.groupOf(config(n, d, r))
	if err != nil {
		return err
	}
	return systemdError(n, d, m.Set(r))
}

// dirs returns the existing directories of a cgroup.
func (l *linux) dirs(n Name, d Driver) []string {
	var found []string
	for _, top := range l.mounts {
		dir := filepath.Join(top, n.Path(d))
		if _, err := os.Stat(dir); err == nil {
			found = append(found, dir)
		}
	}
	return found
}

func (l *linux) exists(n Name, d Driver) bool {
	path := n.Path(d)
	return slices.ContainsFunc(l.mounts, func(top string) bool { return unix.Access(filepath.Join(top, path), unix.F_OK) == nil })
}

var errClaimed = errors.New("another agent is using it; give each agent its own cgroupRoot")

// claim uses flock on the directory, which leaves no stale lock file.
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
			return systemdError(n, d, err)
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
	for _, top := range l.mounts {
		err := unix.Rmdir(filepath.Join(top, path))
		gone = gone && (err == nil || errors.Is(err, unix.ENOENT))
	}
	return gone
}
