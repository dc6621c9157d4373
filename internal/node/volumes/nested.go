package volumes

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// A volume with content is read-only, so the runtime cannot create a mount point in it. Nor may the mount point be one of the volume's
// files: an update deletes those, and the kernel then detaches the mount. So a container that mounts something inside such a volume
// gets a copy of the volume with lasting mount points. In the shared volume, they would hide files from the other containers.

// mountPoint is a file or a directory on which another volume is mounted. Its path is relative to the outer volume.
type mountPoint struct {
	path  string
	isDir bool
}

// makeMountPoints replaces each volume with content that has other mounts inside by a copy with their mount points. mounts has an
// element for each of the container's volumeMounts.
func (m *Manager) makeMountPoints(ctx context.Context, p *corev1.Pod, c *corev1.Container, mounts []pod.Mount) error {
	for i, vm := range c.VolumeMounts {
		v, _ := pod.FindVolume(&p.Spec, vm.Name)
		if !hasContent(v) || vm.SubPath != "" || vm.SubPathExpr != "" {
			continue
		}
		points := mountPointsIn(p, mounts[i], mounts)
		if len(points) == 0 {
			continue
		}
		// The name depends on the mount points, so they never change under a running container.
		hash := sha256.Sum256(fmt.Append(nil, c.Name, points))
		name := fmt.Sprintf("%s%s%x", filepath.Base(mounts[i].HostPath), nestedSeparator, hash[:8])
		plugin, own := contentPlugin{m.host}, &corev1.Volume{Name: name, VolumeSource: v.VolumeSource}
		if keptOld, err := plugin.write(ctx, p, own, points...); err != nil && !keptOld {
			return err
		}
		mounts[i].HostPath = plugin.contentDir(p.UID, own)
	}
	return nil
}

// mountPointsIn returns the mount points that a container's mounts need inside outer.
func mountPointsIn(p *corev1.Pod, outer pod.Mount, mounts []pod.Mount) (points []mountPoint) {
	if !pod.FromCluster(p) { // MountServiceAccount may add this mount later; a cluster's pod has it in its spec
		mounts = append(slices.Clip(mounts), pod.Mount{ContainerPath: serviceAccountPath})
	}
	for _, inner := range mounts {
		if path, inside := strings.CutPrefix(inner.ContainerPath, outer.ContainerPath+"/"); inside && !strings.HasPrefix(path, reservedPrefix) {
			points = append(points, mountPoint{path: path, isDir: mountsDirectory(inner)})
		}
	}
	return points
}

// mountsDirectory does not contact a file server. An image is a directory, and the runtime creates a missing host path as a directory.
func mountsDirectory(m pod.Mount) bool {
	var stx unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, m.HostPath, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &stx)
	return err != nil || stx.Mode&unix.S_IFMT == unix.S_IFDIR
}
