package plan

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// sandboxChangeReason returns why the pod needs a new sandbox, or "" if the newest one is usable, like the kubelet's
// PodSandboxChanged. newest is the zero value if the pod has no sandbox.
func (b *builder) sandboxChangeReason(newest pod.Sandbox) string {
	ready := 0
	for _, s := range b.Observed.Sandboxes {
		if s.Ready {
			ready++
		}
	}
	switch {
	case newest.EarlierBoot:
		return "the node rebooted"
	case !newest.Ready:
		return "it is no longer ready"
	case b.restartReplaces(newest):
		return reasonRestart
	case b.rec.Sandbox.Abandoned == newest.ID:
		return reasonLeftovers
	case ready > 1:
		return fmt.Sprintf("the pod has %d ready sandboxes", ready)
	case !pod.SameHash(newest.Spec, b.RequiredSpec):
		return "it was created from another spec"
	case newest.HostNetwork != b.Pod.Spec.HostNetwork:
		return "its network namespace does not match spec.hostNetwork"
	case !newest.HostNetwork && len(newest.IPs) == 0:
		return "it has no IP address"
	}
	return ""
}

// killForNewSandbox stops all containers and then all sandboxes, so that a new sandbox can be created (INV-17). It
// returns false once everything has stopped.
func (b *builder) killForNewSandbox(newest pod.Sandbox, changeReason string) bool {
	eventRecorded := b.rec.Sandbox.Announced == newest.ID
	if newest.ID != "" && !eventRecorded && b.shouldCreateSandbox() {
		b.rec.Sandbox.Announced = newest.ID
		b.recordEvent("", corev1.EventTypeNormal, "SandboxChanged",
			"Pod sandbox changed, it will be killed and re-created: "+changeReason+".")
	}
	if !slices.ContainsFunc(b.Observed.Containers, pod.Container.Live) {
		return b.stopSandboxes()
	}
	b.markAllForReplacement()
	graceDeadline := pod.Earliest(b.rec.Sandbox.Until, b.Now.Add(seconds(pod.GracePeriod(b.Pod))))
	b.rec.Sandbox.Until = graceDeadline
	return b.stopContainers(graceDeadline, "The pod sandbox is being replaced")
}

// stopSandboxes stops every sandbox that needs it, and returns false if there is none.
func (b *builder) stopSandboxes() bool {
	pending := false
	for _, s := range b.Observed.Sandboxes {
		if !s.NeedsStop(b.rec.Sandbox.Stopped) {
			continue
		}
		pending = true
		f := b.rec.Sandbox.StopFailure
		switch {
		case b.inBackoff(f):
			b.setFailed("", f)
		case f != nil && f.Class == pod.ClassDeadline && f.Count >= stopsBeforeKill && f.Key != shimKey:
			b.addAction(Action{Op: OpKillShim, ID: s.ID, Message: "The container runtime failed to stop the sandbox, killing its shim"})
		default:
			b.addAction(Action{Op: OpStopSandbox, ID: s.ID, CountIn: b.countBeforeStop(s)})
		}
	}
	return pending
}

// shouldCreateSandbox reports whether any normal container other than a job sidecar would run in a new sandbox.
func (b *builder) shouldCreateSandbox() bool {
	if b.initFailedPermanently() {
		return false
	}
	sidecars := pod.JobSidecars(&b.Pod.Spec)
	for i := range b.Pod.Spec.Containers {
		c := &b.Pod.Spec.Containers[i]
		if !sidecars[c.Name] && b.shouldStart(c, b.rec.Container(c.Name)) {
			return true
		}
	}
	return false
}

// initFailedPermanently reports whether the pod is uninitialized and has a failed init container that will not be
// restarted.
func (b *builder) initFailedPermanently() bool {
	if b.rec.Initialized.SandboxID != "" {
		return false
	}
	for i := range b.Pod.Spec.InitContainers {
		c := &b.Pod.Spec.InitContainers[i]
		cr := b.rec.Container(c.Name)
		if cr.Exit != nil && isFailedExit(cr.Exit) && !b.shouldStart(c, cr) {
			return true
		}
	}
	return false
}

// shouldStart reports whether a container that is not running should be started: it has never exited, it was stopped
// for replacement, or its restart rules or policy require it.
func (b *builder) shouldStart(c *corev1.Container, cr pod.ContainerRecord) bool {
	if cr.Exit == nil || cr.Replacing == cr.Exit.ContainerID {
		return true
	}
	return pod.ShouldRestart(&b.Pod.Spec, c, effectiveExitCode(cr.Exit))
}

// effectiveExitCode returns the exit code for restart decisions. An OOM kill is a failure even if the main process
// exited with 0.
func effectiveExitCode(e *pod.Exit) int32 {
	if e.ExitCode == 0 && isFailedExit(e) {
		return pod.ExitCodeLost
	}
	return e.ExitCode
}

// createSandbox plans the next sandbox and, in parallel, the volumes and the first images. It finishes
// the pod instead if no container would run.
func (b *builder) createSandbox() {
	if b.rec.RestartAll != nil {
		b.resetExits() // the new sandbox starts everything anyway
	}
	if !b.shouldCreateSandbox() {
		b.finishPod()
		return
	}
	if b.rec.SandboxBlocked {
		b.reportSandboxBlocked()
		return
	}
	b.prefetchImages()
	b.setUpVolumes()
	f := b.rec.Sandbox.Failure
	if b.inBackoff(f) {
		b.reportSandboxFailure(f)
		return
	}
	b.addAction(Action{Op: OpCreateSandbox, Attempt: b.rec.Sandbox.Attempts})
	if f != nil && pod.FromManifest(b.Pod) { // an attempt that times out lasts much longer than the back-off
		b.reportSandboxFailure(f)
		return
	}
	b.setWaiting("", "ContainerCreating", "")
}

// reportSandboxBlocked explains why a stored pod may not start yet. A cluster pod can wait for long, so it gets a reason that
// the status shows instead of the last exit.
func (b *builder) reportSandboxBlocked() {
	const message = "checking that no other instance of the pod is running"
	switch {
	case pod.FromClusterStatefulSet(b.Pod):
		b.setWaiting("", "AwaitingConfirmation",
			"waiting for the API server: after a boot, a StatefulSet's pod starts only if the cluster confirms that it has not replaced the pod")
	case pod.FromCluster(b.Pod):
		b.setWaiting("", "AwaitingConfirmation", message+"; after a boot, the API server has up to a minute to confirm the pod")
	default:
		b.setWaiting("", "ContainerCreating", message)
	}
}

// reportSandboxFailure sets the pod's waiting reason. Missing devices are also the reason of the containers that wait
// for the sandbox, because kubectl shows a container's state in place of the pod's reason.
func (b *builder) reportSandboxFailure(f *pod.Failure) {
	b.setFailed("", f)
	if !pod.IsDeviceReason(f.Reason) {
		return
	}
	for _, c := range slices.Concat(b.Pod.Spec.InitContainers, b.Pod.Spec.Containers) {
		cr := b.rec.Container(c.Name)
		if cr.Exit == nil || pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindNormal && b.shouldStart(&c, cr) {
			b.setFailed(c.Name, f)
		}
	}
}

// prefetchImages pulls the images that a new sandbox needs first: that of the first init container, or else those of
// all normal containers.
func (b *builder) prefetchImages() {
	if len(b.Pod.Spec.InitContainers) > 0 {
		b.ensureImage(&b.Pod.Spec.InitContainers[0])
		return
	}
	for i := range b.Pod.Spec.Containers {
		c := &b.Pod.Spec.Containers[i]
		if cr := b.rec.Container(c.Name); b.shouldStart(c, cr) {
			b.ensureImage(c)
		}
	}
}
