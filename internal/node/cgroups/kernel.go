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
	// lock locks a cgroup until the process exits or the result is closed. It returns errLocked if it is already
	// locked.
	lock(n Name, d Driver) (rootLock io.Closer, err error)
	// children lists a cgroup's children.
	children(n Name, d Driver) ([]string, error)
	// pids lists the processes of a cgroup and its descendants.
	pids(n Name, d Driver) ([]int, error)
	// usage measures the group at a path.
	usage(group string) (Usage, error)
	// stats reads the counters of the group at a path.
	stats(group string) (Stats, error)
	// remove removes a cgroup and its descendants, which must have no processes.
	remove(n Name, d Driver) error
	// removeEmpty removes a cgroup without children or processes, and reports whether it is gone.
	removeEmpty(n Name, d Driver) bool
}

// linux implements kernel with runc's cgroups library.
type linux struct {
	machineInfo Machine
	// mounts has the v2 hierarchy or all v1 hierarchies. The runtime leaves pod directories even in those without
	// limits.
	mounts []string
	// newManager returns the library's manager for a cgroup.
	newManager func(*cgroups.Cgroup) (cgroups.Manager, error)
}

func newLinux() *linux {
	l := &linux{
		machineInfo: Machine{V2: cgroups.IsCgroup2UnifiedMode(), HugepageSizes: HugepageSizes(), Features: ReadFeatures()},
		newManager:  manager.New,
	}
	if l.machineInfo.V2 {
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

func (l *linux) machine() Machine { return l.machineInfo }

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
	r := v.resources(l.machineInfo)
	m, err := l.newManager(config(n, d, r))
	if err != nil {
		return err
	}
	if d == Cgroupfs && !l.machineInfo.V2 && len(n) > 1 && strings.HasPrefix(n.dirName(d), podPrefix) {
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
	r := v.resources(l.machineInfo)
	m, err := l.newManager(config(n, d, r))
	if err != nil {
		return err
	}
	return systemdError(n, d, m.Set(r))
}

// dirs returns the existing directories of a cgroup.
func (l *linux) dirs(n Name, d Driver) []string {
	var found []string
	for _, mountDir := range l.mounts {
		dir := filepath.Join(mountDir, n.Path(d))
		if _, err := os.Stat(dir); err == nil {
			found = append(found, dir)
		}
	}
	return found
}

func (l *linux) exists(n Name, d Driver) bool {
	path := n.Path(d)
	return slices.ContainsFunc(l.mounts, func(mountDir string) bool { return unix.Access(filepath.Join(mountDir, path), unix.F_OK) == nil })
}

var errLocked = errors.New("another agent is using it; give each agent its own cgroupRoot")

// lock uses flock on the directory, which leaves no stale lock file.
func (l *linux) lock(n Name, d Driver) (io.Closer, error) {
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
		err = errLocked
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

func (l *linux) children(n Name, d Driver) ([]string, error) {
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
		m, err := l.newManager(config(n, d, &cgroups.Resources{SkipDevices: true}))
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
	for _, mountDir := range l.mounts {
		err := unix.Rmdir(filepath.Join(mountDir, path))
		gone = gone && (err == nil || errors.Is(err, unix.ENOENT))
	}
	return gone
}
