package e2e

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

var kubeletToRecord = flag.String("record-kubelet", "", "make TestRealKubeletTable or TestRealReleaseTable record with this kubelet")

// kubeletConfig leaves the machine's cgroups and images alone, and refreshes volumes soon after an edit.
const kubeletConfig = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: %s
podLogsDir: %s
syncFrequency: 10s
enableServer: false
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
evictionHard: {memory.available: "0%%", nodefs.available: "0%%", imagefs.available: "0%%"}
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
`

// recordKubelet runs the table on a real kubelet with a real control plane, and writes the results.
func recordKubelet(t *testing.T) {
	t.Helper()
	if !inKubeletNamespaces(t) {
		return
	}
	run := newClusterTableRun(startKubelet(t))
	// A kubelet that has just started delays each probe by a random part of its period.
	time.Sleep(20 * time.Second)
	// Its probes follow a ticker that starts with the pod, so a pod must not wait for other pods.
	run.start(5 * time.Second)

	results, changedAt := run.results(), time.Now()
	require.True(t, testenv.Poll(waitTimeout, time.Second, func() bool {
		if latest := run.results(); !maps.Equal(latest, results) {
			results, changedAt = latest, time.Now()
		}
		return time.Since(changedAt) > 45*time.Second
	}), "the results keep changing")
	writeTableResults(t, tableResults, "# The kubelet of %s, recorded by make record-kubelet.\n", results)
}

// recordReleases runs the table of releases on a real kubelet with the real controllers and kube-proxy, and writes the results.
func recordReleases(t *testing.T) {
	t.Helper()
	if !inKubeletNamespaces(t) {
		return
	}
	u := startKubelet(t)
	importImageTwo(t, u.containerd)
	require.NoError(t, u.plane.StartProxy("edge"))
	u.kubectl("wait", "--for=create", "serviceaccount/default")
	kubeconfig, err := os.ReadFile(u.plane.Admin())
	require.NoError(t, err)
	target := newReleaseTarget(t, kubeconfig, u.node.outDir)
	target.restart = func(workload string) { u.kubectl("rollout", "restart", workload) }
	path := func(name string) string { return filepath.Join(u.node.dir, name+".yaml") }
	target.remove = func(name string) { u.kubectl("delete", "-f", path(name)) }
	target.apply = func(name, manifest string) {
		require.NoError(t, os.WriteFile(path(name), []byte(manifest), 0o600))
		u.kubectl("apply", "--force", "-f", path(name)) // --force recreates a Job, whose template is immutable
	}
	// If all rows start at once, the kubelet reports a running container so late that a slow start is over before it gets traffic.
	results := target.runRows(t, 6*time.Second)
	require.False(t, t.Failed(), "a row did not finish")
	writeTableResults(t, releaseResults, "# The kubelet, controllers and kube-proxy of %s, recorded by make record-releases.\n", results)
}

// inKubeletNamespaces reruns the test in a child process, in which a real kubelet cannot change the host. It returns true in the child.
func inKubeletNamespaces(t *testing.T) bool {
	t.Helper()
	if !unshare.Test(t, unshare.Mounts|unshare.Network) {
		return false
	}
	require.NoError(t, unshare.SetUpNetwork())
	require.NoError(t, unshare.ConfineKubelet())
	return true
}

// writeTableResults writes a file of results. headerFormat gets the kubelet's version.
func writeTableResults(t *testing.T, file, headerFormat string, results map[string]string) {
	t.Helper()
	version, err := exec.CommandContext(t.Context(), *kubeletToRecord, "--version").Output()
	require.NoError(t, err)
	text := fmt.Appendf(nil, headerFormat, strings.TrimSpace(string(version)))
	for _, row := range slices.Sorted(maps.Keys(results)) {
		text = fmt.Appendf(text, "%s\t%s\n", row, results[row])
	}
	require.NoError(t, os.WriteFile(filepath.Join(tableDir, file), text, 0o644))
}

// startKubelet starts a cluster whose only node is a real kubelet, and returns the cluster's administrator.
func startKubelet(t *testing.T) *clusterClient {
	t.Helper()
	containerd := testenv.ForTest(t, testenv.V2)
	dir := filepath.Join(containerd.Dir(), "kubelet")
	plane := controlplane.ForTest(t, controlplane.Options{Tools: controlplane.FindForTest(t, repoRoot), Dir: dir, Address: "192.0.2.1"})
	kubeconfig, err := plane.Kubeconfig("system:node:edge", "system:nodes")
	require.NoError(t, err)
	config := filepath.Join(dir, "config.yaml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, kubeletConfig, containerd.Endpoint(), filepath.Join(dir, "logs")), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()

	kubelet := exec.Command(*kubeletToRecord, "--config", config, "--kubeconfig", kubeconfig, "--hostname-override", "edge", "--node-ip", "192.0.2.1")
	kubelet.Env = append(os.Environ(), "DBUS_SYSTEM_BUS_ADDRESS="+testenv.PrivateBusAddress(dir))
	kubelet.Stdout, kubelet.Stderr = log, log
	require.NoError(t, kubelet.Start())
	u := &clusterClient{
		t: t, plane: plane, containerd: containerd, namespace: corev1.NamespaceDefault,
		node: &node{t: t, dir: dir, outDir: filepath.Join(dir, "out"), process: kubelet},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of the kubelet:\n%s", tail(u.node.log(), 50))
		}
		u.node.signalAndWait(syscall.SIGKILL)
	})
	u.kubectl("wait", "--for=create", "node/edge")
	u.kubectl("wait", "--for=condition=Ready", "node/edge")
	t.Cleanup(func() { deleteTablePods(u) })
	return u
}
