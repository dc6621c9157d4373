package storage

import (
	"context"
	"path"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/host"
)

// A container keeps the file system on which a volume's path was at the container's start. If a disk is mounted at that path later,
// or mounted again after a failure, the container's writes do not reach that disk.

// diskMount is a mount of a running container, with the device that the container writes to. HostPath is the path in the volume.
type diskMount struct {
	problems.Mount
	device uint64
}

// diskMounts returns the durable mounts that are paths of the host. A mount with propagation follows the host's mounts by itself.
func (c *Checker) diskMounts(p *corev1.Pod, spec *corev1.Container, devices map[string]uint64) (list []diskMount) {
	for _, m := range spec.VolumeMounts {
		at := path.Join("/", m.MountPath)
		device, isMounted := devices[at]
		isPrivate := ptr.Deref(m.MountPropagation, corev1.MountPropagationNone) == corev1.MountPropagationNone
		if !isMounted || !isPrivate || !isDurable(p, m) {
			continue
		}
		if dir := c.VolumePath(p, m.Name); dir != "" && m.SubPathExpr == "" {
			mount := problems.Mount{Container: spec.Name, Volume: m.Name, Path: at, HostPath: path.Join(dir, m.SubPath)}
			list = append(list, diskMount{mount, device})
		}
	}
	return list
}

// findFormerDisks returns the mounts whose paths now lead to another disk. A path that hangs is not reported.
func (c *Checker) findFormerDisks(ctx context.Context) map[diskMount]bool {
	calls := map[diskMount]*host.Call[bool]{}
	for _, one := range c.inspected() {
		for _, m := range one.disks {
			calls[m], _ = c.deviceProbes.Start(m, func() bool { return c.IsOnOtherDevice(m.HostPath, m.device) })
		}
	}
	found := map[diskMount]bool{}
	for m, call := range calls {
		found[m], _ = call.Wait(ctx, call.Started.Add(diskTimeout))
	}
	return found
}
