package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// node is an agent under test, with private directories.
type node struct {
	t         *testing.T
	bin       string
	dir       string
	endpoint  string
	manifests string
	outDir    string // a directory that pods write to, mounted from the host
	extraArgs []string
	client    *client // shared, because each client keeps an idle connection
	// wrap, if set, transforms the agent's command before it is started.
	wrapCommand func(t *testing.T, cmd *exec.Cmd) *exec.Cmd
	dirMounted  bool // whether dir is a mount point

	mu      sync.Mutex // guards process
	process *exec.Cmd
}

func newNode(t *testing.T, bin, endpoint string, extra ...string) *node {
	t.Helper()
	// The directory holds sockets, so its path must be short.
	dir, err := os.MkdirTemp("/tmp", "nl") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	n := &node{
		t: t, bin: bin, dir: dir, endpoint: endpoint, extraArgs: extra,
		manifests: filepath.Join(dir, "manifests"), outDir: filepath.Join(dir, "out"), client: newClient(filepath.Join(dir, "run")),
	}
	require.NoError(t, os.MkdirAll(n.manifests, 0o700))
	require.NoError(t, os.MkdirAll(n.outDir, 0o777))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of nodelet:\n%s", tail(n.log(), 150))
		}
		n.removeAllPods()
		n.stop()
		n.removeFiles()
	})
	return n
}

// newProxiedNode returns a node that reaches containerd through a proxy. The proxy outlives the node's cleanup, which
// may still have to remove an orphaned pod.
func newProxiedNode(t *testing.T, bin string, c *testenv.Containerd) (*node, *testenv.Proxy) {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "nl") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	proxy, err := testenv.NewProxy(t.Context(), filepath.Join(dir, "cri.sock"), c.Address())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, proxy.Close()) })
	n := newNode(t, bin, proxy.Endpoint())
	t.Cleanup(func() { proxy.Hook(nil) }) // a hook must not kill the agent during its cleanup
	return n, proxy
}

// removeFiles removes the node's directory and its pod cgroups, which outlive the agent.
func (n *node) removeFiles() {
	n.t.Helper()
	testenv.RemoveControlGroups(n.cgroupRoot())
	if n.dirMounted {
		require.NoError(n.t, syscall.Unmount(n.dir, syscall.MNT_DETACH))
	}
	require.NoError(n.t, os.RemoveAll(n.dir))
}

func (n *node) cgroupRoot() string {
	return cgroups.DefaultRoot(filepath.Join(n.dir, "root"), config.Default().RootDirectory)
}

func tail(text string, lines int) string {
	all := strings.Split(text, "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

func (n *node) log() string {
	text, err := os.ReadFile(filepath.Join(n.dir, "log"))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func (n *node) command(args ...string) *exec.Cmd {
	cmd := exec.Command(n.bin, args...)
	cmd.Env = append(os.Environ(), "DBUS_SYSTEM_BUS_ADDRESS="+testenv.PrivateBusAddress(n.dir))
	return cmd
}

// start starts the agent.
func (n *node) start() {
	n.t.Helper()
	log, err := os.OpenFile(filepath.Join(n.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(n.t, err)
	defer func() { require.NoError(n.t, log.Close()) }()
	cmd := n.command(append([]string{
		"run", "--root-dir", filepath.Join(n.dir, "root"), "--run-dir", filepath.Join(n.dir, "run"),
		"--pod-logs-dir", filepath.Join(n.dir, "logs"), "--static-pod-path", n.manifests, "--runtime-endpoint", n.endpoint,
		"--config", n.config(), "--node-name", "edge", "-v", "4",
	}, n.extraArgs...)...)
	if n.wrapCommand != nil {
		cmd = n.wrapCommand(n.t, cmd)
	}
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(n.t, cmd.Start())
	n.mu.Lock()
	n.process = cmd
	n.mu.Unlock()
}

// configure writes the configuration, which takes effect with the next start.
func (n *node) configure(lines string) {
	n.t.Helper()
	switch {
	case os.Getenv(binaryVariable) == "": // parallel tests share the network namespace, so the agent must not add DNS interfaces or rules
		lines = "services: {enabled: false}\nroutedAccess: Pods\n" + lines
	case !strings.Contains(lines, "resolvConf"): // nothing is forwarded to the machine's resolvers
		lines = "resolvConf: \"\"\n" + lines
	}
	// On a machine whose disk is 85% full, the agent would remove the imported images, which cannot be pulled again.
	if !strings.Contains(lines, "imageGCHighThresholdPercent") {
		lines = "imageGCHighThresholdPercent: 100\n" + lines
	}
	require.NoError(n.t, os.WriteFile(filepath.Join(n.dir, "config.yaml"),
		[]byte("apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\nregistryPullQPS: 0\nevictionHard: {}\n"+lines), 0o600))
}

// config returns the path of the configuration file, creating it if necessary.
func (n *node) config() string {
	path := filepath.Join(n.dir, "config.yaml")
	if _, err := os.Stat(path); err != nil {
		n.configure("")
	}
	return path
}

// kill sends SIGKILL to the agent and waits for it to exit.
func (n *node) kill() { n.signalAndWait(syscall.SIGKILL) }

// stop sends SIGTERM to the agent and waits for it to exit.
func (n *node) stop() { n.signalAndWait(syscall.SIGTERM) }

func (n *node) signalAndWait(signal syscall.Signal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return
	}
	_ = n.process.Process.Signal(signal)
	_ = n.process.Wait() // an error from the signal is expected
	n.process = nil
}

func (n *node) running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process != nil
}

// apply atomically writes a manifest, replacing OUT with the output directory.
func (n *node) apply(name, text string) {
	n.t.Helper()
	text = strings.ReplaceAll(text, "OUT", n.outDir)
	temp := filepath.Join(n.dir, name+".new")
	require.NoError(n.t, os.WriteFile(temp, []byte(text), 0o600))
	require.NoError(n.t, os.Rename(temp, filepath.Join(n.manifests, name+".yaml")))
}

func (n *node) remove(name string) {
	n.t.Helper()
	require.NoError(n.t, os.Remove(filepath.Join(n.manifests, name+".yaml")))
}

// get decodes a JSON response from the agent's socket.
func (n *node) get(path string, into any) error {
	// Cleanup calls this after the test's context is canceled.
	return n.client.get(context.Background(), path, into)
}

func (n *node) pods() map[string]corev1.Pod {
	var list corev1.PodList
	if err := n.get("/pods", &list); err != nil {
		return nil
	}
	out := map[string]corev1.Pod{}
	for i := range list.Items {
		out[list.Items[i].Name] = list.Items[i]
	}
	return out
}

// eventually waits until a condition holds.
func (n *node) eventually(what string, holds func() bool) {
	n.t.Helper()
	if !testenv.Poll(waitTimeout, 20*time.Millisecond, holds) {
		state, _ := json.MarshalIndent(n.pods(), "", " ")
		require.FailNow(n.t, "timed out: "+what, "%s", tail(string(state), 200))
	}
}

// await waits until a pod satisfies a condition.
func (n *node) await(name, what string, holds func(p *corev1.Pod) bool) corev1.Pod {
	n.t.Helper()
	var p corev1.Pod
	n.eventually(name+": "+what, func() bool {
		found, ok := n.pods()[name]
		p = found
		return ok && holds(&p)
	})
	return p
}

func (n *node) isReady(name string) bool {
	p, ok := n.pods()[name]
	return ok && isReady(&p)
}

func (n *node) awaitReady(name string) corev1.Pod {
	n.t.Helper()
	return n.await(name, "ready", isReady)
}

func (n *node) awaitGone(name string) {
	n.t.Helper()
	n.eventually(name+" is gone", func() bool {
		pods := n.pods()
		_, exists := pods[name]
		return pods != nil && !exists
	})
}

// removeAllPods removes all manifests and waits until the pods are gone.
func (n *node) removeAllPods() {
	if !n.running() {
		n.start()
	}
	entries, err := os.ReadDir(n.manifests)
	require.NoError(n.t, err)
	for _, e := range entries {
		require.NoError(n.t, os.RemoveAll(filepath.Join(n.manifests, e.Name())))
	}
	var pods map[string]corev1.Pod
	if !testenv.Poll(waitTimeout, 20*time.Millisecond, func() bool { pods = n.pods(); return pods != nil && len(pods) == 0 }) {
		n.t.Errorf("pods are left over:\n%s", n.describePods(pods))
	}
}

// describePods formats each pod's status and the agent's last log lines about it.
func (n *node) describePods(pods map[string]corev1.Pod) string {
	all := strings.Split(n.log(), "\n")
	var text strings.Builder
	for name, p := range pods {
		state, _ := json.Marshal(p.Status)
		lines := slices.DeleteFunc(slices.Clone(all), func(line string) bool {
			return !strings.Contains(line, "/"+name+`"`) && !strings.Contains(line, string(p.UID))
		})
		fmt.Fprintf(&text, "%s %s\n%s\n", name, state, strings.Join(lines[max(0, len(lines)-20):], "\n"))
	}
	return text.String()
}

func isReady(p *corev1.Pod) bool {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// importImageTwo imports imageTwo, which tests update pods to.
func importImageTwo(t *testing.T, c *testenv.Containerd) {
	t.Helper()
	image, err := testenv.Busybox(t.Context(), "2")
	require.NoError(t, err)
	require.NoError(t, c.Import(t.Context(), map[string]v1.Image{imageTwo: image}))
}

// podOutput returns the words that containers wrote to a file in the output directory.
func (n *node) podOutput(file string) []string {
	text, err := os.ReadFile(filepath.Join(n.outDir, file))
	if err != nil {
		return nil
	}
	return strings.Fields(string(text))
}

// awaitOutputLines waits until the file has exactly these words.
func (n *node) awaitOutputLines(file string, lines ...string) {
	n.t.Helper()
	n.eventually(file+" is complete", func() bool { return len(n.podOutput(file)) >= len(lines) })
	require.Equal(n.t, lines, n.podOutput(file))
}

// ctr runs ctr against the runtime, bypassing the agent.
func ctr(t *testing.T, c *testenv.Containerd, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), c.Ctr(), append([]string{"--address", c.Address(), "-n", "k8s.io"}, args...)...).Output()
	require.NoError(t, err)
	return string(out)
}

// containerStatus returns the status of an init container or a regular container.
func containerStatus(p *corev1.Pod, name string) (_ corev1.ContainerStatus, found bool) {
	return podutil.GetContainerStatus(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), name)
}

// containerID returns the runtime's ID of a container.
func containerID(p *corev1.Pod, name string) string {
	s, _ := containerStatus(p, name)
	_, id, _ := strings.Cut(s.ContainerID, "://")
	return id
}

func restarts(p *corev1.Pod, name string) int32 {
	if s, found := containerStatus(p, name); found {
		return s.RestartCount
	}
	return -1
}

// output runs a nodelet command that must succeed, and returns its combined output.
func (n *node) output(args ...string) string {
	n.t.Helper()
	out, err := n.command(append(args, "--run-dir", filepath.Join(n.dir, "run"))...).CombinedOutput()
	require.NoError(n.t, err, string(out))
	return string(out)
}
