package status

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Phase derives the phase of a pod from its container statuses alone.
func Phase(spec *corev1.PodSpec, inits, containers []corev1.ContainerStatus, initialized bool) corev1.PodPhase {
	var counts phaseCounts
	for i := range spec.InitContainers {
		c := &spec.InitContainers[i]
		if pod.IsSidecar(c) {
			counts.addSidecar(findStatus(inits, c.Name), initialized)
		} else {
			counts.addInit(spec, c, findStatus(inits, c.Name))
		}
	}
	for i := range spec.Containers {
		counts.addNormal(spec, &spec.Containers[i], findStatus(containers, spec.Containers[i].Name))
	}
	switch {
	case counts.initFailed > 0:
		return corev1.PodFailed
	case counts.pending > 0 || counts.sidecarsDown > 0 && counts.normalRunning == 0 || counts.running+counts.stopped == 0:
		return corev1.PodPending
	case counts.running > 0 || counts.restartable > 0:
		return corev1.PodRunning
	case counts.stopped == counts.succeeded:
		return corev1.PodSucceeded
	}
	return corev1.PodFailed
}

// phaseCounts counts containers by their effect on the pod phase. An unknown state counts as pending.
type phaseCounts struct {
	initFailed, pending, running    int
	stopped, succeeded, restartable int
	// sidecarsDown counts the sidecars that have yet to start in a new sandbox.
	sidecarsDown, normalRunning int
}

// addInit counts a regular init container.
func (counts *phaseCounts) addInit(spec *corev1.PodSpec, c *corev1.Container, s *corev1.ContainerStatus) {
	terminated := LastTermination(s)
	switch {
	case terminated == nil:
		counts.pending++
	case s.State.Waiting != nil && terminated.ExitCode == 0:
		counts.pending++ // it must run again in a new sandbox
	case terminated.ExitCode != 0 && !pod.ShouldRestart(spec, c, terminated.ExitCode) && terminated.Reason != "RestartingAllContainers":
		counts.initFailed++
	case terminated.ExitCode != 0:
		counts.pending++ // it will be restarted
	}
}

// addSidecar counts a restartable init container, whose exit code never affects the phase. While the pod is initialized
// again, normal containers wait for it even if it has run before.
func (counts *phaseCounts) addSidecar(s *corev1.ContainerStatus, initialized bool) {
	switch {
	case s == nil || s.State == (corev1.ContainerState{}):
		counts.pending++
	case s.State.Running != nil:
		counts.running++
		if !initialized && (s.Started == nil || !*s.Started) {
			counts.pending++
		}
	case s.State.Waiting != nil && s.LastTerminationState.Terminated == nil:
		counts.pending++
	case !initialized:
		counts.sidecarsDown++
	}
}

func (counts *phaseCounts) addNormal(spec *corev1.PodSpec, c *corev1.Container, s *corev1.ContainerStatus) {
	terminated := LastTermination(s)
	switch {
	case s != nil && s.State.Running != nil:
		counts.running++
		counts.normalRunning++
		return
	case terminated == nil:
		counts.pending++
		return
	}
	counts.stopped++
	if terminated.ExitCode == 0 {
		counts.succeeded++
	}
	if pod.ShouldRestart(spec, c, terminated.ExitCode) {
		counts.restartable++
	}
}

// LastTermination returns the latest termination state of a container that is not running, or nil.
func LastTermination(s *corev1.ContainerStatus) *corev1.ContainerStateTerminated {
	switch {
	case s == nil:
		return nil
	case s.State.Terminated != nil:
		return s.State.Terminated
	case s.State.Waiting != nil:
		return s.LastTerminationState.Terminated
	}
	return nil
}

func findStatus(statuses []corev1.ContainerStatus, name string) *corev1.ContainerStatus {
	for i := range statuses {
		if statuses[i].Name == name {
			return &statuses[i]
		}
	}
	return nil
}
