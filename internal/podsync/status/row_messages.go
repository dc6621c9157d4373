package status

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// waitingMessage explains a waiting container. It replaces the kubelet's back-off message, which omits the exit code and
// calls every container failed.
func waitingMessage(s *corev1.ContainerStatus) string {
	message, exit := s.State.Waiting.Message, s.LastTerminationState.Terminated
	if at := strings.Index(message, restartTimePrefix); at >= 0 && exit != nil {
		return exitMessage(s.Name, exit) + message[at:]
	}
	return containerMessage(s.Name, message)
}

func exitMessage(container string, exit *corev1.ContainerStateTerminated) string {
	text := fmt.Sprintf("%s exited with code %d", container, exit.ExitCode)
	if !slices.Contains([]string{"", "Error", "Completed"}, exit.Reason) {
		text += " (" + exit.Reason + ")"
	}
	if message := strings.TrimSpace(exit.Message); message != "" {
		text += ": " + message
	}
	return text
}

// unreadyMessage names the probe or readiness gate that keeps a pod from being ready, or returns "".
func unreadyMessage(p *corev1.Pod) string {
	if p.DeletionTimestamp != nil || Terminal(p.Status.Phase) {
		return ""
	}
	for _, s := range pod.Statuses(p) {
		switch spec, _ := pod.Find(&p.Spec, s.Name); {
		case spec == nil || s.Ready || s.State.Running == nil:
		case spec.StartupProbe != nil && !ptr.Deref(s.Started, false):
			return s.Name + ": startup probe has not passed yet" + probeSummary(spec.StartupProbe)
		case spec.ReadinessProbe != nil:
			return s.Name + ": readiness probe is not passing" + probeSummary(spec.ReadinessProbe)
		}
	}
	return unmetGateMessage(p)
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
