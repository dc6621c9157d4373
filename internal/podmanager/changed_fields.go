package podmanager

import (
	"encoding/json"
	"fmt"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/host/printable"
)

// maxChangedFields limits the field paths in an event.
const maxChangedFields = 3

// describeChange lists the spec fields and annotations that differ between two declared versions of a replaced pod.
// It omits their values, which may be secret.
func describeChange(before, after *corev1.Pod) string {
	paths := changedPaths("spec", toJSONValue(before.Spec), toJSONValue(after.Spec))
	for _, key := range sets.List(sets.KeySet(before.Annotations).Union(sets.KeySet(after.Annotations))) {
		if before.Annotations[key] != after.Annotations[key] {
			paths = append(paths, "metadata.annotations["+key+"]")
		}
	}
	if len(paths) == 0 {
		return "the change cannot be applied in place"
	}
	return printable.List(paths, ", ", maxChangedFields) + " changed"
}

func toJSONValue(spec corev1.PodSpec) (value any) {
	text, _ := json.Marshal(spec) // API types always encode
	_ = json.Unmarshal(text, &value)
	return value
}

// changedPaths compares two JSON values. A list of scalars, or one whose length has changed, is reported as a whole.
func changedPaths(path string, before, after any) (paths []string) {
	if reflect.DeepEqual(before, after) {
		return nil
	}
	oldObject, _ := before.(map[string]any)
	newObject, _ := after.(map[string]any)
	if oldObject != nil && newObject != nil {
		for _, key := range sets.List(sets.KeySet(oldObject).Union(sets.KeySet(newObject))) {
			paths = append(paths, changedPaths(path+"."+key, oldObject[key], newObject[key])...)
		}
		return paths
	}
	oldList, _ := before.([]any)
	newList, _ := after.([]any)
	if len(oldList) == 0 || len(oldList) != len(newList) {
		return []string{path}
	}
	for i := range oldList {
		if _, isObject := oldList[i].(map[string]any); !isObject {
			return []string{path}
		}
		paths = append(paths, changedPaths(fmt.Sprintf("%s[%d]", path, i), oldList[i], newList[i])...)
	}
	return paths
}
