package status

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/pod"
)

// AllContainersRestarting is the condition of a restart of all containers.
const AllContainersRestarting corev1.PodConditionType = "AllContainersRestarting"

// SidecarTerminated is OpenKruise's condition for a job whose sidecars were terminated with their exit codes ignored.
const SidecarTerminated corev1.PodConditionType = "SidecarTerminated"

// Reasons of conditions.
const (
	reasonPodCompleted = "PodCompleted"
	reasonPodFailed    = "PodFailed"
)

func apiTime(t time.Time) metav1.Time { return metav1.NewTime(t).Rfc3339Copy() }

// conditions returns the pod's conditions in a stable order. External conditions come first, unchanged.
func (g *generator) conditions(out corev1.PodStatus) []corev1.PodCondition {
	containers := g.containersReadyCondition(out)
	nodeOwned := append(g.resizeConditions(), g.disruptionCondition(out)...)
	nodeOwned = append(nodeOwned,
		g.readyToStartCondition(),
		g.initializedCondition(out),
		g.readyCondition(containers),
		containers,
		corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionTrue},
	)
	if r := g.Record.RestartAll; r != nil {
		nodeOwned = append(nodeOwned, corev1.PodCondition{
			Type: AllContainersRestarting, Status: corev1.ConditionTrue, Reason: "RestartAllContainersStarted",
			Message: fmt.Sprintf("the exit of container %s restarts all containers", r.Trigger),
		})
	}
	nodeOwned = append(nodeOwned, g.inPlaceGateCondition()...)
	nodeOwned = append(nodeOwned, g.sidecarTerminatedCondition(out)...)
	nodeOwned = append(nodeOwned, g.inPlaceUpdatePendingCondition()...)
	nodeOwned = append(nodeOwned, g.restartCondition()...)
	list := g.externalConditions()
	for _, c := range nodeOwned {
		c.ObservedGeneration = out.ObservedGeneration
		if p := g.Record.PendingResize; p != nil && c.Type == corev1.PodResizePending {
			c.ObservedGeneration = p.Generation
		}
		c.LastTransitionTime = g.transitionTime(c)
		list = append(list, c)
	}
	return list
}

// externalConditions returns the conditions that the node does not own. For a cluster pod they come from the API
// server.
func (g *generator) externalConditions() (list []corev1.PodCondition) {
	from := g.Pod.Status.Conditions
	if !pod.FromCluster(g.Pod) && g.Record.Status != nil {
		from = g.Record.Status.Conditions
	}
	for _, c := range from {
		if !OwnedByNode(c.Type) && (c.Type != pod.InPlaceGate || !pod.HasInPlaceGate(g.Pod)) {
			list = append(list, c)
		}
	}
	return list
}

// OwnedByNode reports whether the node owns a pod condition type.
func OwnedByNode(t corev1.PodConditionType) bool {
	switch t {
	case corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady,
		corev1.PodScheduled, AllContainersRestarting, SidecarTerminated, InPlaceUpdatePending, ContainersRestarted,
		corev1.PodResizePending, corev1.PodResizeInProgress, corev1.DisruptionTarget:
		return true
	default:
		return false
	}
}

// transitionTime keeps the last transition time of a condition whose status has not changed.
func (g *generator) transitionTime(c corev1.PodCondition) metav1.Time {
	if g.Record.Status != nil {
		for _, old := range g.Record.Status.Conditions {
			if old.Type == c.Type && old.Status == c.Status && !old.LastTransitionTime.IsZero() {
				return old.LastTransitionTime
			}
		}
	}
	return apiTime(g.Now.Wall)
}

// disruptionCondition returns DisruptionTarget if the node suspended or terminated the pod. A termination is reported
// only with the terminal phase.
func (g *generator) disruptionCondition(out corev1.PodStatus) []corev1.PodCondition {
	var message string
	switch stop, suspension := g.Record.Stop, g.Record.Suspension; {
	case stop != nil && stop.Disrupts && Terminal(out.Phase):
		message = stop.Message
	case suspension != nil && suspension.Disrupts && !Terminal(out.Phase) && !pod.FromCluster(g.Pod): // controllers would replace it
		message = suspension.Message
	default:
		return nil
	}
	return []corev1.PodCondition{{
		Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue,
		Reason: corev1.PodReasonTerminationByKubelet, Message: message,
	}}
}

// sidecarTerminatedCondition returns SidecarTerminated, if it applies, once the phase is terminal.
func (g *generator) sidecarTerminatedCondition(out corev1.PodStatus) []corev1.PodCondition {
	if g.Record.Stop == nil || !g.Record.Stop.JobDone || !Terminal(out.Phase) {
		return nil
	}
	var names []string
	sidecars := pod.JobSidecars(&g.Pod.Spec)
	for i := range g.Pod.Spec.Containers {
		if c := &g.Pod.Spec.Containers[i]; sidecars[c.Name] && pod.IgnoresExitCode(c) {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []corev1.PodCondition{{
		Type: SidecarTerminated, Status: corev1.ConditionTrue, Reason: "JobDone",
		Message: "sidecars terminated with the job, and their exit codes ignored: " + strings.Join(names, ", "),
	}}
}

// readyToStartCondition is true if the sandbox is ready and has a network.
func (g *generator) readyToStartCondition() corev1.PodCondition {
	c := corev1.PodCondition{Type: corev1.PodReadyToStartContainers, Status: corev1.ConditionFalse}
	if g.sandbox.Ready && (g.Pod.Spec.HostNetwork || len(g.sandbox.IPs) > 0) {
		c.Status = corev1.ConditionTrue
	}
	return c
}

// initializedCondition is true if all regular init containers have completed and all sidecars have started.
func (g *generator) initializedCondition(out corev1.PodStatus) corev1.PodCondition {
	c := corev1.PodCondition{Type: corev1.PodInitialized, Status: corev1.ConditionTrue}
	if out.Phase == corev1.PodSucceeded {
		c.Reason = reasonPodCompleted
		return c
	}
	for i := range out.ContainerStatuses {
		s := &out.ContainerStatuses[i]
		if s.State.Running != nil || LastTermination(s) != nil {
			return c // a normal container has run, which implies initialization
		}
	}
	var incomplete []string
	for i := range g.Pod.Spec.InitContainers {
		s := &out.InitContainerStatuses[i]
		done := s.Ready
		if pod.IsSidecar(&g.Pod.Spec.InitContainers[i]) {
			done = *s.Started
		}
		if !done {
			incomplete = append(incomplete, s.Name)
		}
	}
	if len(incomplete) > 0 {
		c.Status = corev1.ConditionFalse
		c.Reason = "ContainersNotInitialized"
		c.Message = "containers with incomplete status: [" + strings.Join(incomplete, " ") + "]"
	}
	return c
}

// containersReadyCondition is true if all normal containers and sidecars are ready, except for standby containers.
func (g *generator) containersReadyCondition(out corev1.PodStatus) corev1.PodCondition {
	c := corev1.PodCondition{Type: corev1.ContainersReady, Status: corev1.ConditionFalse}
	switch out.Phase {
	case corev1.PodSucceeded:
		c.Reason = reasonPodCompleted
		return c
	case corev1.PodFailed:
		c.Reason = reasonPodFailed
		return c
	default:
	}
	var unready []string
	standby := pod.Standby(g.Pod)
	for i := range g.Pod.Spec.InitContainers {
		if s := &out.InitContainerStatuses[i]; pod.IsSidecar(&g.Pod.Spec.InitContainers[i]) && !s.Ready && !standby[s.Name] {
			unready = append(unready, s.Name)
		}
	}
	for i := range out.ContainerStatuses {
		if s := &out.ContainerStatuses[i]; !s.Ready && !standby[s.Name] {
			unready = append(unready, s.Name)
		}
	}
	if len(unready) > 0 {
		c.Reason = "ContainersNotReady"
		c.Message = "containers with unready status: [" + strings.Join(unready, " ") + "]"
		return c
	}
	c.Status = corev1.ConditionTrue
	return c
}

// readyCondition is true if the containers are ready and every readiness gate is open.
func (g *generator) readyCondition(containers corev1.PodCondition) corev1.PodCondition {
	c := containers
	c.Type = corev1.PodReady
	if c.Status != corev1.ConditionTrue {
		return c
	}
	var closed []string
	for _, gate := range g.Pod.Spec.ReadinessGates {
		if !g.gateOpen(gate.ConditionType) {
			closed = append(closed, fmt.Sprintf("corresponding condition of pod readiness gate %q is not \"True\"", gate.ConditionType))
		}
	}
	if len(closed) > 0 {
		c.Status = corev1.ConditionFalse
		c.Reason = "ReadinessGatesNotReady"
		c.Message = strings.Join(closed, ", ")
	}
	return c
}

// gateOpen reports whether the condition of a readiness gate is true. The agent itself manages pod.InPlaceGate for
// local pods.
func (g *generator) gateOpen(t corev1.PodConditionType) bool {
	if t == pod.InPlaceGate && pod.HasInPlaceGate(g.Pod) {
		return g.Record.InPlace == nil
	}
	_, c := podutil.GetPodConditionFromList(g.externalConditions(), t)
	return c != nil && c.Status == corev1.ConditionTrue
}
