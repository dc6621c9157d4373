package kubeadm

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const pathVariable = "PATH=/usr/local/bin:/usr/sbin:/usr/bin"

// Node is one machine of the cluster.
type Node struct {
	Name, Address string

	dir    string
	cgroup cgroup
	init   *exec.Cmd
}

// boot starts PID 1 and waits until it has isolated the node.
func (n *Node) boot(programs map[string]string) error {
	if err := errors.Join(os.MkdirAll(n.dir+"/root/var/log", 0o755), n.cgroup.create(), n.cgroup.child("system").create()); err != nil {
		return err
	}
	spec, err := json.Marshal(map[string]any{"Name": n.Name, "Dir": n.dir, "Cgroups": n.cgroup, "Programs": programs})
	if err != nil {
		return err
	}
	log, err := os.Create(n.logPath("nodeinit"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	cmd := exec.Command(programs["nodeinit"], "boot", string(spec)) //nolint:noctx // shutDown stops it
	cmd.Env, cmd.Stderr = []string{pathVariable}, log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
	}
	// PID 1 exits when this pipe closes, so the node also stops if the test is killed.
	if _, err := cmd.StdinPipe(); err != nil {
		return err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot start node %s: %w", n.Name, err)
	}
	n.init = cmd
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		return fmt.Errorf("cannot boot node %s: %s", n.Name, n.Log("nodeinit"))
	}
	return nil
}

// shutDown kills PID 1. The kernel then kills the other processes and releases the node's mounts and links.
func (n *Node) shutDown() {
	if n.init != nil {
		_ = n.init.Process.Kill() // it may have exited
		_ = n.init.Wait()         // reports the signal
	}
}

// Command returns a command that runs in the node's namespaces and cgroup. Its KUBECONFIG is kubeadm's admin.conf.
func (n *Node) Command(ctx context.Context, args ...string) *exec.Cmd {
	var script strings.Builder
	for _, dir := range n.cgroup.child("system") {
		fmt.Fprintf(&script, "echo 0 > '%s/cgroup.procs'\n", dir)
	}
	fmt.Fprintf(&script, `exec nsenter --target %d --pid --mount --net --uts --ipc --cgroup -- "$@"`, n.init.Process.Pid)
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", script.String(), "sh"}, args...)...)
	cmd.Env = []string{pathVariable, "HOME=/root", "KUBECONFIG=/etc/kubernetes/admin.conf"}
	// nsenter forks, so cancellation must reach the whole process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}

// Run runs a shell script in the node and returns its trimmed standard output. An error includes all output.
func (n *Node) Run(ctx context.Context, script string) (string, error) {
	return n.run(ctx, nil, script)
}

func (n *Node) run(ctx context.Context, stdin io.Reader, script string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd := n.Command(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %s: %w\n%s%s", n.Name, script, errors.Join(err, ctx.Err()), &stdout, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

// WriteFile writes a file in the node and creates its directory.
func (n *Node) WriteFile(ctx context.Context, path, content string) error {
	_, err := n.run(ctx, strings.NewReader(content), fmt.Sprintf("mkdir -p %q; cat > %q", filepath.Dir(path), path))
	return err
}

// Log returns the output of kubelet, containerd or nodeinit, over all restarts.
func (n *Node) Log(unit string) string {
	text, err := os.ReadFile(n.logPath(unit))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// HostPath returns the path at which the host reaches a file of the node.
func (n *Node) HostPath(path string) string {
	return fmt.Sprintf("/proc/%d/root%s", n.init.Process.Pid, path)
}

func (n *Node) logPath(unit string) string { return filepath.Join(n.dir, "root/var/log", unit+".log") }

// connect joins two nodes with a veth pair whose ends are created inside their network namespaces.
func connect(ctx context.Context, a, b *Node) error {
	pid := func(n *Node) string { return strconv.Itoa(n.init.Process.Pid) }
	out, err := exec.CommandContext(ctx, "nsenter", "--target", pid(a), "--net", "--",
		"ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", pid(b)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot connect the nodes: %w: %s", err, out)
	}
	return nil
}
