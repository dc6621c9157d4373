package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// localDir is the kubelet's directory for local PersistentVolumes, below the volumes of a pod.
const localDir = "kubernetes.io~local-volume"

// localPath returns the mount point of a cluster's local volume, where backup tools read it, or "" for other volumes.
func (cp claimPlugin) localPath(p *corev1.Pod, volume claims.Volume) string {
	if !pod.FromCluster(p) || volume.Type != claims.TypeLocal || volume.Name == "" {
		return ""
	}
	return filepath.Join(cp.PodDir(p.UID), volumesDir, localDir, volume.Name)
}

// mountLocal binds the directory of a local volume to target, and returns the path that containers mount. That is the
// directory itself if they need its submounts, which the bind mount lacks.
func (cp claimPlugin) mountLocal(ctx context.Context, p *corev1.Pod, v *corev1.Volume, dir, target string) (string, error) {
	// The job also keeps two containers of the pod from mounting at once.
	if err := cp.jobs.run(ctx, target, func() error { return bindPrivate(dir, target) }); err != nil {
		return "", failed(v.Name, "cannot mount path %q of its PersistentVolume: %w", dir, err)
	}
	points, err := mountsBelow(dir)
	if err != nil {
		return "", failed(v.Name, "%w", err)
	}
	if i := slices.IndexFunc(points, func(point string) bool { return point != filepath.Clean(dir) }); i >= 0 {
		cp.events.Pod(p, "", corev1.EventTypeWarning, "NestedMount", fmt.Sprintf(
			"File system backups of volume %q omit the mount at %q; give that mount its own PersistentVolume", v.Name, points[i]))
		return dir, nil
	}
	if usesPropagation(p, v) {
		return dir, nil
	}
	return target, nil
}

// bindPrivate makes target a bind mount of what is at dir now. A shared mount would receive a copy of a disk that is later
// mounted on dir, and unmounting the copy would unmount the disk.
func bindPrivate(dir, target string) (err error) {
	file, err := os.OpenFile(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	desired, err := file.Stat()
	if err != nil {
		return err
	}
	if current, err := os.Lstat(target); err != nil || !os.SameFile(current, desired) {
		if err := bind(file, target); err != nil {
			return err
		}
	}
	return unix.Mount("", target, "", unix.MS_PRIVATE, "")
}

func usesPropagation(p *corev1.Pod, v *corev1.Volume) bool {
	for c := range pod.Containers(&p.Spec) {
		for _, m := range c.VolumeMounts {
			if m.Name == v.Name && ptr.Deref(m.MountPropagation, corev1.MountPropagationNone) != corev1.MountPropagationNone {
				return true
			}
		}
	}
	return false
}

// adoptLocal adds the mount of a local volume to a pod that an earlier release started. An existing mount stays, because
// it shows the files that the running containers use.
func (cp claimPlugin) adoptLocal(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	name, _, isClaim := pod.ClaimOf(p, v)
	if !isClaim || isUnused(p, v) || !exists(cp.PodDir(p.UID)) {
		return nil
	}
	volume, _ := cp.locate(p, name, false)
	target := cp.localPath(p, volume)
	if target == "" {
		return nil
	}
	if points, _ := mountsBelow(filepath.Dir(target)); slices.Contains(points, target) { // the directory may be missing
		return nil
	}
	if err := checkVolume(v.Name, volume); err != nil {
		return err
	}
	_, err := cp.mountLocal(ctx, p, v, volume.Path, target)
	return err
}
