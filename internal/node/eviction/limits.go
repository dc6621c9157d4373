package eviction

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// LimitViolation describes a storage limit that a pod has exceeded.
type LimitViolation struct {
	Signal  Signal
	Message string
	// Volumes are the emptyDirs to clear before the pod is restored.
	Volumes []string
}

// HasStorageLimit reports whether a pod has an emptyDir or ephemeral storage limit.
func HasStorageLimit(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return hasSizeLimit(&v) }) || HasContainerStorageLimit(p)
}

// HasContainerStorageLimit reports whether any container has an ephemeral storage limit.
func HasContainerStorageLimit(p *corev1.Pod) bool {
	for c := range pod.Containers(&p.Spec) {
		if !c.Resources.Limits.StorageEphemeral().IsZero() {
			return true
		}
	}
	return false
}

// hasSizeLimit reports whether a volume is a disk-backed emptyDir with a sizeLimit. A tmpfs enforces its own.
func hasSizeLimit(v *corev1.Volume) bool {
	return pod.OnDisk(v) && v.EmptyDir.SizeLimit != nil && v.EmptyDir.SizeLimit.Sign() > 0
}

// ReclaimableVolumes returns the emptyDirs that still consume a signal's resource after the pod has stopped.
func ReclaimableVolumes(p *corev1.Pod, s Signal) []string {
	var names []string
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		if (s.IsDiskPressure() && pod.OnDisk(v)) || (s.Condition() == corev1.NodeMemoryPressure && pod.InMemory(v)) {
			names = append(names, v.Name)
		}
	}
	return names
}

// ExceededLimit returns the emptyDir, pod or container storage limit that a pod exceeds, or nil.
func ExceededLimit(p Pod) *LimitViolation {
	var onDisk []string
	for i := range p.Pod.Spec.Volumes {
		v := &p.Pod.Spec.Volumes[i]
		if pod.OnDisk(v) {
			onDisk = append(onDisk, v.Name)
		}
		if hasSizeLimit(v) && p.Volumes[v.Name].Bytes > v.EmptyDir.SizeLimit.Value() {
			return &LimitViolation{
				Signal: EmptyDirLimit, Volumes: []string{v.Name},
				Message: fmt.Sprintf("Usage of EmptyDir volume %q exceeds the limit %q.", v.Name, v.EmptyDir.SizeLimit.String()),
			}
		}
	}
	limits := resourcehelper.PodLimits(p.Pod, resourcehelper.PodResourcesOptions{})
	if limit, has := limits[corev1.ResourceEphemeralStorage]; has && p.diskUsage(NodeFS, false).Bytes > limit.Value() {
		return &LimitViolation{
			Signal: PodLimit, Volumes: onDisk,
			Message: fmt.Sprintf("Pod ephemeral local storage usage exceeds the total limit of containers %s.", limit.String()),
		}
	}
	for i := range p.Containers {
		c := &p.Containers[i]
		spec, _ := pod.Find(&p.Pod.Spec, c.Name)
		if spec == nil {
			continue
		}
		limit, has := spec.Resources.Limits[corev1.ResourceEphemeralStorage]
		if has && c.RootFS.Bytes+c.Logs.Bytes > limit.Value() {
			return &LimitViolation{
				Signal:  ContainerLimit,
				Message: fmt.Sprintf("Container %s exceeded its local ephemeral storage limit %q.", c.Name, limit.String()),
			}
		}
	}
	return nil
}
