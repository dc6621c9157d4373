package cgroups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

// The attempts to kill a pod's leftover processes, and the delay for them to exit.
const (
	killTries = 5
	killWait  = 20 * time.Millisecond
)

// Remove kills the leftover processes of a pod whose containers have exited, and removes its cgroup.
func (m *Manager) Remove(ctx context.Context, uid types.UID) error {
	d, err := m.driverIfRootExists(ctx)
	if err != nil || d == "" {
		return err
	}
	var failures []error
	for _, name := range podNames(m.root, uid) {
		if err := m.removeOne(ctx, name, d); err != nil {
			failures = append(failures, fmt.Errorf("cannot remove the control group %s: %w", name.Path(d), err))
		}
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	m.untrackPod(uid)
	return m.updateQoS(ctx, d)
}

// driverIfRootExists returns the driver, or "" if the root cgroup is missing, so that an agent without pods creates nothing.
func (m *Manager) driverIfRootExists(ctx context.Context) (Driver, error) {
	if m.o.Disabled || len(m.root) == 0 {
		return "", nil
	}
	if d := m.activeDriver(); d != "" {
		return d, nil
	}
	if !m.kernel.exists(m.root, Cgroupfs) && !m.kernel.exists(m.root, Systemd) {
		return "", nil
	}
	return m.ensureInitialized(ctx)
}

func (m *Manager) removeOne(ctx context.Context, name Name, d Driver) error {
	// The kernel refuses to remove a cgroup that is in use, so an empty one needs no search for processes.
	if !m.kernel.exists(name, d) || d == Cgroupfs && m.kernel.removeEmpty(name, d) {
		return nil
	}
	var err error
	for range killTries {
		var pids []int
		pids, err = m.kernel.pids(name, d)
		for _, pid := range pids {
			klog.InfoS("Killing a process that a pod left behind", "pid", pid, "cgroup", name.Path(d))
			if killErr := unix.Kill(pid, unix.SIGKILL); killErr != nil && !errors.Is(killErr, unix.ESRCH) {
				err = errors.Join(err, fmt.Errorf("cannot kill process %d: %w", pid, killErr))
			}
		}
		if len(pids) == 0 {
			if err = m.kernel.remove(name, d); err == nil {
				return nil
			}
		}
		if !host.Sleep(ctx, killWait) {
			return ctx.Err()
		}
	}
	if err == nil {
		err = errors.New("its processes are still running after SIGKILL")
	}
	return err
}

// RemoveOrphans removes orphaned pod cgroups and kills their processes. No other agent shares the root.
func (m *Manager) RemoveOrphans(ctx context.Context, knownPods func(yield func(types.UID) bool)) error {
	d, err := m.driverIfRootExists(ctx)
	if err != nil || d == "" {
		return err
	}
	var failures []error
	classes := qosCgroupNames(m.root)
	children := map[corev1.PodQOSClass][]string{}
	for qos, class := range classes {
		children[qos], err = m.kernel.children(class, d)
		failures = append(failures, err)
	}
	keep := sets.New[string]() // after the listing, so that it has the pods that have just started
	for uid := range knownPods {
		for _, name := range podNames(m.root, uid) {
			keep.Insert(name.dirName(d))
		}
	}
	if ctx.Err() != nil {
		return ctx.Err() // the pods may be incomplete
	}
	for qos, class := range classes {
		for _, dir := range children[qos] {
			if keep.Has(dir) || !isPod(class, dir, d) {
				continue
			}
			klog.InfoS("Removing the control group of a pod that is gone", "cgroup", class.Path(d), "group", dir)
			if err := m.removeOne(ctx, class.Child(nameComponent(class, dir, d)), d); err != nil {
				failures = append(failures, fmt.Errorf("cannot remove the control group %s of a pod that is gone: %w", dir, err))
			}
		}
	}
	return errors.Join(failures...)
}

// unlockRoot unlocks the root cgroup.
func (m *Manager) unlockRoot() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rootLock != nil {
		_ = m.rootLock.Close() // nothing was written to it
		m.rootLock = nil
	}
}

// nameComponent converts a directory name to the last component of a Name.
func nameComponent(class Name, dir string, d Driver) string {
	if d != Systemd {
		return dir
	}
	prefix := class.unit()
	return dir[len(prefix)-len(sliceSuffix)+1 : len(dir)-len(sliceSuffix)]
}

// Close removes empty cgroups and unlocks the root. The next agent recreates the cgroup of a pod that is between
// sandboxes. Slices are left to systemd.
func (m *Manager) Close() {
	defer m.unlockRoot()
	d := m.activeDriver()
	if d != Cgroupfs {
		return
	}
	for _, class := range qosCgroupNames(m.root) {
		dirs, err := m.kernel.children(class, d)
		if err != nil {
			continue // the next agent cleans up
		}
		for _, dir := range dirs {
			if isPod(class, dir, d) {
				name := class.Child(dir)
				if pids, err := m.kernel.pids(name, d); err == nil && len(pids) == 0 {
					_ = m.kernel.remove(name, d) // likewise
				}
			}
		}
	}
	m.kernel.removeEmpty(m.root.Child(burstable), d)
	m.kernel.removeEmpty(m.root.Child(bestEffort), d)
	if !m.o.KeepRoot {
		m.kernel.removeEmpty(m.root, d)
	}
}
