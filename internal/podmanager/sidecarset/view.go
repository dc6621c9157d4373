package sidecarset

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// PodView is what a pod does, as its worker last reported it.
type PodView struct {
	// Pod is the effective pod.
	Pod      *corev1.Pod
	Observed pod.Observation
	// Status is nil while there is none.
	Status *corev1.PodStatus
	Waits  []pod.Wait
	Record pod.Record
	Uses   pod.ConfigHashFunc
	Now    pod.Timestamp
}

// See puts into m what is seen of its pod.
func (m *Member) See(s PodView) {
	m.Containers = map[string]Seen{}
	if s.Status == nil {
		return
	}
	m.Phase = s.Status.Phase
	// One from the future was made before the clock was set back, and tells nothing.
	if box, ok := s.Observed.Newest(); ok && !box.CreatedAt.After(s.Now.Wall) {
		m.Begun = pod.FromWallTime(box.CreatedAt, s.Now)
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

// container returns what is seen of one container.
func (s PodView) container(st *corev1.ContainerStatus) Seen {
	spec, _ := pod.Find(&s.Pod.Spec, st.Name)
	inst, there := s.Observed.Latest(st.Name)
	out := Seen{
		Settled: there && spec != nil && inst.State != pod.StateCreated && pod.SameHash(inst.Hash, pod.ContainerHash(spec)),
		Down:    inst.State == pod.StateExited,
		Ready:   st.Ready, Restarts: st.RestartCount, ImageID: st.ImageID,
	}
	if spec != nil && pod.Injected(spec) {
		s.seeHealth(spec, inst, &out)
		s.seeValues(st.Name, inst, &out)
	}
	for _, w := range s.Waits {
		if w.Container != st.Name {
			continue
		}
		if !onItsWay(w.Reason) {
			out.Problem = w.Reason + ": " + w.Message
		}
		out.CrashLoops = out.CrashLoops || w.Reason == "CrashLoopBackOff"
		out.Behind = out.Behind || w.Reason == pod.ReasonSwapBlocked
	}
	return out
}

// seeHealth adds what the worker remembers of a sidecar's exits and probes.
func (s PodView) seeHealth(spec *corev1.Container, inst pod.Container, out *Seen) {
	cr := s.Record.Container(spec.Name)
	box, _ := s.Observed.Newest()
	out.Crashed = box.Ready && s.Record.Suspension == nil && cr.Exit != nil && cr.Exit.CrashOf(spec, box.ID)
	out.Probe = pod.ProbeOf(spec, pod.Handover)
	if cr.Probed.ContainerID == inst.ID {
		out.Probed, out.Started = cr.Probed, pod.FromWallTime(inst.StartedAt, s.Now)
	}
}

// onItsWay reports whether a reason for waiting is that something takes its time.
func onItsWay(reason string) bool {
	return slices.Contains([]string{
		"ContainerCreating", "PodInitializing", "PostStartHook", pod.ReasonSwapBlocked, "RestartingAllContainers",
		"Terminating",
	}, reason)
}
