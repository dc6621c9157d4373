package plan

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// sandboxFault says why the pod needs another sandbox; empty when the
// one it has is good. Where there is none, newest is the zero value.
func (b *builder) sandboxFault(newest pod.Sandbox) string {
	ready := 0
	for _, s := range b.Observed.Sandboxes {
		if s.Ready {
			ready++
		}
	}
	switch {
	case newest.EarlierBoot:
		return "the machine was restarted"
	case !newest.Ready:
		return "it is not ready any more"
	case ready > 1:
		return fmt.Sprintf("the pod has %d ready sandboxes", ready)
	case newest.HostNetwork != b.Pod.Spec.HostNetwork:
		return "its network namespace is not what the pod asks for"
	case !newest.HostNetwork && len(newest.IPs) == 0:
		return "it has no address"
	}
	return ""
}

// killAll plans the end of everything in the pod's sandboxes, so that another
// can take their place (INV-17). It returns false when all is down.
func (b *builder) killAll(newest pod.Sandbox, fault string) bool {
	if newest.ID != "" && b.rec.Sandbox.Announced != newest.ID && b.worthSandbox() {
		b.rec.Sandbox.Announced = newest.ID
		b.event("", corev1.EventTypeNormal, "SandboxChanged",
			"Pod sandbox changed, it will be killed and re-created: "+fault+".")
	}
	if !slices.ContainsFunc(b.Observed.Containers, pod.Container.Live) {
		return b.stopSandboxes()
	}
	b.interrupt()
	b.rec.Sandbox.Until = pod.Earliest(b.rec.Sandbox.Until, b.Now.Add(seconds(pod.GracePeriod(b.Pod))))
	return b.stopContainers(b.rec.Sandbox.Until, "The sandbox of the pod is replaced")
}

// stopSandboxes plans the stop of every sandbox that is ready or was not
// stopped by this agent yet. It returns false when there is none. Sandboxes of an earlier boot
// are left to housekeeping: their CNI DEL may fail forever, and must not block the pod.
func (b *builder) stopSandboxes() bool {
	busy := false
	for _, s := range b.Observed.Sandboxes {
		if s.EarlierBoot || !s.Ready && slices.Contains(b.rec.Sandbox.Stopped, s.ID) {
			continue
		}
		busy = true
		f := b.rec.Sandbox.StopFailure
		switch {
		case b.backingOff(f):
			b.wait("", f.Reason, f.Message)
		case f != nil && f.Class == pod.ClassDeadline && f.Count >= stopsBeforeKill && f.Key != shimKey:
			b.do(Action{Op: OpKillShim, ID: s.ID, Message: "The container runtime does not stop the sandbox, ending its shim"})
		default:
			b.do(Action{Op: OpStopSandbox, ID: s.ID})
		}
	}
	return busy
}

// worthSandbox reports whether a replaced sandbox would have anything to run,
// by the effective policy of each container. What is only
// there for others is not worth one.
func (b *builder) worthSandbox() bool {
	if b.initFailedForGood() {
		return false
	}
	sidecars := pod.JobSidecars(&b.Pod.Spec)
	for i := range b.Pod.Spec.Containers {
		c := &b.Pod.Spec.Containers[i]
		if !sidecars[c.Name] && b.runsAgain(c, b.rec.Container(c.Name)) {
			return true
		}
	}
	return false
}

// initFailedForGood reports whether an init container ended in a way that its
// policy does not forgive, before the pod was initialised.
func (b *builder) initFailedForGood() bool {
	if b.rec.Initialized.SandboxID != "" {
		return false
	}
	for i := range b.Pod.Spec.InitContainers {
		c := &b.Pod.Spec.InitContainers[i]
		cr := b.rec.Container(c.Name)
		if cr.Exit != nil && failedExit(cr.Exit) && !b.runsAgain(c, cr) {
			return true
		}
	}
	return false
}

// runsAgain reports whether a container that is not running is to be started:
// because it never ended, because it was stopped only to be replaced, or
// because its rules or policy say so.
func (b *builder) runsAgain(c *corev1.Container, cr pod.ContainerRecord) bool {
	if cr.Exit == nil || cr.Replacing == cr.Exit.ContainerID {
		return true
	}
	return pod.RestartsAfter(&b.Pod.Spec, c, exitCode(cr.Exit))
}

// exitCode returns the code by which policies judge an end: an OOM kill is a
// failure even where the first process managed to exit with zero.
func exitCode(e *pod.Exit) int32 {
	if e.ExitCode == 0 && failedExit(e) {
		return pod.ExitLost
	}
	return e.ExitCode
}

// createSandbox plans the next sandbox and, in parallel, the volumes and the first images. It finishes
// the pod instead if no container would run.
func (b *builder) createSandbox() {
	if b.rec.RestartAll != nil {
		b.forgetExits() // the new sandbox starts everything anyway
	}
	if !b.worthSandbox() {
		b.finish()
		return
	}
	if b.rec.Held {
		b.wait("", "ContainerCreating", "checking that no other instance of the pod is running")
		return
	}
	b.prefetch()
	b.setUpVolumes()
	if f := b.rec.Sandbox.Failure; b.backingOff(f) {
		b.wait("", f.Reason, f.Message)
		return
	}
	b.do(Action{Op: OpCreateSandbox, Attempt: b.rec.Sandbox.Attempts})
	b.wait("", "ContainerCreating", "")
}

// prefetch wants the images of the containers that start first in a new
// sandbox: the first init container, or else all normal ones.
func (b *builder) prefetch() {
	if len(b.Pod.Spec.InitContainers) > 0 {
		b.image(&b.Pod.Spec.InitContainers[0])
		return
	}
	for i := range b.Pod.Spec.Containers {
		c := &b.Pod.Spec.Containers[i]
		if cr := b.rec.Container(c.Name); b.runsAgain(c, cr) {
			b.image(c)
		}
	}
}
