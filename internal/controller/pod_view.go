package controller

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/containerstate"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podmanager"
)

// podView gives a controller access to the pod manager and its state. Each controller embeds a podView.
type podView struct {
	manager *podmanager.Manager
	node    *podmanager.Node
	sources *podmanager.Sources
	pods    *podmanager.Table
	changes *changes
}

func newPodView(m *podmanager.Manager, c *changes) podView {
	return podView{manager: m, node: m.Node, sources: m.Sources, pods: m.Pods, changes: c}
}

// podsOf returns the live instances of a workload, sorted by name.
func (v podView) podsOf(owner apps.Key) []*podmanager.Instance {
	return v.pods.LiveByKeys(podmanager.SortedKeys(v.pods.ByOwner[owner]))
}

// containerReport wraps the latest report of a pod's worker for package containerstate, which describes the pod's containers.
func (v podView) containerReport(i *podmanager.Instance) *containerstate.Report {
	out := &containerstate.Report{Report: i.Report, Current: i.Report.Pod == i.Pod, Objects: v.node.Objects, HashKey: v.node.HashKey}
	out.Pod = i.Pod
	return out
}

// describeSidecar returns the state of an injected container. The result is cached, because each decision of a SidecarSet needs
// this state for all of the set's pods.
func (v podView) describeSidecar(i *podmanager.Instance, name string) revision.Container {
	described := v.changes.described[i.Key]
	if described == nil {
		described = map[string]revision.Container{}
		v.changes.described[i.Key] = described
	}
	if _, known := described[name]; !known {
		described[name] = v.containerReport(i).Describe(name)
	}
	return described[name]
}

// valuesOf identifies the ConfigMap and Secret values that a pod's containers would get if they started now.
func (v podView) valuesOf(p *corev1.Pod) pod.Inputs {
	if v.node.Objects == nil {
		return pod.Inputs{}
	}
	return values.OfPod(p, v.node.Objects, v.node.HashKey)
}

// viewOf describes a pod to its workload and its SidecarSets.
func viewOf(i *podmanager.Instance) revision.View {
	return revision.View{UID: i.Pod.UID, InspectedAt: i.InspectedAt(), Unobserved: !i.IsObserved(), Suspended: i.Suspended != nil}
}
