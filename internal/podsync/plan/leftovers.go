package plan

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// A container that starts in place inherits whatever its predecessor has left in the sandbox, such as closed connections that still
// hold its port, or files in /dev/shm. Kubernetes would give it a new pod. Those leftovers cannot be listed, so a workload's container
// that fails to start in place gets a new sandbox, once.

// startupWithoutProbe is how long a container without a readiness or startup probe counts as starting.
const startupWithoutProbe = 10 * time.Second

// reasonLeftovers explains why a failed start in place replaces the sandbox.
const reasonLeftovers = "a container has failed to start in place, and the cause may be something that its predecessor left there"

// mayAbandonSandbox reports whether a failed start in place may give a pod a new sandbox. The cause of that failure may be a passing
// outage, so the new sandbox must do no harm.
func mayAbandonSandbox(p *corev1.Pod) bool {
	return !pod.AlwaysSwaps(p) && !pod.InitFillsEmptyDir(&p.Spec)
}

// recordStartInPlace notes that an instance is about to start after a swap or a requested restart.
func (b *builder) recordStartInPlace(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	kind := pod.KindOf(&b.Pod.Spec, c.Name)
	isCovered := mayAbandonSandbox(b.Pod) && !pod.Injected(c) && (kind == pod.KindNormal || kind == pod.KindSidecar)
	if isCovered && b.startsInPlace(c, inst) {
		cr.StartInPlace = pod.StartInPlace{SandboxID: inst.SandboxID, From: inst.Attempt}
		b.rec.SetContainer(c.Name, cr)
	}
}

// startsInPlace reports whether an instance follows a swap or a requested restart in its sandbox, and not merely a crash.
func (b *builder) startsInPlace(c *corev1.Container, inst pod.Container) bool {
	last := b.rec.Container(c.Name).Exit
	if last == nil || last.SandboxID != inst.SandboxID {
		return false
	}
	// A predecessor in a crash loop was not stopped for replacement.
	isOtherVersion := !pod.SameHash(last.Hash, inst.Hash) || last.Inputs.ImageDiffers(inst.Inputs) || last.Inputs.ValuesDiffer(inst.Inputs)
	return last.Replaced || isOtherVersion || b.rec.Restart.InProgress(c.Name)
}

// judgeStartsInPlace forgets the starts in place that have succeeded. If one has failed and no container runs, it abandons the
// sandbox. That happens in the sync that records the exit, so that a rollout learns both facts together.
func (b *builder) judgeStartsInPlace(sandbox pod.Sandbox) {
	var failed []*corev1.Container
	for c := range pod.Containers(&b.Pod.Spec) {
		switch cr := b.rec.Container(c.Name); {
		case cr.StartInPlace.SandboxID == "":
		case cr.StartInPlace.SandboxID != sandbox.ID, b.hasStartedInPlace(c, cr):
			cr.StartInPlace = pod.StartInPlace{}
			b.rec.SetContainer(c.Name, cr)
		case b.hasFailedInPlace(c, cr):
			failed = append(failed, c)
		}
	}
	if len(failed) == 0 || !mayAbandonSandbox(b.Pod) || !b.isIdle(sandbox) {
		return
	}
	b.rec.Sandbox.Abandoned = sandbox.ID
	for _, c := range failed {
		b.startAfresh(c)
	}
}

// hasStartedInPlace reports whether a container has been ready since its start in place. Without a probe, it must have run for
// startupWithoutProbe.
func (b *builder) hasStartedInPlace(c *corev1.Container, cr pod.ContainerRecord) bool {
	if c.ReadinessProbe == nil && c.StartupProbe == nil {
		exit := exitSinceStartInPlace(cr)
		return exit != nil && !exit.StartedAt.IsZero() && exit.FinishedAt.Sub(exit.StartedAt) >= startupWithoutProbe
	}
	inst, _ := b.Observed.Latest(c.Name)
	return inst.State == pod.StateRunning && inst.Attempt >= cr.StartInPlace.From && b.isReady(c, inst)
}

// hasFailedInPlace reports whether a container has exited with an error or after a failed probe since its start in place, and
// will be restarted.
func (b *builder) hasFailedInPlace(c *corev1.Container, cr pod.ContainerRecord) bool {
	exit := exitSinceStartInPlace(cr)
	if exit == nil || exit.Replaced || exit.IsLost() {
		return false
	}
	return (isFailedExit(exit) || exit.Unhealthy) && b.shouldStart(c, cr)
}

func exitSinceStartInPlace(cr pod.ContainerRecord) *pod.Exit {
	if cr.Exit == nil || cr.Exit.Attempt < cr.StartInPlace.From {
		return nil
	}
	return cr.Exit
}

// isIdle reports whether a sandbox is usable, and no container runs or is about to start in it.
func (b *builder) isIdle(sandbox pod.Sandbox) bool {
	return b.sandboxChangeReason(sandbox) == "" && !slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool {
		return c.Live() || c.State == pod.StateCreated && c.SandboxID == sandbox.ID
	})
}

// startAfresh lets a container start in the new sandbox at once, as after a first crash. A requested restart waits for that start.
func (b *builder) startAfresh(c *corev1.Container) {
	b.chargeBackoff(c, b.Limits.BackoffInitial)
	if !b.rec.Restart.InProgress(c.Name) {
		return
	}
	steps := b.mutableRestart().Steps
	index := slices.IndexFunc(steps, func(s pod.RestartStep) bool { return s.Container == c.Name })
	steps[index].From = b.rec.Container(c.Name).Attempts
}
