package cgroups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

// How often processes of a pod that is gone are killed, and how long it takes a
// dead one to leave its group.
const (
	killTries = 5
	killWait  = 20 * time.Millisecond
)

// Remove removes the group of a pod. Processes that are left in it are killed
// first: its containers have ended, so nobody waits for them.
func (m *Manager) Remove(ctx context.Context, uid types.UID) error {
	d, err := m.existing(ctx)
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
	m.forget(uid)
	return m.weigh(ctx, d)
}

// existing returns the driver of groups that may be there, empty when there are
// none. It makes none: an agent without pods leaves the machine as it is.
func (m *Manager) existing(ctx context.Context) (Driver, error) {
	if m.o.Off || len(m.root) == 0 {
		return "", nil
	}
	if d := m.using(); d != "" {
		return d, nil
	}
	if !m.kernel.exists(m.root, Cgroupfs) && !m.kernel.exists(m.root, Systemd) {
		return "", nil
	}
	return m.open(ctx)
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
		err = errors.New("processes in it do not die")
	}
	return err
}

// Sweep removes the groups of pods that nobody knows, and processes in them. What
// it finds below its root is its own: no other agent has the same root.
func (m *Manager) Sweep(ctx context.Context, known func(yield func(types.UID) bool)) error {
	d, err := m.existing(ctx)
	if err != nil || d == "" {
		return err
	}
	keep := sets.New[string]()
	for uid := range known {
		for _, name := range podNames(m.root, uid) {
			keep.Insert(name.last(d))
		}
	}
	var failures []error
	for _, class := range classNames(m.root) {
		dirs, err := m.kernel.below(class, d)
		failures = append(failures, err)
		for _, dir := range dirs {
			if keep.Has(dir) || !isPod(class, dir, d) {
				continue
			}
			klog.InfoS("Removing the control group of a pod that is gone", "cgroup", class.Path(d), "group", dir)
			if err := m.removeOne(ctx, class.Below(podOf(class, dir, d)), d); err != nil {
				failures = append(failures, fmt.Errorf("cannot remove the control group %s of a pod that is gone: %w", dir, err))
			}
		}
	}
	return errors.Join(failures...)
}

// release lets another agent have the root.
func (m *Manager) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holder != nil {
		_ = m.holder.Close() // nothing was written to it
		m.holder = nil
	}
}

// podOf returns the last part of the name whose directory this is.
func podOf(class Name, dir string, d Driver) string {
	if d != Systemd {
		return dir
	}
	prefix := class.unit()
	return dir[len(prefix)-len(sliceSuffix)+1 : len(dir)-len(sliceSuffix)]
}

// Close removes the groups that nothing runs in: an agent whose pods are gone leaves
// nothing behind. A pod that is between two sandboxes gets its group again from the
// next agent, which may have the root from now on. Slices are left to systemd.
func (m *Manager) Close() {
	defer m.release()
	d := m.using()
	if d != Cgroupfs {
		return
	}
	for _, class := range classNames(m.root) {
		dirs, err := m.kernel.below(class, d)
		if err != nil {
			continue // what stays is found by the next agent
		}
		for _, dir := range dirs {
			if name := class.Below(dir); isPod(class, dir, d) {
				if pids, err := m.kernel.pids(name, d); err == nil && len(pids) == 0 {
					_ = m.kernel.remove(name, d) // likewise
				}
			}
		}
	}
	m.kernel.removeEmpty(m.root.Below(burstable), d)
	m.kernel.removeEmpty(m.root.Below(bestEffort), d)
	if !m.o.KeepRoot {
		m.kernel.removeEmpty(m.root, d)
	}
}
