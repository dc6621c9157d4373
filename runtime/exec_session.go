package runtime

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// execClient is the part of CRI that an execSession uses.
type execClient interface {
	statusClient
	ExecSync(context.Context, *runtimeapi.ExecSyncRequest, ...grpc.CallOption) (*runtimeapi.ExecSyncResponse, error)
}

// execSession tracks the processes of one ExecSync call. The command's main process is a session leader, and its
// descendants stay in that session, even when orphaned, unless they call setsid.
type execSession struct {
	cri         execClient
	containerID string
	command     []string
	startedAt   time.Time

	initPID int // the container's main process, or zero before the first scan
	// leaders holds the start time of each candidate for the command's main process, by PID.
	leaders map[int]time.Duration
	// orphans are the sessions that have lost their leader, and whose output the runtime still reads. The command's session may be among
	// them without ever having been in leaders, because a shell's command line changes when it execs its last command.
	orphans map[int]time.Duration
	// argsMatched is set if the leaders have the command's arguments. leaderKilled is set once a leader has been killed,
	// after which new processes belong to other commands.
	argsMatched, leaderKilled bool
	// abortedAt is the time since boot at which the command was cancelled, or zero.
	abortedAt time.Duration
}

// pidNotVisible marks a container whose processes the agent cannot see.
const pidNotVisible = -1

// maxKillRounds bounds the passes over a session. Each pass catches the processes forked during the previous pass.
const maxKillRounds = 5

// scan searches for the command's main process, which CRI does not report. That process is a child of the shim, runs in the container's
// cgroup, started after the call, and has the command's arguments. Identical probes yield several candidates, so killOrphans kills only
// the sessions of candidates that have exited. If the container's processes are not visible, cleanup is left to the runtime.
func (s *execSession) scan(ctx context.Context) {
	if s.leaderKilled {
		return
	}
	if s.initPID == 0 {
		s.initPID = cmp.Or(containerPID(ctx, s.cri, s.containerID), pidNotVisible)
	}
	if s.initPID == pidNotVisible {
		return
	}
	all := processes()
	at := slices.IndexFunc(all, func(p process) bool { return p.pid == s.initPID })
	if at < 0 {
		return
	}
	matching, other := s.candidates(all, all[at].parent)
	switch {
	case len(matching) > 0 && !s.argsMatched:
		s.leaders, s.argsMatched = matching, true
	case len(matching) > 0:
		maps.Copy(s.leaders, matching)
	case len(s.leaders) == 0:
		s.leaders = other
	}
	s.orphans = nil
	if s.abortedAt == 0 { // later orphans may belong to a lifecycle hook
		s.orphans = s.findOrphans(all, all[at].parent)
	}
}

// findOrphans returns the leaderless sessions that write to one of the shim's exec pipes. The pipe distinguishes them
// from the container's own background processes.
func (s *execSession) findOrphans(all []process, shim int) map[int]time.Duration {
	startedAt := sinceBoot() - time.Since(s.startedAt) - clockTick
	hasLeader, preexisting := map[int]bool{}, map[int]bool{}
	for _, p := range all {
		hasLeader[p.pid] = !p.zombie
		preexisting[p.pid] = p.started < startedAt // a command that is still starting has a new parent
	}
	orphans := map[int]time.Duration{}
	var execPipes map[string]bool
	for _, p := range all {
		if p.zombie || p.started < startedAt || hasLeader[p.session] || !preexisting[p.parent] || !inContainer(p.pid, s.containerID) {
			continue
		}
		if execPipes == nil {
			execPipes = pipesOf(shim)
			delete(execPipes, fdTarget(s.initPID, 1))
			delete(execPipes, fdTarget(s.initPID, 2))
		}
		if execPipes[fdTarget(p.pid, 1)] || execPipes[fdTarget(p.pid, 2)] {
			orphans[p.session] = startedAt
		}
	}
	return orphans
}

// candidates returns the start times of the possible main processes, split by whether their arguments match. A program can
// rewrite its arguments, so a process with different arguments is a candidate too, unless it started after the cancellation.
func (s *execSession) candidates(all []process, shim int) (matching, other map[int]time.Duration) {
	startedAt := sinceBoot() - time.Since(s.startedAt) - clockTick
	matching, other = map[int]time.Duration{}, map[int]time.Duration{}
	for _, p := range all {
		if p.parent != shim || p.pid == s.initPID || p.session != p.pid || p.zombie || p.started < startedAt ||
			!inContainer(p.pid, s.containerID) {
			continue
		}
		if s.matches(readlimit.CommandLine("/proc", p.pid)) {
			matching[p.pid] = p.started
		} else if s.abortedAt == 0 || p.started < s.abortedAt {
			other[p.pid] = p.started
		}
	}
	return matching, other
}

// matches reports whether a NUL-terminated command line belongs to the command. The command line of a script begins with its
// interpreter and directory. A very long command line is compared by its prefix.
func (s *execSession) matches(content string) bool {
	args := strings.Join(s.command, "\x00") + "\x00"
	args = args[:min(len(args), readlimit.CommandLineBytes)]
	return content == args || strings.HasSuffix(content, "\x00"+args) || strings.HasSuffix(content, "/"+args)
}

// killOrphans kills the processes of the sessions whose leader has exited, and returns their number.
func (s *execSession) killOrphans() int {
	total := 0
	for range maxKillRounds {
		all := processes()
		leaderless := maps.Clone(s.leaders)
		for _, p := range all {
			if !p.zombie {
				delete(leaderless, p.pid)
			}
		}
		maps.Copy(leaderless, s.orphans)
		killed := s.killSessions(all, leaderless)
		total += killed
		if killed == 0 {
			break
		}
	}
	return total
}

// kill kills a command that the runtime still waits for. If the command has orphans, kill kills them. Otherwise it kills the
// oldest candidate, which is the first to time out. It never kills a second candidate.
func (s *execSession) kill() {
	if s.killOrphans() > 0 || s.leaderKilled {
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
		s.leaders, s.leaderKilled = oldest, true
		s.killSessions(all, oldest)
	}
}

// killSessions kills the processes of the given sessions and returns their number.
func (s *execSession) killSessions(all []process, leaders map[int]time.Duration) int {
	killed := 0
	for _, p := range all {
		started, ok := leaders[p.session]
		if !ok || p.zombie || p.started < started || !inContainer(p.pid, s.containerID) {
			continue
		}
		killed++
		if err := signalByPidfd(p.pid, s.containerID, unix.SIGKILL); err != nil {
			klog.V(2).InfoS("Cannot kill a process of a timed-out or canceled exec", "containerID", s.containerID, "pid", p.pid, "err", err)
		}
	}
	return killed
}
