package kubeletapi

import (
	"context"
	"net/url"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
)

// sourceCluster is the source of the pods that the cluster gave the node.
const sourceCluster = "api"

// clusterAgent is the agent as the cluster sees it. A pod of a local manifest is shown there by a mirror pod,
// whose name ends with that of the node; so it has that name here, and requests may use it.
type clusterAgent struct {
	server.Kubelet
	node string
}

// nameOf returns the name that a pod has in the cluster.
func (a clusterAgent) nameOf(p *corev1.Pod) string {
	if pod.Source(p) == sourceCluster {
		return p.Name
	}
	return p.Name + "-" + a.node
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
func (a clusterAgent) Logs(q agentapi.LogRequest) (agentapi.LogStream, error) {
	q.Pod = a.localName(context.Background(), q.Namespace, q.Pod) // the agent bounds how long it takes
	return a.Kubelet.Logs(q)
}

// Stream implements server.Kubelet.
func (a clusterAgent) Stream(ctx context.Context, q agentapi.StreamRequest) (*url.URL, error) {
	q.Pod = a.localName(ctx, q.Namespace, q.Pod)
	return a.Kubelet.Stream(ctx, q)
}

// localName returns the name by which the agent knows a pod. One that has exactly the name that is asked for
// goes first.
func (a clusterAgent) localName(ctx context.Context, namespace, name string) string {
	local, mirrored := strings.CutSuffix(name, "-"+a.node)
	if !mirrored {
		return name
	}
	exact := func(p corev1.Pod) bool { return p.Namespace == namespace && p.Name == name }
	if slices.ContainsFunc(a.Kubelet.Pods(ctx).Items, exact) {
		return name
	}
	return local
}
