package revision

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/pod"
)

// Choice is the revision that a pod starts from.
type Choice int

const (
	// UseDesired is the template in the manifests, with today's tags and values.
	UseDesired Choice = iota
	// UseGood is a stored revision, with today's Secrets: the one of the pod's template if that is good, or else the last.
	UseGood
	// UseCurrent is the last revision that reached all pods of a workload.
	UseCurrent
)

// Progress is how far a rollout has come for one pod. The workload or the SidecarSet sets that pace.
type Progress int

const (
	// Reached means that the rollout has given the pod the desired template, or would create it with that template.
	Reached Progress = iota
	// Pending means that it has yet to do so.
	Pending
	// LeftOut means that the workload is paused, or that the pod is below its partition.
	LeftOut
)

// Choose returns the revision that a pod starts from, now and after a restart or a reboot. The templates of workloads and
// SidecarSets, the pins and the injected sets all follow this choice.
func (h *History) Choose(podName string, progress Progress) Choice {
	switch {
	case slices.Contains(h.Held, podName):
		return UseDesired // its data may have been migrated, or on-failure is Hold; see findHeld
	case progress == LeftOut:
		return UseCurrent
	case len(h.Good) == 0:
		return UseDesired // a first install has nothing to return to
	case h.Failure != nil:
		return UseGood // until an edit or a restart request, or until the good revision fails too
	case progress == Pending, h.AwaitsHook:
		return UseGood // the new values may not suit the old template
	}
	return UseDesired // a start from an edited value or a moved tag is a trial
}

// storedFor returns the good revision that a pod with the given template starts from, if the choice is a stored one.
func (h *History) storedFor(podName, template string, reached bool) (good Revision, stored bool) {
	progress := Pending
	if reached {
		progress = Reached
	}
	i := h.find(template)
	if i < 0 || h.Choose(podName, progress) == UseDesired {
		return Revision{}, false
	}
	return h.Good[i], true
}

// Pins returns the pins that carry out the choice for a pod with the given template.
func (h *History) Pins(podName, template string, reached bool) pod.Pins {
	pins := pod.Pins{Outdated: h.Outdated, Unproven: len(h.Good) > 0 && (!h.IsGood(template) || h.IsOnTrial(podName))}
	good, stored := h.storedFor(podName, template, reached)
	if !stored {
		return pins
	}
	pins.Containers = map[string]pod.Inputs{}
	pins.Mounted = good.Mounted
	for _, name := range slices.Sorted(maps.Keys(good.Containers)) {
		pins.Containers[name] = good.Containers[name].Inputs
		pins.Mounted = pins.Mounted.Or(good.Containers[name].ConfigMaps)
	}
	return pins
}

// SidecarSets returns the sets that carry out the choice for a workload's pod, or nil if it gets those that select it.
func (h *History) SidecarSets(podName, template string, reached bool) *SidecarSets {
	switch good, stored := h.storedFor(podName, template, reached); {
	case stored:
		return good.Sets
	case h.Failure != nil && h.Failure.Set != "" && slices.Contains(h.Held, podName):
		return h.LastGood().Sets // migrated data holds the program, but not a new sidecar that has failed
	}
	return nil
}
