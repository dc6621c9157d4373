package pod

import (
	"iter"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// Kind is the role of a container in the lifecycle of its pod.
type Kind uint8

// The kinds of containers, in the order in which a pod starts them (ephemeral
// ones at any time).
const (
	KindUnknown   Kind = iota // not in the spec
	KindInit                  // runs to completion before the next one starts
	KindSidecar               // an init container with restartPolicy Always
	KindNormal                // spec.containers
	KindEphemeral             // spec.ephemeralContainers
)

// String returns the name used in annotations and messages.
func (k Kind) String() string {
	switch k {
	case KindInit:
		return "init"
	case KindSidecar:
		return "sidecar"
	case KindNormal:
		return "normal"
	case KindEphemeral:
		return "ephemeral"
	case KindUnknown:
		return "unknown"
	}
	return "unknown"
}

// ParseKind is the inverse of Kind.String; other text is KindUnknown.
func ParseKind(s string) Kind {
	for _, k := range []Kind{KindInit, KindSidecar, KindNormal, KindEphemeral} {
		if k.String() == s {
			return k
		}
	}
	return KindUnknown
}

// IsSidecar reports whether an init container is restartable.
func IsSidecar(c *corev1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
}

// KindOf returns the kind of the container called name in the spec.
func KindOf(spec *corev1.PodSpec, name string) Kind {
	_, k := Find(spec, name)
	return k
}

// Find returns the container called name and its kind, or nil and KindUnknown.
// An ephemeral container is returned as the container that it embeds.
func Find(spec *corev1.PodSpec, name string) (*corev1.Container, Kind) {
	for i := range spec.InitContainers {
		if c := &spec.InitContainers[i]; c.Name == name {
			if IsSidecar(c) {
				return c, KindSidecar
			}
			return c, KindInit
		}
	}
	for i := range spec.Containers {
		if c := &spec.Containers[i]; c.Name == name {
			return c, KindNormal
		}
	}
	for i := range spec.EphemeralContainers {
		if c := (*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon); c.Name == name {
			return c, KindEphemeral
		}
	}
	return nil, KindUnknown
}

// RestartPolicy returns the effective restart policy of a container: its own if set, otherwise the pod's.
func RestartPolicy(spec *corev1.PodSpec, c *corev1.Container) corev1.RestartPolicy {
	if c.RestartPolicy != nil {
		return corev1.RestartPolicy(*c.RestartPolicy)
	}
	return spec.RestartPolicy
}

// MatchRule returns the action of the first restart rule that matches the exit code. Rules apply only if the container
// has its own restart policy.
func MatchRule(c *corev1.Container, exitCode int32) (corev1.ContainerRestartRuleAction, bool) {
	if c.RestartPolicy == nil {
		return "", false
	}
	for _, rule := range c.RestartPolicyRules {
		if rule.ExitCodes == nil {
			continue
		}
		in := slices.Contains(rule.ExitCodes.Values, exitCode)
		switch rule.ExitCodes.Operator {
		case corev1.ContainerRestartRuleOnExitCodesOpIn:
			if in {
				return rule.Action, true
			}
		case corev1.ContainerRestartRuleOnExitCodesOpNotIn:
			if !in {
				return rule.Action, true
			}
		}
	}
	return "", false
}

// ShouldRestart reports whether a container that exited with exitCode should be restarted. Restart rules take
// precedence over the restart policy.
func ShouldRestart(spec *corev1.PodSpec, c *corev1.Container, exitCode int32) bool {
	if action, ok := MatchRule(c, exitCode); ok {
		return action == corev1.ContainerRestartRuleActionRestart ||
			action == corev1.ContainerRestartRuleActionRestartAllContainers
	}
	switch RestartPolicy(spec, c) {
	case corev1.RestartPolicyAlways:
		return true
	case corev1.RestartPolicyOnFailure:
		return exitCode != 0
	case corev1.RestartPolicyNever:
		return false
	}
	return true
}

// GracePeriod returns the termination grace period of a pod in seconds.
func GracePeriod(p *corev1.Pod) int64 {
	return ptr.Deref(p.Spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds)
}

// Statuses returns the statuses of all containers of a pod.
func Statuses(p *corev1.Pod) []corev1.ContainerStatus {
	return slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses, p.Status.EphemeralContainerStatuses)
}

// StatusOf returns the status of a container, which is empty when there is none. The pod's status may be nil.
func StatusOf(s *corev1.PodStatus, name string) corev1.ContainerStatus {
	if s == nil {
		return corev1.ContainerStatus{}
	}
	for _, list := range [][]corev1.ContainerStatus{s.InitContainerStatuses, s.ContainerStatuses, s.EphemeralContainerStatuses} {
		for _, c := range list {
			if c.Name == name {
				return c
			}
		}
	}
	return corev1.ContainerStatus{}
}

// HasRunningContainer reports whether any container of a pod runs, including an init container.
func HasRunningContainer(p *corev1.Pod) bool {
	return slices.ContainsFunc(Statuses(p), func(s corev1.ContainerStatus) bool { return s.State.Running != nil })
}

// Containers iterates over the init containers and then the normal containers of a pod.
func Containers(spec *corev1.PodSpec) iter.Seq[*corev1.Container] {
	return func(yield func(*corev1.Container) bool) {
		for _, list := range [...][]corev1.Container{spec.InitContainers, spec.Containers} {
			for i := range list {
				if !yield(&list[i]) {
					return
				}
			}
		}
	}
}

// AllContainers iterates over the init, normal and ephemeral containers of a pod, in that order. Kubernetes has the same
// iterator, but importing its package would double the modules that package pleg needs.
func AllContainers(spec *corev1.PodSpec) iter.Seq[*corev1.Container] {
	return func(yield func(*corev1.Container) bool) {
		for c := range Containers(spec) {
			if !yield(c) {
				return
			}
		}
		for i := range spec.EphemeralContainers {
			if !yield((*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon)) {
				return
			}
		}
	}
}

// Images returns the distinct images of a pod's regular containers, in their order.
func Images(spec *corev1.PodSpec) (images []string) {
	for i := range spec.Containers {
		if image := spec.Containers[i].Image; !slices.Contains(images, image) {
			images = append(images, image)
		}
	}
	return images
}

// RunsToCompletion reports whether a pod ends once its containers have succeeded. The spec need not have its defaults.
func RunsToCompletion(spec *corev1.PodSpec) bool {
	return spec.RestartPolicy == corev1.RestartPolicyNever || spec.RestartPolicy == corev1.RestartPolicyOnFailure
}
