// Package repair recognizes a repair from the manifest. Users repair data by replacing a server's command with a command that only
// waits, and by working in the pod.
package repair

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Repair names a container that can write to a durable volume, and that an edit makes idle or puts back to work. It is zero for any
// other edit.
type Repair struct {
	Container string
	// Ends means that the container is idle before the edit.
	Ends bool
}

// Between returns the repair that the edit from one spec to another begins or ends.
func Between(before, after *corev1.PodSpec) Repair {
	if name := writerIdleOnlyIn(after, before); name != "" {
		return Repair{Container: name}
	}
	if name := writerIdleOnlyIn(before, after); name != "" {
		return Repair{Container: name, Ends: true}
	}
	return Repair{}
}

// Exists reports whether the edit begins or ends a repair.
func (r Repair) Exists() bool { return r.Container != "" }

// writerIdleOnlyIn names a container that is idle and can write to a durable volume in spec, but is not idle in other.
func writerIdleOnlyIn(spec, other *corev1.PodSpec) string {
	for c := range pod.Containers(spec) {
		if !pod.WritesDurableVolume(spec, c) || !isIdle(c) {
			continue
		}
		same, _ := pod.Find(other, c.Name)
		if (same != nil && !isIdle(same)) || (same == nil && !accompaniesServerEdit(c, spec, other)) {
			return c.Name
		}
	}
	return ""
}

// accompaniesServerEdit reports whether an idle container, which only spec has, runs beside a server that writes to a durable volume
// and differs in other. Such an edit is a release of that server, which must be able to go back.
func accompaniesServerEdit(idle *corev1.Container, spec, other *corev1.PodSpec) bool {
	return pod.KindOf(spec, idle.Name) != pod.KindInit && slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool {
		same, _ := pod.Find(other, c.Name)
		isServer := pod.WritesDurableVolume(spec, &c) && !isIdle(&c)
		return isServer && (same == nil || pod.WholeContainerHash(same) != pod.WholeContainerHash(&c))
	})
}
