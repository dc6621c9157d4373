package status

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// ReasonCreating is the default waiting reason.
const ReasonCreating = "ContainerCreating"

func (g *generator) containerStatuses(list []corev1.Container) []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range list {
		out = append(out, g.containerStatus(&list[i]))
	}
	return out
}

func (g *generator) ephemeralStatuses() []corev1.ContainerStatus {
	var out []corev1.ContainerStatus
	for i := range g.Pod.Spec.EphemeralContainers {
		c := (*corev1.Container)(&g.Pod.Spec.EphemeralContainers[i].EphemeralContainerCommon)
		out = append(out, g.containerStatus(c))
	}
	return out
}

// containerStatus returns the status of a container's newest instance, from the runtime or else from the record.
func (g *generator) containerStatus(c *corev1.Container) corev1.ContainerStatus {
	kind := pod.KindOf(&g.Pod.Spec, c.Name)
	cr := g.Record.Container(c.Name)
	inst, found := g.Observed.Latest(c.Name)
	if cr.Exit != nil && cr.Exit.Attempt > inst.Attempt {
		found = false
	}
	s := corev1.ContainerStatus{Name: c.Name, Image: c.Image, RestartCount: g.restartCount(c.Name, cr, inst)}
	if found {
		g.setRuntimeFields(&s, inst)
	} else {
		inst.ReadOnlyTrees = nil // these recursively read-only mounts belong to an older instance
	}
	s.VolumeMounts = volumeMounts(c, inst)
	switch {
	case found && inst.State == pod.StateRunning:
		s.State.Running = &corev1.ContainerStateRunning{StartedAt: apiTime(inst.StartedAt)}
		s.LastTerminationState.Terminated = g.terminatedState(cmp.Or(cr.Exit, cr.Previous))
	case found && inst.State == pod.StateUnknown && cr.Running == inst.ID:
		s.State.Terminated = &corev1.ContainerStateTerminated{
			ExitCode: pod.ExitCodeLost, Reason: pod.ReasonStatusUnknown, Message: "The state of the container is unknown to the runtime",
			ContainerID: g.containerID(inst.ID),
		}
	case found && (inst.State == pod.StateUnknown || inst.State == pod.StateCreated):
		s.State.Waiting = g.waitingState(c, kind)
		s.LastTerminationState.Terminated = g.terminatedState(cmp.Or(cr.Exit, cr.Previous))
	default:
		g.setNotRunningState(&s, c, kind, cr)
	}
	g.setReadiness(&s, c, kind, inst)
	return s
}

// restartCount returns the restart count of a container. An instance that is only created does not count yet. Such an instance may
// reuse an attempt number that was counted, so the published count is the minimum (INV-11).
func (g *generator) restartCount(name string, cr pod.ContainerRecord, newest pod.Container) int32 {
	n := max(cr.Attempts, 1) - 1
	if n > 0 && newest.State == pod.StateCreated && newest.Attempt >= n {
		n--
	}
	count := int32(n)
	if last := g.Record.Status; last != nil {
		for _, list := range [][]corev1.ContainerStatus{last.InitContainerStatuses, last.ContainerStatuses, last.EphemeralContainerStatuses} {
			if previous := findStatus(list, name); previous != nil {
				count = max(count, previous.RestartCount)
			}
		}
	}
	return count
}

// setNotRunningState sets the state of a container without a live instance. One that waits for a restart has its exit
// as the last termination state.
func (g *generator) setNotRunningState(s *corev1.ContainerStatus, c *corev1.Container, kind pod.Kind, cr pod.ContainerRecord) {
	exit, last := cr.Exit, cr.Previous
	if kind == pod.KindInit || kind == pod.KindSidecar {
		if exit != nil && g.hasSandbox && exit.SandboxID != g.sandbox.ID && !g.initialized() {
			exit, last = nil, exit // it must run again in the new sandbox
		}
	}
	if exit == nil {
		if kind == pod.KindInit && g.initialized() && cr.Previous == nil {
			// The pod is initialized, so the container completed even though its exit was not recorded.
			s.State.Terminated = &corev1.ContainerStateTerminated{Reason: "Completed"}
			return
		}
		s.State.Waiting = g.waitingState(c, kind)
		s.LastTerminationState.Terminated = g.terminatedState(last)
		return
	}
	if w, ok := g.waits[c.Name]; ok && g.Record.Phase == pod.PhaseSyncing {
		s.State.Waiting = &w
		s.LastTerminationState.Terminated = g.terminatedState(exit)
		return
	}
	s.State.Terminated = g.terminatedState(exit)
	s.LastTerminationState.Terminated = g.terminatedState(last)
	s.ContainerID = g.containerID(exit.ContainerID)
	s.Image, s.ImageID = cmp.Or(exit.Image, s.Image), exit.ImageID
}

// setRuntimeFields copies the fields that the runtime reports for an instance.
func (g *generator) setRuntimeFields(s *corev1.ContainerStatus, inst pod.Container) {
	s.ContainerID = g.containerID(inst.ID)
	s.ImageID = inst.ImageID
	if inst.Image != "" {
		s.Image = inst.Image
	}
	g.setContainerResources(s, inst)
	s.User = inst.User
	if inst.Signal != "" {
		signal := corev1.Signal(inst.Signal)
		s.StopSignal = &signal
	}
}

func (g *generator) waitingState(c *corev1.Container, kind pod.Kind) *corev1.ContainerStateWaiting {
	w, waits := g.waits[c.Name]
	if waits && w.Reason != ReasonCreating {
		return &w
	}
	if g.Record.RestartAll != nil {
		return &corev1.ContainerStateWaiting{Reason: "RestartingAllContainers"}
	}
	if len(g.Pod.Spec.InitContainers) > 0 && !g.initialized() && kind != pod.KindEphemeral {
		return &corev1.ContainerStateWaiting{Reason: "PodInitializing", Message: w.Message}
	}
	return &corev1.ContainerStateWaiting{Reason: ReasonCreating, Message: w.Message}
}

// setReadiness sets Started and Ready.
func (g *generator) setReadiness(s *corev1.ContainerStatus, c *corev1.Container, kind pod.Kind, inst pod.Container) {
	started := false
	switch {
	case kind == pod.KindEphemeral:
	case kind == pod.KindInit:
		s.Ready = s.State.Terminated != nil && s.State.Terminated.ExitCode == 0
		started = s.State.Running != nil
	case s.State.Running != nil:
		cr := new(g.Record.Container(c.Name))
		if len(g.Pod.Spec.InitContainers) == 0 || g.initialized() { // otherwise the pod would look initialized while it waits for a sidecar
			cr = cr.WithEarlyPasses()
		}
		started, s.Ready = cr.IsStarted(c, inst.ID), cr.IsReady(c, inst.ID)
		if s.Ready && c.ReadinessProbe != nil {
			s.Ready = !pod.ServesClaim(&g.Pod.Spec, c, pod.DirectivesOf(g.Pod).CopiedClaim) // INV-47
		}
	}
	s.Started = &started
}

func (g *generator) terminatedState(e *pod.Exit) *corev1.ContainerStateTerminated {
	if e == nil {
		return nil
	}
	return &corev1.ContainerStateTerminated{
		ExitCode:    e.ExitCode,
		Reason:      e.Reason,
		Message:     e.Message,
		StartedAt:   apiTime(e.StartedAt),
		FinishedAt:  apiTime(e.FinishedAt),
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
	slices.SortStableFunc(list, func(a, b corev1.ContainerStatus) int { return cmp.Compare(a.Name, b.Name) })
}
