package plan

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// This file carries out the halts that precede a rollback (INV-48). Each halted container is searched for a trace. If none has left
// one, the running containers are stopped and searched again. A container that has left a trace may be migrating data, so then nothing
// is stopped. The answer is [pod.ContainerRecord.Search]. Only the controller ends a halt, because it may have acted on that answer.

// haltContainers plans the searches, and marks the containers that must stop. keepsSandbox means that this plan stops no sandbox.
func (b *builder) haltContainers(keepsSandbox bool) {
	b.halts = pod.DirectivesOf(b.Pod).Halts
	for name, cr := range b.rec.Containers {
		if cr.Search != pod.NotSearched && !b.isHalted(name) {
			cr.Search = pod.NotSearched
			b.rec.SetContainer(name, cr)
		}
	}
	mayStop := true
	for _, halt := range b.halts {
		b.searchForTrace(halt, keepsSandbox)
		result := b.rec.Container(halt.Container).Search
		mayStop = mayStop && (result == pod.NoTraceYet || result == pod.NoTrace)
	}
	for _, halt := range b.halts {
		c, _ := pod.Find(&b.Pod.Spec, halt.Container)
		inst, _ := b.Observed.Latest(halt.Container)
		if mayStop && inst.Live() && b.rec.Container(halt.Container).Search == pod.NoTraceYet {
			b.markForReplacement(c, inst)
		}
	}
}

func (b *builder) isHalted(name string) bool {
	return slices.ContainsFunc(b.halts, func(h pod.Halt) bool { return h.Container == name })
}

// searchForTrace answers a halt from the record if it can, and otherwise plans the next search.
func (b *builder) searchForTrace(halt pod.Halt, keepsSandbox bool) {
	c, _ := pod.Find(&b.Pod.Spec, halt.Container)
	cr, watch := b.rec.Container(halt.Container), b.watchOf(halt.Container)
	if c == nil || cr.Search == pod.NoTrace || cr.Search == pod.FoundTrace {
		return
	}
	if !cr.Watch.Since.IsZero() {
		watch.Since = pod.Earliest(watch.Since, halt.Since)
		cr.Watch = watch
	}
	mayRun := b.mayRun(c.Name)
	switch trace := b.knownTrace(c, watch, halt); {
	case watch.Image == "", slices.Contains(halt.GoodImages, watch.Image): // the new image has never started
		cr.Search = pod.NoTrace
	case trace.Exists():
		cr.Search, cr.Watch = pod.FoundTrace, watch
		cr.Watch.Trace = trace
		b.recordTrace(c, trace)
	case watch.SandboxID != "" && !keepsSandbox: // the stop of the sandbox counts its connections
	case !mayRun, cr.Search == pod.NotSearched:
		b.addBackground(Action{Op: OpSearchForTrace, Container: c.Name, CountIn: watch.SandboxID, Final: !mayRun})
	}
	b.rec.SetContainer(c.Name, cr)
}

// mayRun reports whether an instance of a container is live, or was created and may still get a start that was requested earlier.
func (b *builder) mayRun(name string) bool {
	sandbox, _ := b.Observed.Newest()
	inst, _ := b.Observed.LatestIn(sandbox.ID, name)
	return b.hasLiveInstance(name) || sandbox.Ready && inst.State == pod.StateCreated
}

// knownTrace returns a trace that needs no further search. For a sidecar, only files are a trace, because the application shares
// the sandbox's counters.
func (b *builder) knownTrace(c *corev1.Container, watch pod.Watch, halt pod.Halt) pod.Trace {
	sandbox, _ := b.Observed.Newest()
	switch {
	case watch.Trace.Exists():
		return watch.Trace
	case watch.After != "" && !slices.Contains(halt.GoodImages, watch.After):
		return pod.Trace{Kind: pod.TraceOtherImage}
	case watch.Since.BootID != b.Now.BootID:
		return pod.Trace{Kind: pod.TraceReboot}
	case watch.Since.Stepped(b.Now) <= -pod.MinClockStep:
		return pod.Trace{Kind: pod.TraceClockSetBack}
	case pod.Injected(c):
		return pod.Trace{}
	case watch.SandboxID != "" && (watch.SandboxID != sandbox.ID || !sandbox.Ready):
		return b.lostCounters(watch)
	}
	return b.hiddenConnections()
}

func (b *builder) recordTrace(c *corev1.Container, trace pod.Trace) {
	message := fmt.Sprintf("Container %s may have changed data: %s", c.Name, trace)
	if trace.File != "" {
		message += fmt.Sprintf(" (%q)", trace.File)
	}
	b.recordEvent(c.Name, corev1.EventTypeNormal, "TraceFound", message)
}

// waitsWhileHalted reports whether a container must not start, and says why.
func (b *builder) waitsWhileHalted(c *corev1.Container) bool {
	if !b.isHalted(c.Name) {
		return false
	}
	b.setWaiting(c.Name, "Halted", "its release has failed, so it stays stopped until nodelet knows whether the pod can go back")
	return true
}

// stopIfMarked plans the running instance of a halted container. It stops the instance once haltContainers has marked it. Until
// then, only a postStart hook continues.
func (b *builder) stopIfMarked(c *corev1.Container, inst pod.Container) {
	if !isStopping(b.rec.Container(c.Name), inst) {
		b.runPostStart(c, inst)
		return
	}
	b.stopContainer(inst, seconds(pod.GracePeriod(b.Pod)), "Container "+c.Name+" is stopped, because its release has failed")
}

// applySearch records the result of a search. The next plan reports a trace.
func applySearch(cr pod.ContainerRecord, r Result) pod.ContainerRecord {
	trace := r.Trace
	if r.Action.CountIn != "" {
		trace = cmp.Or(trace, connectionTrace(cr.Watch, r.Connections))
	}
	switch {
	case trace.Exists():
		cr.Watch.Trace = trace
	case r.Action.Final:
		cr.Search = pod.NoTrace
	default:
		cr.Search = pod.NoTraceYet
	}
	return cr
}
