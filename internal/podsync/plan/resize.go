package plan

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// The input pod carries the resources that admission has allocated, and this file actuates them. The sandbox grows
// first and shrinks last, so the containers never exceed it. In between, each running container is resized in place,
// memory before CPU, or restarted if its resize policy requires that. Other containers get the new resources when they
// start.

// reasonResizeError is the event and waiting reason of a failed resize.
const reasonResizeError = "ResizeError"

// syncPodResize records the start and completion of a resize, and resizes the sandbox.
func (b *builder) syncPodResize() {
	desired, applied := pod.ResourcesOfPod(b.Pod), b.appliedSandboxResources()
	// A sandbox whose resources are unknown is never resized.
	b.sandboxTooSmall = !applied.Unknown && !applied.Covers(desired)
	shrinks := !applied.Unknown && !b.sandboxTooSmall && !applied.Matches("", desired)
	containers := b.containersResizing()
	inProgress := b.sandboxTooSmall || shrinks || containers
	switch {
	case inProgress && b.rec.Resizing == nil:
		b.rec.Resizing = &pod.Resizing{Since: b.Now}
		b.recordEvent("", corev1.EventTypeNormal, "ResizeStarted", "Pod resize started: "+b.describeResources())
	case !inProgress && b.rec.Resizing != nil:
		b.rec.Resizing = nil
		b.recordEvent("", corev1.EventTypeNormal, "ResizeCompleted", "Pod resize completed: "+b.describeResources())
	}
	switch {
	case b.sandboxTooSmall:
		b.resizeSandbox(applied, applied.Resources.Union(desired))
	case shrinks && !containers && !b.hasLiveOrphan():
		b.resizeSandbox(applied, desired)
	}
}

// hasLiveOrphan reports whether a container that was removed from the spec may still be running. The sandbox must not
// shrink until it exits.
func (b *builder) hasLiveOrphan() bool {
	return slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool {
		return c.Live() && pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindUnknown
	})
}

func (b *builder) resizeSandbox(applied pod.AppliedResources, to pod.Resources) {
	if f := b.rec.Sandbox.ResizeFailure; b.inBackoff(f) {
		b.setWaiting("", reasonResizeError, f.Message)
		return
	}
	applied = applied.WithIntent("", to)
	b.rec.Sandbox.Applied = &applied
	b.addAction(Action{Op: OpResizeSandbox, ID: b.sandbox.ID, Resources: to})
}

// describeResources formats the desired resources of the pod and its containers for events.
func (b *builder) describeResources() string {
	var parts []string
	if r := b.Pod.Spec.Resources; r != nil {
		parts = append(parts, fmt.Sprintf("the pod %v", pod.ResourcesOf(r)))
	}
	for c := range pod.Containers(&b.Pod.Spec) {
		if s := pod.ResourcesOf(&c.Resources); s != (pod.Resources{}) {
			parts = append(parts, fmt.Sprintf("%s %v", c.Name, s))
		}
	}
	if len(parts) == 0 {
		return "no container has any resources"
	}
	return strings.Join(parts, ", ")
}

// appliedSandboxResources returns the last known resources of the active sandbox: those of its last resize, or else
// those that it was created with (Made).
func (b *builder) appliedSandboxResources() pod.AppliedResources {
	if applied := b.rec.Sandbox.Applied; applied != nil && applied.ID == b.sandbox.ID {
		return *applied
	}
	initial, known := pod.DecodeResources(b.sandbox.Made)
	return pod.AppliedResources{ID: b.sandbox.ID, Resources: initial, Unknown: !known}
}

// containersResizing reports whether a running container needs a resize, or one that was stopped for a resize has not
// restarted yet.
func (b *builder) containersResizing() bool {
	for c := range pod.Containers(&b.Pod.Spec) {
		inst, found := b.Observed.LatestIn(b.sandbox.ID, c.Name)
		cr := b.rec.Container(c.Name)
		switch {
		case found && inst.State == pod.StateRunning:
			if needsResize(&b.Pod.Spec, c, cr, inst, "") {
				return true
			}
		case b.rec.Resizing != nil && cr.Exit != nil && cr.Replacing == cr.Exit.ContainerID:
			return true
		}
	}
	return false
}

// needsResize reports whether a resource of a running instance differs from the spec. An empty name checks both CPU and
// memory.
func needsResize(spec *corev1.PodSpec, c *corev1.Container, cr pod.ContainerRecord, inst pod.Container, name corev1.ResourceName) bool {
	desired := pod.ResourcesOfContainer(spec, c)
	applied, resized := pod.LastResources(cr, inst)
	if applied.Unknown && !resized && desired == (pod.Resources{}) {
		return false // no resources were ever requested
	}
	if !applied.Matches(name, desired) {
		return true
	}
	// Compare with the runtime's values only after a resize. Before that, a runtime plug-in may have adjusted them
	// permanently.
	return resized && inst.Resources != nil && !resourcesMatch(inst.Resources, desired, name)
}

// resizeContainer brings a running container to its desired resources, and reports whether that requires stopping it.
func (b *builder) resizeContainer(c *corev1.Container, inst pod.Container) (stopped bool) {
	cr := b.rec.Container(c.Name)
	if b.sandboxTooSmall || !needsResize(&b.Pod.Spec, c, cr, inst, "") {
		return false
	}
	if pod.Injected(c) && !inst.Matches(b.Pod, c) {
		return false // the in-place update applies all changes at once
	}
	applied, _ := pod.LastResources(cr, inst)
	if b.resizeRequiresRestart(c, inst) {
		if !inst.Matches(b.Pod, c) {
			return false // the pending in-place update restarts it anyway
		}
		if !b.ensureImage(c) && !isStopping(cr, inst) {
			return false // keep it running until the image is present
		}
		b.markForReplacement(c, inst)
		b.stopContainer(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Container %s resize requires restart", c.Name))
		return true
	}
	if cr.Replacing == inst.ID {
		return false // its replacement gets the new resources
	}
	if applied.Unknown {
		b.updateContainerResources(c, inst, "")
		return false
	}
	if needsResize(&b.Pod.Spec, c, cr, inst, corev1.ResourceMemory) && b.updateContainerResources(c, inst, corev1.ResourceMemory) {
		return false
	}
	if needsResize(&b.Pod.Spec, c, cr, inst, corev1.ResourceCPU) {
		b.updateContainerResources(c, inst, corev1.ResourceCPU)
	}
	return false
}

// resizeRequiresRestart reports whether a container must restart to get its resources. A regular init container never does,
// nor does one whose resources are unknown: there may be no change at all.
func (b *builder) resizeRequiresRestart(c *corev1.Container, inst pod.Container) bool {
	cr := b.rec.Container(c.Name)
	applied, resized := pod.LastResources(cr, inst)
	if applied.Unknown || pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindInit {
		return false
	}
	desired := pod.ResourcesOfContainer(&b.Pod.Spec, c)
	// A workload's pod must get its limit even if the running program uses more.
	refused := resized && cr.MemoryFailure != nil && cr.MemoryFailure.Class != pod.ClassUnavailable && pod.FromWorkload(b.Pod)
	if desired.LowersMemoryLimit(applied.Resources) && !pod.Injected(c) && refused {
		return true
	}
	return pod.ResizeRestarts(b.Pod, c, applied.Resources)
}

// Resized reports whether a running instance is known to have the resources of its spec.
func Resized(p *corev1.Pod, c *corev1.Container, rec *pod.Record, inst pod.Container) bool {
	applied, _ := pod.LastResources(rec.Container(c.Name), inst)
	return applied.Unknown || applied.Matches("", pod.ResourcesOfContainer(&p.Spec, c))
}

// updateContainerResources resizes one resource, or both if name is empty. It returns false during the back-off after a
// failure. The target is checkpointed before the runtime is called.
func (b *builder) updateContainerResources(c *corev1.Container, inst pod.Container, name corev1.ResourceName) bool {
	cr := b.rec.Container(c.Name)
	failure := cr.MemoryFailure
	if name == corev1.ResourceCPU {
		failure = cr.CPUFailure
	}
	if b.inBackoff(failure) {
		b.setWaiting(c.Name, reasonResizeError, failure.Message)
		return false
	}
	desired := pod.ResourcesOfContainer(&b.Pod.Spec, c)
	applied, _ := pod.LastResources(cr, inst)
	intent := applied.WithIntent(name, desired)
	cr.Applied = &intent
	b.rec.SetContainer(c.Name, cr)
	b.addAction(Action{
		Op: OpResizeContainer, Container: c.Name, ID: inst.ID, Resource: name, Resources: desired,
		// If the current limit is uncertain, assume that it decreases.
		Shrinks: name != corev1.ResourceCPU && desired.MemoryLimit > 0 &&
			(applied.Unknown || desired.LowersMemoryLimit(applied.Resources) || applied.Intent != nil && desired.LowersMemoryLimit(*applied.Intent)),
	})
	return true
}

// hasStaleResources reports whether an instance was created with resources that differ from the spec.
func hasStaleResources(spec *corev1.PodSpec, c *corev1.Container, inst pod.Container) bool {
	initial, known := pod.DecodeResources(inst.Made)
	return known && initial != pod.ResourcesOfContainer(spec, c)
}

func applyResize(cr pod.ContainerRecord, r Result, now pod.Timestamp) pod.ContainerRecord {
	if r.Action.Resource == corev1.ResourceCPU {
		cr.CPUFailure = nextFailure(cr.CPUFailure, r, reasonResizeError, "", now)
	} else {
		cr.MemoryFailure = nextFailure(cr.MemoryFailure, r, reasonResizeError, "", now)
	}
	if r.Err == nil && cr.Applied != nil && cr.Applied.ID == r.Action.ID {
		applied := cr.Applied.Confirmed(r.Action.Resource, r.Action.Resources)
		cr.Applied = &applied
	}
	return cr
}

func applySandboxResize(rec *pod.Record, r Result, now pod.Timestamp) {
	rec.Sandbox.ResizeFailure = nextFailure(rec.Sandbox.ResizeFailure, r, reasonResizeError, "", now)
	if r.Err == nil && rec.Sandbox.Applied != nil && rec.Sandbox.Applied.ID == r.Action.ID {
		applied := rec.Sandbox.Applied.Confirmed("", r.Action.Resources)
		rec.Sandbox.Applied = &applied
	}
}
