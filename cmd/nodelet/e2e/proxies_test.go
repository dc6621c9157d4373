package e2e

import (
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// proxyExample describes a file of testdata/examples/proxies.
type proxyExample struct {
	name, initialTag, nextTag string
	build                     func(context.Context) (v1.Image, error)
	allowedFailures           []string // the outcomes that the proxy's graceful stop causes, as listed in the guide
}

// TestRealProxyExamples takes the HAProxy and nginx examples through a good image, a changed configuration, a crashing
// image and a hanging one, while clients use new, keep-alive and streaming connections to every pod.
func TestRealProxyExamples(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	bin := binary(t)
	for _, f := range testenv.Flavors(t) {
		for _, example := range []proxyExample{
			{name: "haproxy", initialTag: "3.0", nextTag: "3.2", build: testenv.OfficialHAProxy},
			{name: "nginx", initialTag: "1.28", nextTag: "1.30", build: testenv.OfficialNginx, allowedFailures: []string{closedIdle}},
		} {
			t.Run(string(f)+"/"+example.name, func(t *testing.T) {
				t.Parallel()
				c := testenv.ForTest(t, f)
				example.importImages(t, c)
				n := &proxyNode{node: newNode(t, bin, c.Endpoint()), proxyExample: example, clients: map[string]*proxyClient{}}
				n.deploy()
				n.upgrade(example.nextTag, "one")
				n.upgrade(example.nextTag, "two")
				n.survivesCrash()
				n.survivesHang()
			})
		}
	}
}

func (e proxyExample) importImages(t *testing.T, c *testenv.Containerd) {
	t.Helper()
	pause, err := testenv.OfficialPause()
	require.NoError(t, err)
	images := map[string]v1.Image{"registry.k8s.io/pause:3.10": pause, "docker.io/library/busybox:1.37": busybox(t, "1.37")}
	base, err := e.build(t.Context())
	require.NoError(t, err)
	file, err := base.ConfigFile()
	require.NoError(t, err)
	for tag, command := range map[string][]string{
		e.initialTag: file.Config.Cmd, e.nextTag: file.Config.Cmd,
		"crashing": {e.name, "-unknown-flag"},
		"hanging":  {"sleep", "infinity"}, // never listens, and as PID 1 ignores the stop signal
	} {
		config := file.Config
		config.Cmd, config.Labels = command, map[string]string{"version": tag}
		images["docker.io/library/"+e.name+":"+tag], err = mutate.Config(base, config)
		require.NoError(t, err)
	}
	require.NoError(t, c.Import(t.Context(), images))
}

// proxyNode runs one example, with a client for each pod.
type proxyNode struct {
	*node
	proxyExample

	lastGoodTag string // the image tag of the last successful release
	deployed    map[string]corev1.Pod
	clients     map[string]*proxyClient
}

func (n *proxyNode) deploy() {
	n.start()
	n.rollOut(n.initialTag, "one", 0)
	n.deployed = n.pods()
	require.Len(n.t, n.deployed, 2)
	for name, p := range n.deployed {
		n.eventually("the application listens", func() bool {
			client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
			resp, err := client.Get("http://" + p.Status.PodIP + ":8080/")
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		})
		n.clients[name] = startProxyClient(n.t, p.Status.PodIP)
	}
}

func (n *proxyNode) upgrade(tag, config string) {
	before := n.servingSlots()
	n.rollOut(tag, config, 0)
	n.checkService(config, "")
	for name, slot := range n.servingSlots() {
		require.NotEqual(n.t, before[name].Name, slot.Name, "%s switches to its other hot-upgrade slot", name)
	}
}

func (n *proxyNode) survivesCrash() {
	before := n.servingSlots()
	n.rollOut("crashing", "two", exitFailure)
	n.awaitRollback()
	n.checkService("two", "")
	for name, slot := range n.servingSlots() {
		require.Equal(n.t, before[name].ContainerID, slot.ContainerID, "the proxy of %s keeps running", name)
	}
	n.rollOut(n.nextTag, "two", 0)
}

// survivesHang rolls out a version that never listens but passes its probe, because the old hot-upgrade slot responds
// on the same port. One pod has no listener until its rollback.
func (n *proxyNode) survivesHang() {
	before := n.servingSlots()
	n.rollOut("hanging", "two", exitFailure)
	canary := n.awaitRollback()
	n.checkService("two", canary)
	outage := n.clients[canary].outage()
	n.t.Logf("%s refused connections for %s", canary, outage)
	require.Less(n.t, outage, 50*time.Second, "the rollback must not wait for the drain time")
	for name, slot := range n.servingSlots() {
		require.Equal(n.t, name == canary, before[name].ContainerID != slot.ContainerID, "whether the proxy of %s was replaced", name)
	}
}

// rollOut runs apply --wait on the example manifest, with an image tag and a value for the X-Config header.
func (n *proxyNode) rollOut(tag, config string, exitCode int) {
	n.t.Helper()
	n.t.Logf("releasing %s:%s with configuration %s", n.name, tag, config)
	path := filepath.Join(repoRoot, "testdata", "examples", "proxies", n.name+".yaml")
	n.applyAndWait(n.name, editedFile(n.t, path, n.name+":"+n.initialTag, n.name+":"+tag, "X-Config one", "X-Config "+config), exitCode)
	if exitCode == 0 {
		n.lastGoodTag = tag
	}
}

// awaitRollback returns the pod that was rolled back.
func (n *proxyNode) awaitRollback() string {
	n.t.Helper()
	var byState map[string]string
	n.eventually("one pod is rolled back and the other is untouched", func() bool {
		byState = map[string]string{}
		for _, p := range n.sidecarSet(n.name).Pods {
			byState[p.State] = p.Name
		}
		return byState["RolledBack"] != "" && byState["Old"] != ""
	})
	return byState["RolledBack"]
}

// servingSlots waits until every pod has one idle slot and one that is ready with the last good image. It returns the latter by pod.
func (n *proxyNode) servingSlots() map[string]corev1.ContainerStatus {
	n.t.Helper()
	slots := map[string]corev1.ContainerStatus{}
	for name, first := range n.deployed {
		var busy []corev1.ContainerStatus
		p := n.await(name, "only "+n.lastGoodTag+" runs", func(p *corev1.Pod) bool {
			busy = slices.DeleteFunc(slices.Clone(p.Status.ContainerStatuses), func(s corev1.ContainerStatus) bool {
				return !strings.Contains(s.Image, n.name)
			})
			return isReady(p) && len(busy) == 1 && busy[0].Ready && filepath.Base(busy[0].Image) == n.name+":"+n.lastGoodTag
		})
		require.Equal(n.t, containerID(&first, "app"), containerID(&p, "app"), "the application of %s keeps running", name)
		slots[name] = busy[0]
	}
	return slots
}

// checkService checks that every pod serves all kinds of connection with the last good image, and that connections
// failed only in the documented ways. The pod named by interrupted may also have refused new connections.
func (n *proxyNode) checkService(config, interrupted string) {
	n.t.Helper()
	successes := []string{servedNew, servedKeepAlive, servedStream}
	for name := range n.servingSlots() {
		before, _ := n.clients[name].results()
		n.eventually(name+" serves configuration "+config, func() bool {
			now, header := n.clients[name].results()
			return header == config && !slices.ContainsFunc(successes, func(kind string) bool { return now[kind] == before[kind] })
		})
		allowed := slices.Concat(successes, n.allowedFailures)
		if name == interrupted {
			allowed = append(allowed, closedRefused, closedQueued)
		}
		outcomes, _ := n.clients[name].results()
		n.t.Logf("%s so far: %v", name, outcomes)
		for outcome, count := range outcomes {
			assert.Contains(n.t, allowed, outcome, "%d requests to %s", count, name)
		}
	}
}
