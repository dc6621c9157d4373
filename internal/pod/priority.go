package pod

import corev1 "k8s.io/api/core/v1"

// CriticalPriority is the priority of system-cluster-critical, and the lowest of a critical pod.
const CriticalPriority int32 = 2_000_000_000

// NodeCriticalPriority is the priority of system-node-critical.
const NodeCriticalPriority int32 = CriticalPriority + 1000

// Priority returns the priority of a pod. If spec.priority is not resolved yet, only the built-in classes are
// recognized.
func Priority(p *corev1.Pod) int32 {
	if p.Spec.Priority != nil {
		return *p.Spec.Priority
	}
	n, _ := SystemPriority(p.Spec.PriorityClassName)
	return n
}

// SystemPriority returns the priority of a built-in PriorityClass.
func SystemPriority(class string) (n int32, ok bool) {
	switch class {
	case "system-node-critical":
		return NodeCriticalPriority, true
	case "system-cluster-critical":
		return CriticalPriority, true
	}
	return 0, false
}

// Critical reports whether a pod has a system-critical priority. Static pods are critical without one; see [IsBareManifest].
func Critical(p *corev1.Pod) bool { return Priority(p) >= CriticalPriority }
