package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealOCIRuntime switches from runc to another binary and back while pods run. With CRUN=1, that binary is crun.
func TestRealOCIRuntime(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	bin := binary(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			t.Parallel()
			c := testenv.ForTestWith(t, testenv.Options{Flavor: flavor, OCIRuntime: "runc"})
			testOCIRuntime(t, ociRuntimeNode{newNode(t, bin, c.Endpoint()), c})
		})
	}
}

func testOCIRuntime(t *testing.T, n ociRuntimeNode) {
	t.Helper()
	image, err := testenv.Busybox(t.Context(), "2")
	require.NoError(t, err)
	require.NoError(t, n.containerd.Import(t.Context(), map[string]v1.Image{"nodelet.local/busybox:2": image}))
	config := func() string {
		text, err := os.ReadFile(filepath.Join(n.containerd.Dir(), "config.toml"))
		require.NoError(t, err)
		return string(text)
	}
	original := config()
	other := n.script("other-runtime", `exec `+testenv.OCIRuntime()+` "$@"`)
	usesOther := func(pod string) bool {
		id := strings.TrimPrefix(n.awaitReady(pod).Status.ContainerStatuses[0].ContainerID, "containerd://")
		used, err := os.ReadFile(filepath.Join(n.containerd.Dir(), "state/io.containerd.runtime.v2.task/k8s.io", id, "runtime"))
		require.NoError(t, err)
		return string(used) == other
	}
	n.start()
	before := n.runImage("before", "1")

	require.Contains(t, n.setup(0, "--oci-runtime", other, "--dry-run"), "BinaryName = '"+other+"'")
	require.Contains(t, n.setup(1, "--oci-runtime", n.script("broken-runtime", "exit 1")), "the trial sandbox did not start")
	require.Equal(t, original, config())
	require.NoFileExists(t, filepath.Join(n.dir, "root", "setup.json"))

	require.Contains(t, n.setup(0, "--oci-runtime", other), "New pods use "+other)
	require.NotContains(t, config(), "nodelet-trial")
	require.Len(t, strings.Fields(ctr(t, n.containerd, "containers", "ls", "-q")), 2, "no trial sandbox remains")
	require.Contains(t, n.setup(0, "--oci-runtime", other), "Nothing to do")
	require.NotRegexp(t, `(?m)^ *[-+].*BinaryName`, n.setup(0, "--dry-run"))
	during := n.runImage("during", "1")
	n.requireSurvived(&before)
	require.False(t, usesOther("before"))

	require.Contains(t, n.setup(0, "--undo"), "Undone.")
	require.Equal(t, original, config())
	n.runImage("after", "1")
	require.False(t, usesOther("after"))
	n.requireSurvived(&during)
	require.True(t, usesOther("during"))
	n.removeAllPods()
}

// ociRuntimeNode is a node whose private containerd is reconfigured by nodelet setup.
type ociRuntimeNode struct {
	*node
	containerd *testenv.Containerd
}

func (n ociRuntimeNode) script(name, body string) string {
	path := filepath.Join(n.containerd.Dir(), name)
	require.NoError(n.t, os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o700))
	return path
}

// setup runs nodelet setup with a systemctl that asks the test to restart the private containerd.
func (n ociRuntimeNode) setup(exitCode int, args ...string) string {
	n.t.Helper()
	request := n.script("systemctl", `[ "$2" != containerd.service ] || touch "$0.restart"
while [ -e "$0.restart" ]; do sleep 0.05; done`) + ".restart"
	cmd := n.command(append([]string{
		"setup", "--yes", "--config", n.config(), "--root-dir", filepath.Join(n.dir, "root"), "--runtime-endpoint", n.endpoint,
	}, args...)...)
	cmd.Env = append(cmd.Env, "PATH="+n.containerd.Dir()+":"+os.Getenv("PATH"))
	done := make(chan string, 1)
	go func() {
		out, _ := cmd.CombinedOutput() // the exit code is checked below
		done <- string(out)
	}()
	for {
		select {
		case out := <-done:
			require.Equal(n.t, exitCode, cmd.ProcessState.ExitCode(), out)
			return out
		case <-time.After(50 * time.Millisecond):
		}
		if _, err := os.Stat(request); err == nil {
			require.NoError(n.t, n.containerd.Restart(n.t.Context()))
			require.NoError(n.t, os.Remove(request))
		}
	}
}

func (n ociRuntimeNode) runImage(name, tag string) corev1.Pod {
	n.t.Helper()
	n.apply(name, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {terminationGracePeriodSeconds: 1,
  containers: [{name: app, image: "nodelet.local/busybox:%s", command: [sh, -c, "trap exit TERM; sleep infinity & wait"]}]}}`, name, tag))
	return n.await(name, "runs its image", func(p *corev1.Pod) bool {
		s := p.Status.ContainerStatuses
		return len(s) == 1 && s[0].Ready && strings.HasSuffix(s[0].Image, ":"+tag)
	})
}

// requireSurvived checks that a pod is unchanged, and that exec, a restart and an in-place image update work in its
// sandbox.
func (n ociRuntimeNode) requireSurvived(p *corev1.Pod) {
	n.t.Helper()
	require.Equal(n.t, p.Status.ContainerStatuses[0].ContainerID, n.awaitReady(p.Name).Status.ContainerStatuses[0].ContainerID)
	out, err := n.cli("exec", p.Name, "--", "echo", "alive").CombinedOutput()
	require.NoError(n.t, err, string(out))
	require.Equal(n.t, "alive\n", string(out))
	n.output("restart", p.Name)
	swapped := n.runImage(p.Name, "2")
	require.Equal(n.t, p.Status.PodIP, swapped.Status.PodIP)
	require.EqualValues(n.t, 2, swapped.Status.ContainerStatuses[0].RestartCount)
}
