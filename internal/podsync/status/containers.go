package status

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// reasonCreating is the reason of a container that nothing keeps from starting.
const reasonCreating = "ContainerCreating"

func (g *generator) statuses(list []corev1.Container) []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range list {
		out = append(out, g.container(&list[i]))
	}
	return out
}

func (g *generator) ephemeral() []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range g.Pod.Spec.EphemeralContainers {
		c := (*corev1.Container)(&g.Pod.Spec.EphemeralContainers[i].EphemeralContainerCommon)
		out = append(out, g.container(c))
	}
	return out
}

// container returns the status of one container: its newest instance as the
// runtime shows it or, when that is gone, as it is remembered.
func (g *generator) container(c *corev1.Container) corev1.ContainerStatus {
	kind := pod.KindOf(&g.Pod.Spec, c.Name)
	cr := g.Record.Container(c.Name)
	inst, seen := g.Observed.Latest(c.Name)
	if cr.Exit != nil && cr.Exit.Attempt > inst.Attempt {
		seen = false
	}
	s := corev1.ContainerStatus{Name: c.Name, Image: c.Image, RestartCount: g.restarts(c.Name, cr, inst)}
	if seen {
		g.describe(&s, inst)
	} else {
		inst.ReadOnlyTrees = nil // they were another one's
	}
	s.VolumeMounts = volumeMounts(c, inst)
	switch {
	case seen && inst.State == pod.StateRunning:
		s.State.Running = &corev1.ContainerStateRunning{StartedAt: second(inst.StartedAt)}
		s.LastTerminationState.Terminated = g.terminated(cmp.Or(cr.Exit, cr.Previous))
	case seen && inst.State == pod.StateUnknown && cr.Running == inst.ID:
		s.State.Terminated = &corev1.ContainerStateTerminated{
			ExitCode: pod.ExitLost, Reason: pod.ReasonLost, Message: "The state of the container is unknown to the runtime",
			ContainerID: g.containerID(inst.ID),
		}
	case seen && (inst.State == pod.StateUnknown || inst.State == pod.StateCreated):
		s.State.Waiting = g.waiting(c, kind)
		s.LastTerminationState.Terminated = g.terminated(cmp.Or(cr.Exit, cr.Previous))
	default:
		g.ended(&s, c, kind, cr)
	}
	g.readiness(&s, c, kind, inst)
	return s
}

// restarts returns how often a container was started again. An instance that is about to start does not count yet.
func (g *generator) restarts(name string, cr pod.ContainerRecord, newest pod.Container) int32 {
	n := max(cr.Attempts, 1) - 1
	if n > 0 && newest.State == pod.StateCreated && newest.Attempt >= n {
		n--
	}
	count := int32(n) //nolint:gosec // attempts stay far below 2^31
	if g.Record.Status != nil {
		for _, list := range [][]corev1.ContainerStatus{g.Record.Status.InitContainerStatuses, g.Record.Status.ContainerStatuses} {
			if before := find(list, name); before != nil {
				count = max(count, before.RestartCount)
			}
		}
	}
	return count
}

// ended fills in the state of a container without a live instance. One that is
// going to run again waits, with its end as the last state.
func (g *generator) ended(s *corev1.ContainerStatus, c *corev1.Container, kind pod.Kind, cr pod.ContainerRecord) {
	exit, last := cr.Exit, cr.Previous
	if kind == pod.KindInit || kind == pod.KindSidecar {
		if exit != nil && g.hasSandbox && exit.SandboxID != g.active.ID && !g.initialized() {
			exit, last = nil, exit // an end in an older sandbox says nothing about this start
		}
	}
	if exit == nil {
		if kind == pod.KindInit && g.initialized() && cr.Previous == nil {
			// It must have been done, although nobody remembers.
			s.State.Terminated = &corev1.ContainerStateTerminated{Reason: "Completed"}
			return
		}
		s.State.Waiting = g.waiting(c, kind)
		s.LastTerminationState.Terminated = g.terminated(last)
		return
	}
	if w, ok := g.waits[c.Name]; ok && g.Record.Phase == pod.PhaseSyncing {
		s.State.Waiting = &corev1.ContainerStateWaiting{Reason: w.Reason, Message: w.Message}
		s.LastTerminationState.Terminated = g.terminated(exit)
		return
	}
	s.State.Terminated = g.terminated(exit)
	s.LastTerminationState.Terminated = g.terminated(last)
	s.ContainerID = g.containerID(exit.ContainerID)
	s.Image, s.ImageID = cmp.Or(exit.Image, s.Image), exit.ImageID
}

// describe copies what the runtime knows of an instance.
func (g *generator) describe(s *corev1.ContainerStatus, inst pod.Container) {
	s.ContainerID = g.containerID(inst.ID)
	s.ImageID = inst.ImageID
	if inst.Image != "" {
		s.Image = inst.Image
	}
	g.resources(s, inst)
	s.User = inst.User
	if inst.Signal != "" {
		signal := corev1.Signal(inst.Signal)
		s.StopSignal = &signal
	}
}

func (g *generator) waiting(c *corev1.Container, kind pod.Kind) *corev1.ContainerStateWaiting {
	w, waits := g.waits[c.Name]
	if waits && w.Reason != reasonCreating {
		return &corev1.ContainerStateWaiting{Reason: w.Reason, Message: w.Message}
	}
	if g.Record.RestartAll != nil {
		return &corev1.ContainerStateWaiting{Reason: "RestartingAllContainers"}
	}
	if len(g.Pod.Spec.InitContainers) > 0 && !g.initialized() && kind != pod.KindEphemeral {
		return &corev1.ContainerStateWaiting{Reason: "PodInitializing", Message: w.Message}
	}
	return &corev1.ContainerStateWaiting{Reason: reasonCreating, Message: w.Message}
}

// readiness fills in started and ready.
func (g *generator) readiness(s *corev1.ContainerStatus, c *corev1.Container, kind pod.Kind, inst pod.Container) {
	started := false
	switch {
	case kind == pod.KindEphemeral:
	case kind == pod.KindInit:
		s.Ready = s.State.Terminated != nil && s.State.Terminated.ExitCode == 0
		started = s.State.Running != nil
	case s.State.Running != nil:
		cr := g.Record.Container(c.Name)
		started, s.Ready = cr.StartedAs(c, inst.ID), cr.ReadyAs(c, inst.ID)
	}
	s.Started = &started
}

func (g *generator) terminated(e *pod.Exit) *corev1.ContainerStateTerminated {
	if e == nil {
		return nil
	}
	return &corev1.ContainerStateTerminated{
		ExitCode:    e.ExitCode,
		Reason:      e.Reason,
		Message:     e.Message,
		StartedAt:   second(e.StartedAt),
		FinishedAt:  second(e.FinishedAt),
		ContainerID: g.containerID(e.ContainerID),
	}
}

func (g *generator) containerID(id string) string {
	if g.Runtime == "" {
		return id
	}
	return g.Runtime + "://" + id
}

func sortByName(list []corev1.ContainerStatus) {
	slices.SortStableFunc(list, func(a, b corev1.ContainerStatus) int { return strings.Compare(a.Name, b.Name) })
}
