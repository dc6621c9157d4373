package status

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Row summarizes a pod like a row of kubectl get pods.
type Row struct {
	Ready    int // containers and sidecars that are ready
	Total    int
	Status   string
	Restarts int32
	Why      string // why the pod is not in its desired state or has lately restarted, cause first, or ""
}

// RowOf summarizes a pod with its status.
func RowOf(p *corev1.Pod) Row {
	r := Row{Status: string(p.Status.Phase), Total: len(p.Spec.Containers)}
	if p.Status.Reason != "" {
		r.Status = p.Status.Reason
	}
	r.Why = Cause(p.Status.Message)
	initializing := r.addInitContainers(p)
	for i := len(p.Status.ContainerStatuses) - 1; i >= 0; i-- { // in reverse, so that the first container wins
		s := &p.Status.ContainerStatuses[i]
		r.Restarts += s.RestartCount
		if s.Ready {
			r.Ready++
		}
		if !initializing && !ignoreState(p, s) {
			r.setContainerState(p, s)
		}
	}
	r.Why = cmp.Or(r.Why, updatePending(p))
	if r.Why == "" && p.DeletionTimestamp == nil && !Terminal(p.Status.Phase) {
		r.Why = cmp.Or(probeErrorMessage(p), joinMessages(unreadyMessage(p), restartMessage(p)))
	}
	if p.Status.Phase == corev1.PodSucceeded && p.Status.Reason == "" {
		r.Status, r.Why = "Completed", cmp.Or(p.Status.Message, updatePending(p))
	}
	if p.DeletionTimestamp != nil && !Terminal(p.Status.Phase) {
		r.Status = "Terminating"
	}
	r.Why = joinMessages(fullVolumeMessage(p), r.Why)
	r.Why = printable.Line(r.Why) // containers write their own termination messages
	return r
}

func fullVolumeMessage(p *corev1.Pod) string {
	if name := diagnosisOf(p, "").FullVolume; name != "" {
		return fmt.Sprintf("the memory emptyDir %q is full or nearly so; a new pod gets an empty one", name)
	}
	return ""
}

func joinMessages(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "; " + second
}

// updatePending returns the message of a pending update, or "".
func updatePending(p *corev1.Pod) string {
	for _, c := range p.Status.Conditions {
		if c.Type == pod.ConditionUpdatePending && c.Status == corev1.ConditionTrue {
			return "update pending: " + Cause(c.Message)
		}
	}
	return ""
}

// addInitContainers adds the init containers to the row, and reports whether the pod is waiting for one.
func (r *Row) addInitContainers(p *corev1.Pod) bool {
	waiting := false
	for i := range p.Status.InitContainerStatuses {
		s := &p.Status.InitContainerStatuses[i]
		r.Restarts += s.RestartCount
		spec, kind := pod.Find(&p.Spec, s.Name)
		if kind == pod.KindSidecar {
			r.Total++
			if s.Ready {
				r.Ready++
			}
		}
		if waiting || spec == nil || ignoreState(p, s) {
			continue
		}
		if initDone(s, kind) {
			if kind == pod.KindSidecar && s.State.Waiting != nil { // a failure of the other containers takes precedence
				r.Why = cmp.Or(r.Why, waitingMessage(p, s))
			}
			continue
		}
		waiting = true
		r.Status = fmt.Sprintf("Init:%d/%d", i, len(p.Spec.InitContainers))
		switch {
		case s.State.Waiting != nil && s.State.Waiting.Reason != "PodInitializing" && s.State.Waiting.Reason != "ContainerCreating":
			r.Status, r.Why = "Init:"+s.State.Waiting.Reason, waitingMessage(p, s)
		case s.State.Terminated != nil:
			r.Status, r.Why = "Init:"+terminationReason(s.State.Terminated), ExitMessage(p, s.Name, s.State.Terminated)
		case s.State.Running != nil && kind == pod.KindInit:
			r.Why = cmp.Or(r.Why, runningInitMessage(p, s.Name))
		}
	}
	return waiting
}

// ignoreState reports whether a container's state is left out of the row: a pod-level reason takes precedence, the pod
// terminated before the container ran, or it is a sidecar of a finished job and its exit code is ignored.
func ignoreState(p *corev1.Pod, s *corev1.ContainerStatus) bool {
	blocked := p.Status.Phase == corev1.PodPending || p.Status.Phase == corev1.PodUnknown
	if blocked && p.Status.Reason != "" && s.State.Running == nil {
		return true
	}
	if !Terminal(p.Status.Phase) {
		// A failure that blocks the restart, such as FailedMount or an error of the sandbox, matters more than the last exit.
		hasFailure := p.Status.Reason != "" && p.Status.Reason != "RestartingAllContainers"
		return hasFailure && s.State.Terminated != nil
	}
	spec, _ := pod.Find(&p.Spec, s.Name)
	ignored := pod.JobSidecars(&p.Spec)[s.Name] && pod.IgnoresExitCode(spec)
	return ignored || p.Status.Reason != "" || s.State.Terminated == nil
}

func initDone(s *corev1.ContainerStatus, kind pod.Kind) bool {
	if kind == pod.KindSidecar {
		return s.Started != nil && *s.Started || lastTermination(s) != nil
	}
	return s.State.Terminated != nil && s.State.Terminated.ExitCode == 0
}

// setContainerState shows a waiting or failed container as the status of the pod.
func (r *Row) setContainerState(p *corev1.Pod, s *corev1.ContainerStatus) {
	switch {
	case s.State.Waiting != nil && s.State.Waiting.Reason != "":
		r.Status = s.State.Waiting.Reason
		r.Why = cmp.Or(waitingMessage(p, s), r.Why)
	case s.State.Terminated != nil && s.State.Terminated.ExitCode != 0:
		r.Status = terminationReason(s.State.Terminated)
		r.Why = ExitMessage(p, s.Name, s.State.Terminated)
	}
}

func terminationReason(t *corev1.ContainerStateTerminated) string {
	if t.Reason != "" {
		return t.Reason
	}
	return fmt.Sprintf("ExitCode:%d", t.ExitCode)
}
