package claims

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// Volume is a PersistentVolume on this machine. Its JSON form is stored.
type Volume struct {
	Name string `json:"name"`
	Path string `json:"path"`
	// Type is TypeLocal, TypeUnknown, or the type of a hostPath volume.
	Type string `json:"type,omitempty"`
}

const (
	// TypeLocal is a local volume: its directory must exist, and fsGroup applies.
	TypeLocal = "Local"
	// TypeUnknown is a volume of a cluster that was stored without its type. Its path must exist.
	TypeUnknown = "Unknown"
)

// VolumeOf returns the location of a hostPath or local volume, and the zero value for any other.
func VolumeOf(v *corev1.PersistentVolume) Volume {
	switch s := v.Spec.PersistentVolumeSource; {
	case s.HostPath != nil:
		return Volume{Name: v.Name, Path: s.HostPath.Path, Type: string(ptr.Deref(s.HostPath.Type, ""))}
	case s.Local != nil:
		return Volume{Name: v.Name, Path: s.Local.Path, Type: TypeLocal}
	}
	return Volume{}
}
