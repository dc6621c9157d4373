package runtime

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// place is a container as far as commands in it are looked for: the test is its shim, and
// all that it starts leads a session of its own.
type place struct {
	t       *testing.T
	id      string
	initPID int
	results chan execResult
}

func newPlace(t *testing.T) *place {
	t.Helper()
	text, err := os.ReadFile("/proc/self/cgroup")
	require.NoError(t, err)
	line, _, _ := bytes.Cut(text, []byte("\n"))
	p := &place{t: t, id: string(line), results: make(chan execResult, 1)}
	initPID, _ := p.start("sleep", "1000")
	p.initPID = initPID
	return p
}

// start returns the process ID of a program, and what tells that it has ended.
func (p *place) start(args ...string) (pid int, ended <-chan struct{}) {
	p.t.Helper()
	c := exec.Command(args[0], args[1:]...)
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	require.NoError(p.t, c.Start())
	over := make(chan struct{})
	go func() {
		_ = c.Wait() // how it ended is not the subject
		close(over)
	}()
	p.t.Cleanup(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		<-over
	})
	return c.Process.Pid, over
}

func (p *place) session(args ...string) *execSession {
	return &execSession{containerID: p.id, command: args, startedAt: time.Now(), initPID: p.initPID, leaders: map[int]time.Duration{}}
}

// runs reports whether a program goes on for a while.
func runs(ended <-chan struct{}) bool {
	select {
	case <-ended:
		return false
	case <-time.After(200 * time.Millisecond):
		return true
	}
}

// TestGiveUpOneCommand: INV-26. Until the runtime has answered for a command that was given
// up, others begin in the container: hooks, and the next probe with the same words.
func TestGiveUpOneCommand(t *testing.T) {
	p := newPlace(t)
	s := p.session("sleep", "1001")
	_, probe := p.start("sleep", "1001")
	others := make(chan []<-chan struct{}, 1)
	go func() {
		<-probe
		_, hook := p.start("sleep", "1002")
		_, next := p.start("sleep", "1001")
		time.Sleep(10 * execAbortInterval) // the runtime takes its time
		others <- []<-chan struct{}{hook, next}
		p.results <- execResult{}
	}()
	s.abort(t.Context(), p.results)
	for _, ended := range <-others {
		require.True(t, runs(ended))
	}
}

// TestGiveUpBeforeItBegan: the runtime begins a command that was given up already.
func TestGiveUpBeforeItBegan(t *testing.T) {
	p := newPlace(t)
	s := p.session("sleep", "1001")
	s.abortedAt = sinceBoot()
	time.Sleep(2 * clockTick) // by which processes tell when they began
	look := func() {
		s.scan(t.Context())
		s.kill()
	}
	_, hook := p.start("sleep", "1002")
	look()
	_, probe := p.start("sleep", "1001")
	look()
	<-probe
	require.True(t, runs(hook))
}

// TestBreakWhatIsLeft: the first process of a command has ended, and what it started holds
// up the runtime; another command with the same words runs on. Where nothing is left, the
// runtime waits for the oldest one.
func TestBreakWhatIsLeft(t *testing.T) {
	p := newPlace(t)
	door := filepath.Join(t.TempDir(), "door")
	t.Setenv("DOOR", door)
	script := []string{"sh", "-c", `sleep 1001 & until [ -e "$DOOR" ]; do sleep 0.01; done; [ -z "$STAYS" ] || sleep 1002; true`}
	s := p.session(script...)
	pid, ended := p.start(script...)
	t.Setenv("STAYS", "yes")
	_, sibling := p.start(script...)
	require.Eventually(t, func() bool {
		s.scan(t.Context())
		return len(s.leaders) == 2
	}, time.Minute, time.Millisecond)
	require.NoError(t, os.WriteFile(door, nil, 0o600))
	<-ended
	s.kill()
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(processes(), func(q process) bool { return q.session == pid && !q.zombie })
	}, time.Minute, time.Millisecond, "the sleep that it left")
	require.True(t, runs(sibling))
	s.kill()
	<-sibling
}

// TestOrphans: the first process of a command ended before anybody looked, and what it left
// holds its output. What the container's own programs have in the background stays.
func TestOrphans(t *testing.T) {
	p := newPlace(t)
	script := []string{"sh", "-c", "sleep 1001 & exit 0"}
	s := p.session(script...)
	other, ended := p.start(script...) // its output goes to /dev/null
	<-ended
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
	require.NoError(t, err, "nobody holds it any more")
	require.True(t, slices.ContainsFunc(processes(), func(q process) bool { return q.session == other && !q.zombie }))
}

func TestWordsOfCommands(t *testing.T) {
	s := &execSession{command: []string{"probe.sh", "-v"}}
	for text, is := range map[string]bool{
		"probe.sh\x00-v\x00": true, "/bin/sh\x00/usr/bin/probe.sh\x00-v\x00": true, "/bin/sh\x00probe.sh\x00-v\x00": true,
		"probe.sh\x00": false, "myprobe.sh\x00-v\x00": false, "": false,
	} {
		require.Equal(t, is, s.matches(text), "%q", text)
	}
}
