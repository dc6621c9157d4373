package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// counterPod runs PROGRAM once /out/go exists, logs "over" and then sleeps.
const counterPod = `
apiVersion: v1
kind: Pod
metadata: {name: counter}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "until [ -e /out/go ]; do sleep 0.1; done; PROGRAM; echo over; touch /out/over; trap 'exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// logSegments returns the names of a container's current and rotated log files.
func (n *node) logSegments(pod, container string) []string {
	n.t.Helper()
	files, err := filepath.Glob(filepath.Join(n.dir, "logs", "default_"+pod+"_*", container, "*"))
	require.NoError(n.t, err)
	for i := range files {
		files[i] = filepath.Base(files[i])
	}
	return files
}

// sequenceChecker checks that a log counts up from 1 without gaps or duplicates.
type sequenceChecker struct {
	mu       sync.Mutex // guards the fields below
	last     int
	complete bool
	wrong    []string // the first unexpected lines
	ended    chan error
}

func (s *sequenceChecker) line(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := strconv.Atoi(text)
	switch {
	case text == "over":
		s.complete = true
	case err == nil && n == s.last+1:
		s.last = n
	case len(s.wrong) < 10:
		s.wrong = append(s.wrong, fmt.Sprintf("%q after %d", text, s.last))
		if err == nil {
			s.last = n
		}
	}
}

func (s *sequenceChecker) seen() (last int, complete bool, wrong []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, s.complete, s.wrong
}

func (s *sequenceChecker) read(r io.Reader) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		s.line(lines.Text())
	}
	return lines.Err()
}

// follow runs nodelet logs -f until the returned function is called.
func (n *node) follow(pod string) (*sequenceChecker, func()) {
	n.t.Helper()
	cmd := n.command("logs", pod, "-f", "--run-dir", filepath.Join(n.dir, "run"))
	out, err := cmd.StdoutPipe()
	require.NoError(n.t, err)
	cmd.Stderr = os.Stderr
	require.NoError(n.t, cmd.Start())
	s := &sequenceChecker{ended: make(chan error, 1)}
	go func() { s.ended <- s.read(out) }()
	return s, func() {
		n.t.Helper()
		require.NoError(n.t, cmd.Process.Signal(os.Interrupt))
		require.NoError(n.t, <-s.ended)
		require.NoError(n.t, cmd.Wait())
	}
}

// TestRealLogs: a log of a million numbered lines is followed across rotations
// and compressions: each number exactly once (INV-27).
func TestRealLogs(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		const lines = 1_000_000
		n := newNode(t, bin, c.Endpoint())
		n.configure("containerLogMaxSize: 2Mi\ncontainerLogMaxFiles: 100\ncontainerLogMonitorInterval: 1s\n")
		n.start()
		// A fast host could write everything between two size checks, so each part waits until the previous one is
		// rotated.
		n.apply("counter", strings.ReplaceAll(counterPod, "PROGRAM", fmt.Sprintf(
			"for i in 0 1 2 3; do until [ -e /out/part$i ]; do sleep 0.1; done; seq $((i*%[1]d+1)) $((i*%[1]d+%[1]d)); done", lines/4)))
		n.awaitReady("counter")
		s, stop := n.follow("counter")
		require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "go"), nil, 0o600))
		for i := range 4 {
			before := len(n.logSegments("counter", "main"))
			require.NoError(t, os.WriteFile(filepath.Join(n.outDir, fmt.Sprintf("part%d", i)), nil, 0o600))
			n.eventually("a rotation", func() bool { return len(n.logSegments("counter", "main")) > before })
		}
		require.Eventually(t, func() bool {
			_, complete, wrong := s.seen()
			return complete || len(wrong) > 0
		}, 2*waitTimeout, 100*time.Millisecond, "all lines are shown")
		stop()
		last, complete, wrong := s.seen()
		require.Empty(t, wrong)
		require.True(t, complete)
		require.Equal(t, lines, last)

		segments := n.logSegments("counter", "main")
		t.Logf("%d segments", len(segments))
		require.Greater(t, len(segments), 3)
		require.Contains(t, segments[1], ".gz")
		whole := &sequenceChecker{}
		require.NoError(t, whole.read(bytes.NewReader(n.stdout("logs", "counter"))))
		last, complete, wrong = whole.seen()
		require.Empty(t, wrong)
		require.True(t, complete)
		require.Equal(t, lines, last)
		require.Equal(t, fmt.Sprintf("%d\nover\n", lines), n.output("logs", "counter", "--tail", "2"))
		require.Equal(t, lines-500_000+1, firstNumber(t, n.stdout("logs", "counter", "--tail", "500001")), "--tail reads back through compressed files")
	})
}

// TestRealLogsKill kills the agent repeatedly during log rotation. No line is lost or duplicated, and no temporary file
// remains.
func TestRealLogsKill(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.configure("containerLogMaxSize: 100k\ncontainerLogMaxFiles: 1000\ncontainerLogMonitorInterval: 1s\n")
		n.start()
		n.apply("counter", strings.ReplaceAll(counterPod, "PROGRAM", "i=0; until [ -e /out/stop ]; do i=$((i+1)); echo $i; done"))
		n.awaitReady("counter")
		require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "go"), nil, 0o600))
		for range 8 {
			before := len(n.logSegments("counter", "main"))
			// The listing changes in the middle of a rotation.
			n.eventually("a rotation", func() bool { return len(n.logSegments("counter", "main")) > before })
			n.kill()
			n.start()
			n.eventually("the agent responds", func() bool { return n.pods() != nil })
		}
		n.awaitReady("counter") // logs fails until the pod is adopted
		require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "stop"), nil, 0o600))
		n.eventually("the program is done", func() bool { _, err := os.Stat(filepath.Join(n.outDir, "over")); return err == nil })
		s := &sequenceChecker{}
		n.eventually("the last line is logged", func() bool {
			s = &sequenceChecker{}
			require.NoError(t, s.read(bytes.NewReader(n.stdout("logs", "counter"))))
			return s.complete
		})
		require.Empty(t, s.wrong)
		t.Logf("%d lines in %d segments", s.last, len(n.logSegments("counter", "main")))
		n.eventually("no temporary file remains", func() bool { return !strings.Contains(strings.Join(n.logSegments("counter", "main"), " "), ".tmp") })
	})
}

// TestRealLogsAcrossContainerRestarts follows a log across container restarts, reads it with --previous, and checks that it is
// deleted with the pod.
func TestRealLogsAcrossContainerRestarts(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("again", `
apiVersion: v1
kind: Pod
metadata: {name: again}
spec:
  volumes: [{name: out, hostPath: {path: OUT}}]
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo x >> /out/again; wc -l < /out/again; until [ -e /out/go ]; do sleep 0.1; done; rm /out/go; exit 1"]
    volumeMounts: [{name: out, mountPath: /out}]
`)
		n.awaitReady("again")
		s, stop := n.follow("again")
		for i := range 3 {
			n.eventually("the current container's line is streamed", func() bool { last, _, _ := s.seen(); return last == i+1 })
			require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "go"), nil, 0o600))
		}
		n.await("again", "restarted", func(p *corev1.Pod) bool { return restarts(p, "main") == 3 && isReady(p) })
		n.eventually("the last container's line is streamed", func() bool { last, _, _ := s.seen(); return last == 4 })
		stop()
		_, _, wrong := s.seen()
		require.Empty(t, wrong)
		require.Equal(t, "4\n", n.output("logs", "again"))
		require.Equal(t, "3\n", n.output("logs", "again", "--previous"))
		n.remove("again")
		n.awaitGone("again")
		require.Empty(t, n.logSegments("again", "main"))
	})
}

// stdout runs a nodelet command that must succeed, and returns its stdout.
func (n *node) stdout(args ...string) []byte {
	n.t.Helper()
	cmd := n.cli(args...)
	var failure bytes.Buffer
	cmd.Stderr = &failure
	out, err := cmd.Output()
	require.NoError(n.t, err, failure.String())
	return out
}

func firstNumber(t *testing.T, text []byte) int {
	t.Helper()
	line, _, _ := bytes.Cut(text, []byte{'\n'})
	n, err := strconv.Atoi(string(line))
	require.NoError(t, err)
	return n
}
