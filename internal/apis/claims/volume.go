package claims

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/pv"
)

// VolumeOf returns the location of a volume, and the zero value for an unsupported type.
func VolumeOf(v *corev1.PersistentVolume) pv.Volume {
	group := v.Annotations[pv.GroupAnnotation]
	switch s := v.Spec.PersistentVolumeSource; {
	case s.HostPath != nil:
		return pv.Volume{Name: v.Name, Path: s.HostPath.Path, Type: string(ptr.Deref(s.HostPath.Type, "")), Group: group}
	case s.Local != nil:
		return pv.Volume{Name: v.Name, Path: s.Local.Path, Type: pv.TypeLocal, Group: group}
	case s.NFS != nil:
		options, _ := MountOptions(v)
		out := pv.NFSVolume(v.Name, s.NFS, options)
		out.Group = group
		return out
	case s.CSI != nil:
		return pv.Volume{Name: v.Name, Type: pv.TypeCSI, Group: group}
	}
	return pv.Volume{}
}

// MountOptions returns the mount options of a volume, and the field that has them. The annotation takes precedence, as with the kubelet.
func MountOptions(v *corev1.PersistentVolume) ([]string, *field.Path) {
	if legacy := v.Annotations[corev1.MountOptionAnnotation]; legacy != "" {
		return []string{legacy}, field.NewPath("metadata", "annotations").Key(corev1.MountOptionAnnotation)
	}
	return v.Spec.MountOptions, field.NewPath("spec", "mountOptions")
}

// Location says where the data of a claim is.
type Location struct {
	// Directory is the claim's place among nodelet's own directories. It has the data unless Volume has a path.
	Directory string    `json:"directory"`
	Volume    pv.Volume `json:"volume,omitzero"`
	// Declared means that a manifest has the claim.
	Declared bool `json:"declared"`
}

// Path returns the path or the NFS export that has the data.
func (l Location) Path() string { return cmp.Or(l.Volume.Path, l.Directory) }
