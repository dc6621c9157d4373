package plan

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// This file carries out the checks that precede a rollback (INV-48). If no container has changed data, the running containers are stopped
// and checked again. A container that has changed data may be migrating it, so then nothing is stopped. The answer is
// [pod.ContainerRecord.Check]. Only the controller withdraws a [pod.CheckRequest], because it may have acted on that answer.

// checkContainers plans the checks, and marks the containers that must stop. keepsSandbox means that this plan stops no sandbox.
func (b *builder) checkContainers(keepsSandbox bool) {
	b.checks = pod.DirectivesOf(b.Pod).Checks
	for name, cr := range b.rec.Containers {
		if cr.Check != pod.NotChecked && !b.isBeingChecked(name) {
			cr.Check = pod.NotChecked
			b.rec.SetContainer(name, cr)
		}
	}
	mayStop := true
	for _, check := range b.checks {
		b.planCheck(check, keepsSandbox)
		result := b.rec.Container(check.Container).Check
		mayStop = mayStop && (result == pod.NoChangeYet || result == pod.NoChange)
	}
	for _, check := range b.checks {
		c, _ := pod.Find(&b.Pod.Spec, check.Container)
		inst, _ := b.Observed.Latest(check.Container)
		if mayStop && inst.Live() && b.rec.Container(check.Container).Check == pod.NoChangeYet {
			b.markForReplacement(c, inst)
		}
	}
}

func (b *builder) isBeingChecked(name string) bool {
	return slices.ContainsFunc(b.checks, func(r pod.CheckRequest) bool { return r.Container == name })
}

// planCheck answers a request from the record if it can, and otherwise plans the next check.
func (b *builder) planCheck(check pod.CheckRequest, keepsSandbox bool) {
	c, _ := pod.Find(&b.Pod.Spec, check.Container)
	cr, baseline := b.rec.Container(check.Container), b.baselineOf(check.Container)
	if c == nil || cr.Check == pod.NoChange || cr.Check == pod.FoundChange {
		return
	}
	if !cr.Baseline.Since.IsZero() && pod.Earliest(baseline.Since, check.Since) != baseline.Since {
		baseline.Since, baseline.Listing = check.Since, check.Listing
		cr.Baseline = baseline
	}
	mayRun := b.mayRun(c.Name)
	switch change := b.knownChange(c, baseline, check); {
	case baseline.Image == "", slices.Contains(check.GoodImages, baseline.Image): // the new image has never started
		cr.Check = pod.NoChange
	case change.Exists():
		cr.Check, cr.Baseline = pod.FoundChange, baseline
		cr.Baseline.Change = change
		b.recordChange(c, change)
	case baseline.SandboxID != "" && !keepsSandbox: // the stop of the sandbox counts its connections
	case !mayRun, cr.Check == pod.NotChecked:
		b.addBackground(Action{Op: OpCheckData, Container: c.Name, CountIn: baseline.SandboxID, Final: !mayRun})
	}
	b.rec.SetContainer(c.Name, cr)
}

// mayRun reports whether an instance of a container is live, or was created and may still get a start that was requested earlier.
func (b *builder) mayRun(name string) bool {
	sandbox, _ := b.Observed.Newest()
	inst, _ := b.Observed.LatestIn(sandbox.ID, name)
	return b.hasLiveInstance(name) || sandbox.Ready && inst.State == pod.StateCreated
}

// knownChange returns a change that is known without a further check. For a sidecar, only files count, because the application shares
// the sandbox's counters.
func (b *builder) knownChange(c *corev1.Container, baseline pod.Baseline, check pod.CheckRequest) pod.DataChange {
	sandbox, _ := b.Observed.Newest()
	switch {
	case baseline.Change.Exists():
		return baseline.Change
	case baseline.After != "" && !slices.Contains(check.GoodImages, baseline.After):
		return pod.DataChange{Kind: pod.HiddenByOtherImage}
	case baseline.Since.BootID != b.Now.BootID:
		return pod.DataChange{Kind: pod.HiddenByReboot}
	case baseline.Since.Stepped(b.Now) <= -pod.MinClockStep:
		return pod.DataChange{Kind: pod.HiddenByClockStep}
	case pod.Injected(c):
		return pod.DataChange{}
	case baseline.SandboxID != "" && (baseline.SandboxID != sandbox.ID || !sandbox.Ready):
		return b.lostCounters(baseline)
	}
	return b.hiddenConnections()
}

func (b *builder) recordChange(c *corev1.Container, change pod.DataChange) {
	message := fmt.Sprintf("Container %s may have changed data: %s", c.Name, change)
	if change.File != "" {
		message += fmt.Sprintf(" (%q)", change.File)
	}
	b.recordEvent(c.Name, corev1.EventTypeNormal, "TraceFound", message)
}

// waitsForCheck reports whether a container must not start, and says why.
func (b *builder) waitsForCheck(c *corev1.Container) bool {
	if !b.isBeingChecked(c.Name) {
		return false
	}
	b.setWaiting(c.Name, "Halted", "its release has failed, so it stays stopped until nodelet knows whether the pod can go back")
	return true
}

// stopIfMarked plans the running instance of a checked container. It stops the instance once checkContainers has marked it. Until
// then, only a postStart hook continues.
func (b *builder) stopIfMarked(c *corev1.Container, inst pod.Container) {
	if !isStopping(b.rec.Container(c.Name), inst) {
		b.runPostStart(c, inst)
		return
	}
	b.stopContainer(inst, seconds(pod.GracePeriod(b.Pod)), "Container "+c.Name+" is stopped, because its release has failed")
}

// applyCheck records the result of a check. The next plan reports a change.
func applyCheck(cr pod.ContainerRecord, r Result) pod.ContainerRecord {
	change := r.Change
	if r.Action.CountIn != "" {
		change = cmp.Or(change, connectionChange(cr.Baseline, r.Connections))
	}
	switch {
	case change.Exists():
		cr.Baseline.Change = change
	case r.Action.Final:
		cr.Check = pod.NoChange
	default:
		cr.Check = pod.NoChangeYet
	}
	return cr
}
