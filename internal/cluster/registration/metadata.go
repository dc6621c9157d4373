package registration

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	goruntime "runtime"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	kubeletapis "k8s.io/kubelet/pkg/apis"
)

// attachDetachAnnotation delegates volume attachment to the attach/detach controller.
const attachDetachAnnotation = "volumes.kubernetes.io/controller-managed-attach-detach"

// annotations returns the annotations that the node sets on itself.
func (c *Controller) annotations() map[string]string {
	out := map[string]string{attachDetachAnnotation: "true"}
	if c.o.ExternalCloud && len(c.o.NodeIPs) > 0 {
		out[providedIPsAnnotation] = strings.Join(c.o.NodeIPs, ",")
	}
	return out
}

// updateMetadata reconciles the node's own labels, annotations and provider ID, and returns the updated Node.
func (c *Controller) updateMetadata(ctx context.Context, node *corev1.Node, labels map[string]string) (*corev1.Node, error) {
	patch := metadataPatch(node, c.appliedLabels, labels, c.annotations(), c.o.ProviderID)
	if len(patch) == 0 {
		c.appliedLabels = labels
		return node, nil
	}
	text, err := json.Marshal(patch)
	if err != nil {
		return node, err
	}
	after, err := c.patch(ctx, types.MergePatchType, text)
	if err != nil {
		return node, err
	}
	c.appliedLabels = labels
	return after, nil
}

// metadataPatch returns the merge patch for a Node's metadata and spec, which may be empty. It removes previously
// applied labels that are no longer configured.
func metadataPatch(node *corev1.Node, applied, labels, annotations map[string]string, providerID string) map[string]any {
	changed := map[string]any{}
	for name, value := range labels {
		if current, ok := node.Labels[name]; !ok || current != value {
			changed[name] = value
		}
	}
	for name, value := range applied {
		_, desired := labels[name]
		if current, ok := node.Labels[name]; !desired && ok && current == value {
			changed[name] = nil
		}
	}
	metadata, patch := map[string]any{}, map[string]any{}
	if len(changed) > 0 {
		metadata["labels"] = changed
	}
	if annotated := annotationChanges(node, annotations); len(annotated) > 0 {
		metadata["annotations"] = annotated
	}
	if len(metadata) > 0 {
		patch["metadata"] = metadata
	}
	if node.Spec.ProviderID == "" && providerID != "" {
		patch["spec"] = map[string]any{"providerID": providerID}
	}
	return patch
}

// annotationChanges returns the merge patch for the annotations that the node sets on itself.
func annotationChanges(node *corev1.Node, annotations map[string]string) map[string]any {
	annotated := map[string]any{}
	for name, value := range annotations {
		if node.Annotations[name] != value {
			annotated[name] = value
		}
	}
	if node.Annotations[providedIPsAnnotation] != "" && annotations[providedIPsAnnotation] == "" {
		annotated[providedIPsAnnotation] = nil
	}
	return annotated
}

// desiredLabels returns the node's labels, without those that NodeRestriction reserves for administrators.
func (c *Controller) desiredLabels(configured map[string]string) map[string]string {
	labels := map[string]string{
		corev1.LabelHostname: c.o.Name, corev1.LabelOSStable: goruntime.GOOS, corev1.LabelArchStable: goruntime.GOARCH,
		kubeletapis.LabelOS: goruntime.GOOS, kubeletapis.LabelArch: goruntime.GOARCH,
	}
	var refused []string
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		if isRestrictedLabel(name) {
			refused = append(refused, name+"="+configured[name])
		} else {
			labels[name] = configured[name]
		}
	}
	if len(refused) > 0 && !slices.Equal(refused, c.restrictedLabels) {
		c.o.Events.Node(corev1.EventTypeWarning, "NodeLabelsNotAllowed", fmt.Sprintf(
			"A node may not set some of the labels in nodeLabels; as an administrator, run: kubectl label node %s %s",
			c.o.Name, strings.Join(refused, " ")))
	}
	c.restrictedLabels = refused
	return labels
}

// isRestrictedLabel reports whether NodeRestriction forbids a node to set a label.
func isRestrictedLabel(name string) bool {
	domain, _, found := strings.Cut(name, "/")
	if !found {
		return false
	}
	for _, reserved := range []string{"kubernetes.io", "k8s.io"} {
		if domain == reserved || strings.HasSuffix(domain, "."+reserved) {
			return !kubeletapis.IsKubeletLabel(name)
		}
	}
	return false
}
