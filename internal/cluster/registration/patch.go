package registration

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
)

// statusChanges returns the status fields that differ from the desired ones, except the conditions.
func statusChanges(current, desired corev1.NodeStatus) (map[string]any, error) {
	desired = withUnmanagedFields(current, desired)
	current.Conditions, desired.Conditions = nil, nil
	fields, err := kubeclient.MergePatch(current, desired)
	if err != nil {
		return nil, fmt.Errorf("cannot compare the status of the Node: %w", err)
	}
	return fields, nil
}

// statusPatch returns a strategic merge patch of the changed fields and the node's conditions.
//
// Conditions are merged by type, so those of other agents are kept. Addresses are replaced as a whole, because merging
// by type would confuse two of the same type.
func statusPatch(fields map[string]any, conditions []corev1.NodeCondition) ([]byte, error) {
	kubeclient.ReplaceList(fields, "addresses")
	fields["conditions"] = conditions
	return json.Marshal(map[string]any{"status": fields})
}

// withUnmanagedFields adds the fields that the control plane owns, and manually added extended resources, which are fully
// allocatable.
func withUnmanagedFields(current, desired corev1.NodeStatus) corev1.NodeStatus {
	desired.Phase, desired.Config, desired.VolumesAttached = current.Phase, current.Config, current.VolumesAttached
	extended := corev1.ResourceList{}
	for name, quantity := range current.Capacity {
		if _, ours := desired.Capacity[name]; !ours && pod.ExtendedResource(name) {
			extended[name] = quantity
		}
	}
	desired.Capacity, desired.Allocatable = mergeResources(extended, desired.Capacity), mergeResources(extended, desired.Allocatable)
	return desired
}

func mergeResources(a, b corev1.ResourceList) corev1.ResourceList {
	out := maps.Clone(a)
	maps.Copy(out, b)
	return out
}

// mergeConditions sets the timestamps of the desired conditions, and reports whether any has changed.
func mergeConditions(current, desired []corev1.NodeCondition, now metav1.Time) (merged []corev1.NodeCondition, changed bool) {
	for _, c := range desired {
		c.LastHeartbeatTime, c.LastTransitionTime = now, now
		var old corev1.NodeCondition
		if i := slices.IndexFunc(current, ofType(c.Type)); i >= 0 {
			old = current[i]
		}
		if old.Status == c.Status {
			c.LastTransitionTime = old.LastTransitionTime
		}
		changed = changed || old.Status != c.Status || old.Reason != c.Reason || old.Message != c.Message
		merged = append(merged, c)
	}
	return merged, changed
}

func ofType(t corev1.NodeConditionType) func(corev1.NodeCondition) bool {
	return func(c corev1.NodeCondition) bool { return c.Type == t }
}
