package plan

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// syncTerminating stops the containers in order within one shared grace period, and then the sandboxes. It starts
// nothing (INV-3).
func (b *builder) syncTerminating() {
	if b.terminateContainers() {
		return
	}
	if b.removeCreated() {
		return
	}
	if b.stopSandboxes() {
		return
	}
	b.setTerminalPhase()
	b.setPhase(pod.PhaseTerminated)
	b.syncTerminated()
}

// terminateContainers stops the containers of a terminating pod, and reports whether any is still live.
func (b *builder) terminateContainers() bool {
	deadline := b.terminationDeadline()
	if !b.stopContainers(deadline, "") {
		return false
	}
	b.setWaitingUntil(deadline, "", "Terminating", "stopping containers")
	return true
}

// stopContainers stops the live containers and reports whether there are any. Main containers stop concurrently.
// Injected containers and then native sidecars follow one at a time, in reverse start order (INV-9), until the deadline
// lifts the ordering. All preStop hooks start immediately. A non-empty reason replaces the default event message.
func (b *builder) stopContainers(deadline pod.Timestamp, reason string) bool {
	remaining := deadline.Until(b.Now)
	pending := false
	for _, c := range b.Observed.Containers {
		if !c.Live() {
			continue
		}
		pending = true
		message := cmp.Or(reason, "Stopping container "+c.Name)
		if remaining > 0 && !b.mayStop(c) {
			b.runPreStop(c, remaining, message)
			continue
		}
		b.stopContainer(c, remaining, message)
	}
	if pending && remaining > 0 {
		b.requeueAt(deadline)
	}
	return pending
}

// mayStop reports whether the termination order allows a container to stop. It checks instances rather than names, so
// sidecars also wait for duplicates.
func (b *builder) mayStop(c pod.Container) bool {
	return !slices.ContainsFunc(b.Observed.Containers, func(other pod.Container) bool { return other.Live() && b.stopsBefore(other, c) })
}

// stopsBefore reports whether the termination order lets the container later wait for the container earlier.
func (b *builder) stopsBefore(earlier, later pod.Container) bool {
	laterRank := b.sidecarRank(later.Name)
	if laterRank < 0 || pod.KindOf(&b.Pod.Spec, earlier.Name) == pod.KindEphemeral {
		return false
	}
	earlierRank := b.sidecarRank(earlier.Name)
	return earlierRank < 0 || earlierRank > laterRank
}

// sidecarRank returns the position of a sidecar in the start order, or -1 for any other container. Injected normal
// containers follow the native sidecars, in launch order.
func (b *builder) sidecarRank(name string) int {
	spec := &b.Pod.Spec
	for i := range spec.InitContainers {
		if c := &spec.InitContainers[i]; c.Name == name && pod.IsSidecar(c) {
			return i
		}
	}
	for i := range spec.Containers {
		if c := &spec.Containers[i]; c.Name == name && pod.Injected(c) {
			return len(spec.InitContainers) + b.launchRank(i)
		}
	}
	return -1
}

// removeCreated removes instances that never ran, so that a start still in flight in the runtime cannot succeed.
func (b *builder) removeCreated() bool {
	pending := false
	for _, c := range b.Observed.Containers {
		if c.State != pod.StateCreated {
			continue
		}
		pending = true
		b.removeContainer(c, "")
	}
	return pending
}

func (b *builder) removeContainer(c pod.Container, message string) {
	if f := b.rec.Container(c.Name).StopFailure; b.inBackoff(f) {
		b.setFailed(c.Name, f)
		return
	}
	b.addAction(Action{Op: OpRemoveContainer, Container: c.Name, ID: c.ID, Message: message})
}

// setTerminalPhase derives the terminal phase from the exits of the normal containers, ignoring native sidecars. Once
// set, it never changes (INV-2).
func (b *builder) setTerminalPhase() {
	if b.rec.Outcome != nil {
		return
	}
	out := pod.Outcome{Phase: corev1.PodFailed}
	if podSucceeded(&b.Pod.Spec, &b.rec) && (b.rec.Stop == nil || !b.rec.Stop.Disrupts) {
		out.Phase = corev1.PodSucceeded
	}
	if b.rec.Stop != nil {
		out.Reason, out.Message = b.rec.Stop.Reason, b.rec.Stop.Message
	}
	b.rec.Outcome = &out
}

// syncTerminated releases the resources of a terminated pod. A deleted pod is removed completely; any other keeps its
// exited containers and their logs.
func (b *builder) syncTerminated() {
	if b.Observed.Live() {
		// An in-flight runtime call completed after termination.
		if !b.terminateContainers() {
			b.stopSandboxes()
		}
		return
	}
	finished := true
	if !b.rec.Stop.Delete {
		finished = false
	} else if len(b.Observed.Containers)+len(b.Observed.Sandboxes) > 0 {
		finished = false
		b.removeAll()
	}
	if !b.rec.TornDown {
		finished = false
		if f := b.rec.VolumesFailure; f != nil && f.Key == tearDownKey && b.inBackoff(f) {
			b.setFailed("", f)
		} else {
			b.addAction(Action{Op: OpTearDownVolumes})
		}
	}
	if finished {
		b.setPhase(pod.PhaseFinished)
	}
}

// removeAll removes the containers, and then the sandboxes.
func (b *builder) removeAll() {
	for _, c := range b.Observed.Containers {
		b.removeContainer(c, "")
	}
	if len(b.Observed.Containers) > 0 {
		return
	}
	for _, s := range b.Observed.Sandboxes {
		if f := b.rec.Sandbox.StopFailure; b.inBackoff(f) {
			b.setFailed("", f)
			continue
		}
		b.addAction(Action{Op: OpRemoveSandbox, ID: s.ID})
	}
}
