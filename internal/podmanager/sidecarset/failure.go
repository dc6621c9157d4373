package sidecarset

import (
	"slices"

	"nodelet.dev/nodelet/internal/pod"
)

// Failure is stored while the latest revision has failed and no pod has stayed ready with it. It stops the rollout,
// even if the pod that failed is deleted.
type Failure struct {
	// Fallback names the revision that new pods get instead. While it is set, no pod is updated.
	Fallback string `json:"fallback,omitempty"`
	// FailedConfigs lists the failed combinations of this revision with a configuration. No pod is updated to them.
	FailedConfigs []pod.SidecarRevision `json:"failedValues,omitempty"`
}

// failure returns the new failure state of the latest revision.
func (d *decider) failure() Failure {
	out := d.latest.Failure

	// An edit of a ConfigMap or Secret may be the fix, so the rollout continues when no failed configuration is left.
	out.FailedConfigs = slices.DeleteFunc(slices.Clone(out.FailedConfigs), d.configChanged)
	if len(out.FailedConfigs) == 0 && len(d.latest.FailedConfigs) > 0 {
		out.Fallback = ""
	}

	for i := range d.Pods {
		p := &d.Pods[i]
		target := d.targetRevision(p)
		if p.Injection == nil || !d.failedInPod(p, target) {
			continue
		}
		if out.Fallback == "" { // stays empty for a pod that has never been ready
			out.Fallback = p.Injection.LastReadyRevision.Name
		}
		if len(target.ConfigHashes) > 0 && !slices.ContainsFunc(out.FailedConfigs, target.Equal) {
			out.FailedConfigs = append(out.FailedConfigs, target)
		}
	}

	// One pod that has stayed ready with the revision outweighs any number that have not.
	out.FailedConfigs = slices.DeleteFunc(out.FailedConfigs, d.isVerified)
	if out.Fallback != "" && d.isVerified(pod.SidecarRevision{Name: d.latest.Name}) {
		out.Fallback = ""
	}
	return out
}

// configChanged reports whether the set has pods, and none of them would get the given revision now.
func (d *decider) configChanged(revision pod.SidecarRevision) bool {
	hasPods := slices.ContainsFunc(d.Pods, func(p PodState) bool { return p.Injection != nil })
	stillWanted := slices.ContainsFunc(d.Pods, func(p PodState) bool { return d.targetRevision(&p).Equal(revision) })
	return hasPods && !stillWanted
}

// failedInPod reports whether a revision has failed in a pod that never stayed ready with it. It reads the pod's state
// from before this decision.
func (d *decider) failedInPod(p *PodState, revision pod.SidecarRevision) bool {
	inj := p.Injection
	switch {
	case inj.LastReadyRevision.Equal(revision):
		return false
	case inj.RolledBackRevision.Equal(revision):
		return true
	case !inj.Revision.Equal(revision): // the rollout has not reached the pod
		return false
	case inj.Failed:
		return true
	}
	return slices.ContainsFunc(longRunningNames(d.latest.Set), p.sidecarFails)
}

// sidecarFails reports whether a sidecar's hot upgrade has failed or a cold-upgrade sidecar keeps crashing.
func (p *PodState) sidecarFails(name string) bool {
	if slots, hot := p.Injection.HotUpgrades[name]; hot {
		return hasFailed(slots.State)
	}
	container := p.Containers[name]
	return p.StatusCurrent && container.RunsCurrentSpec && container.CrashLoops
}
