package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// releaseNode is a node whose Services are used by counting clients.
type releaseNode struct {
	*node

	runtime  *testenv.Containerd
	requests map[string]testenv.Request // by Service
	clients  map[string]*testenv.CountingClient
}

// forEachReleaseNode runs a test on each containerd version, each in its own network namespace.
func forEachReleaseNode(t *testing.T, test func(t *testing.T, n *releaseNode)) {
	t.Helper()
	t.Parallel()
	for _, f := range testenv.Flavors(t) {
		t.Run(string(f), func(t *testing.T) {
			t.Parallel()
			if !inPrivateNetns(t) {
				return
			}
			c := testenv.ForTest(t, f)
			n := &releaseNode{
				node: newNode(t, binary(t), c.Endpoint()), runtime: c,
				requests: map[string]testenv.Request{}, clients: map[string]*testenv.CountingClient{},
			}
			n.start()
			test(t, n)
		})
	}
}

// expose adds a Service for port 8080 of an application, and the request that its client sends.
func (n *releaseNode) expose(app string) {
	ip := fmt.Sprint("10.96.0.", 100+len(n.requests))
	n.apply(app+"-service", fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {name: %s}
spec: {clusterIP: %s, selector: {app: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
`, app, ip))
	n.requests[app] = testenv.HTTPGet("http://"+ip+"/", 15*time.Second)
}

// startClients starts a client for each Service, once it is reachable.
func (n *releaseNode) startClients() {
	n.t.Helper()
	for name, request := range n.requests {
		n.eventually(name+" is reachable", func() bool { _, err := request(n.t.Context()); return err == nil })
		client := testenv.StartCountingClient(n.t.Context(), request)
		n.t.Cleanup(func() { client.Stop() })
		n.clients[name] = client
	}
}

// requireServing waits until each client gets the answer, checks that its next 50 requests get no other result, and
// stops it. Since the clients started, only the Services named by interrupted may have failed requests.
func (n *releaseNode) requireServing(answer string, interrupted ...string) {
	n.t.Helper()
	// make bench measures the outage. This limit allows for a busy machine, but not for rollbacks that wait for one another.
	const maxOutage = time.Minute
	for name, client := range n.clients {
		mayFail := slices.Contains(interrupted, name)
		awaitAnswers := func(count int) testenv.Counts {
			counts := client.Counts()
			target := counts.Answers[answer] + count
			n.eventually(name+" answers "+answer, func() bool {
				counts = client.Counts()
				require.True(n.t, mayFail || counts.Failed == 0, "requests to %s failed: %+v", name, counts)
				return counts.Answers[answer] >= target
			})
			return counts
		}
		before, after := awaitAnswers(1), awaitAnswers(50)
		n.t.Logf("%s: %+v", name, client.Stop())
		delete(before.Answers, answer)
		delete(after.Answers, answer)
		require.Equal(n.t, before, after, "%s answers only %s", name, answer)
		require.Less(n.t, after.Outage, maxOutage, name)
	}
}

// requireServingAfterPowerCut reboots the node, and checks that all its pods restart and that no request fails afterwards.
func (n *releaseNode) requireServingAfterPowerCut(answer string, pods ...string) {
	n.t.Helper()
	before := n.awaitOnlyReady(pods...)
	n.cutPowerAndBoot(n.runtime)
	for name, old := range before {
		container := old.Spec.Containers[0].Name
		n.await(name, "ready after the power cut", func(p *corev1.Pod) bool {
			return isReady(p) && containerID(p, container) != containerID(&old, container)
		})
	}
	n.startClients()
	n.requireServing(answer)
	require.ElementsMatch(n.t, pods, slices.Collect(maps.Keys(n.podsWithoutFailedSurge())), "the reboot starts no rollout")
}

// cutPowerAndBoot simulates a power cut and the next boot. It flushes the firewall, so the test must be inPrivateNetns.
func (n *node) cutPowerAndBoot(c *testenv.Containerd) {
	n.t.Helper()
	simulatePowerLoss(n.t, n, c)
	n.bootWithoutAgent(c)
	n.wrapCommand = withNewBootID
	n.start()
}

// bootWithoutAgent starts the runtime after simulatePowerLoss, and removes the firewall rules and the mounts of the earlier boot.
func (n *node) bootWithoutAgent(c *testenv.Containerd) {
	n.t.Helper()
	require.NoError(n.t, c.Restart(n.t.Context()))
	require.NoError(n.t, exec.CommandContext(n.t.Context(), "nft", "flush", "ruleset").Run())
	require.NoError(n.t, testenv.UnmountBelow(n.dir))
	// withNewBootID gives the agent its own mount namespace, and the runtime must see the agent's subPath mounts.
	require.NoError(n.t, unix.Mount(n.dir, n.dir, "", unix.MS_BIND, ""))
	n.dirMounted = true
	require.NoError(n.t, unix.Mount("", n.dir, "", unix.MS_SHARED, ""))
}

// podsWithoutFailedSurge omits the surge pods that have exited, which keep trying.
func (n *node) podsWithoutFailedSurge() map[string]corev1.Pod {
	pods := n.pods()
	maps.DeleteFunc(pods, func(name string, p corev1.Pod) bool {
		return strings.HasSuffix(name, "-surge") && slices.ContainsFunc(p.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
			return c.RestartCount > 0
		})
	})
	return pods
}

// awaitOnlyReady waits until the named pods are ready and no others exist, except failed surge pods.
func (n *node) awaitOnlyReady(names ...string) (pods map[string]corev1.Pod) {
	n.t.Helper()
	n.eventually(fmt.Sprint("only ", names, " exist, and are ready"), func() bool {
		pods = n.podsWithoutFailedSurge()
		return len(pods) == len(names) && !slices.ContainsFunc(names, func(name string) bool {
			p := pods[name]
			return !isReady(&p)
		})
	})
	return pods
}

// awaitRolledBack waits until each named workload reports RolledBack.
func (n *node) awaitRolledBack(workloads ...string) {
	n.t.Helper()
	for _, name := range workloads {
		n.eventually(name+" is rolled back", func() bool {
			var status agentapi.Status
			return n.get("/status", &status) == nil && slices.ContainsFunc(status.Workloads, func(w agentapi.WorkloadState) bool {
				return w.Name == name && w.Status.Reason == "RolledBack"
			})
		})
	}
}

// applyAndWait runs apply --wait, checks its exit code, and returns its output.
func (n *node) applyAndWait(name, manifest string, exitCode int) string {
	n.t.Helper()
	cmd := n.command("apply", "--name", name, "-f", "-", "--wait", "--timeout", waitTimeout.String(),
		"--config", n.config(), "--static-pod-path", n.manifests, "--run-dir", filepath.Join(n.dir, "run"))
	cmd.Stdin = strings.NewReader(manifest)
	start := time.Now()
	out, err := cmd.CombinedOutput()
	n.t.Logf("apply of %s, after %s:\n%s", name, time.Since(start).Round(time.Second), out)
	require.Equal(n.t, exitCode, cmd.ProcessState.ExitCode(), "%v", err)
	return string(out)
}

// editedFile returns a file's text with pairs of old and new strings replaced.
func editedFile(t *testing.T, path string, pairs ...string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return strings.NewReplacer(pairs...).Replace(string(text))
}
