package pod

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Users repair data by replacing a server's command with a command that only waits, and by working in the pod. This file recognizes
// such a repair from the manifest.

// Repair names a container that can write to a durable volume, and that an edit makes idle or puts back to work. It is zero for any
// other edit.
type Repair struct {
	Container string
	// Ends means that the container is idle before the edit.
	Ends bool
}

// RepairBetween returns the repair that the edit from one spec to another begins or ends.
func RepairBetween(before, after *corev1.PodSpec) Repair {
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
	for c := range Containers(spec) {
		if !WritesDurableVolume(spec, c) || !isIdle(c) {
			continue
		}
		same, _ := Find(other, c.Name)
		if (same != nil && !isIdle(same)) || (same == nil && !accompaniesServerEdit(c, spec, other)) {
			return c.Name
		}
	}
	return ""
}

// accompaniesServerEdit reports whether an idle container, which only spec has, runs beside a server that writes to a durable volume
// and differs in other. Such an edit is a release of that server, which must be able to go back.
func accompaniesServerEdit(idle *corev1.Container, spec, other *corev1.PodSpec) bool {
	return KindOf(spec, idle.Name) != KindInit && slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool {
		same, _ := Find(other, c.Name)
		isServer := WritesDurableVolume(spec, &c) && !isIdle(&c)
		return isServer && (same == nil || WholeContainerHash(same) != WholeContainerHash(&c))
	})
}
