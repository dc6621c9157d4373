package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// waitingMessage explains a waiting container. It replaces the kubelet's back-off message, which omits the exit code and
// calls every container failed.
func waitingMessage(p *corev1.Pod, s *corev1.ContainerStatus) string {
	message, exit := s.State.Waiting.Message, s.LastTerminationState.Terminated
	if _, retry := cutRetryTime(message); strings.HasPrefix(retry, restartTimePrefix) && exit != nil {
		return ExitMessage(p, s.Name, exit) + retry
	}
	return containerMessage(p, s.Name, Cause(message))
}

// containerMessage names the container only if the pod has several.
func containerMessage(p *corev1.Pod, name, message string) string {
	if message == "" || len(p.Spec.InitContainers)+len(p.Spec.Containers) == 1 {
		return message
	}
	return name + ": " + message
}

// ExitMessage explains the last exit of a container, beginning with its cause.
func ExitMessage(p *corev1.Pod, container string, exit *corev1.ContainerStateTerminated) string {
	diagnosis := diagnosisOf(p, container)
	switch {
	case exit.Reason == pod.ReasonOOMKilled:
		return OutOfMemoryMessage(p, container)
	case diagnosis.StoppedFor != "":
		return fmt.Sprintf("%s, so %s was stopped", diagnosis.StoppedFor, container)
	case exit.Reason == pod.ReasonStartError:
		return fmt.Sprintf("%s cannot start: %s", container, Cause(exit.Message))
	}
	text := fmt.Sprintf("%s exited with code %d", container, exit.ExitCode)
	if !slices.Contains([]string{"", "Error", "Completed"}, exit.Reason) {
		text += " (" + exit.Reason + ")"
	}
	if message := cmp.Or(strings.TrimSpace(exit.Message), diagnosis.LastLine); message != "" {
		text += ": " + message
	}
	if exit.ExitCode == 0 && p.Spec.RestartPolicy == corev1.RestartPolicyAlways {
		text += "; keep the program in the foreground, or run it as a Job"
	}
	return text
}

// OutOfMemoryMessage explains that the kernel has killed a container.
func OutOfMemoryMessage(p *corev1.Pod, container string) string {
	if spec, _ := pod.Find(&p.Spec, container); spec != nil && !spec.Resources.Limits.Memory().IsZero() {
		return fmt.Sprintf("out of memory (OOMKilled): raise the memory limit of %s, which is %s", container, spec.Resources.Limits.Memory())
	}
	return fmt.Sprintf("out of memory (OOMKilled): %s has no limit, so the node or the pod ran out; see nodelet top", container)
}

// unreadyMessage names the probe or readiness gate that keeps a pod from being ready, or returns "".
func unreadyMessage(p *corev1.Pod) string {
	for _, s := range pod.Statuses(p) {
		if text := pendingProbe(p, &s); text != "" {
			if failure := diagnosisOf(p, s.Name).ProbeFailure; failure != "" {
				text += ": " + failure
			}
			return containerMessage(p, s.Name, text)
		}
	}
	return unmetGateMessage(p)
}

// pendingProbe names the probe that a running container has to pass in order to become ready, or returns "".
func pendingProbe(p *corev1.Pod, s *corev1.ContainerStatus) string {
	switch spec, _ := pod.Find(&p.Spec, s.Name); {
	case spec == nil || s.Ready || s.State.Running == nil:
	case spec.StartupProbe != nil && !ptr.Deref(s.Started, false):
		return "startup probe has not passed yet" + probeSummary(spec.StartupProbe)
	case spec.ReadinessProbe != nil:
		return "readiness probe is not passing" + probeSummary(spec.ReadinessProbe)
	}
	return ""
}

// FailingProbe names the probe that has stopped a container of a pod or keeps it from being ready, or returns "". Unlike [Row.Why], it
// quotes no output of the container.
func FailingProbe(p *corev1.Pod) string {
	for _, s := range pod.Statuses(p) {
		text := pendingProbe(p, &s)
		if spec, _ := pod.Find(&p.Spec, s.Name); spec != nil && !s.Ready {
			kind, _, _ := strings.Cut(diagnosisOf(p, s.Name).StoppedFor, " ")
			if probe := map[string]*corev1.Probe{"startup": spec.StartupProbe, "liveness": spec.LivenessProbe}[kind]; probe != nil {
				text = kind + " probe has failed" + probeSummary(probe)
			}
		}
		if text != "" {
			return containerMessage(p, s.Name, text)
		}
	}
	return ""
}

// probeErrorMessage names a probe that cannot run. As with the kubelet, that changes nothing, so the pod may look healthy.
func probeErrorMessage(p *corev1.Pod) string {
	for _, s := range pod.Statuses(p) {
		if text := diagnosisOf(p, s.Name).ProbeError; text != "" && s.State.Running != nil {
			return containerMessage(p, s.Name, text)
		}
	}
	return ""
}

// restartMessage explains why a container that is running again has lately restarted.
func restartMessage(p *corev1.Pod) string {
	for _, s := range pod.Statuses(p) {
		if exit := s.LastTerminationState.Terminated; exit != nil && s.State.Running != nil && diagnosisOf(p, s.Name).FailedLately {
			return "last restart: " + ExitMessage(p, s.Name, exit)
		}
	}
	return ""
}

// runningInitMessage quotes an init container that has not finished, if it has logged something.
func runningInitMessage(p *corev1.Pod, name string) string {
	text := "init container " + name + " has not finished"
	if line := diagnosisOf(p, name).LastLine; line != "" {
		text += ": " + line
	}
	return text
}

func unmetGateMessage(p *corev1.Pod) string {
	for _, gate := range p.Spec.ReadinessGates {
		met := func(c corev1.PodCondition) bool {
			return c.Type == gate.ConditionType && c.Status == corev1.ConditionTrue
		}
		if p.Status.Phase == corev1.PodRunning && !slices.ContainsFunc(p.Status.Conditions, met) {
			return fmt.Sprintf("readiness gate %s is not True", gate.ConditionType)
		}
	}
	return ""
}

// probeSummary omits commands and queries, which may be long or secret.
func probeSummary(p *corev1.Probe) string {
	switch {
	case p.HTTPGet != nil:
		path, _, _ := strings.Cut(p.HTTPGet.Path, "?")
		return fmt.Sprintf(" (GET %s on port %s)", path, p.HTTPGet.Port.String())
	case p.TCPSocket != nil:
		return fmt.Sprintf(" (TCP port %s)", p.TCPSocket.Port.String())
	case p.GRPC != nil:
		return fmt.Sprintf(" (gRPC port %d)", p.GRPC.Port)
	}
	return " (exec)"
}
