package plan

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// This file keeps the [pod.Watch] of each container that has a revision. Whether an image is new is not known here, because a tag may
// have moved, so every image is watched. That costs a reading of the sandbox's counters before an image starts in a used sandbox, and
// another before a sandbox is stopped while its pod lives on. Nothing is searched before halt.go asks for it.

// watchStart updates the watch of a container whose instance is about to start. It returns the sandbox whose counters are needed as
// a baseline, or "". countsAgain means that an earlier plan has asked for that baseline too. Such a plan may not have run, for example on
// a full disk.
func (b *builder) watchStart(c *corev1.Container, inst pod.Container) (countIn string, countsAgain bool) {
	if !pod.HasRevision(b.Pod, c) || pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindEphemeral {
		return "", false
	}
	watch := b.watchOf(c.Name)
	if image := cmp.Or(inst.Inputs.ImageID, inst.Image); image != watch.Image {
		after := watch.Image
		if watch.IsPlaceholder {
			after = ""
		}
		watch = pod.Watch{Image: image, After: after, IsPlaceholder: pod.IsHotUpgradePlaceholder(c), Since: b.Now}
	}
	countsConnections := !pod.Injected(c) && !b.hiddenConnections().Exists()
	switch {
	case !countsConnections, watch.Trace.Exists():
	case watch.SandboxID == inst.SandboxID:
		if watch.BaselineBefore == inst.ID {
			countIn, countsAgain = inst.SandboxID, true
		}
	case watch.SandboxID != "": // that sandbox has ended by itself
		watch.Trace = b.lostCounters(watch)
	default:
		watch.SandboxID, watch.Baseline = inst.SandboxID, pod.Connections{}
		if b.hasBeenUsed(inst.SandboxID) {
			countIn, watch.BaselineBefore = inst.SandboxID, inst.ID
		}
	}
	cr := b.rec.Container(c.Name)
	cr.Watch = watch
	b.rec.SetContainer(c.Name, cr)
	return countIn, countsAgain
}

// watchOf returns the watch of the image that a container has run last. It is zero if the container has never run.
func (b *builder) watchOf(name string) pod.Watch {
	cr := b.rec.Container(name)
	if cr.Watch.Image != "" {
		return cr.Watch
	}
	last := lastStarted(b.Observed, name)
	image := cmp.Or(last.Inputs.ImageID, last.Image)
	if exit := lastExit(cr); exit != nil {
		image = cmp.Or(image, exit.Inputs.ImageID, exit.Image)
	}
	if image == "" {
		return pod.Watch{}
	}
	return pod.Watch{Image: image, Trace: pod.Trace{Kind: pod.TraceUnwatched}}
}

// hiddenConnections returns why the sandbox's counters do not show the connections of the pod, if that is so.
func (b *builder) hiddenConnections() pod.Trace {
	switch {
	case b.Pod.Spec.HostNetwork:
		return pod.Trace{Kind: pod.TraceHostNetwork}
	case b.Pod.Spec.RuntimeClassName != nil:
		return pod.Trace{Kind: pod.TraceRuntimeClass}
	}
	return pod.Trace{}
}

// lostCounters returns the trace for a watch whose sandbox has ended before its connections were counted.
func (b *builder) lostCounters(watch pod.Watch) pod.Trace {
	if watch.Since.BootID != b.Now.BootID {
		return pod.Trace{Kind: pod.TraceReboot}
	}
	return pod.Trace{Kind: pod.TraceLostCounters}
}

func (b *builder) hasBeenUsed(sandboxID string) bool {
	return slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool {
		return c.SandboxID == sandboxID && c.State != pod.StateCreated
	})
}

// countBeforeStop returns the ID of a sandbox that is about to stop if a watch needs its counters, and otherwise "".
func (b *builder) countBeforeStop(s pod.Sandbox) string {
	if !s.Ready || b.rec.Phase != pod.PhaseSyncing {
		return ""
	}
	for _, cr := range b.rec.Containers {
		if cr.Watch.SandboxID == s.ID && !cr.Watch.Trace.Exists() {
			return s.ID
		}
	}
	return ""
}

// applyConnections records the counters that were read before a container started or a sandbox stopped.
func applyConnections(rec *pod.Record, r Result) {
	for name, cr := range rec.Containers {
		switch watch := &cr.Watch; {
		case watch.SandboxID != r.Action.CountIn:
		case r.Action.CountsAgain && r.Err != nil: // an earlier start may have taken effect before this reading
		case r.Action.Op == OpStartContainer && name == r.Action.Container:
			watch.Baseline, watch.BaselineBefore = *r.Connections, ""
		case r.Action.Op == OpStopSandbox:
			watch.Trace = cmp.Or(watch.Trace, connectionTrace(*watch, r.Connections))
			watch.SandboxID, watch.Baseline = "", pod.Connections{}
		}
		rec.Containers[name] = cr
	}
}

// connectionTrace compares a reading of the counters with the baseline of a watch. counters is nil if they could not be read.
func connectionTrace(watch pod.Watch, counters *pod.Connections) pod.Trace {
	switch {
	case counters == nil:
		return pod.Trace{Kind: pod.TraceLostCounters}
	case counters.SucceededSince(watch.Baseline):
		return pod.Trace{Kind: pod.TraceConnection}
	}
	return pod.Trace{}
}
