package registration

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/runtime"
)

// Limits of status.images, which the scheduler uses for image locality.
const (
	maxImages     = 50
	maxImageNames = 5 // of one image
)

// Input is the input of Status.
type Input struct {
	NodeInfo node.Info
	HostIPs  []string
	System   corev1.NodeSystemInfo // as SystemInfo returns it
	MaxPods  int32
	// Port is the port of the kubelet API.
	Port int32
	// Runtime is the last known runtime status. It is kept during an outage, so that the node does not appear to lose
	// features.
	Runtime runtime.Status
	Images  []runtime.StoredImage
	// Pressures are the active pressure conditions.
	Pressures []eviction.Pressure
	// Problems are the reasons why the node is not ready.
	Problems []string
	// DeclaredFeatures are the Kubernetes feature gates that the node declares to the scheduler.
	DeclaredFeatures []string
	// VolumesInUse are the attachable volumes that may be mounted. The cluster does not detach them.
	VolumesInUse []corev1.UniqueVolumeName
}

// Status returns the Node's status, without condition timestamps.
func Status(in Input) corev1.NodeStatus {
	pods := *resource.NewQuantity(int64(in.MaxPods), resource.DecimalSI)
	out := corev1.NodeStatus{
		Capacity: in.NodeInfo.Capacity.DeepCopy(), Allocatable: in.NodeInfo.Allocatable.DeepCopy(),
		Conditions:       conditions(in.Pressures, in.Problems),
		DaemonEndpoints:  corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: in.Port}},
		NodeInfo:         in.System,
		Images:           images(in.Images),
		Features:         &corev1.NodeFeatures{SupplementalGroupsPolicy: &in.Runtime.SupplementalGroupsPolicy},
		DeclaredFeatures: slices.Compact(slices.Sorted(slices.Values(in.DeclaredFeatures))), // must be sorted and unique
	}
	out.Capacity[corev1.ResourcePods], out.Allocatable[corev1.ResourcePods] = pods, pods
	out.VolumesInUse = slices.Sorted(slices.Values(in.VolumesInUse))
	if in.Runtime.Name != "" {
		out.NodeInfo.ContainerRuntimeVersion = in.Runtime.Name + "://" + in.Runtime.Version
	}
	for _, ip := range in.HostIPs {
		out.Addresses = append(out.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: ip})
	}
	out.Addresses = append(out.Addresses, corev1.NodeAddress{Type: corev1.NodeHostName, Address: in.NodeInfo.Name})
	for _, h := range in.Runtime.Handlers {
		out.RuntimeHandlers = append(out.RuntimeHandlers, corev1.NodeRuntimeHandler{Name: h.Name, Features: &corev1.NodeRuntimeHandlerFeatures{
			RecursiveReadOnlyMounts: &h.RecursiveReadOnlyMounts, UserNamespaces: &h.UserNamespaces,
		}})
	}
	return out
}

// conditions returns the node's conditions. They use the kubelet's reasons, on which tools depend.
func conditions(pressures []eviction.Pressure, problems []string) []corev1.NodeCondition {
	out := []corev1.NodeCondition{
		{Type: corev1.NodeMemoryPressure, Reason: "KubeletHasSufficientMemory", Message: "The node has enough memory"},
		{Type: corev1.NodeDiskPressure, Reason: "KubeletHasNoDiskPressure", Message: "The node has enough disk space"},
		{Type: corev1.NodePIDPressure, Reason: "KubeletHasSufficientPID", Message: "The node has enough process IDs"},
	}
	pressureReasons := []string{"KubeletHasInsufficientMemory", "KubeletHasDiskPressure", "KubeletHasInsufficientPID"}
	for i := range out {
		c := &out[i]
		c.Status = corev1.ConditionFalse
		if at := slices.IndexFunc(pressures, func(p eviction.Pressure) bool { return p.Condition == c.Type }); at >= 0 {
			c.Status, c.Reason, c.Message = corev1.ConditionTrue, pressureReasons[i], pressures[at].Message
		}
	}
	ready := corev1.NodeCondition{
		Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: "KubeletReady", Message: "nodelet is ready to run pods",
	}
	if len(problems) > 0 {
		ready.Status, ready.Reason, ready.Message = corev1.ConditionFalse, "KubeletNotReady", strings.Join(problems, "; ")
	}
	return append(out, ready)
}

// images returns the largest images in a stable order.
func images(stored []runtime.StoredImage) []corev1.ContainerImage {
	stored = slices.Clone(stored)
	slices.SortFunc(stored, func(a, b runtime.StoredImage) int {
		return cmp.Or(cmp.Compare(b.SizeBytes, a.SizeBytes), cmp.Compare(a.ID, b.ID))
	})
	var out []corev1.ContainerImage
	for _, i := range stored {
		if len(i.Names) == 0 {
			continue // no pod can refer to it
		}
		names := slices.Sorted(slices.Values(i.Names))
		out = append(out, corev1.ContainerImage{Names: names[:min(len(names), maxImageNames)], SizeBytes: i.SizeBytes})
		if len(out) == maxImages {
			break
		}
	}
	return out
}
