package preflight

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/host/systemd"
)

// Machine gives the checks access to the host. Its functions take paths without the Root prefix.
type Machine struct {
	// Root is the prefix of all paths, normally empty.
	Root string
	UID  int
	PID  int // of the current process
	// Kernel is the release, such as 6.1.0-18-amd64.
	Kernel string
	Now    time.Time
	// ClockSynchronized reports whether the clock is synchronized, for example by NTP.
	ClockSynchronized func() (bool, error)
	// FileSystem returns the usage of the file system that holds a path.
	FileSystem func(path string) (host.FileSystem, error)
	// Dial connects to a unix socket and returns the listener's PID, or zero if it is unknown.
	Dial func(ctx context.Context, path string) (pid int, err error)
	// ShutdownDelay returns the InhibitDelayMaxSec of systemd-logind.
	ShutdownDelay func(ctx context.Context) (time.Duration, error)
	// Runtime connects to the runtime and image services.
	Runtime func(runtime, images string) (Runtime, error)
	// Config returns the effective configuration of a running containerd, or "" if it is unavailable.
	Config func(ctx context.Context, pid int, file string) string
}

// LocalMachine returns the local host, with root as the prefix of all paths.
func LocalMachine(root string) (Machine, error) {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return Machine{}, fmt.Errorf("cannot read the release of the kernel: %w", err)
	}
	m := Machine{
		Root: root, UID: os.Geteuid(), PID: os.Getpid(), Kernel: unix.ByteSliceToString(name.Release[:]), Now: time.Now(),
		ClockSynchronized: clockSynchronized, ShutdownDelay: systemd.MaxShutdownDelay, Config: dumpConfig,
	}
	m.FileSystem = func(path string) (host.FileSystem, error) { return host.FileSystemOf(m.path(path)) }
	m.Dial = func(ctx context.Context, path string) (int, error) { return dial(ctx, m.path(path)) }
	m.Runtime = func(runtime, images string) (Runtime, error) { return connect(m.path(runtime), m.path(images)) }
	return m, nil
}

// dumpConfig runs "config dump" with the running containerd's binary. CRI reports only part of the configuration, and
// the file lacks defaults and imports.
func dumpConfig(ctx context.Context, pid int, file string) string {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	text, err := exec.CommandContext(ctx, fmt.Sprintf("/proc/%d/exe", pid), "--config", file, "config", "dump").Output()
	if err != nil {
		return ""
	}
	return string(text)
}

func clockSynchronized() (bool, error) {
	var t unix.Timex
	state, err := unix.Adjtimex(&t) // without a mode it only reads
	if err != nil {
		return false, fmt.Errorf("cannot read the state of the clock: %w", err)
	}
	return state != unix.TIME_ERROR && t.Status&unix.STA_UNSYNC == 0, nil
}

// dial returns the process that listens on a socket, or 0 if it is unknown.
func dial(ctx context.Context, path string) (pid int, _ error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return 0, err
	}
	if peer := host.UnixPeer(conn); peer != nil {
		pid = int(peer.Pid)
	}
	return pid, conn.Close()
}

func (m Machine) path(path string) string {
	if m.Root == "" {
		return path
	}
	return filepath.Join(m.Root, path)
}

// readFile returns the trimmed content of a file, or "" if it cannot be read.
func (m Machine) readFile(path string) string {
	return readlimit.Text(m.path(path))
}

func (m Machine) exists(path string) bool {
	_, err := os.Stat(m.path(path))
	return err == nil
}

// glob returns the paths that match a valid pattern.
func (m Machine) glob(pattern string) []string {
	paths, _ := filepath.Glob(m.path(pattern))
	for i, path := range paths {
		paths[i] = strings.TrimPrefix(path, m.Root)
	}
	return paths
}

// mounts returns the mounts that pass a filter, or all mounts if it is nil. It returns none if their table is malformed.
func (m Machine) mounts(filter mountinfo.FilterFunc) []*mountinfo.Info {
	list, _ := mountinfo.GetMountsFromReader(strings.NewReader(m.readFile("/proc/self/mountinfo")), filter)
	return list
}

// readProc returns the result of a procfs call, or the zero value if it fails.
func readProc[T any](m Machine, read func(procfs.FS) (T, error)) (result T) {
	if proc, err := procfs.NewFS(m.path("/proc")); err == nil {
		result, _ = read(proc) // the checks treat an unreadable file as an empty file
	}
	return result
}

// readProcess is readProc for a property of a process.
func readProcess[T any](m Machine, pid int, read func(procfs.Proc) (T, error)) T {
	return readProc(m, func(proc procfs.FS) (none T, _ error) {
		p, err := proc.Proc(pid)
		if err != nil {
			return none, err
		}
		return read(p)
	})
}

// initName returns the name of PID 1.
func (m Machine) initName() string { return cmp.Or(readProcess(m, 1, procfs.Proc.Comm), "unknown") }

// hasSystemd reports whether the machine was booted with systemd, as sd_booted does.
func (m Machine) hasSystemd() bool { return m.exists("/run/systemd/system") }

type process struct {
	pid  int
	args []string
}

// commandLine returns the arguments of a process, or nil if it does not exist.
func (m Machine) commandLine(pid int) []string {
	text := strings.TrimRight(readlimit.CommandLine(m.path("/proc"), pid), "\x00")
	if text == "" {
		return nil
	}
	return strings.Split(text, "\x00")
}

// inNestedPIDNamespace reports whether a process runs in a container. NSpid lists its PID in each of its namespaces.
func (m Machine) inNestedPIDNamespace(pid int) bool {
	return len(readProcess(m, pid, procfs.Proc.NewStatus).NSpids) > 1
}

// processes returns the host's processes with a name, sorted by PID. It leaves out those in containers: a node of kind or
// minikube has a kubelet, and a runtime of its own under the same socket path as the host's runtime.
func (m Machine) processes(name string) []process {
	var list []process
	for _, p := range readProc(m, procfs.FS.AllProcs) {
		if comm, err := p.Comm(); err == nil && comm == name && !m.inNestedPIDNamespace(p.PID) {
			list = append(list, process{p.PID, m.commandLine(p.PID)})
		}
	}
	slices.SortFunc(list, func(a, b process) int { return cmp.Compare(a.pid, b.pid) })
	return list
}

// flagValue returns the value of a flag, given as --name value or --name=value.
func flagValue(args []string, names ...string) string {
	for i, arg := range args {
		for _, name := range names {
			if value, found := strings.CutPrefix(arg, name+"="); found {
				return value
			}
			if arg == name && i+1 < len(args) {
				return args[i+1]
			}
		}
	}
	return ""
}

// findProgram returns the path of a program in the directories that systemd searches for the agent, or "".
func (m Machine) findProgram(name string) string {
	for _, dir := range []string{"/usr/sbin", "/sbin", "/usr/bin", "/bin", "/usr/local/sbin", "/usr/local/bin"} {
		if path := dir + "/" + name; m.exists(path) {
			return path
		}
	}
	return ""
}
