package pod

import corev1 "k8s.io/api/core/v1"

// PostStartPending reports whether a running container has a postStart hook that has not succeeded yet.
func (c *ContainerRecord) PostStartPending(spec *corev1.Container, containerID string) bool {
	return HookOf(spec, PostStart) != nil && c.PostStart.ContainerID == containerID && c.PostStart.Stage != HookDone
}

// IsStarted reports whether a running container has passed its postStart hook and startup probe, if any (INV-8).
func (c *ContainerRecord) IsStarted(spec *corev1.Container, containerID string) bool {
	passed := c.Probed.ContainerID == containerID && c.Probed.Startup == Passed
	return !c.PostStartPending(spec, containerID) && (spec.StartupProbe == nil || passed)
}

// IsReady reports whether a running container is ready: it has started, and its
// readiness probe has passed if there is one.
func (c *ContainerRecord) IsReady(spec *corev1.Container, containerID string) bool {
	passed := c.Probed.ContainerID == containerID && c.Probed.Readiness == Passed
	return c.IsStarted(spec, containerID) && (spec.ReadinessProbe == nil || passed)
}

// WithEarlyPasses returns a copy for which IsStarted and IsReady also count the early passes of probes.
func (c *ContainerRecord) WithEarlyPasses() *ContainerRecord {
	out := *c
	out.Probed = c.Probed.WithEarlyPasses()
	return &out
}

// PassedEarly reports whether the readiness of a pod rests on an early pass of a probe.
func (r *Record) PassedEarly(p *corev1.Pod) bool {
	for name, c := range r.Containers {
		if c.Probed.PassedEarly() && !Standby(p)[name] {
			return true
		}
	}
	return false
}
