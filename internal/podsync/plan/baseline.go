package plan

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// This file keeps the [pod.Baseline] of each container that has a revision. Whether an image is new is not known here, because a tag may
// have moved, so every image gets one. That costs a reading of the sandbox's counters before an image starts in a used sandbox, and
// another before a sandbox is stopped while its pod lives on. The first start of an image also lists its lasting volumes.

// recordBaseline updates the baseline of a container whose instance is about to start. It returns the sandbox whose counters are
// needed for it, or "". countsAgain means that an earlier plan has asked for those counters too. Such a plan may not have run, for example
// on a full disk.
func (b *builder) recordBaseline(c *corev1.Container, inst pod.Container) (countIn string, countsAgain bool) {
	if !pod.HasRevision(b.Pod, c) || pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindEphemeral {
		return "", false
	}
	baseline := b.baselineOf(c.Name)
	if image := cmp.Or(inst.Inputs.ImageID, inst.Image); image != baseline.Image {
		after := baseline.Image
		if baseline.IsPlaceholder {
			after = ""
		}
		baseline = pod.Baseline{Image: image, After: after, IsPlaceholder: pod.IsHotUpgradePlaceholder(c), Since: b.Now}
		baseline.Listing.Before = inst.ID
	}
	countsConnections := !pod.Injected(c) && !b.hiddenConnections().Exists()
	switch {
	case !countsConnections, baseline.Change.Exists():
	case baseline.SandboxID == inst.SandboxID:
		if baseline.CountBefore == inst.ID {
			countIn, countsAgain = inst.SandboxID, true
		}
	case baseline.SandboxID != "": // that sandbox has ended by itself
		baseline.Change = b.lostCounters(baseline)
	default:
		baseline.SandboxID, baseline.Counters = inst.SandboxID, pod.Connections{}
		if b.hasBeenUsed(inst.SandboxID) {
			countIn, baseline.CountBefore = inst.SandboxID, inst.ID
		}
	}
	cr := b.rec.Container(c.Name)
	cr.Baseline = baseline
	b.rec.SetContainer(c.Name, cr)
	return countIn, countsAgain
}

// baselineOf returns the baseline of the image that a container has run last. It is zero if the container has never run.
func (b *builder) baselineOf(name string) pod.Baseline {
	cr := b.rec.Container(name)
	if cr.Baseline.Image != "" {
		return cr.Baseline
	}
	last := lastStarted(b.Observed, name)
	image := cmp.Or(last.Inputs.ImageID, last.Image)
	if exit := lastExit(cr); exit != nil {
		image = cmp.Or(image, exit.Inputs.ImageID, exit.Image)
	}
	if image == "" {
		return pod.Baseline{}
	}
	return pod.Baseline{Image: image, Change: pod.DataChange{Kind: pod.HiddenByMissingBaseline}}
}

// hiddenConnections returns why the sandbox's counters do not show the connections of the pod, if that is so.
func (b *builder) hiddenConnections() pod.DataChange {
	switch {
	case b.Pod.Spec.HostNetwork:
		return pod.DataChange{Kind: pod.HiddenByHostNetwork}
	case b.Pod.Spec.RuntimeClassName != nil:
		return pod.DataChange{Kind: pod.HiddenByRuntimeClass}
	}
	return pod.DataChange{}
}

// lostCounters returns the change for a baseline whose sandbox has ended before its connections were counted.
func (b *builder) lostCounters(baseline pod.Baseline) pod.DataChange {
	if baseline.Since.BootID != b.Now.BootID {
		return pod.DataChange{Kind: pod.HiddenByReboot}
	}
	return pod.DataChange{Kind: pod.HiddenByLostCounters}
}

func (b *builder) hasBeenUsed(sandboxID string) bool {
	return slices.ContainsFunc(b.Observed.Containers, func(c pod.Container) bool {
		return c.SandboxID == sandboxID && c.State != pod.StateCreated
	})
}

// countBeforeStop returns the ID of a sandbox that is about to stop if a baseline needs its counters, and otherwise "".
func (b *builder) countBeforeStop(s pod.Sandbox) string {
	if !s.Ready || b.rec.Phase != pod.PhaseSyncing {
		return ""
	}
	for _, cr := range b.rec.Containers {
		if cr.Baseline.SandboxID == s.ID && !cr.Baseline.Change.Exists() {
			return s.ID
		}
	}
	return ""
}

// applyConnections records the counters that were read before a container started or a sandbox stopped.
func applyConnections(rec *pod.Record, r Result) {
	for name, cr := range rec.Containers {
		switch baseline := &cr.Baseline; {
		case baseline.SandboxID != r.Action.CountIn:
		case r.Action.CountsAgain && r.Err != nil: // an earlier start may have taken effect before this reading
		case r.Action.Op == OpStartContainer && name == r.Action.Container:
			baseline.Counters, baseline.CountBefore = *r.Connections, ""
		case r.Action.Op == OpStopSandbox:
			baseline.Change = cmp.Or(baseline.Change, connectionChange(*baseline, r.Connections))
			baseline.SandboxID, baseline.Counters = "", pod.Connections{}
		}
		rec.Containers[name] = cr
	}
}

// connectionChange compares a reading of the counters with a baseline. counters is nil if they could not be read.
func connectionChange(baseline pod.Baseline, counters *pod.Connections) pod.DataChange {
	switch {
	case counters == nil:
		return pod.DataChange{Kind: pod.HiddenByLostCounters}
	case counters.SucceededSince(baseline.Counters):
		return pod.DataChange{Kind: pod.ChangeByConnection}
	}
	return pod.DataChange{}
}
