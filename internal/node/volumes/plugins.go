package volumes

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// plugin implements one volume type.
type plugin interface {
	// setUp prepares the volume before the pod starts. It is idempotent.
	setUp(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error
	// source returns what to mount. It runs before each container is created.
	source(ctx context.Context, p *corev1.Pod, v *corev1.Volume) (source, error)
}

// source is the host path or the image that backs a volume.
type source struct {
	path, image string
	name        string // of the PersistentVolume, if there is one
	readOnly    bool
	skipRelabel bool // see pod.Mount
	generated   bool // nodelet writes the files, so a missing subPath is awaited instead of created
	optional    bool // a missing subPath is mounted empty
	block       bool // path is a device
	remote      bool // access to path may hang
}

type volumeType struct {
	plugin  plugin
	matches func(*corev1.Volume) bool
	// mountDirs are the directories below <pod>/volumes in which the plugin mounts. TearDown unmounts only there.
	mountDirs []string
}

// volumeTypes lists the supported types. A new type is a file with its plugin, and a line here.
func volumeTypes(h *host) []volumeType {
	return []volumeType{
		{imagePlugin{}, func(v *corev1.Volume) bool { return v.Image != nil }, nil},
		{hostPathPlugin{h}, func(v *corev1.Volume) bool { return v.HostPath != nil }, nil},
		{emptyDirPlugin{h}, pod.IsEmptyDir, []string{emptyDirs}},
		{contentPlugin{h}, hasContent, contentDirs()},
		{csiPlugin{h}, func(v *corev1.Volume) bool { return v.CSI != nil }, nil},
		{nfsPlugin{h}, func(v *corev1.Volume) bool { return v.NFS != nil }, []string{nfsDir}},
		{claimPlugin{h}, func(v *corev1.Volume) bool { return v.PersistentVolumeClaim != nil || v.Ephemeral != nil }, []string{localDir}},
	}
}

func (m *Manager) pluginFor(v *corev1.Volume) (plugin, error) {
	for _, t := range m.types {
		if t.matches(v) {
			return t.plugin, nil
		}
	}
	return nil, pod.VolumeError(pod.ClassInvalid, v.Name, errors.New("its kind is not supported"))
}
