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

// statusChanges returns the status fields that differ from the wanted ones, except the conditions.
func statusChanges(has, wanted corev1.NodeStatus) (map[string]any, error) {
	wanted = withForeign(has, wanted)
	has.Conditions, wanted.Conditions = nil, nil
	fields, err := kubeclient.Difference(has, wanted)
	if err != nil {
		return nil, fmt.Errorf("cannot compare the status of the Node: %w", err)
	}
	return fields, nil
}

// statusPatch adds the conditions to the changed fields and returns them as a strategic merge patch.
//
// The API server merges conditions by their type, so the patch has ours alone and those of others stay. It would
// merge addresses by their type too, and mix up two of one type; so the patch says that the list is a whole. All
// other fields are values, or lists that are replaced.
func statusPatch(fields map[string]any, conditions []corev1.NodeCondition) ([]byte, error) {
	kubeclient.ReplaceList(fields, "addresses")
	fields["conditions"] = conditions
	return json.Marshal(map[string]any{"status": fields})
}

// withForeign returns the wanted status with what others write into it: the control plane, and administrators who
// add extended resources by hand. What the machine has of these is for pods.
func withForeign(has, wanted corev1.NodeStatus) corev1.NodeStatus {
	wanted.Phase, wanted.Config, wanted.VolumesAttached = has.Phase, has.Config, has.VolumesAttached
	foreign := corev1.ResourceList{}
	for name, quantity := range has.Capacity {
		if _, ours := wanted.Capacity[name]; !ours && pod.ExtendedResource(name) {
			foreign[name] = quantity
		}
	}
	wanted.Capacity, wanted.Allocatable = joined(foreign, wanted.Capacity), joined(foreign, wanted.Allocatable)
	return wanted
}

func joined(a, b corev1.ResourceList) corev1.ResourceList {
	out := maps.Clone(a)
	maps.Copy(out, b)
	return out
}

// mergeConditions returns the wanted conditions with their times, and whether any differs from what there is.
func mergeConditions(has, wanted []corev1.NodeCondition, now metav1.Time) (merged []corev1.NodeCondition, changed bool) {
	for _, c := range wanted {
		c.LastHeartbeatTime, c.LastTransitionTime = now, now
		var old corev1.NodeCondition
		if i := slices.IndexFunc(has, ofType(c.Type)); i >= 0 {
			old = has[i]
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
