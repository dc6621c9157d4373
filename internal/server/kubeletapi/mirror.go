package kubeletapi

import (
	"context"
	"net/http"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
)

// clusterAgent presents static pods under the names of their mirror pods.
type clusterAgent struct {
	server.Kubelet
	node          string
	isBoundToNode func(types.NamespacedName) bool // see Options.IsBoundToNode
}

// nameOf returns the name that a pod has in the cluster.
func (a clusterAgent) nameOf(p *corev1.Pod) string {
	if pod.FromCluster(p) {
		return p.Name
	}
	return pod.MirrorName(p.Name, a.node)
}

// Pods implements server.Kubelet.
func (a clusterAgent) Pods(ctx context.Context) *corev1.PodList {
	list := a.Kubelet.Pods(ctx)
	for i := range list.Items {
		list.Items[i].Name = a.nameOf(&list.Items[i])
	}
	return list
}

// Logs implements server.Kubelet.
func (a clusterAgent) Logs(q agentapi.LogRequest) (_ agentapi.LogStream, err error) {
	if q.Pod, err = a.resolve(context.Background(), q.Namespace, q.Pod); err != nil { // the agent applies its own timeout
		return nil, err
	}
	return a.Kubelet.Logs(q)
}

// Stream implements server.Kubelet.
func (a clusterAgent) Stream(ctx context.Context, q agentapi.StreamRequest) (_ server.StreamTarget, err error) {
	if q.Pod, err = a.resolve(ctx, q.Namespace, q.Pod); err != nil {
		return server.StreamTarget{}, err
	}
	return a.Kubelet.Stream(ctx, q)
}

// resolve translates the cluster's name of a pod into the name or UID by which the agent finds that pod and no other.
// Access to a cluster pod must never reach a local one.
func (a clusterAgent) resolve(ctx context.Context, namespace, name string) (string, error) {
	var cluster *corev1.Pod
	local := map[string]bool{}
	pods := a.Kubelet.Pods(ctx).Items
	for i := range pods { // by age, so the newest instance wins
		switch p := &pods[i]; {
		case p.Namespace != namespace:
		case !pod.FromCluster(p):
			local[p.Name] = true
		case p.Name == name:
			cluster = p
		}
	}
	short, mirrored := strings.CutSuffix(name, "-"+a.node)
	switch {
	case cluster != nil && local[name]:
		return string(cluster.UID), nil
	case cluster != nil:
		return name, nil
	case a.isBoundToNode(types.NamespacedName{Namespace: namespace, Name: name}):
		return "", agentapi.NewStatusError(http.StatusBadRequest, "pod %q has no containers on this node", name)
	case mirrored && local[short]:
		return short, nil
	}
	return "", agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist in namespace %q", name, namespace)
}
