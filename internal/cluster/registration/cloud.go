package registration

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Names that cloud controller managers read.
const (
	// uninitializedTaint is the taint that keeps pods away until the cloud controller manager has initialized the Node.
	uninitializedTaint = "node.cloudprovider.kubernetes.io/uninitialized"
	// providedIPsAnnotation is the annotation that selects the node's addresses among those of the instance.
	providedIPsAnnotation = "alpha.kubernetes.io/provided-node-ip"
)

// taints returns the taints of a new Node.
func (c *Controller) taints() []corev1.Taint {
	taint := corev1.Taint{Key: uninitializedTaint, Value: "true", Effect: corev1.TaintEffectNoSchedule}
	if !c.o.ExternalCloud || slices.ContainsFunc(c.o.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
		return c.o.Taints // the API server rejects a duplicate taint
	}
	return append(slices.Clone(c.o.Taints), taint)
}

// withCloudAddresses keeps the Node's current addresses if a cloud controller manager owns them. Until it has set them,
// only configured IPs are reported: a detected one might differ from the provider's.
func (c *Controller) withCloudAddresses(status corev1.NodeStatus, current []corev1.NodeAddress) corev1.NodeStatus {
	switch {
	case !c.o.ExternalCloud:
	case len(current) > 0:
		status.Addresses = current
	case len(c.o.NodeIPs) == 0:
		status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: c.o.Name}}
	}
	return status
}
