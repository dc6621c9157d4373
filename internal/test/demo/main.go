// Command demo starts and removes a private containerd and nodelet, or upgrades a server on them under load. It
// implements make demo, make demo-down and make demo-hot.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// readyWait bounds how long the demo waits for its pods.
const readyWait = 3 * time.Minute

// demo is one demo environment. All its files are under dir.
type demo struct {
	dir       string // /var/tmp/nodelet-demo
	nodelet   string // the binary
	manifests string // directory of the example manifests
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// cgroupRoot returns the pods' parent cgroup. Each demo needs its own, because an agent kills unknown processes under
// its root.
func (d demo) cgroupRoot() string {
	return "/nodelet" + strings.ReplaceAll(d.dir, "/", "_")
}

func run(ctx context.Context, args []string) error {
	if len(args) != 4 {
		return errors.New("usage: demo up|down|hot DIR NODELET MANIFESTS")
	}
	d := demo{dir: args[1], nodelet: args[2], manifests: args[3]}
	switch args[0] {
	case "up":
		return d.up(ctx)
	case "down":
		return d.down(ctx)
	case "hot":
		return d.compareUpgrades(ctx)
	}
	return fmt.Errorf("unknown command %q, want up, down or hot", args[0])
}

func (d demo) path(elem ...string) string { return filepath.Join(append([]string{d.dir}, elem...)...) }

func (d demo) up(ctx context.Context) error {
	runtime, err := d.containerd(ctx)
	if err != nil {
		return err
	}
	if err := d.copyManifests(); err != nil {
		return err
	}
	if err := d.startAgent(ctx, runtime.Endpoint()); err != nil {
		return err
	}
	logStep("waiting until the pods are ready")
	text, err := d.waitReady(ctx)
	if err != nil {
		return err
	}
	if err := d.kubeconfig(ctx); err != nil {
		return err
	}
	fmt.Printf("\n%s\n", text)
	fmt.Printf(`Try next:
  %[1]s status --run-dir %[2]s
  export KUBECONFIG=%[4]s; kubectl get all    # or k9s
  sed -i 's/It works/Hello/' %[3]s/web.yaml   # the new pod starts when the old one has stopped
  rm %[3]s/sidecar.yaml                       # the pod stops and is removed
Remove it all: make demo-down
`, d.nodelet, d.path("run"), d.path("manifests"), d.path("kubeconfig"))
	return nil
}

// kubeconfig enables the Kubernetes API on a free port, which leaves 6443 to an installed nodelet.
func (d demo) kubeconfig(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, d.nodelet, "kubeconfig", "--address", "127.0.0.1:0", "--run-dir", d.path("run"))
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("cannot get a kubeconfig: %w", err)
	}
	return os.WriteFile(d.path("kubeconfig"), text, 0o600)
}

// containerd starts the private runtime, or finds the one of an earlier run.
func (d demo) containerd(ctx context.Context) (*testenv.Containerd, error) {
	dir := d.path("containerd")
	if c, err := testenv.Open(dir); err == nil {
		logStep("reusing the containerd in %s", dir)
		if !c.Running() {
			return c, c.Restart(ctx)
		}
		return c, nil
	}
	logStep("starting a private containerd in %s and importing its images", dir)
	c, err := testenv.Start(ctx, testenv.Options{Dir: dir, Flavor: testenv.Debian})
	if err != nil {
		return nil, err
	}
	// Import the images of the examples under their public names, so that no registry is needed.
	images := map[string]v1.Image{}
	for _, tag := range []string{"1.35", "1.36", "1.37"} {
		if images["docker.io/library/busybox:"+tag], err = testenv.Busybox(ctx, tag); err != nil {
			return nil, err
		}
	}
	return c, c.Import(ctx, images)
}

func (d demo) copyManifests() error {
	to := d.path("manifests")
	if err := os.MkdirAll(to, 0o700); err != nil {
		return fmt.Errorf("cannot create the manifest directory: %w", err)
	}
	logStep("copying the manifests from %s to %s", d.manifests, to)
	files, err := filepath.Glob(filepath.Join(d.manifests, "*.yaml"))
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("cannot read a manifest: %w", err)
		}
		if err := os.WriteFile(filepath.Join(to, filepath.Base(file)), text, 0o600); err != nil {
			return fmt.Errorf("cannot write a manifest: %w", err)
		}
	}
	return nil
}

// startAgent starts nodelet in a new session, unless it is already running.
func (d demo) startAgent(ctx context.Context, endpoint string) error {
	if _, err := d.status(ctx); err == nil {
		logStep("nodelet is already running")
		return nil
	}
	log, err := os.OpenFile(d.path("nodelet.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("cannot open the log: %w", err)
	}
	defer func() { _ = log.Close() }()
	logStep("starting nodelet, its log is %s", log.Name())
	config := "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\ncgroupRoot: " + d.cgroupRoot() + "\n"
	if err := os.WriteFile(d.path("config.yaml"), []byte(config), 0o600); err != nil {
		return fmt.Errorf("cannot write the configuration: %w", err)
	}
	// The agent outlives this command, so it has no context. It gets no system bus, so that it cannot change the host's
	// shutdown delay.
	process, err := os.StartProcess(d.nodelet, []string{
		d.nodelet, "run", "--config", d.path("config.yaml"), "--root-dir", d.path("root"), "--run-dir", d.path("run"),
		"--pod-logs-dir", d.path("logs"), "--static-pod-path", d.path("manifests"), "--runtime-endpoint", endpoint, "-v", "2",
	}, &os.ProcAttr{
		Files: []*os.File{nil, log, log}, Env: append(os.Environ(), "DBUS_SYSTEM_BUS_ADDRESS=unix:path="+d.path("no-bus")),
		Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return fmt.Errorf("cannot start nodelet: %w", err)
	}
	if err := os.WriteFile(d.path("nodelet.pid"), []byte(strconv.Itoa(process.Pid)), 0o600); err != nil {
		return fmt.Errorf("cannot write the PID file: %w", err)
	}
	return process.Release()
}

// status returns what nodelet status prints.
func (d demo) status(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, d.nodelet, "status", "--run-dir", d.path("run")).CombinedOutput()
	return string(out), err
}

// waitReady waits until every pod is ready or has completed, and prints each status change.
func (d demo) waitReady(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	seen := map[string]string{}
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		text, err := d.status(ctx)
		if err == nil && d.progress(text, seen) {
			return text, nil
		}
		select {
		case <-ctx.Done():
			return "", fmt.Errorf("the pods are not ready: %w\n%s\nsee %s", ctx.Err(), text, d.path("nodelet.log"))
		case <-ticker.C:
		}
	}
}

// progress prints the pods whose row changed and reports whether all are ready.
func (d demo) progress(text string, seen map[string]string) bool {
	_, table, found := strings.Cut(text, "NAMESPACE")
	if !found {
		return false
	}
	ready := true
	rows := strings.Split(strings.TrimSpace(table), "\n")[1:]
	for _, row := range rows {
		f := strings.Fields(row)
		if len(f) < 5 {
			continue
		}
		name, state := f[1], f[2]+" "+f[3]
		if seen[name] != state {
			seen[name] = state
			logStep("  %-8s %s", name, state)
		}
		have, want, _ := strings.Cut(f[2], "/")
		ready = ready && (slices.Contains([]string{"Completed", "Available", "Scheduled"}, f[3]) || f[3] == "Running" && have == want)
	}
	files, err := filepath.Glob(d.path("manifests", "*.yaml"))
	return err == nil && ready && len(rows) >= len(files)
}

// down stops the agent, then the runtime and its containers, and removes all files.
func (d demo) down(ctx context.Context) error {
	if text, err := os.ReadFile(d.path("nodelet.pid")); err == nil {
		if err := stopAgent(ctx, strings.TrimSpace(string(text)), d.nodelet); err != nil {
			return err
		}
	}
	if c, err := testenv.Open(d.path("containerd")); err == nil {
		logStep("stopping containerd and its containers")
		if err := c.Stop(ctx); err != nil {
			return err
		}
	}
	testenv.RemoveControlGroups(d.cgroupRoot())
	table := strings.TrimPrefix(cgroups.DefaultRoot(d.path("root"), config.Default().RootDirectory), "/")
	_ = exec.CommandContext(ctx, "nft", "delete", "table", "ip", table).Run() // the rules of Services, if there are any
	if err := testenv.UnmountBelow(d.dir); err != nil {
		return err
	}
	if err := os.RemoveAll(d.dir); err != nil {
		return fmt.Errorf("cannot remove %s: %w", d.dir, err)
	}
	logStep("removed %s", d.dir)
	return nil
}

// stopAgent terminates the agent, unless its PID has been reused.
func stopAgent(ctx context.Context, pid, binary string) error {
	n, err := strconv.Atoi(pid)
	if err != nil {
		return nil
	}
	if resolved, err := filepath.EvalSymlinks(binary); err == nil {
		binary = resolved // as in /proc/PID/exe
	}
	exe := func() string {
		target, err := os.Readlink(filepath.Join("/proc", pid, "exe"))
		if err != nil {
			return ""
		}
		return strings.TrimSuffix(target, " (deleted)")
	}
	if exe() != binary {
		return nil
	}
	logStep("stopping nodelet (pid %s)", pid)
	if err := syscall.Kill(n, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("cannot stop nodelet: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for exe() == binary {
		select {
		case <-ctx.Done():
			return fmt.Errorf("cannot stop nodelet (pid %s): it is still running", pid)
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

func logStep(format string, args ...any) { fmt.Printf("==> "+format+"\n", args...) }
