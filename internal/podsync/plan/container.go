package plan

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// syncNormalContainers plans the normal containers, which start in spec order. It terminates the pod when all of them
// have completed, or when only job sidecars remain.
func (b *builder) syncNormalContainers() {
	allDone, mainDone := true, true
	sidecars := pod.JobSidecars(&b.Pod.Spec)
	for i := range b.Pod.Spec.Containers {
		c := &b.Pod.Spec.Containers[i]
		if !b.syncNormalContainer(i, c) {
			continue
		}
		allDone = false
		mainDone = mainDone && sidecars[c.Name]
	}
	switch {
	case allDone:
		b.setTerminalPhase()
		b.finishPod()
	case mainDone:
		b.finishJob(sidecars)
	}
}

// syncNormalContainer applies the launch order to syncContainer. It returns false if the container has completed or can
// never be launched.
func (b *builder) syncNormalContainer(index int, c *corev1.Container) bool {
	switch b.checkLaunchOrder(index) {
	case launchWaiting:
		return true
	case launchFailed:
		return false
	case launchAllowed:
	}
	return b.syncContainer(c)
}

// syncContainer plans a normal container or native sidecar. It returns false if the container has exited and will not
// be restarted.
func (b *builder) syncContainer(c *corev1.Container) bool {
	inst, found := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	cr := b.rec.Container(c.Name)
	if !found || (cr.Exit != nil && cr.Exit.Attempt > inst.Attempt) {
		return b.startContainer(c) // never created, or exited and already garbage collected
	}
	switch inst.State {
	case pod.StateUnknown:
		// The container may still be running, so stop it before starting another (INV-1). With restart policy Never it
		// is not restarted, because it may already have run (INV-7).
		if pod.RestartPolicy(&b.Pod.Spec, c) != corev1.RestartPolicyNever {
			b.markForReplacement(c, inst)
		}
		b.stopContainer(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Container %s is in unknown state", c.Name))
		return true
	case pod.StateRunning:
		if b.isBeingChecked(c.Name) {
			b.stopIfMarked(c, inst)
		} else {
			b.syncRunningContainer(c, inst)
		}
		return true
	case pod.StateCreated:
		if b.backoffExpired(c) { // already true at creation, unless that record was lost
			b.startCreated(c, inst)
		}
		return true
	case pod.StateExited:
		if startInterrupted(cr, inst) {
			b.retryInterruptedStart(c, inst)
			return true
		}
	}
	return b.startContainer(c)
}

// retryInterruptedStart removes an instance whose start was interrupted.
func (b *builder) retryInterruptedStart(c *corev1.Container, inst pod.Container) {
	b.retryAttempt(c, inst, "its start was interrupted")
}

// retryAttempt removes an instance that never ran, so that the next instance reuses its attempt number.
func (b *builder) retryAttempt(c *corev1.Container, inst pod.Container, message string) {
	cr := b.rec.Container(c.Name)
	cr.Retry = true
	b.rec.SetContainer(c.Name, cr)
	b.removeContainer(inst, message)
}

// syncRunningContainer handles resizes, failed probes, spec changes and the postStart hook. An in-place update that
// waits for its image or for another container does not block the rest.
func (b *builder) syncRunningContainer(c *corev1.Container, inst pod.Container) {
	if b.resizeContainer(c, inst) {
		return
	}
	grace := seconds(pod.GracePeriod(b.Pod))
	cr := b.rec.Container(c.Name)
	stopping := isStopping(cr, inst)
	probed := cr.Probed.ContainerID == inst.ID
	switch {
	case probed && cr.Probed.Liveness == pod.Failed && c.LivenessProbe != nil:
		b.killUnhealthy(c, inst, c.LivenessProbe, "liveness")
	case probed && cr.Probed.Startup == pod.Failed && c.StartupProbe != nil:
		b.killUnhealthy(c, inst, c.StartupProbe, "startup")
	case !inst.Matches(b.Pod, c) && !b.rec.SandboxBlocked && inPlaceUpdate{b, c, inst}.advance():
	case cr.PostStart.ContainerID == inst.ID && cr.PostStart.Stage == pod.HookFailed:
		b.stopContainer(inst, grace, fmt.Sprintf("Container %s failed its postStart hook", c.Name))
	case stopping:
		b.recordRevertedUpdate(c, inst)
		message := fmt.Sprintf("Container %s is being stopped, will be restarted", c.Name)
		if b.rec.Restart.InProgress(c.Name) {
			message = fmt.Sprintf("Container %s is restarted on request %s", c.Name, b.rec.Restart.Token)
		}
		b.stopContainer(inst, grace, message)
	default:
		b.recordUpdateSuccess(c, inst)
		b.runPostStart(c, inst)
	}
}

// isStopping reports whether the stop of an instance has begun. A stop is completed even if its cause goes away,
// because a preStop hook or a signal cannot be undone.
func isStopping(cr pod.ContainerRecord, inst pod.Container) bool {
	return cr.Replacing == inst.ID || cr.PreStop.ContainerID == inst.ID
}

// killUnhealthy stops an instance that failed a liveness or startup probe. It is restarted regardless of its exit code,
// unless the restart policy is Never. A pending in-place update is applied now, under any policy.
func (b *builder) killUnhealthy(c *corev1.Container, inst pod.Container, probe *corev1.Probe, kind string) {
	grace := ptr.Deref(probe.TerminationGracePeriodSeconds, pod.GracePeriod(b.Pod))
	message := fmt.Sprintf("Container %s failed %s probe", c.Name, kind)
	specChanged := !inst.Matches(b.Pod, c)
	if specChanged && pod.HotUpgradeOverride(b.Pod, c).RecreateImmediately {
		grace = 0
	}
	if specChanged && b.ensureImage(c) {
		b.recordInPlaceUpdate(c, inst)
	}
	if specChanged || pod.RestartPolicy(&b.Pod.Spec, c) != corev1.RestartPolicyNever {
		b.markForReplacement(c, inst)
		message += ", will be restarted"
	}
	b.stopContainer(inst, seconds(grace), message)
}

func (b *builder) markForReplacement(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	cr.Replacing = inst.ID
	b.rec.SetContainer(c.Name, cr)
}

// startCreated starts a created instance, or removes it if the runtime has lost it, or if the spec has changed since its
// creation, for example while the agent was down.
func (b *builder) startCreated(c *corev1.Container, inst pod.Container) {
	if b.waitsForCheck(c) {
		b.retryAttempt(c, inst, "its release has failed")
		return
	}
	if !inst.Matches(b.Pod, c) && !inst.Matches(b.Pod, b.withPreviousImage(c)) {
		b.removeContainer(inst, "its definition changed before it ran")
		return
	}
	if hasStaleResources(&b.Pod.Spec, c, inst) {
		b.removeContainer(inst, "its resources changed before it ran")
		return
	}
	if b.hasLiveInstance(c.Name) {
		return
	}
	cr := b.rec.Container(c.Name)
	f := cr.Failure
	if f != nil && isPullKey(f.Key) {
		f = cr.FormerFailure // the container starts with its previous image
	}
	if f != nil && f.Class == pod.ClassNotFound && cr.StartFailed == inst.ID {
		// CRI lists a container that containerd has lost as created, however often its start fails.
		b.retryAttempt(c, inst, "the container runtime no longer has it")
		return
	}
	if b.inBackoff(f) {
		b.setFailedUntil(f.Until, c.Name, f)
		return
	}
	if b.postStartBlocker != "" {
		b.setWaiting(c.Name, "ContainerCreating", fmt.Sprintf("the postStart hook of container %s has not finished yet", b.postStartBlocker))
		return
	}
	b.markPostStartPending(c, inst)
	b.recordStartInPlace(c, inst)
	reset := canPrecreate(&b.Pod.Spec, c) && inst.Matches(b.Pod, c) && b.shouldResetEmptyDirs(c)
	countIn, countsAgain := b.recordBaseline(c, inst)
	b.addAction(Action{
		Op: OpStartContainer, Container: c.Name, ID: inst.ID, ResetEmptyDirs: reset, TriesCommand: b.canFallBackToEntrypoint(c),
		ResetHosts: b.shouldResetHosts(c), ResetResolvConf: b.shouldResetResolvConf(c, inst), CountIn: countIn, CountsAgain: countsAgain,
		ListsVolumes: b.rec.Container(c.Name).Baseline.Listing == pod.Listing{Before: inst.ID} && pod.WritesDurableVolume(&b.Pod.Spec, c),
	})
}

// startContainer plans the next instance of a container that is not running. It returns false if the container has
// completed.
func (b *builder) startContainer(c *corev1.Container) bool {
	cr := b.rec.Container(c.Name)
	if !b.shouldStart(c, cr) {
		return b.hasLiveInstance(c.Name)
	}
	if last := lastExit(cr); b.rec.SandboxBlocked && last != nil && last.Image != c.Image {
		return true // the restored spec may be older than that instance
	}
	if b.hasLiveInstance(c.Name) || b.waitsForCheck(c) || b.restartWithPreviousImage(c) || !b.backoffExpired(c) {
		return true
	}
	b.createWhenReady(c)
	return true
}

// hasLiveInstance reports whether an instance of the container may still be running. No other may start until it has
// stopped (INV-1).
func (b *builder) hasLiveInstance(name string) bool {
	return slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool { return c.Name == name && c.Live() })
}

// createWhenReady creates the next instance once its image and the volumes are ready.
func (b *builder) createWhenReady(c *corev1.Container) {
	if pod.HookOf(c, pod.PostStart) != nil && b.rec.Container(c.Name).Failure == nil {
		b.postStartBlocker = c.Name // only until it fails, or it would block the others forever
	}
	ready := b.ensureVolumes()
	if b.ensureImage(c) && ready {
		b.createContainer(c, "")
	}
}

// createContainer creates the next instance, unless an earlier failure is in back-off.
func (b *builder) createContainer(c *corev1.Container, message string) {
	cr := b.rec.Container(c.Name)
	if f := cr.Failure; !IsPullFailure(f) && b.inBackoff(f) { // a pull failure here belongs to another image
		b.setFailedUntil(f.Until, c.Name, f)
		return
	}
	b.setWaiting(c.Name, "ContainerCreating", message)
	// A precreated container resets the volumes when it starts instead, because its predecessor may still use them.
	reset := !canPrecreate(&b.Pod.Spec, c) && b.shouldResetEmptyDirs(c)
	b.addAction(Action{
		Op: OpCreateContainer, Container: c.Name, ID: b.sandbox.ID, Attempt: cr.Next(), Image: cr.Pulled.Ref, ResetEmptyDirs: reset,
		ImageCommand: b.usesImageEntrypoint(c),
	})
}

// ensureImage reports whether the image for the next instance is present, and plans its pull if not.
func (b *builder) ensureImage(c *corev1.Container) bool {
	cr := b.rec.Container(c.Name)
	pinnedID := pod.PinnedImageOf(b.Pod, c).ImageID
	if p := cr.Pulled; p.Image == c.Image && p.PinnedID == pinnedID && p.Attempt == cr.Next() && !p.Early {
		return true
	}
	if f := cr.Failure; f != nil && f.Key == pullKey(c.Image) && b.inBackoff(f) {
		b.reportPullBackoff(c, cr)
		return false
	}
	b.setWaiting(c.Name, "ContainerCreating", "")
	b.addBackground(Action{Op: OpPullImage, Container: c.Name, Image: c.Image, PinnedID: pinnedID, Attempt: cr.Next()})
	return false
}

// killOrphans stops containers that are not in the spec, and instances other than the newest of their name in the
// active sandbox (INV-1, INV-17). It also removes precreated replacements that are obsolete.
func (b *builder) killOrphans() {
	grace := seconds(pod.GracePeriod(b.Pod))
	for _, c := range b.Observed.Containers {
		newest, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
		cr := b.rec.Container(c.Name)
		switch {
		case pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindUnknown:
			b.killRemovedContainer(c, grace)
		case !c.Live():
		case newest.ID != c.ID || (cr.Exit != nil && cr.Exit.Attempt > c.Attempt):
			b.stopContainer(c, grace, fmt.Sprintf("Container %s has a newer instance", c.Name))
		default:
			spec, _ := pod.Find(&b.Pod.Spec, c.Name)
			if next, exists := b.Observed.Successor(c); exists && !(inPlaceUpdate{b, spec, c}).isDesiredSuccessor(next) {
				b.removeContainer(next, "")
			}
		}
	}
}

// killRemovedContainer stops and removes a container that is no longer in the spec. If the container is added back in
// the meantime, it is restarted regardless of its exit code.
func (b *builder) killRemovedContainer(c pod.Container, grace time.Duration) {
	if !c.Live() {
		b.removeContainer(c, "")
		return
	}
	cr := b.rec.Container(c.Name)
	cr.Replacing = c.ID
	b.rec.SetContainer(c.Name, cr)
	b.stopContainer(c, grace, fmt.Sprintf("Container %s was removed from the pod", c.Name))
}

// pruneContainerRecords resets the records of containers that are gone from both the spec and the runtime, so that a
// later container of the same name starts afresh. The attempt count is kept because they share a log directory
// (INV-11).
func (b *builder) pruneContainerRecords() {
	for name, cr := range b.rec.Containers {
		if _, found := b.Observed.Latest(name); !found && pod.KindOf(&b.Pod.Spec, name) == pod.KindUnknown {
			b.rec.SetContainer(name, pod.ContainerRecord{Attempts: cr.Attempts})
		}
	}
}

// syncEphemeralContainers starts each ephemeral container once. The pod does not wait for them to run or exit.
func (b *builder) syncEphemeralContainers() {
	for i := range b.Pod.Spec.EphemeralContainers {
		c := (*corev1.Container)(&b.Pod.Spec.EphemeralContainers[i].EphemeralContainerCommon)
		inst, _ := b.Observed.Latest(c.Name)
		switch {
		case inst.State == pod.StateCreated && inst.SandboxID == b.sandbox.ID:
			b.startCreated(c, inst)
		case startInterrupted(b.rec.Container(c.Name), inst):
			b.retryInterruptedStart(c, inst)
		case inst.ID == "" && b.rec.Container(c.Name).Exit == nil: // Attempts may count an earlier container of this name
			b.createWhenReady(c)
		}
	}
}
