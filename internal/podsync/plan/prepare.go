package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// prepare creates the successor of a running container, and reports whether that container may be stopped. This takes
// the creation out of the downtime, and a successor that cannot be created causes none.
func (b swap) prepare() bool {
	c := b.c
	if !preparable(&b.Pod.Spec, c) {
		return true
	}
	if b.setUpVolumesOnce() {
		b.createNow(c, "the new container is being created")
	} else {
		b.wait(c.Name, "ContainerCreating", "the volumes of the new container are being set up")
	}
	return false
}

// preparable reports whether a container can safely be created while its predecessor runs.
func preparable(spec *corev1.PodSpec, c *corev1.Container) bool {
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

// wants reports whether a created container is the one that should replace a live one now.
func (b swap) wants(next pod.Container) bool {
	c, inst, kind := b.c, b.inst, pod.KindOf(&b.Pod.Spec, b.c.Name)
	if kind != pod.KindNormal && kind != pod.KindSidecar || !preparable(&b.Pod.Spec, c) {
		return false
	}
	hash := pod.DefinitionHash(b.Pod, c)
	return pod.SameHash(next.Hash, hash) && !pod.SameHash(inst.Hash, hash) && !madeOtherwise(&b.Pod.Spec, c, next) &&
		(toldToStop(b.rec.Container(c.Name), inst) || b.swapsBefore(c) == "")
}
