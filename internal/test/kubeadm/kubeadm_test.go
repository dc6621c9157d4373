package kubeadm

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

var (
	kubeletPath     = flag.String("kubelet", "", "run TestKubeadm with this program as the kubelet")
	toolsDir        = flag.String("tools", "", "directory of kubeadm and helm")
	controlPlaneDir = flag.String("control-plane", "", "directory of etcd, kubectl and the control plane")
	containerdDir   = flag.String("containerd", "", "directory of containerd")
	selectedSteps   = flag.String("steps", ".", "regular expression for the steps to run after init and join")
	logsDir         = flag.String("logs", "", "directory that receives the logs of both nodes")
)

const waitTimeout = 2 * time.Minute

// testCluster is a cluster and the state that the steps of a test share.
type testCluster struct {
	*Cluster
	*testing.T // of the current step

	ctx      context.Context //nolint:containedctx // every command of every step stops on an interrupt
	password string
	// firstCertificates and readySince are recorded after join, by node name.
	firstCertificates map[string]*x509.Certificate
	readySince        map[string]string
}

// TestKubeadm follows a cluster from kubeadm init to kubeadm reset. It must pass with the real kubelet too.
func TestKubeadm(t *testing.T) {
	if *kubeletPath == "" {
		t.Skip("run it with make test-kubeadm")
	}
	selected, err := regexp.Compile(*selectedSteps)
	require.NoError(t, err)
	s := newTestCluster(t, *kubeletPath, filepath.Join(*toolsDir, "helm"))
	s.copyTestdata()

	for _, step := range []struct {
		name     string
		run      func()
		required bool
	}{
		{"init", s.initControlPlane, true},
		{"join", s.join, true},
		{"network", s.network, true},
		{"version", s.version, false},
		{"label", s.label, false},
		{"logs-exec", s.logsAndExec, false},
		{"service", s.service, false},
		{"event-limit", s.eventLimit, false},
		{"runtime-restart", s.runtimeRestart, false},
		{"drain", s.drain, false},
		{"helm", s.helm, false},
		{"storage", s.storage, false},
		{"static-checksum", s.staticChecksum, false},
		{"static-admission", s.staticAdmission, false},
		{"rotation", s.rotation, false},
		{"boot", s.boot, false},
		{"upgrade", s.upgrade, false},
		{"static-pressure", s.staticPressure, false}, // evicts the pods of earlier steps
		{"reset", s.reset, false},
	} {
		if !step.required && !selected.MatchString(step.name) {
			continue
		}
		passed := t.Run(step.name, func(t *testing.T) {
			s.T = t
			t.Cleanup(s.describeFailure)
			step.run()
		})
		s.T = t
		if !passed && (step.required || s.ctx.Err() != nil) {
			return
		}
	}
}

// newTestCluster starts two nodes that stop with the test.
func newTestCluster(t *testing.T, kubelet string, programs ...string) *testCluster {
	t.Helper()
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	if deadline, ok := t.Deadline(); ok { // a timeout of go test would skip the cleanup
		ctx, stop = context.WithDeadline(ctx, deadline.Add(-time.Minute))
		t.Cleanup(stop)
	}
	before := hostState(t)
	c, err := Start(ctx, Options{
		Kubelet: kubelet, Kubeadm: filepath.Join(*toolsDir, "kubeadm"), Programs: programs,
		ControlPlaneDir: *controlPlaneDir, ContainerdDir: *containerdDir,
	})
	require.NoError(t, err)
	s := &testCluster{Cluster: c, T: t, ctx: ctx, password: rand.Text()}
	t.Cleanup(func() {
		s.saveLogs()
		require.NoError(t, c.Stop())
		require.Equal(t, before, hostState(t), "the nodes changed the host")
	})
	return s
}

// hostState returns the host's settings and paths that kubeadm and the kubelet would change.
func hostState(t *testing.T) map[string]string {
	t.Helper()
	state := map[string]string{}
	for _, name := range []string{"vm/overcommit_memory", "kernel/panic", "kernel/panic_on_oops", "kernel/hostname"} {
		value, err := os.ReadFile("/proc/sys/" + name)
		require.NoError(t, err)
		state[name] = string(value)
	}
	for _, path := range []string{"/etc/kubernetes", "/etc/kubeadm", "/etc/hosts", "/var/lib/kubelet", "/var/lib/etcd", "/usr/libexec/kubernetes"} {
		if info, err := os.Stat(path); err == nil {
			state[path] = info.ModTime().String()
		}
	}
	return state
}

func (s *testCluster) copyTestdata() {
	s.Helper()
	require.NoError(s, filepath.WalkDir("testdata", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		require.NoError(s, err)
		return s.ControlPlane.WriteFile(s.ctx, "/"+path, string(text))
	}))
}

// describeFailure logs the state of the cluster if the step failed.
func (s *testCluster) describeFailure() {
	if !s.Failed() {
		return
	}
	out, err := s.ControlPlane.Run(s.ctx, `kubectl --request-timeout=10s get nodes,pods -A -o wide
		kubectl --request-timeout=10s events -A --types=Warning | tail -15`)
	s.Log(out, err)
	for _, n := range s.Nodes() {
		lines := strings.Split(n.Log("kubelet"), "\n")
		s.Logf("kubelet of %s:\n%s", n.Name, strings.Join(lines[max(0, len(lines)-10):], "\n"))
	}
}

func (s *testCluster) saveLogs() {
	s.Helper()
	if *logsDir == "" {
		return
	}
	for _, n := range s.Nodes() {
		dir := filepath.Join(*logsDir, s.Name(), n.Name)
		if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(filepath.Dir(n.logPath("kubelet"))))); err != nil {
			s.Errorf("cannot save the logs of %s: %v", n.Name, err)
		}
	}
}

// runOn runs a script that must succeed on a node.
func (s *testCluster) runOn(n *Node, format string, args ...any) string {
	s.Helper()
	out, err := n.Run(s.ctx, fmt.Sprintf(format, args...))
	require.NoError(s, err)
	return out
}

// runAsAdmin runs a script on the control-plane node, where kubectl and helm have credentials.
func (s *testCluster) runAsAdmin(format string, args ...any) string {
	s.Helper()
	return s.runOn(s.ControlPlane, format, args...)
}

// get decodes the output of kubectl get.
func (s *testCluster) get(into any, args string) {
	s.Helper()
	require.NoError(s, json.Unmarshal([]byte(s.runAsAdmin("kubectl get -o json %s", args)), into))
}

// await repeats a script on the control-plane node until it prints want.
func (s *testCluster) await(want, format string, args ...any) {
	s.Helper()
	var got string
	var err error
	script := fmt.Sprintf(format, args...)
	testenv.Poll(waitTimeout, time.Second, func() bool {
		got, err = s.ControlPlane.Run(s.ctx, script)
		return err == nil && got == want || s.ctx.Err() != nil
	})
	require.NoError(s, err)
	require.Equal(s, want, got, script)
}
