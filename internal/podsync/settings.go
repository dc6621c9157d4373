package podsync

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Settings apply to all pods of a node. The functions must be safe for concurrent use and must not block.
type Settings struct {
	// Plan computes a pod's actions. The default is [plan.Compute].
	Plan func(plan.Input) plan.Plan
	// Limits returns the current back-off periods. The default is the kubelet's.
	Limits func() plan.Limits
	// Uses, if set, hashes the ConfigMap and Secret values that a new instance of a container would get, in the
	// format of runningHash.
	Uses func(p *corev1.Pod, container, runningHash string) string
	// HostIPs are the node's addresses, primary first.
	HostIPs []string
	// RuntimeName is the scheme of container IDs in a status. The default is "containerd".
	RuntimeName string
	// CurrentHostIPs, if set, replaces HostIPs for a node whose addresses can change.
	CurrentHostIPs func() []string
}
