package runtime

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// execSession is a command in a container and all that it started. The first
// process of a command leads a session of its own, to which its children belong
// unless they leave it, also when their parents have ended.
type execSession struct {
	containerID string
	command     []string
	began       time.Time

	first int // the container's own process; zero when it is not known
	// leaders are the processes that may be the command's first, by ID, and when
	// they began.
	leaders map[int]time.Duration
	// left are sessions whose first process has ended, and whose output the runtime still
	// reads. The command's own may be among them and not among the leaders: a shell shows
	// other words once it has become the last command of its script.
	left map[int]time.Duration
	// named says that the leaders have the words of the command, and chosen that one was
	// taken for it and killed: what begins later is somebody else's.
	named, chosen bool
	// givenUp is when the command was given up, since boot, and zero before.
	givenUp time.Duration
}

// unseen stands for the process of a container that cannot be seen from here.
const unseen = -1

// clockTick is the unit of the start times in /proc; it is the same everywhere.
const clockTick = 10 * time.Millisecond

// endRounds is how often a session is looked through: each round ends all that
// there are, and those that start something meanwhile are found by the next.
const endRounds = 5

// findSession looks for the first process of a command that runs. CRI does not
// tell which it is: it is a child of the shim in the container's cgroup, began
// after the call did, and has the words of the command. Several may fit, when one
// container is asked the same by several probes; then what has ended is what
// counts. Where the processes of the runtime cannot be seen, none is found, and
// the runtime's own means have to do.
func (c *Client) findSession(ctx context.Context, s *execSession) {
	if s.chosen {
		return
	}
	if s.first == 0 {
		s.first = c.firstProcess(ctx, s.containerID)
	}
	if s.first == 0 {
		s.first = unseen
	}
	if s.first == unseen {
		return
	}
	all := processes()
	at := slices.IndexFunc(all, func(p process) bool { return p.pid == s.first })
	if at < 0 {
		return
	}
	same, other := s.candidates(all, all[at].parent)
	switch {
	case len(same) > 0 && !s.named:
		s.leaders, s.named = same, true
	case len(same) > 0:
		maps.Copy(s.leaders, same)
	case len(s.leaders) == 0:
		s.leaders = other
	}
	s.left = nil
	if s.givenUp == 0 { // later ones may be what a hook started
		s.left = s.orphaned(all, all[at].parent)
	}
}

// orphaned returns the sessions that commands left behind whose first process has ended: the
// runtime still waits for their output. It reads that by a pipe, which tells them from what
// the container's own programs have in the background.
func (s *execSession) orphaned(all []process, shim int) map[int]time.Duration {
	began := sinceBoot() - time.Since(s.began) - clockTick
	led, adopts := map[int]bool{}, map[int]bool{}
	for _, p := range all {
		led[p.pid] = !p.zombie
		adopts[p.pid] = p.started < began // a command that is just being made has a parent of its own
	}
	left := map[int]time.Duration{}
	var read map[string]bool
	for _, p := range all {
		if p.zombie || p.started < began || led[p.session] || !adopts[p.parent] || !belongs(p.pid, s.containerID) {
			continue
		}
		if read == nil {
			read = pipesOf(shim)
			delete(read, outputOf(s.first, 1))
			delete(read, outputOf(s.first, 2))
		}
		if read[outputOf(p.pid, 1)] || read[outputOf(p.pid, 2)] {
			left[p.session] = began
		}
	}
	return left
}

// outputOf returns what a descriptor of a process leads to, such as pipe:[4711].
func outputOf(pid, descriptor int) string {
	to, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, descriptor)) // empty for one that is closed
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

// firstProcess returns the process ID of a container, or zero when it cannot be
// seen.
func (c *Client) firstProcess(ctx context.Context, id string) int {
	alive, done := context.WithTimeout(ctx, execAlive)
	defer done()
	response, err := c.cri.ContainerStatus(alive, &runtimeapi.ContainerStatusRequest{ContainerId: id, Verbose: true})
	if err != nil {
		return 0 // it is gone, or the runtime is
	}
	pid, err := pidOf(response.GetInfo())
	if err != nil || !belongs(pid, id) {
		return 0
	}
	return pid
}

// candidates returns the processes that may be the command's first, and when they began:
// those that have its words, and those that have others, since a program can change what it
// shows. The latter are somebody else's when they began after the command was given up.
func (s *execSession) candidates(all []process, shim int) (same, other map[int]time.Duration) {
	began := sinceBoot() - time.Since(s.began) - clockTick
	same, other = map[int]time.Duration{}, map[int]time.Duration{}
	for _, p := range all {
		if p.parent != shim || p.pid == s.first || p.session != p.pid || p.zombie || p.started < began || !belongs(p.pid, s.containerID) {
			continue
		}
		if s.shows(readlimit.CommandLine("/proc", p.pid)) {
			same[p.pid] = p.started
		} else if s.givenUp == 0 || p.started < s.givenUp {
			other[p.pid] = p.started
		}
	}
	return same, other
}

// shows reports whether a process with these words, each with a zero byte behind it, is
// the command: a script shows its interpreter's first, and its own name with the directory.
// A very long command is known by how it begins.
func (s *execSession) shows(text string) bool {
	words := strings.Join(s.command, "\x00") + "\x00"
	words = words[:min(len(words), readlimit.CommandLineBytes)]
	return text == words || strings.HasSuffix(text, "\x00"+words) || strings.HasSuffix(text, "/"+words)
}

// endSession kills what is left of a command that the runtime has ended: what
// belongs to the session of a candidate that runs no more. It returns how much that was.
func (c *Client) endSession(s *execSession) int {
	total := 0
	for range endRounds {
		all := processes()
		ended := maps.Clone(s.leaders)
		for _, p := range all {
			if !p.zombie {
				delete(ended, p.pid)
			}
		}
		maps.Copy(ended, s.left)
		killed := c.killSessions(s, all, ended)
		if total += killed; killed == 0 {
			break
		}
	}
	return total
}

// breakSession kills a command that the runtime does not end. Where its first process has
// ended, what it left is what the runtime waits for. Else it is the oldest candidate, since
// this one's time is over, and no other one after that.
func (c *Client) breakSession(s *execSession) {
	if c.endSession(s) > 0 || s.chosen {
		return
	}
	all := processes()
	oldest := map[int]time.Duration{}
	for _, p := range all {
		if started, ok := s.leaders[p.pid]; !ok || started != p.started || p.zombie {
			continue
		}
		if len(oldest) == 0 || p.started < slices.Collect(maps.Values(oldest))[0] {
			oldest = map[int]time.Duration{p.pid: p.started}
		}
	}
	if len(oldest) > 0 {
		s.leaders, s.chosen = oldest, true
		c.killSessions(s, all, oldest)
	}
}

// killSessions kills the processes of some sessions and returns how many.
func (c *Client) killSessions(s *execSession, all []process, leaders map[int]time.Duration) int {
	killed := 0
	for _, p := range all {
		started, ok := leaders[p.session]
		if !ok || p.zombie || p.started < started || !belongs(p.pid, s.containerID) {
			continue
		}
		killed++
		if err := c.signal(p.pid, s.containerID, unix.SIGKILL); err != nil {
			klog.V(2).InfoS("Cannot end a process of a command whose time is over", "containerID", s.containerID, "pid", p.pid, "err", err)
		}
	}
	return killed
}

// belongs reports whether a process is in the cgroup of a container.
func belongs(pid int, containerID string) bool {
	text, err := readlimit.File(fmt.Sprintf("/proc/%d/cgroup", pid), readlimit.System)
	return err == nil && bytes.Contains(text, []byte(containerID))
}

// process is what /proc tells of one.
type process struct {
	pid, parent, session int
	started              time.Duration // since boot
	zombie               bool
}

// sinceBoot returns the time that start times of processes count from.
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
