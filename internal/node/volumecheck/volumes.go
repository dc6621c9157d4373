package volumecheck

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/node/hostpaths"
)

// Volumes locates the volumes of pods without I/O. volumes.Manager implements it, and documents the methods.
type Volumes interface {
	CheckSource(p *corev1.Pod, v *corev1.Volume) (pv.Volume, error)
	RecordsFor(p *corev1.Pod, v *corev1.Volume) hostpaths.Records
	HostPath(p *corev1.Pod, volume string) string
	EmptyDir(uid types.UID, volume string) string
}
