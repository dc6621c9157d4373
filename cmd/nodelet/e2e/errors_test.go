package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// These tests reproduce the most common errors with a real containerd, and check their messages. See also check_test.go
// (cgroup driver), bad_input_test.go (newer state format) and ../testdata/script/config_errors.txtar (configuration
// fields).

// TestRealRuntimeErrors covers a runtime that is down, has CRI disabled, or has no CNI configuration.
func TestRealRuntimeErrors(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		t.Run("containerd is absent at the start", func(t *testing.T) {
			require.NoError(t, c.Kill9(t.Context()))
			require.NoError(t, os.Remove(c.Address()))
			n.start()
			why := "cannot call the container runtime: no socket at " + c.Address() + "; start the container runtime, or correct containerRuntimeEndpoint"
			n.eventually("readyz reports the missing socket", func() bool {
				_, text := n.httpGet("/readyz")
				return strings.Contains(text, "[-]runtime failed: waiting for the container runtime at "+c.Endpoint()+": "+why+"\n")
			})
			require.Contains(t, n.output("status"), "runtime  "+c.Endpoint()+": "+why+"\n")
			n.eventually("the wait is logged", func() bool { return strings.Contains(n.log(), "Waiting for the container runtime") })
			require.Equal(t, 1, strings.Count(n.log(), "Waiting for the container runtime"), "logged at most once a minute")
			code, _ := n.httpGet("/healthz")
			require.Equal(t, 200, code, "the agent stays healthy")
		})
		t.Run("containerd has no CRI", func(t *testing.T) {
			const why = "containerd is running but has no CRI service; remove cri from disabled_plugins in /etc/containerd/config.toml"
			readyzReports := func(prefix string) func() bool {
				return func() bool {
					_, text := n.httpGet("/readyz")
					return strings.Contains(text, "[-]runtime failed: waiting for the container runtime at "+c.Endpoint()+": "+prefix+why+"\n")
				}
			}
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{DisableCRI: true}))
			n.eventually("readyz reports it at startup", readyzReports("cannot call the container runtime: "))
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{}))
			n.apply("worker", workerPod)
			p := n.awaitReady("worker")
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{DisableCRI: true}))
			n.eventually("readyz reports it while a pod runs", readyzReports("cannot get the version of the container runtime: "))
			require.NoError(t, c.Reconfigure(t.Context(), testenv.Settings{}))
			n.eventually("readyz recovers", func() bool { code, _ := n.httpGet("/readyz"); return code == 200 })
			p2 := n.awaitReady("worker")
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"))
		})
		t.Run("no network configuration", func(t *testing.T) {
			conf, err := os.ReadFile(c.CNIConfig())
			require.NoError(t, err)
			require.NoError(t, os.Remove(c.CNIConfig()))
			n.eventually("readyz names the directory", func() bool {
				_, text := n.httpGet("/readyz")
				return strings.Contains(text, "[-]network failed: the container runtime network is not ready: ") && strings.Contains(text, filepath.Dir(c.CNIConfig()))
			})
			n.apply("lonely", sleepPod(false, "lonely"))
			p := n.await("lonely", "waits", func(p *corev1.Pod) bool { return p.Status.Reason == "NetworkNotReady" })
			require.Equal(t, corev1.PodPending, p.Status.Phase)
			require.Contains(t, p.Status.Message, ": the network of the container runtime is not ready: ")
			require.Contains(t, p.Status.Message, filepath.Dir(c.CNIConfig()), "the directory that was searched")
			require.Contains(t, n.events(), "default/lonely NetworkNotReady cannot create the sandbox of pod default/lonely: the network")
			n.apply("hosted", sleepPod(true, "hosted"))
			n.awaitReady("hosted")
			require.NoError(t, os.WriteFile(c.CNIConfig(), conf, 0o600)) // containerd does not notice a renamed file
			n.eventually("the network is back", func() bool { code, _ := n.httpGet("/readyz"); return code == 200 })
			n.kill() // skips the backoff
			n.start()
			n.awaitReady("lonely")
		})
	})
}

// sleepPod returns a sleeping pod, optionally on the host network.
func sleepPod(host bool, name string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  hostNetwork: %t
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: "nodelet.local/busybox:1", command: [sleep, infinity]}
`, name, host)
}

// TestRealPodErrors covers errors that the pod's author can fix.
func TestRealPodErrors(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		t.Run("image pull", func(t *testing.T) {
			registry, err := testenv.NewRegistry(t.Context())
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, registry.Close()) })
			_, err = registry.Push(t.Context(), "shop/private:1", busybox(t, "private"))
			require.NoError(t, err)
			registry.RequireAuth("shop/private", "user", "secret")
			address := registry.Address()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			closedAddress := l.Addr().String()
			require.NoError(t, l.Close())
			logIn := "add credentials for " + address + " to " + filepath.Join(n.dir, "root", "config.json")
			for name, want := range map[string]struct{ image, reason, text string }{
				"absent": {address + "/shop/absent:1", "ErrImagePull", "not found: check the image name and that it exists in " + address + ": "},
				"secret": {address + "/shop/private:1", "ErrImagePull", "unauthorized: " + logIn + " (see nodelet help container-images): "},
				"down":   {closedAddress + "/shop/web:1", "RegistryUnavailable", "registry unreachable: check that this node can reach " + closedAddress + ", or load the image with nodelet images import: "},
			} {
				n.apply(name, strings.ReplaceAll(sleepPod(false, name), testenv.BusyboxImage, want.image))
				text := fmt.Sprintf("cannot pull image %q: %s", want.image, want.text)
				n.await(name, "reports the cause", func(p *corev1.Pod) bool {
					s := p.Status.ContainerStatuses
					return len(s) == 1 && s[0].State.Waiting != nil && s[0].State.Waiting.Reason == "ImagePullBackOff" &&
						strings.HasPrefix(s[0].State.Waiting.Message, fmt.Sprintf("Back-off pulling image %q: %s: %s", want.image, want.reason, text))
				})
				require.Contains(t, n.events(), fmt.Sprintf("default/%s %s Failed to pull image %q: %s", name, "Failed", want.image, text))
				n.remove(name)
			}
			require.Contains(t, n.events(), "no credentials for registry "+address+" are configured")
		})
		t.Run("unsupported field", func(t *testing.T) {
			n.apply("block", strings.Replace(sleepPod(false, "block"), "command:", "volumeDevices: [{name: disk, devicePath: /dev/xvda}], command:", 1))
			n.eventually("the field is named", func() bool { return strings.Contains(n.events(), "spec.containers[0].volumeDevices") })
			n.remove("block")
		})
		t.Run("host port conflict", func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			defer func() { require.NoError(t, l.Close()) }()
			port := l.Addr().(*net.TCPAddr).Port
			n.apply("port", strings.Replace(sleepPod(false, "port"), "command:", fmt.Sprintf("ports: [{containerPort: 80, hostPort: %d}], command:", port), 1))
			comm, err := os.ReadFile("/proc/self/comm")
			require.NoError(t, err)
			want := fmt.Sprintf("cannot use host port %d/TCP: a host process listens on it: %s (pid %d)", port, strings.TrimSpace(string(comm)), os.Getpid())
			n.await("port", "names the process", func(p *corev1.Pod) bool { return p.Status.Reason == "HostPortConflict" && p.Status.Message == want })
			n.eventually("an event reports the conflict", func() bool { return strings.Contains(n.events(), want) })
			n.remove("port")
			n.awaitGone("port")
		})
	})
}

// TestRealAgentErrors covers a stopped agent, missing permissions, a second agent and a full disk.
func TestRealAgentErrors(t *testing.T) {
	needs.Isolation(t)
	bin := binary(t)
	c := testenv.ForTest(t, testenv.V2)
	n := newNode(t, bin, c.Endpoint())
	root := filepath.Join(n.dir, "root")
	require.NoError(t, os.Mkdir(root, 0o700))
	require.NoError(t, unix.Mount("tmpfs", root, "tmpfs", 0, "size=2m,mode=0700"))
	t.Cleanup(func() {
		n.removeAllPods()
		n.stop()
		require.NoError(t, unix.Unmount(root, unix.MNT_DETACH))
	})
	socket := filepath.Join(n.dir, "run", "nodelet.sock")

	t.Run("no agent runs", func(t *testing.T) {
		require.Equal(t, "nodelet: the agent is not running: no socket at "+socket+"; start it with systemctl start nodelet, or nodelet run\n",
			requireExit(t, exitUnavailable, bin, "status", "--run-dir", filepath.Dir(socket)))
	})
	n.start()
	n.apply("worker", workerPod)
	n.awaitReady("worker")
	t.Run("not root", func(t *testing.T) {
		// Only root can enter the binary's directory, so the child runs it from an open descriptor.
		program, err := os.Open(bin)
		require.NoError(t, err)
		defer func() { require.NoError(t, program.Close()) }()
		require.NoError(t, os.Chmod(n.dir, 0o711)) // the same access as /run
		runAsNobody := func(args ...string) (string, int) {
			cmd := exec.CommandContext(t.Context(), "/proc/self/fd/3", args...)
			cmd.ExtraFiles = []*os.File{program}
			cmd.Dir = "/"
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
			out, _ := cmd.CombinedOutput() // the caller checks the exit code
			return string(out), cmd.ProcessState.ExitCode()
		}
		text, code := runAsNobody("status", "--run-dir", filepath.Dir(socket))
		require.Equal(t, "nodelet: cannot open "+socket+": permission denied; run with sudo or join group nodelet\n", text)
		require.Equal(t, exitFailure, code)

		require.NoError(t, os.Chmod(n.config(), 0o600))
		text, code = runAsNobody("config", "view", "--config", n.config())
		require.Contains(t, text, "permission denied; run with sudo")
		require.Equal(t, exitFailure, code, "the configuration is not invalid")
	})
	t.Run("two agents", func(t *testing.T) {
		text := requireExit(t, exitTemporary, bin, "run", "--config", n.config(), "--root-dir", root, "--run-dir", filepath.Join(n.dir, "run2"),
			"--static-pod-path", n.manifests, "--runtime-endpoint", c.Endpoint())
		require.Contains(t, text, fmt.Sprintf("nodelet: cannot use %s/state.db: another instance (pid %d) holds %s/lock\n", root, n.process.Process.Pid, root))
	})
	t.Run("a full disk", func(t *testing.T) {
		ballast := filepath.Join(root, "ballast")
		require.ErrorIs(t, os.WriteFile(ballast, make([]byte, 4<<20), 0o600), syscall.ENOSPC)
		for i := range 20 {
			name := fmt.Sprintf("more%d", i)
			n.apply(name, sleepPod(true, name))
		}
		want := "[-]state failed: cannot write " + root + "/state.db: the disk is full: the file system at " + root + " has "
		n.eventually("readyz reports the file, the file system and the free space", func() bool {
			_, text := n.httpGet("/readyz")
			return strings.Contains(text, want) && strings.Contains(text, "B free of 2.0 MiB: ") && strings.Contains(text, "; free some space")
		})
		n.awaitReady("worker")
		require.Equal(t, "fail", string(n.checkResults()["disk"].Status))
		require.NoError(t, os.Remove(ballast))
		n.eventually("readyz recovers", func() bool { code, _ := n.httpGet("/readyz"); return code == 200 })
	})
}
