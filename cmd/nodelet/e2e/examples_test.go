package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// podsIn returns the names of the pods in a manifest, which must begin with a comment.
func podsIn(t *testing.T, path string) []string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(string(text), "# "), "%s: the first line must say what the example shows", path)
	var names []string
	for document := range strings.SplitSeq(string(text), "\n---\n") {
		var object metav1.PartialObjectMetadata
		require.NoError(t, yaml.Unmarshal([]byte(document), &object), path)
		if object.Kind == "Pod" {
			names = append(names, object.Name)
		}
	}
	return names
}

// TestRealExamples runs all of testdata/examples together and unmodified, because users copy them. No manifest is
// rejected, servers become ready, and jobs succeed.
func TestRealExamples(t *testing.T) {
	needs.Isolation(t)
	if !inPrivateNetns(t) {
		return
	}
	dir := filepath.Join(repoRoot, "testdata", "examples")
	files, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		images := filepath.Join(n.dir, "root", "images")
		require.NoError(t, os.MkdirAll(images, 0o755))
		for _, tag := range []string{"1.35", "1.36", "1.37"} {
			dockerArchive(t, filepath.Join(images, tag+".tar"), "docker.io/library/busybox:"+tag, busybox(t, tag))
		}
		require.NoError(t, os.CopyFS(n.manifests, os.DirFS(dir)))
		require.NoError(t, os.RemoveAll(filepath.Join(n.manifests, "proxies")))     // see TestRealProxyExamples
		require.NoError(t, os.RemoveAll(filepath.Join(n.manifests, "tutorial")))    // see TestRealTutorial
		require.NoError(t, os.RemoveAll(filepath.Join(n.manifests, "application"))) // see TestRealOwnApplication
		require.NoError(t, os.RemoveAll(filepath.Join(n.manifests, "https")))       // see TestInteropHTTPSGuide
		n.start()
		var status agentapi.Status
		n.eventually("the examples are read", func() bool {
			return n.get("/status", &status) == nil && len(status.Sources) == 1 && status.Sources[0].Synced
		})
		require.Empty(t, status.Sources[0].Problems)
		for _, file := range files {
			for _, name := range podsIn(t, file) {
				p := n.await(name, "ready or succeeded, from "+filepath.Base(file), func(p *corev1.Pod) bool {
					if p.Spec.RestartPolicy == corev1.RestartPolicyAlways {
						return isReady(p)
					}
					return p.Status.Phase == corev1.PodSucceeded
				})
				for _, s := range p.Status.ContainerStatuses {
					require.Zero(t, s.RestartCount, "%s: container %s has failed", file, s.Name)
				}
			}
		}
		for _, w := range status.Workloads {
			n.eventually(w.Name+" is healthy", func() bool {
				var now agentapi.Status
				return n.get("/status", &now) == nil && slices.ContainsFunc(now.Workloads, func(s agentapi.WorkloadState) bool {
					good := s.Status.Reason == apps.ReasonAvailable || s.Status.Reason == "Completed" || s.Status.Reason == apps.ReasonScheduled
					return s.Name == w.Name && s.Kind == w.Kind && good
				})
			})
		}
		require.Equal(t, "12", strings.TrimSpace(n.output("logs", "fill-0"))[:2], "the Job found the database")
		n.eventually("the DaemonSet reports", func() bool { return strings.Contains(n.output("logs", "load-0"), "Load of ") })
		hotUpgradeExample(t, n)
		updateUnderLoad(t, n)
	})
}

func editExample(t *testing.T, n *node, file, from, to string) {
	t.Helper()
	path := filepath.Join(n.manifests, file)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, atomicfile.Replace(path, []byte(strings.Replace(string(text), from, to, 1)), 0o600))
}

// hotUpgradeExample follows the instructions in hot-upgrade.yaml.
func hotUpgradeExample(t *testing.T, n *node) {
	t.Helper()
	container := func(p *corev1.Pod, name string) corev1.ContainerStatus {
		all := p.Status.ContainerStatuses
		return all[slices.IndexFunc(all, func(s corev1.ContainerStatus) bool { return s.Name == name })]
	}
	before := n.awaitReady("chat")
	require.NotContains(t, n.output("logs", "chat", "-c", "relay-2"), "took over")
	editExample(t, n, "hot-upgrade.yaml", "image: busybox:1.36", "image: busybox:1.37")
	after := n.await("chat", "its first hot-upgrade slot is idle", func(p *corev1.Pod) bool {
		return isReady(p) && strings.HasSuffix(container(p, "relay-1").Image, ":1.35")
	})
	n.eventually("the second slot is active", func() bool {
		return strings.Contains(n.output("logs", "chat", "-c", "relay-2"), "took over\nRelaying")
	})
	require.Equal(t, container(&before, "chat").ContainerID, container(&after, "chat").ContainerID)
}

// updateUnderLoad replaces single-replica example pods while a client sends requests in a closed loop. Requests may be
// delayed, but none may fail.
func updateUnderLoad(t *testing.T, n *node) {
	t.Helper()
	n.apply("caller", strings.Replace(webClient, "http://web", "http://stock/cgi-bin/item?apples http://front/cgi-bin/stock", 1))
	requireProgress := func(what, answer string) {
		t.Helper()
		before := len(n.podOutput("answers"))
		n.eventually("the client gets responses: "+what, func() bool {
			answers := n.podOutput("answers")
			return len(answers) > before+50 && slices.Contains(answers[before:], answer)
		})
		require.NotContains(t, n.podOutput("answers"), "failed", what)
	}
	requireProgress("before the updates", "42")
	before := n.pods()
	for _, change := range []struct{ file, pod, from, to string }{
		{"database.yaml", "stock-0", `"httpd", "-f"`, `"httpd", "-f", "-v"`},
		{"services.yaml", "store", "echo 42 apples", "echo 7 apples"},
	} {
		editExample(t, n, change.file, change.from, change.to)
		n.await(change.pod, "replaced", func(p *corev1.Pod) bool { return p.UID != before[change.pod].UID && isReady(p) })
	}
	requireProgress("after the updates", "7")
}
