package plan

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// The pod that a plan is made for has the resources that the node granted it;
// who grants them is not decided here. This file brings what runs to them: the pod as
// a whole gets what it needs more first, then each running container is changed in
// place, its memory before its CPU, or is restarted where its resize policy asks for
// that, and then the pod gives up what it needs no more: the
// containers never have more than the pod. What does not run takes the new sizes when it starts.

// reasonResizeError is the reason of events and waits about a resize that does
// not work.
const reasonResizeError = "ResizeError"

// trackResize notes when a resize begins and when it is done, and plans what
// concerns the pod as a whole.
func (b *builder) trackResize() {
	want, given := pod.ResourcesOfPod(b.Pod), b.sandboxGiven()
	// One that does not say what it was made with is left as it is.
	b.untold = !given.Unknown && !given.Covers(want)
	shrinks := !given.Unknown && !b.untold && !given.Holds("", want)
	containers := b.containersBehind()
	behind := b.untold || shrinks || containers
	switch {
	case behind && b.rec.Resizing == nil:
		b.rec.Resizing = &pod.Resizing{Since: b.Now}
		b.event("", corev1.EventTypeNormal, "ResizeStarted", "Pod resize started: "+b.sizes())
	case !behind && b.rec.Resizing != nil:
		b.rec.Resizing = nil
		b.event("", corev1.EventTypeNormal, "ResizeCompleted", "Pod resize completed: "+b.sizes())
	}
	switch {
	case b.untold:
		b.resizeSandbox(given, given.Resources.Union(want))
	case shrinks && !containers && !b.strayLives():
		b.resizeSandbox(given, want)
	}
}

// strayLives reports whether a container runs on that the spec does not have any more:
// the pod keeps what it needs until it has ended.
func (b *builder) strayLives() bool {
	return slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool {
		return c.Live() && pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindUnknown
	})
}

// resizeSandbox plans other sizes of the pod as a whole.
func (b *builder) resizeSandbox(given pod.AppliedResources, to pod.Resources) {
	if f := b.rec.Sandbox.ResizeFailure; b.backingOff(f) {
		b.wait("", reasonResizeError, f.Message)
		return
	}
	given = given.Asked("", to)
	b.rec.Sandbox.Applied = &given
	b.do(Action{Op: OpResizeSandbox, ID: b.active.ID, Resources: to})
}

// sizes describes what every container with sizes is to have.
func (b *builder) sizes() string {
	var parts []string
	if r := b.Pod.Spec.Resources; r != nil {
		parts = append(parts, fmt.Sprintf("the pod %v", pod.ResourcesOf(r)))
	}
	for _, list := range [][]corev1.Container{b.Pod.Spec.InitContainers, b.Pod.Spec.Containers} {
		for i := range list {
			if s := pod.ResourcesOf(&list[i].Resources); s != (pod.Resources{}) {
				parts = append(parts, fmt.Sprintf("%s %v", list[i].Name, s))
			}
		}
	}
	if len(parts) == 0 {
		return "no container has any resources"
	}
	return strings.Join(parts, ", ")
}

// sandboxGiven returns what the pod as a whole is known to have.
func (b *builder) sandboxGiven() pod.AppliedResources {
	if g := b.rec.Sandbox.Applied; g != nil && g.ID == b.active.ID {
		return *g
	}
	made, known := pod.DecodeResources(b.active.Made)
	return pod.AppliedResources{ID: b.active.ID, Resources: made, Unknown: !known}
}

// containersBehind reports whether a running container has not got its sizes, or
// one that was stopped to get them does not run again yet.
func (b *builder) containersBehind() bool {
	for _, list := range [][]corev1.Container{b.Pod.Spec.InitContainers, b.Pod.Spec.Containers} {
		for i := range list {
			c := &list[i]
			inst, seen := b.Observed.LatestIn(b.active.ID, c.Name)
			cr := b.rec.Container(c.Name)
			switch {
			case seen && inst.State == pod.StateRunning:
				if behind(&b.Pod.Spec, c, cr, inst, "") {
					return true
				}
			case b.rec.Resizing != nil && cr.Exit != nil && cr.Replacing == cr.Exit.ContainerID:
				return true
			}
		}
	}
	return false
}

// behind reports whether a running instance has not got what its spec says of
// one resource, or of both when the name is empty.
func behind(spec *corev1.PodSpec, c *corev1.Container, cr pod.ContainerRecord, inst pod.Container, name corev1.ResourceName) bool {
	want := pod.ResourcesOfContainer(spec, c)
	g, changed := given(cr, inst)
	if g.Unknown && !changed && want == (pod.Resources{}) {
		return false // nothing was ever asked for
	}
	if !g.Holds(name, want) {
		return true
	}
	// What the runtime says counts once we have changed something. Before that it
	// may differ for good: a plug-in of the runtime has its own ideas.
	return changed && inst.Resources != nil && !confirms(inst.Resources, want, name)
}

// given returns what an instance is known to have, and whether it was changed
// since it was made.
func given(cr pod.ContainerRecord, inst pod.Container) (g pod.AppliedResources, changed bool) {
	if cr.Applied != nil && cr.Applied.ID == inst.ID {
		return *cr.Applied, true
	}
	made, known := pod.DecodeResources(inst.Made)
	return pod.AppliedResources{ID: inst.ID, Resources: made, Unknown: !known}, false
}

// resize plans what brings a running container to the sizes that its spec says.
// It returns true when the container is stopped for that.
func (b *builder) resize(c *corev1.Container, inst pod.Container) (stopped bool) {
	cr := b.rec.Container(c.Name)
	if b.untold || !behind(&b.Pod.Spec, c, cr, inst, "") {
		return false
	}
	if pod.Injected(c) && !inst.Matches(b.Pod, c) {
		return false // its swap brings all that changed together
	}
	g, _ := given(cr, inst)
	if b.resizeRestarts(c, inst) {
		if !inst.Matches(b.Pod, c) {
			return false // the swap that it waits for restarts it anyway
		}
		if !b.image(c) && !toldToStop(cr, inst) {
			return false // no outage before the next instance can be made
		}
		b.markReplaced(c, inst)
		b.stop(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Container %s resize requires restart", c.Name))
		return true
	}
	if cr.Replacing == inst.ID {
		return false // the next one is made with them
	}
	if g.Unknown {
		b.resizeOne(c, inst, "")
		return false
	}
	if behind(&b.Pod.Spec, c, cr, inst, corev1.ResourceMemory) && b.resizeOne(c, inst, corev1.ResourceMemory) {
		return false
	}
	if behind(&b.Pod.Spec, c, cr, inst, corev1.ResourceCPU) {
		b.resizeOne(c, inst, corev1.ResourceCPU)
	}
	return false
}

// resizeRestarts reports whether a container must restart to get its resources. A regular init container never does,
// nor does one whose resources are unknown: there may be no change at all.
func (b *builder) resizeRestarts(c *corev1.Container, inst pod.Container) bool {
	cr := b.rec.Container(c.Name)
	g, changed := given(cr, inst)
	if g.Unknown || pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindInit {
		return false
	}
	want := pod.ResourcesOfContainer(&b.Pod.Spec, c)
	// A workload's pod must get its limit even if the running program uses more.
	refused := changed && cr.MemoryFailure != nil && cr.MemoryFailure.Class != pod.ClassUnavailable && pod.FromWorkload(b.Pod)
	if want.Shrinks(g.Resources) && !pod.Injected(c) && (refused || pod.ProvesLimits(b.Pod)) {
		return true
	}
	return slices.ContainsFunc(c.ResizePolicy, func(p corev1.ContainerResizePolicy) bool {
		return p.RestartPolicy == corev1.RestartContainer && !g.Resources.Same(p.ResourceName, want)
	})
}

// Resized reports whether a running instance is known to have the resources of its spec.
func Resized(p *corev1.Pod, c *corev1.Container, rec *pod.Record, inst pod.Container) bool {
	g, _ := given(rec.Container(c.Name), inst)
	return g.Unknown || g.Holds("", pod.ResourcesOfContainer(&p.Spec, c))
}

// resizeOne plans the change of one resource, or of both when the name is empty.
// It returns false when that failed and has to wait. The intent goes into the
// record, which is on disk before the runtime is asked.
func (b *builder) resizeOne(c *corev1.Container, inst pod.Container, name corev1.ResourceName) bool {
	cr := b.rec.Container(c.Name)
	failure := cr.MemoryFailure
	if name == corev1.ResourceCPU {
		failure = cr.CPUFailure
	}
	if b.backingOff(failure) {
		b.wait(c.Name, reasonResizeError, failure.Message)
		return false
	}
	want := pod.ResourcesOfContainer(&b.Pod.Spec, c)
	g, _ := given(cr, inst)
	asked := g.Asked(name, want)
	cr.Applied = &asked
	b.rec.SetContainer(c.Name, cr)
	b.do(Action{
		Op: OpResizeContainer, Container: c.Name, ID: inst.ID, Resource: name, Resources: want,
		// Where it is not certain what the limit is, it may be about to shrink.
		Shrinks: name != corev1.ResourceCPU && want.MemoryLimit > 0 &&
			(g.Unknown || want.Shrinks(g.Resources) || g.Intent != nil && want.Shrinks(*g.Intent)),
	})
	return true
}

// madeOtherwise reports whether an instance that never ran has other sizes than
// its spec: it is made anew then, as after any other change.
func madeOtherwise(spec *corev1.PodSpec, c *corev1.Container, inst pod.Container) bool {
	made, known := pod.DecodeResources(inst.Made)
	return known && made != pod.ResourcesOfContainer(spec, c)
}

// applyResize folds the result of a resize into the record of a container.
func applyResize(cr pod.ContainerRecord, r Result, now pod.Timestamp) pod.ContainerRecord {
	if r.Action.Resource == corev1.ResourceCPU {
		cr.CPUFailure = failed(cr.CPUFailure, r, reasonResizeError, "", now)
	} else {
		cr.MemoryFailure = failed(cr.MemoryFailure, r, reasonResizeError, "", now)
	}
	if r.Err == nil && cr.Applied != nil && cr.Applied.ID == r.Action.ID {
		g := cr.Applied.Confirmed(r.Action.Resource, r.Action.Resources)
		cr.Applied = &g
	}
	return cr
}

// applySandboxResize does so for the sandbox.
func applySandboxResize(rec *pod.Record, r Result, now pod.Timestamp) {
	rec.Sandbox.ResizeFailure = failed(rec.Sandbox.ResizeFailure, r, reasonResizeError, "", now)
	if r.Err == nil && rec.Sandbox.Applied != nil && rec.Sandbox.Applied.ID == r.Action.ID {
		g := rec.Sandbox.Applied.Confirmed("", r.Action.Resources)
		rec.Sandbox.Applied = &g
	}
}
