package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	tableResults = "results.tsv"
	// tableTimeout only decides how long a failing comparison takes.
	tableTimeout = 3 * time.Minute
	doesNotStart = "does not start"
)

// TestRealKubeletTable compares standalone nodelet with the recorded results of the kubelet. With -record-kubelet, it records them.
func TestRealKubeletTable(t *testing.T) {
	needs.Isolation(t)
	if *kubeletToRecord != "" {
		recordKubelet(t)
		return
	}
	// The results depend on the runtime, so the test uses the containerd version that they were recorded with.
	containerd := testenv.ForTest(t, testenv.V2)
	// If a busy shim exceeds this timeout, an exec probe fails without having run, and the rows that count runs are one short.
	require.NoError(t, containerd.Reconfigure(t.Context(), testenv.Settings{TaskStateTimeout: "30s"}))
	n := newNode(t, binary(t), containerd.Endpoint())
	n.start()
	run := &tableRun{t: t, table: readTablePods(t), outDir: n.outDir, logDir: filepath.Join(n.dir, "logs"), apply: n.apply, pods: n.pods}
	run.compare(true)
}

// TestInteropKubeletTableInCluster compares nodelet, as the node of a cluster, with the recorded results of the kubelet.
func TestInteropKubeletTableInCluster(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, repoRoot)
	if inPrivateNetns(t) {
		u := startCluster(t, tools)
		t.Cleanup(func() { deleteTablePods(u) })
		newClusterTableRun(u).compare(false)
	}
}

// tableRun runs the table on one node agent.
type tableRun struct {
	t              *testing.T
	table          []tablePod
	outDir, logDir string
	apply          func(name, manifest string)
	pods           func() map[string]corev1.Pod
}

func newClusterTableRun(u *clusterClient) *tableRun {
	u.kubectl("wait", "--for=create", "serviceaccount/default") // pods are rejected until it exists
	return &tableRun{
		t: u.t, table: readTablePods(u.t), outDir: u.node.outDir, logDir: filepath.Join(u.node.dir, "logs"),
		apply: func(_, manifest string) { u.apply(manifest) },
		pods: func() map[string]corev1.Pod {
			var list corev1.PodList
			require.NoError(u.t, json.Unmarshal([]byte(u.kubectl("get", "pods", "-o", "json")), &list))
			byName := map[string]corev1.Pod{}
			for _, p := range list.Items {
				byName[p.Name] = p
			}
			return byName
		},
	}
}

// deleteTablePods lets a cluster's node unmount the volumes. The test's context is canceled before its cleanup.
func deleteTablePods(u *clusterClient) {
	out, err := u.plane.Kubectl(context.Background(), "delete", "pods", "--all", "--timeout="+waitTimeout.String()).CombinedOutput()
	require.NoError(u.t, err, "%s", out)
}

// start creates the objects and the pods, and makes the edit once the containers wait for it.
func (r *tableRun) start(pauseBetweenPods time.Duration) {
	createHostFiles(r.t, r.outDir)
	objects := readTableFile(r.t, "objects.yaml")
	r.apply("objects", strings.ReplaceAll(objects, "VERSION", "1"))
	withVersion := func(p *tablePod, version string) string {
		return strings.ReplaceAll(p.manifest(r.t), "VERSION", `"`+version+`"`)
	}
	for _, p := range r.table {
		r.apply(p.Name, withVersion(&p, "1"))
		time.Sleep(pauseBetweenPods)
	}
	testenv.Poll(tableTimeout, time.Second, r.awaitsEdit) // after a timeout, the results show which container did not start
	r.apply("objects", strings.ReplaceAll(objects, "VERSION", "2"))
	for _, p := range r.table {
		if p.Labels["version"] != "" {
			r.apply(p.Name, withVersion(&p, "2"))
		}
	}
}

// awaitsEdit reports whether each container that calls await_edit has done so, or has failed to start.
func (r *tableRun) awaitsEdit() bool {
	pods := r.pods()
	for _, p := range r.table {
		for _, c := range p.containers() {
			if !strings.Contains(strings.Join(c.Args, " "), "await_edit") {
				continue
			}
			running := pods[p.Name]
			status, _ := containerStatus(&running, c.Name)
			if len(r.output(&running, status)) == 0 && status.State.Terminated == nil {
				return false
			}
		}
	}
	return true
}

// output returns the lines in the log of a container's latest instance.
func (r *tableRun) output(p *corev1.Pod, s corev1.ContainerStatus) (lines []string) {
	path := fmt.Sprintf("%s/%s_%s_%s/%s/%d.log", r.logDir, p.Namespace, p.Name, p.UID, s.Name, s.RestartCount)
	log, _ := os.ReadFile(path) // a container that has not started has no log
	for line := range strings.Lines(string(log)) {
		// The time, the stream and a flag precede the text.
		if fields := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 4); len(fields) == 4 && fields[3] != "" {
			lines = append(lines, fields[3])
		}
	}
	return lines
}

// results returns the output and the state of each container, by POD/CONTAINER.
func (r *tableRun) results() map[string]string {
	pods, results := r.pods(), map[string]string{}
	for _, p := range r.table {
		running, accepted := pods[p.Name]
		for _, c := range p.containers() {
			result := "rejected"
			if accepted {
				status, _ := containerStatus(&running, c.Name)
				result = r.resultOf(&running, status)
			}
			results[p.Name+"/"+c.Name] = result
		}
	}
	return results
}

func (r *tableRun) resultOf(p *corev1.Pod, s corev1.ContainerStatus) string {
	parts := slices.DeleteFunc(r.output(p, s), func(line string) bool { return line == "waiting for the edit" })
	switch exited := s.State.Terminated; {
	case s.State.Running != nil && s.Ready:
		parts = append(parts, "ready")
	case s.State.Running != nil:
		parts = append(parts, "not ready")
	case exited == nil || exited.Reason == "StartError":
		return doesNotStart
	default:
		parts = append(parts, fmt.Sprint("exit ", exited.ExitCode))
	}
	if s.RestartCount > 0 {
		parts = append(parts, fmt.Sprint("restarts: ", s.RestartCount))
	}
	if p.Spec.Resources != nil {
		parts = append(parts, string(p.Status.QOSClass))
	}
	return strings.Join(parts, "; ")
}

// compare runs the table, and waits until all containers have their expected results at once.
func (r *tableRun) compare(standalone bool) {
	want := r.expected(standalone)
	r.start(0)
	var got map[string]string
	testenv.Poll(tableTimeout, time.Second, func() bool {
		got = r.results()
		return maps.Equal(want, got)
	})
	for _, row := range slices.Sorted(maps.Keys(want)) {
		if want[row] != got[row] {
			r.t.Errorf("%s\nwant: %s\n got: %s", row, want[row], got[row])
		}
	}
}

// expected returns the kubelet's results, except where the table lists a difference.
func (r *tableRun) expected(standalone bool) map[string]string {
	want := readTableResults(r.t, tableResults)
	require.ElementsMatch(r.t, slices.Collect(maps.Keys(r.results())), slices.Collect(maps.Keys(want)), "run make record-kubelet")
	require.GreaterOrEqual(r.t, len(want), 100)
	for _, p := range r.table {
		for container, difference := range p.Differences {
			row := p.Name + "/" + container
			assert.NotEmpty(r.t, difference.Reason, "the difference of %s needs a reason", row)
			assert.NotEqual(r.t, want[row], difference.Result, "%s does not differ from the kubelet", row)
			if standalone || !difference.StandaloneOnly {
				want[row] = difference.Result
			}
		}
	}
	return want
}

// readTableResults returns the recorded results by row.
func readTableResults(t *testing.T, file string) map[string]string {
	t.Helper()
	results := map[string]string{}
	for line := range strings.Lines(readTableFile(t, file)) {
		if row, result, isRow := strings.Cut(strings.TrimSuffix(line, "\n"), "\t"); isRow {
			results[row] = result
		}
	}
	return results
}
