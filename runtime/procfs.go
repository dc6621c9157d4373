package runtime

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// clockTick is the unit of start times in /proc on every architecture.
const clockTick = 10 * time.Millisecond

// inCgroup reports whether any cgroup path of a process matches.
func inCgroup(pid int, matches func(path string) bool) (bool, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false, err
	}
	groups, err := p.Cgroups()
	return slices.ContainsFunc(groups, func(g procfs.Cgroup) bool { return matches(g.Path) }), err
}

// ofContainer matches the cgroup paths of a container.
func ofContainer(id string) func(path string) bool {
	return func(path string) bool { return strings.Contains(path, id) }
}

// inContainer reports whether a process is in a container's cgroup.
func inContainer(pid int, containerID string) bool {
	inside, err := inCgroup(pid, ofContainer(containerID))
	return err == nil && inside
}

// process is an entry of /proc.
type process struct {
	pid, parent, session int
	started              time.Duration // since boot
	zombie               bool
}

// sinceBoot returns the current time on the clock of process start times.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return 0 // then every process counts as new
	}
	return time.Duration(ts.Nano())
}

// processes lists the visible processes.
func processes() []process {
	all, _ := procfs.AllProcs() // none without /proc
	var list []process
	for _, p := range all {
		if s, err := p.Stat(); err == nil { // otherwise it has exited
			list = append(list, process{
				pid: s.PID, parent: s.PPID, session: s.Session, started: time.Duration(s.Starttime) * clockTick, zombie: s.State == "Z",
			})
		}
	}
	return list
}

// fdTarget returns the target of a file descriptor, such as pipe:[4711]. procfs would read all descriptors, of which a container
// can open millions.
func fdTarget(pid, descriptor int) string {
	to, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, descriptor)) // empty if it is closed
	return to
}

// pipesOf returns the pipes that a process has open.
func pipesOf(pid int) map[string]bool {
	pipes := map[string]bool{}
	p, err := procfs.NewProc(pid)
	if err != nil {
		return pipes // it has exited
	}
	targets, _ := p.FileDescriptorTargets() // none if it has exited since
	for _, to := range targets {
		if strings.HasPrefix(to, "pipe:") {
			pipes[to] = true
		}
	}
	return pipes
}

// signalByPidfd signals a process only if it belongs to the container.
func signalByPidfd(pid int, containerID string, signal unix.Signal) error {
	return signalIf(pid, signal, func() (bool, error) {
		inside, err := inCgroup(pid, ofContainer(containerID))
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("cannot read the cgroup of process %d: %w", pid, err)
		}
		if !inside {
			return false, fmt.Errorf("process %d does not belong to the container", pid)
		}
		return true, nil
	})
}

// signalIf signals a process if verify accepts it. It opens a pidfd first, so that PID reuse cannot redirect the
// signal. A process that has exited is not an error.
func signalIf(pid int, signal unix.Signal, verify func() (bool, error)) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot open process %d: %w", pid, err)
	}
	defer unix.Close(fd) //nolint:errcheck // nothing was written
	if ok, err := verify(); !ok || err != nil {
		return err
	}
	if err := unix.PidfdSendSignal(fd, signal, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("cannot signal process %d: %w", pid, err)
	}
	return nil
}
