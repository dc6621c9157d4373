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
)

// Choose returns the revision that a pod starts from, now and after a restart or a reboot. reached means that the
// rollout has given the pod the desired template, or would create it with that template.
func (h *History) Choose(podName string, reached bool) Choice {
	switch {
	case len(h.Good) == 0:
		return UseDesired // a first install has nothing to return to
	case slices.Contains(h.Held, podName):
		return UseDesired // its data may have been migrated, or on-failure is Hold; see findHeld
	case h.Failure != nil:
		return UseGood // until an edit or a restart request, or until the good revision fails too
	case !reached:
		return UseGood // the new values may not suit the old template
	}
	return UseDesired // a start from an edited value or a moved tag is a trial
}

// Pins returns the pins that carry out the choice for a pod with the given template.
func (h *History) Pins(podName, template string, reached bool) pod.Pins {
	i := h.find(template)
	pins := pod.Pins{Outdated: h.Outdated, Unproven: len(h.Good) > 0 && (i < 0 || h.IsOnTrial(podName))}
	if i < 0 || reached && h.Choose(podName, reached) == UseDesired {
		return pins
	}
	good := h.Good[i]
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
	switch i := h.find(template); {
	case i >= 0 && (!reached || h.Choose(podName, reached) == UseGood):
		return h.Good[i].Sets
	case h.Failure != nil && h.Failure.Set != "" && slices.Contains(h.Held, podName):
		return h.LastGood().Sets // migrated data holds the program, but not a new sidecar that has failed
	}
	return nil
}
