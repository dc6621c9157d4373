package runtime

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
)

// fakeContainer simulates a container for execSession. The test process acts as the shim, and each child is a session leader.
type fakeContainer struct {
	t       *testing.T
	id      string
	initPID int
	results chan execResult
}

func newFakeContainer(t *testing.T) *fakeContainer {
	t.Helper()
	self, err := procfs.Self()
	require.NoError(t, err)
	groups, err := self.Cgroups()
	require.NoError(t, err)
	p := &fakeContainer{t: t, id: groups[0].Path, results: make(chan execResult, 1)}
	initPID, _ := p.start("sleep", "1000")
	p.initPID = initPID
	return p
}

// start starts a process and returns its PID and a channel that is closed when it exits.
func (p *fakeContainer) start(args ...string) (pid int, exited <-chan struct{}) {
	p.t.Helper()
	c := exec.Command(args[0], args[1:]...)
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	require.NoError(p.t, c.Start())
	done := make(chan struct{})
	go func() {
		_ = c.Wait() // the exit status is irrelevant
		close(done)
	}()
	p.t.Cleanup(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		<-done
	})
	return c.Process.Pid, done
}

func (p *fakeContainer) session(args ...string) *execSession {
	return &execSession{containerID: p.id, command: args, startedAt: time.Now(), initPID: p.initPID, leaders: map[int]time.Duration{}}
}

// keepsRunning reports whether a process is still running after a short wait.
func keepsRunning(exited <-chan struct{}) bool {
	select {
	case <-exited:
		return false
	case <-time.After(200 * time.Millisecond):
		return true
	}
}

// Aborting a command must spare those that start before the runtime responds, such as hooks or the next run of the same
// probe (INV-26).
func TestAbortSparesOtherCommands(t *testing.T) {
	p := newFakeContainer(t)
	s := p.session("sleep", "1001")
	_, probe := p.start("sleep", "1001")
	others := make(chan []<-chan struct{}, 1)
	go func() {
		<-probe
		_, hook := p.start("sleep", "1002")
		_, next := p.start("sleep", "1001")
		time.Sleep(10 * execAbortInterval) // the runtime is slow to respond
		others <- []<-chan struct{}{hook, next}
		p.results <- execResult{}
	}()
	s.abort(t.Context(), p.results)
	for _, exited := range <-others {
		require.True(t, keepsRunning(exited))
	}
}

// A command that the runtime starts after its cancellation is still killed.
func TestAbortBeforeStart(t *testing.T) {
	p := newFakeContainer(t)
	s := p.session("sleep", "1001")
	s.abortedAt = sinceBoot()
	time.Sleep(2 * clockTick) // the resolution of process start times
	scanAndKill := func() {
		s.scan(t.Context())
		s.kill()
	}
	_, hook := p.start("sleep", "1002")
	scanAndKill()
	_, probe := p.start("sleep", "1001")
	scanAndKill()
	<-probe
	require.True(t, keepsRunning(hook))
}

// If orphans block the runtime, kill targets them and spares an identical command. Without orphans, it kills the oldest
// candidate.
func TestKillPrefersOrphans(t *testing.T) {
	p := newFakeContainer(t)
	gateFile := filepath.Join(t.TempDir(), "gate")
	t.Setenv("GATE_FILE", gateFile)
	script := []string{"sh", "-c", `sleep 1001 & until [ -e "$GATE_FILE" ]; do sleep 0.01; done; [ -z "$STAYS" ] || sleep 1002; true`}
	s := p.session(script...)
	pid, exited := p.start(script...)
	t.Setenv("STAYS", "yes")
	_, sibling := p.start(script...)
	require.Eventually(t, func() bool {
		s.scan(t.Context())
		return len(s.leaders) == 2
	}, time.Minute, time.Millisecond)
	require.NoError(t, os.WriteFile(gateFile, nil, 0o600))
	<-exited
	s.kill()
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(processes(), func(q process) bool { return q.session == pid && !q.zombie })
	}, time.Minute, time.Millisecond, "the orphaned sleep must be killed")
	require.True(t, keepsRunning(sibling))
	s.kill()
	<-sibling
}

// Orphans that hold a command's output pipe are killed even if their leader exited before the first scan. The
// container's own background processes survive.
func TestOrphans(t *testing.T) {
	p := newFakeContainer(t)
	script := []string{"sh", "-c", "sleep 1001 & exit 0"}
	s := p.session(script...)
	other, exited := p.start(script...) // its output goes to /dev/null
	<-exited
	command := exec.Command(script[0], script[1:]...)
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	output, err := command.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, command.Start())
	_, err = command.Process.Wait()
	require.NoError(t, err)
	s.scan(t.Context())
	require.Len(t, s.orphans, 1)
	require.NotZero(t, s.killOrphans())
	_, err = io.ReadAll(output)
	require.NoError(t, err, "all writers have closed the pipe")
	require.True(t, slices.ContainsFunc(processes(), func(q process) bool { return q.session == other && !q.zombie }))
}

func TestCommandLineMatching(t *testing.T) {
	s := &execSession{command: []string{"probe.sh", "-v"}}
	for text, want := range map[string]bool{
		"probe.sh\x00-v\x00": true, "/bin/sh\x00/usr/bin/probe.sh\x00-v\x00": true, "/bin/sh\x00probe.sh\x00-v\x00": true,
		"probe.sh\x00": false, "myprobe.sh\x00-v\x00": false, "": false,
	} {
		require.Equal(t, want, s.matches(text), "%q", text)
	}
}
