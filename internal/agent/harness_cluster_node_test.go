package agent

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// clusterNode runs a complete agent as a cluster node, in real time.
type clusterNode struct {
	*liveAgent
	api *fakeapi.Server
}

func newClusterNode(t *testing.T) *clusterNode {
	t.Helper()
	m := &clusterNode{liveAgent: newLiveAgent(t), api: fakeapi.New(t)}
	m.cfg.Kubeconfig, m.cfg.Address = m.api.Kubeconfig(), "127.0.0.1"
	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	m.cfg.Port = int32(free.Addr().(*net.TCPAddr).Port)
	require.NoError(t, free.Close())
	return m
}

// createBoundPod creates a pod that is bound to the node.
func (m *clusterNode) createBoundPod(p *corev1.Pod) *corev1.Pod {
	m.Helper()
	p.Spec.NodeName = m.cfg.NodeName
	m.api.Create(p)
	return p
}

// podMismatch describes how a pod in the API server differs from its expected final state, or returns "".
func podMismatch(p *corev1.Pod) string {
	ready := p.Status.Phase != corev1.PodRunning
	for _, c := range p.Status.Conditions {
		ready = ready || c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	}
	if p.DeletionTimestamp == nil && p.Status.Phase == expectedPhase(p.Name) && ready {
		return ""
	}
	return fmt.Sprintf("%s is %s %s %s, deleted %v\n", p.Name, p.Status.Phase, p.Status.Reason, p.Status.Message, p.DeletionTimestamp)
}

// clusterMismatch returns "" if the API server and the runtime have want pods, all in their final state, and otherwise the
// mismatch.
func (m *clusterNode) clusterMismatch(want int) string {
	m.Helper()
	var list corev1.PodList
	m.api.List(&list)
	var text strings.Builder
	knownUIDs := map[string]bool{}
	for i := range list.Items {
		text.WriteString(podMismatch(&list.Items[i]))
		knownUIDs[string(list.Items[i].UID)] = true
		knownUIDs[list.Items[i].Annotations[corev1.MirrorPodAnnotationKey]] = true
	}
	if len(list.Items) != want {
		fmt.Fprintf(&text, "there are %d pods\n", len(list.Items))
	}
	for _, b := range m.cri.Snapshot().Sandboxes {
		if !knownUIDs[b.UID] {
			fmt.Fprintf(&text, "%s is still there\n", b.Pod)
		}
	}
	return text.String()
}

// env returns the environment of a pod's newest container.
func (m *clusterNode) env(name string) map[string]string {
	m.Helper()
	var out map[string]string
	for _, c := range m.cri.Calls() {
		if r, ok := c.Request.(*runtimeapi.CreateContainerRequest); ok && c.Pod == name {
			out = map[string]string{}
			for _, e := range r.GetConfig().GetEnvs() {
				out[e.GetKey()] = string(e.GetValue())
			}
		}
	}
	return out
}

// waitForNode waits until the Node object satisfies a condition, and returns it.
func (m *clusterNode) waitForNode(what string, condition func(*corev1.Node) bool) *corev1.Node {
	m.Helper()
	n := &corev1.Node{Name: m.cfg.NodeName}
	m.eventually(what, func() string {
		if m.api.Get(n) && condition(n) {
			return ""
		}
		return fmt.Sprint(n.Status.Conditions)
	})
	return n
}
