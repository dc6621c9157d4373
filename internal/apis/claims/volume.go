package claims

import (
	"cmp"
	"fmt"
	"math"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
)

// Volume is a PersistentVolume on this machine. Its JSON form is stored.
type Volume struct {
	Name string `json:"name"`
	// Path is on the host, except for TypeNFS, where it is SERVER:PATH, and TypeCSI, which has none.
	Path string `json:"path"`
	// Type is one of the constants below, or the type of a hostPath volume.
	Type string `json:"type,omitempty"`
	// Group is the value of GroupAnnotation.
	Group string `json:"group,omitempty"`
	// Options are the mount options of an NFS volume, separated by commas.
	Options string `json:"options,omitempty"`
}

// GroupAnnotation names a supplemental group for the pods that mount a PersistentVolume.
const GroupAnnotation = "pv.beta.kubernetes.io/gid"

// GroupID returns the volume's supplemental group, or nil if it has none.
func (v Volume) GroupID() (*int64, error) {
	if v.Group == "" {
		return nil, nil
	}
	id, err := strconv.ParseInt(v.Group, 10, 32)
	if err != nil || id < 0 {
		return nil, fmt.Errorf("annotation %s must be a group ID from 0 to %d, but is %.32q", GroupAnnotation, math.MaxInt32, v.Group)
	}
	return &id, nil
}

const (
	// TypeLocal is a local volume: its directory must exist, and fsGroup applies.
	TypeLocal = "Local"
	// TypeUnknown is a volume of a cluster that was stored without its type. Its path must exist.
	TypeUnknown = "Unknown"
	// TypeNFS is mounted once per pod.
	TypeNFS = "NFS"
	// TypeCSI is mounted by its driver.
	TypeCSI = "CSI"
)

// VolumeOf returns the location of a volume, and the zero value for an unsupported type.
func VolumeOf(v *corev1.PersistentVolume) Volume {
	group := v.Annotations[GroupAnnotation]
	switch s := v.Spec.PersistentVolumeSource; {
	case s.HostPath != nil:
		return Volume{Name: v.Name, Path: s.HostPath.Path, Type: string(ptr.Deref(s.HostPath.Type, "")), Group: group}
	case s.Local != nil:
		return Volume{Name: v.Name, Path: s.Local.Path, Type: TypeLocal, Group: group}
	case s.NFS != nil:
		options, _ := MountOptions(v)
		out := NFSVolume(v.Name, s.NFS, options)
		out.Group = group
		return out
	case s.CSI != nil:
		return Volume{Name: v.Name, Type: TypeCSI, Group: group}
	}
	return Volume{}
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
	Directory string `json:"directory"`
	Volume    Volume `json:"volume,omitzero"`
	// Declared means that a manifest has the claim.
	Declared bool `json:"declared"`
}

// Path returns the path or the NFS export that has the data.
func (l Location) Path() string { return cmp.Or(l.Volume.Path, l.Directory) }
