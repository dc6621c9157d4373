package plan

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// normalContainers plans the normal containers, side by side; starts keep spec order.
// When none of them runs or is to run, the pod is over, and so is a job of
// which only those are left that are there for the others.
func (b *builder) normalContainers() {
	over, done := true, true
	sidecars := pod.JobSidecars(&b.Pod.Spec)
	for i := range b.Pod.Spec.Containers {
		c := &b.Pod.Spec.Containers[i]
		if !b.normalOne(i, c) {
			continue
		}
		over = false
		done = done && sidecars[c.Name]
	}
	switch {
	case over:
		b.decideOutcome()
		b.finish()
	case done:
		b.endJob(sidecars)
	}
}

// normalOne plans what the normal container at a place in the list needs. It returns
// false when the container is done for good, or never comes to its turn.
func (b *builder) normalOne(place int, c *corev1.Container) bool {
	switch b.turnOf(place) {
	case turnLater:
		return true
	case turnNever:
		return false
	case turnCame:
	}
	return b.ensure(c)
}

// ensure plans what one long-lived container needs. It returns false when the
// container is done for good.
func (b *builder) ensure(c *corev1.Container) bool {
	inst, seen := b.Observed.LatestIn(b.active.ID, c.Name)
	cr := b.rec.Container(c.Name)
	if !seen || (cr.Exit != nil && cr.Exit.Attempt > inst.Attempt) {
		return b.start(c) // the newest instance ended and is already pruned
	}
	switch inst.State {
	case pod.StateUnknown:
		// INV-1: it may still run, so it goes before another comes.
		// Under Never it may have run, so it does not run again (INV-7).
		if pod.RestartPolicy(&b.Pod.Spec, c) != corev1.RestartPolicyNever {
			b.markReplaced(c, inst)
		}
		b.stop(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Container %s is in unknown state", c.Name))
		return true
	case pod.StateRunning:
		b.keep(c, inst)
		return true
	case pod.StateCreated:
		if b.backoffOver(c) { // as it was when this one was made, unless that was forgotten
			b.startCreated(c, inst)
		}
		return true
	case pod.StateExited:
		if interrupted(cr, inst) {
			b.startOver(c, inst)
			return true
		}
	}
	return b.start(c)
}

// startOver removes an instance whose start was interrupted. Its number is used
// once more: nothing ran under it.
func (b *builder) startOver(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	cr.Retry = true
	b.rec.SetContainer(c.Name, cr)
	b.remove(inst, "its start was interrupted")
}

// keep plans for a running container: a resize when its sizes changed, a restart when
// a probe failed, a swap when its definition changed, its postStart hook, else
// nothing. While a swap waits, for its image or its turn, the rest goes on.
func (b *builder) keep(c *corev1.Container, inst pod.Container) {
	if b.resize(c, inst) {
		return
	}
	grace := seconds(pod.GracePeriod(b.Pod))
	cr := b.rec.Container(c.Name)
	told := toldToStop(cr, inst)
	mine := cr.Probed.ContainerID == inst.ID
	switch {
	case mine && cr.Probed.Liveness == pod.Failed && c.LivenessProbe != nil:
		b.probeKill(c, inst, c.LivenessProbe, "liveness")
	case mine && cr.Probed.Startup == pod.Failed && c.StartupProbe != nil:
		b.probeKill(c, inst, c.StartupProbe, "startup")
	case !inst.Matches(b.Pod, c) && !b.rec.Held && swap{b, c, inst}.advance():
	case cr.PostStart.ContainerID == inst.ID && cr.PostStart.Stage == pod.HookFailed:
		b.stop(inst, grace, fmt.Sprintf("Container %s failed its postStart hook", c.Name))
	case told:
		b.swapBack(c, inst)
		message := fmt.Sprintf("Container %s is being stopped, will be restarted", c.Name)
		if b.rec.Restart.Begun(c.Name) {
			message = fmt.Sprintf("Container %s is restarted on request %s", c.Name, b.rec.Restart.Token)
		}
		b.stop(inst, grace, message)
	default:
		b.proveSwap(c, inst)
		b.postStart(c, inst)
	}
}

// toldToStop reports whether an instance was told to stop, by a hook or a signal. It has no way
// back, even when the reason for it is gone.
func toldToStop(cr pod.ContainerRecord, inst pod.Container) bool {
	return cr.Replacing == inst.ID || cr.PreStop.ContainerID == inst.ID
}

// probeKill plans the end of an instance that failed a probe. Unless its policy
// is Never another one follows, however this one ends. Where a swap waits,
// this is its time, and another one follows under any policy.
func (b *builder) probeKill(c *corev1.Container, inst pod.Container, probe *corev1.Probe, kind string) {
	grace := pod.GracePeriod(b.Pod)
	if probe.TerminationGracePeriodSeconds != nil {
		grace = *probe.TerminationGracePeriodSeconds
	}
	message := fmt.Sprintf("Container %s failed %s probe", c.Name, kind)
	swaps := !inst.Matches(b.Pod, c)
	if swaps && pod.OrderFor(b.Pod, c).Urgent {
		grace = 0
	}
	if swaps && b.image(c) {
		b.noteSwap(c, inst)
	}
	if swaps || pod.RestartPolicy(&b.Pod.Spec, c) != corev1.RestartPolicyNever {
		b.markReplaced(c, inst)
		message += ", will be restarted"
	}
	b.stop(inst, seconds(grace), message)
}

func (b *builder) markReplaced(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	cr.Replacing = inst.ID
	b.rec.SetContainer(c.Name, cr)
}

// startCreated starts an instance that was created and never ran, or removes it
// when it was made from another definition: the agent may have died in between.
func (b *builder) startCreated(c *corev1.Container, inst pod.Container) {
	if !inst.Matches(b.Pod, c) && !inst.Matches(b.Pod, b.withPreviousImage(c)) {
		b.remove(inst, "its definition changed before it ran")
		return
	}
	if madeOtherwise(&b.Pod.Spec, c, inst) {
		b.remove(inst, "its resources changed before it ran")
		return
	}
	if b.stillLive(c.Name) {
		return
	}
	cr := b.rec.Container(c.Name)
	f := cr.Failure
	if f != nil && isPullKey(f.Key) {
		f = cr.FormerFailure
	}
	if b.backingOff(f) {
		b.waitUntil(f.Until, c.Name, f.Reason, f.Message)
		return
	}
	if b.blocker != "" {
		b.wait(c.Name, "ContainerCreating", fmt.Sprintf("the postStart hook of container %s has not ended yet", b.blocker))
		return
	}
	b.owePostStart(c, inst)
	reset := preparable(&b.Pod.Spec, c) && inst.Matches(b.Pod, c) && b.resetsEmptyDirs(c)
	b.do(Action{Op: OpStartContainer, Container: c.Name, ID: inst.ID, ResetEmptyDirs: reset, TriesCommand: b.triesCommand(c)})
}

// start plans the next instance of a container that does not run. It returns
// false when the container is not to run again.
func (b *builder) start(c *corev1.Container) bool {
	cr := b.rec.Container(c.Name)
	if !b.runsAgain(c, cr) {
		return b.stillLive(c.Name)
	}
	if last := lastEnd(cr); b.rec.Held && last != nil && last.Image != c.Image {
		return true // the record may be older than that instance
	}
	if b.stillLive(c.Name) || b.runOn(c) || !b.backoffOver(c) {
		return true
	}
	b.create(c)
	return true
}

// stillLive reports whether an instance of the container has yet to be stopped;
// no other one starts before (INV-1).
func (b *builder) stillLive(name string) bool {
	return slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool { return c.Name == name && c.Live() })
}

// create plans the next instance once its image is there and the volumes are.
func (b *builder) create(c *corev1.Container) {
	if pod.HookOf(c, pod.PostStart) != nil && b.rec.Container(c.Name).Failure == nil {
		b.blocker = c.Name // what fails to start holds up nobody
	}
	ready := b.setUpVolumesOnce()
	if b.image(c) && ready {
		b.createNow(c, "")
	}
}

// createNow plans the creation of the next instance, unless an earlier failure delays it.
func (b *builder) createNow(c *corev1.Container, message string) {
	cr := b.rec.Container(c.Name)
	if f := cr.Failure; !IsPull(f) && b.backingOff(f) { // a failed pull is that of another image
		b.waitUntil(f.Until, c.Name, f.Reason, f.Message)
		return
	}
	b.wait(c.Name, "ContainerCreating", message)
	// The predecessor of a preparable container may still be using the volumes, so its start resets them instead.
	reset := !preparable(&b.Pod.Spec, c) && b.resetsEmptyDirs(c)
	b.do(Action{
		Op: OpCreateContainer, Container: c.Name, ID: b.active.ID, Attempt: cr.Next(), Image: cr.Pulled.Ref, ResetEmptyDirs: reset,
		ImageCommand: b.usesImageCommand(c),
	})
}

// image wants the image of the container's next instance and reports whether it
// is there.
func (b *builder) image(c *corev1.Container) bool {
	cr := b.rec.Container(c.Name)
	if p := cr.Pulled; p.Image == c.Image && p.Attempt == cr.Next() {
		return true
	}
	if f := cr.Failure; f != nil && f.Key == pullKey(c.Image) && b.backingOff(f) {
		b.holdPull(c, cr)
		return false
	}
	b.wait(c.Name, "ContainerCreating", "")
	b.background(Action{Op: OpPullImage, Container: c.Name, Image: c.Image, Attempt: cr.Next()})
	return false
}

// orphans stops what must not run in a pod whose sandbox is good: containers
// that the spec does not have, and instances that are not the newest of
// their name in the active sandbox (INV-1, INV-17). It also removes obsolete successors.
func (b *builder) orphans() {
	grace := seconds(pod.GracePeriod(b.Pod))
	for _, c := range b.Observed.Containers {
		newest, _ := b.Observed.LatestIn(b.active.ID, c.Name)
		cr := b.rec.Container(c.Name)
		switch {
		case pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindUnknown:
			b.dropInstance(c, grace)
		case !c.Live():
		case newest.ID != c.ID || (cr.Exit != nil && cr.Exit.Attempt > c.Attempt):
			b.stop(c, grace, fmt.Sprintf("Container %s has a newer instance", c.Name))
		default:
			spec, _ := pod.Find(&b.Pod.Spec, c.Name)
			if next, exists := b.Observed.Successor(c); exists && !(swap{b, spec, c}).wants(next) {
				b.remove(next, "")
			}
		}
	}
}

// dropInstance stops and removes an instance of a container that the spec does not have
// any more. Should the container come back before that is done, another instance
// follows, however this one ends.
func (b *builder) dropInstance(c pod.Container, grace time.Duration) {
	if !c.Live() {
		b.remove(c, "")
		return
	}
	cr := b.rec.Container(c.Name)
	cr.Replacing = c.ID
	b.rec.SetContainer(c.Name, cr)
	b.stop(c, grace, fmt.Sprintf("Container %s is not part of the pod any more", c.Name))
}

// forget drops what is remembered of containers that the spec does not have any more
// and of which nothing is left: one of that name that comes later is a new one. Its
// instances are counted on, since their logs lie side by side (INV-11).
func (b *builder) forget() {
	for name, cr := range b.rec.Containers {
		if _, left := b.Observed.Latest(name); !left && pod.KindOf(&b.Pod.Spec, name) == pod.KindUnknown {
			b.rec.SetContainer(name, pod.ContainerRecord{Attempts: cr.Attempts})
		}
	}
}

// ephemeralContainers starts each ephemeral container once; their state holds up nothing.
func (b *builder) ephemeralContainers() {
	for i := range b.Pod.Spec.EphemeralContainers {
		c := (*corev1.Container)(&b.Pod.Spec.EphemeralContainers[i].EphemeralContainerCommon)
		inst, _ := b.Observed.Latest(c.Name)
		switch {
		case inst.State == pod.StateCreated && inst.SandboxID == b.active.ID:
			b.startCreated(c, inst)
		case interrupted(b.rec.Container(c.Name), inst):
			b.startOver(c, inst)
		case inst.ID == "" && b.rec.Container(c.Name).Exit == nil: // one of that name may have been there before
			b.create(c)
		}
	}
}
