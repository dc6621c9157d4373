package pod

import (
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/storage/ephemeral"
)

// NeedsRefresh reports whether a pod has volumes that must be updated when the pod is adopted, or when it or a
// referenced object changes.
func NeedsRefresh(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
		_, _, isClaim := ClaimOf(p, &v)
		return v.ConfigMap != nil || v.Secret != nil || v.DownwardAPI != nil || v.Projected != nil ||
			InMemory(&v) && FromWorkload(p) || isClaim && FromCluster(p)
	})
}

// UsesVolume reports whether any container, including an ephemeral container, mounts a volume or has it as a device. As with the
// kubelet, a pod does not wait for a volume that it does not use. An emptyDir counts as used, because fileKeyRef needs no mount.
func UsesVolume(spec *corev1.PodSpec, v *corev1.Volume) bool {
	for c := range AllContainers(spec) {
		if slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name }) ||
			slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name }) {
			return true
		}
	}
	return IsEmptyDir(v)
}

// VolumeOptionsAnnotation holds the NFS mount options of a cluster PersistentVolumeClaim's volume.
const VolumeOptionsAnnotation = "nodelet.dev/volume-options"

// ClaimOf returns the claim behind a persistentVolumeClaim volume or a generic ephemeral volume.
func ClaimOf(p *corev1.Pod, v *corev1.Volume) (name string, readOnly, ok bool) {
	switch {
	case v.PersistentVolumeClaim != nil:
		return v.PersistentVolumeClaim.ClaimName, v.PersistentVolumeClaim.ReadOnly, true
	case v.Ephemeral != nil:
		return ephemeral.VolumeClaimName(p, v), false, true
	}
	return "", false, false
}

// PerPodClaimName returns the name under which the cluster source delivers a claim to one pod. Each pod has its own
// copy, because a claim can be deleted and created again with another volume.
func PerPodClaimName(p *corev1.Pod, claim string) string {
	return "claim:" + string(p.UID) + ":" + claim
}

// DurableVolumeKind names the kind of a writable volume whose data outlasts the pod, and returns "" for any other.
func DurableVolumeKind(v *corev1.Volume) string {
	switch {
	case v.HostPath != nil:
		return "hostPath"
	case v.PersistentVolumeClaim != nil && !v.PersistentVolumeClaim.ReadOnly:
		return "claim"
	case v.NFS != nil && !v.NFS.ReadOnly:
		return "NFS export"
	}
	return ""
}

// WritesDurableVolume reports whether a container can write to a volume that outlasts its pod.
func WritesDurableVolume(spec *corev1.PodSpec, c *corev1.Container) bool {
	return slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool { return DurableVolumeKind(&v) != "" && writesVolume(c, v.Name) })
}

// WrittenDurableVolumes returns the volumes that outlast a pod, and that some container of the pod can write to.
func WrittenDurableVolumes(spec *corev1.PodSpec) []corev1.Volume {
	containers := slices.Collect(Containers(spec))
	return slices.DeleteFunc(slices.Clone(spec.Volumes), func(v corev1.Volume) bool {
		return DurableVolumeKind(&v) == "" || !slices.ContainsFunc(containers, func(c *corev1.Container) bool { return writesVolume(c, v.Name) })
	})
}

// ShareDurableVolume reports whether two pods can write to the same claim or hostPath.
func ShareDurableVolume(a, b *corev1.Pod) bool {
	for _, x := range WrittenDurableVolumes(&a.Spec) {
		for _, y := range WrittenDurableVolumes(&b.Spec) {
			isSamePath := x.HostPath != nil && y.HostPath != nil && path.Clean(x.HostPath.Path) == path.Clean(y.HostPath.Path)
			claim, _, isClaim := ClaimOf(a, &x)
			otherClaim, _, _ := ClaimOf(b, &y)
			if isSamePath || isClaim && claim == otherClaim && a.Namespace == b.Namespace {
				return true
			}
		}
	}
	return false
}

func writesVolume(c *corev1.Container, volume string) bool {
	return slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == volume && !m.ReadOnly }) ||
		slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == volume })
}

// SubPathsDir has the bind mounts of subPaths, below the directory of a pod.
const SubPathsDir = "volume-subpaths"

// FindVolume returns the volume of a pod that has the given name.
func FindVolume(spec *corev1.PodSpec, name string) (*corev1.Volume, bool) {
	for i := range spec.Volumes {
		if spec.Volumes[i].Name == name {
			return &spec.Volumes[i], true
		}
	}
	return nil, false
}
