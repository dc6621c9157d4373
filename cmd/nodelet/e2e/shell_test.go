package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const siteDeployment = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: nodelet.local/busybox:1
        command: [nc, -ll, -p, "8080", -e, echo, served]
        ports: [{name: http, containerPort: 8080}]
`

// TestRealShellCommands runs exec, top, debug and port-forward on a Deployment's pod, also while the agent is killed or
// the pod is replaced.
func TestRealShellCommands(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("site", siteDeployment)
		first := n.awaitReady("site-0")

		const raw = "\x1b[2J\x00\xff\r\n"
		piped := n.cli("exec", "-i", "deploy/site", "--", "sh", "-c", "cat; echo oops >&2; exit 42")
		var stdout, stderr strings.Builder
		piped.Stdin, piped.Stdout, piped.Stderr = strings.NewReader(raw), &stdout, &stderr
		require.Error(t, piped.Run())
		require.Equal(t, 42, piped.ProcessState.ExitCode())
		require.Equal(t, raw, stdout.String())
		require.Equal(t, "oops\nnodelet: command terminated with exit code 42\n", stderr.String())

		// containerd may never answer if a command leaves its input unread.
		zero, err := os.Open("/dev/zero")
		require.NoError(t, err)
		defer func() { _ = zero.Close() }()
		flooded := n.cli("exec", "-i", "site-0", "--", "sh", "-c", "sleep 0.2; exit 5")
		flooded.Stdin = zero
		stalled := n.background(flooded)

		shell := n.onTerminal("exec", "-it", "site-0", "--", "sh", "-c", "while sleep 0.1; do stty size; done")
		shell.await(`24 80`)
		require.NoError(t, unix.IoctlSetWinsize(int(shell.master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 132}))
		shell.await(`50 132`)
		require.Zero(t, shell.localModes()&unix.ICANON)
		require.Regexp(t, `\ndefault +site-0 +app +[1-9]\d*m +\d+Mi +\d+Mi\n`, n.output("top", "deploy/site", "--containers"))

		debug := n.onTerminal("debug", "-it", "deploy/site", "--image", "nodelet.local/busybox:1", "--target", "app", "--", "sh")
		debug.await(`press Enter`)
		fmt.Fprint(debug.master, "cat /proc/1/comm; exit 3\n")
		debug.await(`\nnc\r`)
		require.Equal(t, 3, debug.exitCode())
		out, err := n.cli("debug", "site-0", "--image", "nodelet.local/busybox:1", "-c", "tools", "--", "sleep", "100000").CombinedOutput()
		require.NoError(t, err, "%s", out)
		before := n.pods()["site-0"].Status.EphemeralContainerStatuses

		require.Contains(t, []int{exitFailure, 5}, stalled.exitCode())

		// A session that loses the agent fails and restores the terminal. The debug container keeps running.
		n.kill()
		require.Equal(t, exitFailure, shell.exitCode())
		shell.await(`lost the connection`)
		require.NotZero(t, shell.localModes()&unix.ICANON)
		n.start()
		n.apply("site", siteDeployment+"# read again\n")
		n.eventually("the agent responds", func() bool { return n.isReady("site-0") })
		n.output("rollout", "status", "deploy/site")
		require.NoError(t, n.cli("exec", "site-0", "-c", "tools", "--", "true").Run())
		after := n.awaitReady("site-0")
		require.Equal(t, containerID(&first, "app"), containerID(&after, "app"))
		require.Len(t, before, 2)
		require.Equal(t, before[1].ContainerID, after.Status.EphemeralContainerStatuses[1].ContainerID)

		forward := n.onTerminal("port-forward", "deploy/site", ":http")
		address := forward.await(`Forwarding from (127\S+) -> 8080`)[1]
		require.Equal(t, "served\n", readFrom(t, address))
		n.output("delete", "site-0", "--static-pod-path", n.manifests)
		replaced := n.await("site-0", "is replaced", func(p *corev1.Pod) bool { return p.UID != first.UID && isReady(p) })
		require.Empty(t, replaced.Spec.EphemeralContainers)
		require.Empty(t, readFrom(t, address))
		require.Equal(t, exitFailure, forward.exitCode())
		forward.await(`pod site-0 was replaced; run the command again`)
	})
}

// cli returns a nodelet command for the node's agent. Unlike node.output, it allows arguments after "--".
func (n *node) cli(args ...string) *exec.Cmd {
	return n.command(slices.Insert(args, 1, "--run-dir", filepath.Join(n.dir, "run"))...)
}

func readFrom(t *testing.T, address string) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	text, _ := io.ReadAll(conn) // a failed forwarding may reset the connection
	return string(text)
}

// backgroundCommand is a command in the background, optionally with a controlling pseudo-terminal.
type backgroundCommand struct {
	t      *testing.T
	cmd    *exec.Cmd
	master *os.File
	screen syncBuffer
	exited chan struct{}
}

func (n *node) background(cmd *exec.Cmd) *backgroundCommand {
	n.t.Helper()
	c := &backgroundCommand{t: n.t, cmd: cmd, exited: make(chan struct{})}
	require.NoError(n.t, cmd.Start())
	go func() { _ = cmd.Wait(); close(c.exited) }()
	n.t.Cleanup(func() { _ = cmd.Process.Kill(); <-c.exited })
	return c
}

func (n *node) onTerminal(args ...string) *backgroundCommand {
	t := n.t
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	fd := int(master.Fd())
	require.NoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	require.NoError(t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80}))
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = terminal.Close(), master.Close() })
	cmd := n.cli(args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	c := n.background(cmd)
	c.master = master
	go func() { _, _ = io.Copy(&c.screen, master) }()
	return c
}

// await waits for output that matches, and returns the submatches.
func (c *backgroundCommand) await(pattern string) []string {
	c.t.Helper()
	want := regexp.MustCompile(pattern)
	require.True(c.t, testenv.Poll(waitTimeout, 20*time.Millisecond, func() bool { return want.MatchString(c.screen.String()) }),
		"no %q in %q", pattern, &c.screen)
	return want.FindStringSubmatch(c.screen.String())
}

func (c *backgroundCommand) exitCode() int {
	c.t.Helper()
	select {
	case <-c.exited:
	case <-time.After(waitTimeout):
		require.FailNow(c.t, "the command did not exit", "%q", &c.screen)
	}
	return c.cmd.ProcessState.ExitCode()
}

func (c *backgroundCommand) localModes() uint32 {
	c.t.Helper()
	modes, err := unix.IoctlGetTermios(int(c.master.Fd()), unix.TCGETS)
	require.NoError(c.t, err)
	return modes.Lflag
}
