package e2e

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// newNodeWithoutRuntime returns a node whose cleanup does not need a working runtime. The test provides a fake runtime, or none.
func newNodeWithoutRuntime(t *testing.T, bin string) *node {
	t.Helper()
	// The directory holds sockets, so its path must be short.
	dir, err := os.MkdirTemp("/tmp", "nl") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	n := &node{
		t: t, bin: bin, dir: dir, endpoint: "unix://" + filepath.Join(dir, "cri.sock"),
		manifests: filepath.Join(dir, "manifests"), outDir: filepath.Join(dir, "out"), client: newClient(filepath.Join(dir, "run")),
	}
	require.NoError(t, os.MkdirAll(n.manifests, 0o700))
	n.configure("runtimeRequestTimeout: 2s\n")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of nodelet:\n%s", tail(n.log(), 60))
		}
		n.kill()
		n.removeFiles()
	})
	return n
}

// startFakeCRI starts a fake runtime at the node's endpoint.
func (n *node) startFakeCRI() *fakecri.Server {
	n.t.Helper()
	s := fakecri.New(fakecri.Options{PullAny: true})
	require.NoError(n.t, s.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	n.t.Cleanup(s.Close)
	return s
}

// requireExit runs a command that must fail with code, and returns its stderr.
func requireExit(t *testing.T, code int, bin string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, bin, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	err := cmd.Run()
	require.Error(t, err, stderr.String())
	require.Equal(t, code, cmd.ProcessState.ExitCode(), stderr.String())
	return stderr.String()
}

// httpGet sends a GET request to the agent, and returns the status code and the body, or 0 and the error.
func (n *node) httpGet(path string) (code int, text string) {
	n.t.Helper()
	c := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(n.dir, "run", "nodelet.sock"))
	}}}
	resp, err := c.Get("http://nodelet" + path)
	if err != nil {
		return 0, err.Error()
	}
	body, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	require.NoError(n.t, resp.Body.Close())
	return resp.StatusCode, string(body)
}

const webPod = `apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: "app:1"}
`

func TestBadInput(t *testing.T) {
	bin := binary(t)
	for name, test := range map[string]func(*testing.T, string){
		"usage": usageErrors, "no agent": noAgent, "configuration": badConfiguration, "second instance": secondInstance, "newer state": newerState,
		"root is a file": rootIsFile, "missing runtime": missingRuntime, "hanging runtime": hangingRuntime, "full disk": fullDisk,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, bin)
		})
	}
}

func usageErrors(t *testing.T, bin string) {
	t.Helper()
	for _, c := range []struct {
		args string
		want string
	}{
		{"bogus", `unknown command "bogus" for "nodelet", see nodelet --help`},
		{"bogus --flag", `unknown command "bogus" for "nodelet", see nodelet --help`},
		{"images --flag", "unknown flag: --flag"},
		{"stat", "did you mean status?"},
		{"run extra", `unknown argument "extra" for "nodelet run"`},
		{"status web extra", `unknown argument "extra" for "nodelet status"`},
		{"--nope", "unknown flag: --nope"},
		{"run --nope", "unknown flag: --nope"},
		{"run -v loud", `invalid argument "loud" for "-v, --v"`},
		{"status --run-dir", "flag needs an argument: --run-dir"},
	} {
		require.Contains(t, requireExit(t, 2, bin, strings.Fields(c.args)...), c.want)
	}
	for _, args := range []string{"", "--help", "run --help", "--version"} {
		out, err := exec.CommandContext(t.Context(), bin, strings.Fields(args)...).Output()
		require.NoError(t, err)
		require.Contains(t, string(out), "nodelet")
	}
}

func noAgent(t *testing.T, bin string) {
	t.Helper()
	dir := t.TempDir()
	text := requireExit(t, 69, bin, "status", "--run-dir", dir)
	require.Contains(t, text, "nodelet: the agent is not running: no socket at "+dir+"/nodelet.sock; start it with systemctl start nodelet, or nodelet run")
}

func badConfiguration(t *testing.T, bin string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "config.yaml")
	require.Contains(t, requireExit(t, 78, bin, "run", "--config", path), "cannot use the configuration: "+path+": cannot read it: no such file or directory")
	const head = "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"
	for text, want := range map[string]string{
		head + "rootDir: /x\n":         `:3:1: unknown field "rootDir" (did you mean rootDirectory?)`,
		head + "rootDirectory: x\n":    `:3:1: rootDirectory: "x" is not an absolute path`,
		"kind: Pod\napiVersion: v1\n":  `:1:7: unknown kind "Pod"; it must have apiVersion: config.nodelet.dev/v1alpha1 and kind: NodeletConfiguration`,
		head + "registryPullQPS: -4\n": ":3:1: registryPullQPS: -4 is less than zero",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		require.Contains(t, requireExit(t, 78, bin, "run", "--config", path), "nodelet: cannot use the configuration: "+path+want)
	}
	require.NoError(t, os.WriteFile(path, []byte(head), 0o600))
	require.Contains(t, requireExit(t, 78, bin, "run", "--config", path, "--runtime-endpoint", ""), "containerRuntimeEndpoint: it must not be empty")
}

func secondInstance(t *testing.T, bin string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	n.startFakeCRI()
	n.apply("web", webPod)
	n.start()
	n.awaitReady("web")
	text := requireExit(t, 75, bin, "run", "--config", n.config(), "--root-dir", filepath.Join(n.dir, "root"),
		"--run-dir", filepath.Join(n.dir, "run2"), "--static-pod-path", n.dir, "--runtime-endpoint", n.endpoint)
	require.Contains(t, text, "another instance (pid "+strconv.Itoa(n.process.Process.Pid)+") holds "+filepath.Join(n.dir, "root", "lock"))
	p := n.awaitReady("web")
	require.Zero(t, restarts(&p, "main"))

	// A killed agent leaves no stale lock.
	n.kill()
	n.start()
	p = n.awaitReady("web")
	require.Zero(t, restarts(&p, "main"))
}

func newerState(t *testing.T, bin string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	cri := n.startFakeCRI()
	n.apply("web", webPod)
	n.start()
	n.awaitReady("web")
	n.stop()
	path := filepath.Join(n.dir, "root", "state.db")
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("meta")).Put([]byte("format"), []byte("7")) }))
	require.NoError(t, db.Close())
	before, calls := cri.Snapshot().String(), len(cri.Calls())
	const why = "state format 7 is newer than supported 2; pods were not touched"
	n.start()
	n.eventually("readyz reports the cause", func() bool {
		_, text := n.httpGet("/readyz")
		return strings.Contains(text, "[-]state failed: cannot use "+path+": "+why)
	})
	require.Contains(t, n.output("status"), why)
	out, err := n.command("stop", "web", "--run-dir", filepath.Join(n.dir, "run")).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), why)
	n.stop()
	require.Equal(t, before, cri.Snapshot().String())
	require.Len(t, cri.Calls(), calls)
}

func rootIsFile(t *testing.T, bin string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	file := filepath.Join(n.dir, "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	text := requireExit(t, 1, bin, "run", "--config", n.config(), "--root-dir", filepath.Join(file, "root"), "--run-dir", filepath.Join(n.dir, "run"))
	require.Contains(t, text, "nodelet: cannot create the root directory: mkdir "+file)
	text = requireExit(t, 1, bin, "run", "--config", n.config(), "--root-dir", filepath.Join(n.dir, "root"), "--run-dir", filepath.Join(file, "run"))
	require.Contains(t, text, "nodelet: cannot create the run directory: ")
}

// missingRuntime checks that the agent reports a missing runtime in readyz and status, and starts pods once it is up.
func missingRuntime(t *testing.T, bin string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	n.apply("web", webPod)
	n.start()
	n.await("web", "reports RuntimeNotReady", func(p *corev1.Pod) bool { return p.Status.Reason == "RuntimeNotReady" })
	code, text := n.httpGet("/readyz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, text, "[-]runtime failed: waiting for the container runtime at "+n.endpoint+": ")
	require.Contains(t, text, "[-]network failed: unknown while the runtime is unreachable")
	require.Contains(t, text, "[+]sources ok\n")
	require.Contains(t, text, "[+]state ok\n")
	code, text = n.httpGet("/readyz?verbose&exclude=runtime&exclude=network&exclude=pleg")
	require.Equal(t, http.StatusOK, code)
	require.Contains(t, text, "[+]runtime excluded: ok\n")
	code, _ = n.httpGet("/healthz")
	require.Equal(t, http.StatusOK, code)
	out := n.output("status")
	require.Contains(t, out, "runtime  "+n.endpoint+": cannot ")
	require.Contains(t, out, "RuntimeNotReady")

	n.startFakeCRI()
	n.awaitReady("web")
	n.eventually("ready", func() bool { code, text := n.httpGet("/readyz"); return code == http.StatusOK && text == "ok" })
	out = n.output("status")
	require.Contains(t, out, "events from cri")
	require.Contains(t, out, "source   file "+n.manifests+": 1 pod\n")
}

// hangingRuntime uses a runtime that accepts calls and never responds. The agent must report it, stay responsive, exit
// on SIGTERM, and recover with the runtime.
func hangingRuntime(t *testing.T, bin string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	cri := n.startFakeCRI()
	hang := func() { cri.Inject(fakecri.Fault{Mode: fakecri.HangBefore, Times: -1}) }
	hang()
	n.apply("web", webPod)
	n.start()
	n.await("web", "reports RuntimeNotReady", func(p *corev1.Pod) bool { return p.Status.Reason == "RuntimeNotReady" })
	for range 2 {
		code, text := n.httpGet("/readyz")
		require.Equal(t, http.StatusServiceUnavailable, code)
		require.Contains(t, text, "[-]runtime failed: waiting for the container runtime at "+n.endpoint+": ")
		require.NotContains(t, text, "panic")
	}
	code, _ := n.httpGet("/healthz")
	require.Equal(t, http.StatusOK, code)
	cri.ClearFaults()
	n.awaitReady("web")

	// Hang again while a pod is running.
	hang()
	n.apply("late", strings.ReplaceAll(webPod, "name: web", "name: late"))
	n.eventually("readyz reports the runtime", func() bool {
		code, text := n.httpGet("/readyz")
		return code == http.StatusServiceUnavailable && strings.Contains(text, "[-]runtime failed: ")
	})
	require.Contains(t, n.output("status"), "late")
	p := n.awaitReady("web")
	require.Zero(t, restarts(&p, "main"), "an unresponsive runtime must not cause a restart")
	n.stop()
	require.Contains(t, n.log(), "Stopping the agent; pods keep running")
	n.start()
	cri.ClearFaults()
	n.awaitReady("late")
	p = n.awaitReady("web")
	require.Zero(t, restarts(&p, "main"))
}

// fullDisk checks that pods keep running, readyz reports the full disk, and the state is stored once space is freed.
func fullDisk(t *testing.T, bin string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	root := filepath.Join(n.dir, "root")
	require.NoError(t, os.Mkdir(root, 0o700))
	require.NoError(t, unix.Mount("tmpfs", root, "tmpfs", 0, "size=2m,mode=0700"))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(root, unix.MNT_DETACH)) })
	cri := n.startFakeCRI()
	n.apply("web", webPod)
	n.start()
	web := n.awaitReady("web")
	ballast := filepath.Join(root, "ballast")
	err := os.WriteFile(ballast, make([]byte, 4<<20), 0o600)
	require.ErrorIs(t, err, syscall.ENOSPC)
	for i := range 40 {
		name := "more" + strconv.Itoa(i)
		n.apply(name, strings.ReplaceAll(webPod, "name: web", "name: "+name))
	}
	n.eventually("readyz reports the full disk", func() bool {
		code, text := n.httpGet("/readyz")
		return code == http.StatusServiceUnavailable && strings.Contains(text, "[-]state failed: ") && strings.Contains(text, "the disk is full: the file system at "+root+" has ")
	})
	p := n.awaitReady("web")
	require.Equal(t, containerID(&web, "main"), containerID(&p, "main"))
	n.remove("web") // deletion must still work
	n.eventually("web is gone", func() bool {
		for _, b := range cri.Snapshot().Sandboxes {
			if b.Pod == "web" {
				return false
			}
		}
		return true
	})
	require.NoError(t, os.Remove(ballast))
	for i := range 40 {
		n.awaitReady("more" + strconv.Itoa(i))
	}
	n.eventually("readyz recovers", func() bool { code, _ := n.httpGet("/readyz"); return code == http.StatusOK })
	n.kill()
	n.start()
	for i := range 40 {
		n.awaitReady("more" + strconv.Itoa(i))
	}
	require.NotContains(t, n.events(), "Adopted", "every pod must be in the state file by now")
}
