package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// precreate creates the successor of a running container, and reports whether that container may be stopped. This
// shortens the downtime, and avoids it if the successor cannot be created.
func (b inPlaceUpdate) precreate() bool {
	c := b.c
	if !canPrecreate(&b.Pod.Spec, c) {
		return true
	}
	if b.ensureVolumes() {
		b.createContainer(c, "the new container is being created")
	} else {
		b.setWaiting(c.Name, "ContainerCreating", "the volumes of the new container are being set up")
	}
	return false
}

// canPrecreate reports whether a container can safely be created while its predecessor runs.
func canPrecreate(spec *corev1.PodSpec, c *corev1.Container) bool {
	// A created container is always started, even if its predecessor exits by itself first (INV-7).
	if pod.RestartPolicy(spec, c) != corev1.RestartPolicyAlways || len(c.RestartPolicyRules) > 0 {
		return false
	}
	// Creation calls the PreStartContainer of a device plug-in, which may reset the device.
	for name := range c.Resources.Limits {
		if pod.ExtendedResource(name) {
			return false
		}
	}
	// Creation binds a subPath to its inode, which the predecessor may still replace.
	return !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.SubPath != "" || m.SubPathExpr != "" })
}

// isDesiredSuccessor reports whether a created container should replace the live one now.
func (b inPlaceUpdate) isDesiredSuccessor(next pod.Container) bool {
	c, inst, kind := b.c, b.inst, pod.KindOf(&b.Pod.Spec, b.c.Name)
	if kind != pod.KindNormal && kind != pod.KindSidecar || !canPrecreate(&b.Pod.Spec, c) {
		return false
	}
	return next.Matches(b.Pod, c) && !inst.Matches(b.Pod, c) && !hasStaleResources(&b.Pod.Spec, c, next) &&
		(isStopping(b.rec.Container(c.Name), inst) || b.updateBlocker(c) == "")
}
