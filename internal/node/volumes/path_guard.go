package volumes

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// guardPath runs before each use of a volume, and before anything can create the volume's path. It returns an error if the path does
// not answer, or if its disk or device is absent. Otherwise it records that disk or device.
func (m *Manager) guardPath(p *corev1.Pod, v *corev1.Volume) error {
	if path := m.hostPathOf(p, v); path != "" {
		return m.guard(p, v, path)
	}
	return nil
}

// guardSubPath is guardPath for a subPath that leads to a disk of its own, such as usb/photos in the volume /mnt. Any other subPath
// shares the record of its volume, because a part of data that was moved may well be empty.
func (m *Manager) guardSubPath(p *corev1.Pod, v *corev1.Volume, subPath string) error {
	dir, records := m.hostPathOf(p, v), m.recordsFor(p, v)
	if subPath == "" || dir == "" || records.dir == "" {
		return nil
	}
	path := filepath.Join(dir, subPath)
	if err := m.jobs.awaitAnswer(path); err != nil {
		return missingError(v.Name, err)
	}
	if !exists(records.file(path)) && records.observe(path) == records.observe(dir) {
		return nil
	}
	return m.guard(p, v, path)
}

func (m *Manager) guard(p *corev1.Pod, v *corev1.Volume, path string) error {
	records := m.recordsFor(p, v)
	err := m.jobs.awaitAnswer(path)
	if err == nil {
		err = records.check(path)
	}
	if err != nil {
		return missingError(v.Name, err)
	}
	if former := records.update(path); former != "" {
		m.events.Pod(p, "", corev1.EventTypeWarning, "VolumePathChanged", fmt.Sprintf(
			"Volume %q uses %q, which is no longer on the disk at %q; if you have not moved the data, mount that disk and restart the pod",
			v.Name, path, former))
	}
	return nil
}

// missingError is for a volume that waits for something outside the pod. The class of the error keeps a revision from being blamed.
func missingError(volume string, err error) error {
	return volumeError(pod.ClassMissing, volume, err)
}

// RecordPaths records the disks of pods that an earlier agent has started, because that agent's version may have kept no records.
func (m *Manager) RecordPaths(ctx context.Context, pods []*corev1.Pod) {
	for _, p := range pods {
		for c := range pod.Containers(&p.Spec) {
			for _, mount := range c.VolumeMounts {
				if !m.standalone || ctx.Err() != nil {
					return
				}
				if v, found := findVolume(&p.Spec, mount.Name); found && m.guardPath(p, v) == nil {
					_ = m.guardSubPath(p, v, mount.SubPath) // the next start of the container reports the error
				}
			}
		}
	}
}

// HostPath returns the path of a pod's hostPath volume or claim, or "" if the volume has no path on the host. It reads only memory.
func (m *Manager) HostPath(p *corev1.Pod, volume string) string {
	if v, found := findVolume(&p.Spec, volume); found {
		return m.hostPathOf(p, v)
	}
	return ""
}

func (m *Manager) hostPathOf(p *corev1.Pod, v *corev1.Volume) string {
	name, _, isClaim := pod.ClaimOf(p, v)
	switch {
	case v.HostPath != nil:
		return v.HostPath.Path
	case !isClaim:
		return ""
	case pod.FromCluster(p):
		if volume, err := m.checkSource(p, v); err == nil && isHostPath(volume) {
			return volume.Path
		}
	default: // the claim need not be declared, because a pod keeps using a claim that has left the manifests
		if claim, _ := m.Claims.lookUp(pod.RefKey(p, name).NamespacedName); claim.Volume.Path == "" || isHostPath(claim.Volume) {
			return claim.Path
		}
	}
	return ""
}

// recordsFor returns the records that apply to a volume. None apply if the pod may mount the volume's file system itself, as rclone
// does, because the pod would wait for its own start. A hostPath whose type requires a device needs no record.
func (m *Manager) recordsFor(p *corev1.Pod, v *corev1.Volume) pathRecords {
	if pod.FromCluster(p) || v.HostPath != nil && requiresDevice(v.HostPath) {
		return pathRecords{}
	}
	path := m.hostPathOf(p, v)
	mayMountPath := func(mount corev1.VolumeMount) bool {
		isShared := ptr.Deref(mount.MountPropagation, "") == corev1.MountPropagationBidirectional
		return isShared && isWithin(filepath.Clean(path), filepath.Clean(m.HostPath(p, mount.Name)))
	}
	for c := range pod.Containers(&p.Spec) {
		if slices.ContainsFunc(c.VolumeMounts, mayMountPath) {
			return pathRecords{}
		}
	}
	return m.records
}
