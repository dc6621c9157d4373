package sidecarset

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// PodView is the state of a pod as its worker last reported it.
type PodView struct {
	// Pod is the pod with defaults and sidecars applied.
	Pod      *corev1.Pod
	Observed pod.Observation
	// Status is nil before the first report.
	Status         *corev1.PodStatus
	WaitingReasons []pod.Wait
	Record         pod.Record
	ConfigHash     pod.ConfigHashFunc
	Now            pod.Timestamp
}

// Observe fills in the observed state of the pod.
func (m *PodState) Observe(s PodView) {
	m.Containers = map[string]ContainerState{}
	if s.Status == nil {
		return
	}
	m.Phase = s.Status.Phase
	// A creation time in the future predates a backward clock step, and is ignored.
	if sandbox, ok := s.Observed.Newest(); ok && !sandbox.CreatedAt.After(s.Now.Wall) {
		m.SandboxCreated = pod.FromWallTime(sandbox.CreatedAt, s.Now)
	}
	for _, cond := range s.Status.Conditions {
		if cond.Type == corev1.PodReady {
			m.Ready, m.Since = cond.Status == corev1.ConditionTrue, cond.LastTransitionTime.Time
		}
	}
	for _, list := range [][]corev1.ContainerStatus{s.Status.InitContainerStatuses, s.Status.ContainerStatuses} {
		for i := range list {
			m.Restarts += list[i].RestartCount
			m.Containers[list[i].Name] = s.container(&list[i])
		}
	}
}

func (s PodView) container(st *corev1.ContainerStatus) ContainerState {
	spec, _ := pod.Find(&s.Pod.Spec, st.Name)
	observed, exists := s.Observed.Latest(st.Name)
	out := ContainerState{
		RunsCurrentSpec: exists && spec != nil && observed.State != pod.StateCreated && pod.SameHash(observed.Hash, pod.ContainerHash(spec)),
		Exited:          observed.State == pod.StateExited,
		Ready:           st.Ready, Restarts: st.RestartCount, ImageID: st.ImageID,
	}
	if spec != nil && pod.Injected(spec) {
		s.observeHealth(spec, observed, &out)
		s.observeConfigHash(st.Name, observed, &out)
	}
	for _, w := range s.WaitingReasons {
		if w.Container != st.Name {
			continue
		}
		if !isProgressing(w.Reason) {
			out.Problem = w.Reason + ": " + w.Message
		}
		out.CrashLoops = out.CrashLoops || w.Reason == "CrashLoopBackOff"
		out.UpdateBlocked = out.UpdateBlocked || w.Reason == pod.ReasonUpdateBlocked
	}
	return out
}

// observeHealth adds a sidecar's exits and probe results from the worker's checkpoint.
func (s PodView) observeHealth(spec *corev1.Container, observed pod.Container, out *ContainerState) {
	cr := s.Record.Container(spec.Name)
	sandbox, _ := s.Observed.Newest()
	out.Crashed = sandbox.Ready && s.Record.Suspension == nil && cr.Exit != nil && cr.Exit.IsCrash(spec, sandbox.ID)
	out.Probe = pod.ProbeOf(spec, pod.Handover)
	if cr.Probed.ContainerID == observed.ID {
		out.Probed, out.Started = cr.Probed, pod.FromWallTime(observed.StartedAt, s.Now)
	}
}

// isProgressing reports whether a waiting reason indicates normal progress rather than an error.
func isProgressing(reason string) bool {
	return slices.Contains([]string{
		"ContainerCreating", "PodInitializing", "PostStartHook", pod.ReasonUpdateBlocked, "RestartingAllContainers",
		"Terminating",
	}, reason)
}
