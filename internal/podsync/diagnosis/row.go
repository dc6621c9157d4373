package diagnosis

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// Row summarizes a pod like a row of kubectl get pods.
type Row struct {
	Ready    int // containers and sidecars that are ready
	Total    int
	Status   string
	Restarts int32
	Why      string     // why the pod is not in its desired state or has lately restarted, cause first, or ""
	Expiry   pod.Expiry // the end of the back-off or the grace period that Why is about
}

// RowOf summarizes a pod with its status.
func RowOf(p *corev1.Pod) Row {
	r := Row{Status: statusColumn(p), Total: len(p.Spec.Containers)}
	for i, s := range slices.Concat(p.Status.ContainerStatuses, p.Status.InitContainerStatuses) {
		r.Restarts += s.RestartCount
		isSidecar := pod.KindOf(&p.Spec, s.Name) == pod.KindSidecar
		if isSidecar {
			r.Total++
		}
		if s.Ready && (isSidecar || i < len(p.Status.ContainerStatuses)) {
			r.Ready++
		}
	}
	faults := FaultsOf(p)
	if i := slices.IndexFunc(faults, func(f Fault) bool { return f.Describe(p) != "" }); i >= 0 {
		f := faults[i]
		r.Why, r.Expiry = f.Describe(p), f.Wait.Expiry()
		if restart, found := faults.First(Restarted); found && (f.Kind == Unready || f.Kind == GateClosed) {
			r.Why = printable.Sentence(r.Why, restart.Describe(p))
		}
		if sidecar, found := faults.First(KeepsJobRunning); found && f.Kind != KeepsJobRunning {
			r.Why = printable.Sentence(r.Why, sidecar.Describe(p))
		}
	}
	r.Why = printable.Sentence(earlyPullFailure(p), r.Why)
	if name := diagnosesOf(p)[""].FullVolume; name != "" {
		r.Why = printable.Sentence(fmt.Sprintf("the memory emptyDir %q is full or nearly so; a new pod gets an empty one", name), r.Why)
	}
	r.Why = printable.Line(r.Why) // containers write their own termination messages
	return r
}

// statusColumn returns the STATUS that kubectl shows.
func statusColumn(p *corev1.Pod) string {
	switch i := pendingInit(p); {
	case p.DeletionTimestamp != nil && !status.Terminal(p.Status.Phase):
		return "Terminating"
	case p.Status.Phase == corev1.PodSucceeded:
		return cmp.Or(p.Status.Reason, "Completed")
	case i >= 0:
		reason := stateReason(p.Status.InitContainerStatuses[i].State)
		if reason == "" || reason == "PodInitializing" || reason == status.ReasonCreating {
			reason = fmt.Sprintf("%d/%d", i, len(p.Spec.InitContainers))
		}
		return "Init:" + reason
	}
	for _, s := range p.Status.ContainerStatuses {
		if reason := stateReason(s.State); reason != "" && !ignoreState(p, &s) {
			return reason
		}
	}
	return cmp.Or(p.Status.Reason, string(p.Status.Phase))
}

// earlyPullFailure describes a container that waits for an init container, which has a message only if its image cannot be pulled.
func earlyPullFailure(p *corev1.Pod) string {
	i := pendingInit(p)
	if i < 0 {
		return ""
	}
	for _, s := range slices.Concat(p.Status.InitContainerStatuses[i+1:], p.Status.ContainerStatuses) {
		if w := s.State.Waiting; w != nil && w.Reason == "PodInitializing" && w.Message != "" {
			return s.Name + ": " + cmp.Or(diagnosesOf(p)[s.Name].Wait.Why(), w.Message)
		}
	}
	return ""
}

// pendingInit returns the index of the init container that the pod waits for, or -1.
func pendingInit(p *corev1.Pod) int {
	return slices.IndexFunc(p.Status.InitContainerStatuses, func(s corev1.ContainerStatus) bool {
		spec, kind := pod.Find(&p.Spec, s.Name)
		return spec != nil && !ignoreState(p, &s) && !initDone(&s, kind)
	})
}

// ignoreState reports whether a container's state says nothing about its pod: a pod-level reason takes precedence, the pod
// has succeeded or has terminated before the container ran, or the container is a job's sidecar whose exit code is ignored.
func ignoreState(p *corev1.Pod, s *corev1.ContainerStatus) bool {
	blocked := p.Status.Phase == corev1.PodPending || p.Status.Phase == corev1.PodUnknown
	if blocked && p.Status.Reason != "" && s.State.Running == nil {
		return true
	}
	if !status.Terminal(p.Status.Phase) {
		// A failure that blocks the restart, such as FailedMount or an error of the sandbox, matters more than the last exit.
		hasFailure := p.Status.Reason != "" && p.Status.Reason != "RestartingAllContainers"
		return hasFailure && s.State.Terminated != nil
	}
	spec, _ := pod.Find(&p.Spec, s.Name)
	ignored := p.Status.Phase == corev1.PodSucceeded || pod.JobSidecars(&p.Spec)[s.Name] && pod.IgnoresExitCode(spec)
	return ignored || p.Status.Reason != "" || s.State.Terminated == nil
}

func initDone(s *corev1.ContainerStatus, kind pod.Kind) bool {
	if kind == pod.KindSidecar {
		return s.Started != nil && *s.Started || status.LastTermination(s) != nil
	}
	return s.State.Terminated != nil && s.State.Terminated.ExitCode == 0
}

// stateReason returns the reason of a container that waits or has failed, or "".
func stateReason(s corev1.ContainerState) string {
	switch {
	case s.Waiting != nil:
		return s.Waiting.Reason
	case s.Terminated != nil && s.Terminated.ExitCode != 0:
		return cmp.Or(s.Terminated.Reason, fmt.Sprintf("ExitCode:%d", s.Terminated.ExitCode))
	}
	return ""
}
