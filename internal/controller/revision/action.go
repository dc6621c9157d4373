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

// Action is what a pod starts from, now and after a restart or a reboot.
type Action struct {
	From Choice
	// Reason says why that is a stored revision.
	Reason string
	// Pins carry out the choice. Sets has the SidecarSets for a workload's pod, and is nil if it gets those that select it.
	Pins pod.Pins
	Sets *SidecarSets
	// Unproven means that the pod has the desired revision, and that no pod has been available with what it runs. OnTrial
	// means that the revision can still fail.
	Unproven, OnTrial bool
	// RetriesSets means that the pod has failed with other SidecarSets, and must now get those of a new pod again.
	RetriesSets bool
}

// ActionFor returns the action for a pod with the given template, which is "" if the pod does not exist yet.
func (h *History) ActionFor(podName, template string, progress Progress) Action {
	var a Action
	a.From, a.Reason = h.choose(podName, progress)
	a.Unproven = slices.Contains(h.Unproven, podName)
	a.OnTrial = a.Unproven || h.Candidate != nil
	a.Pins = pod.Pins{Outdated: h.Outdated, Unproven: len(h.Good) > 0 && (a.Unproven || !h.IsProven(template))}
	if f := h.Failure; f != nil && !h.HasStopped() && progress == Reached {
		a.RetriesSets = f.Pod == podName && len(f.SetVersions) > 0
	}
	if h.dropsNewSet() {
		a.Sets = h.LastGood().Sets
	}
	if i := h.find(template); i >= 0 && a.From != UseDesired {
		good := h.Good[i]
		a.Sets, a.Pins.Mounted, a.Pins.Containers = good.Sets, good.Mounted, map[string]pod.Inputs{}
		for _, name := range slices.Sorted(maps.Keys(good.Containers)) {
			a.Pins.Containers[name] = good.Containers[name].Inputs
			a.Pins.Mounted = a.Pins.Mounted.Or(good.Containers[name].ConfigMaps)
		}
	}
	return a
}

func (h *History) choose(podName string, progress Progress) (from Choice, reason string) {
	switch {
	case slices.Contains(h.Migrated, podName):
		return UseDesired, ""
	case progress == LeftOut:
		return UseCurrent, "the rollout leaves it out"
	case len(h.Good) == 0:
		return UseDesired, ""
	case h.StartsFromGood(), h.KeepsFailedPods() && !slices.Contains(h.Unproven, podName):
		return UseGood, "the desired revision has failed"
	case progress == Pending, h.AwaitsHook: // the new values may not suit the old template
		return UseGood, "the desired revision waits"
	}
	return UseDesired, ""
}

// dropsNewSet reports whether migrated data holds the program, but not the new sidecar that has failed.
func (h *History) dropsNewSet() bool {
	return h.NoRollbackReason == dataMigrated && h.Failure != nil && h.Failure.Set != ""
}

// FollowsManifests reports whether the action of every pod is the plain one, without pins or sets.
func (h *History) FollowsManifests() bool {
	onlyDesired := len(h.Good) == 1 && h.Good[0].Template == h.Desired.Template
	return len(h.Good) == 0 || onlyDesired && h.State == Settled && !h.AwaitsHook && len(h.Outdated) == 0
}

// findOutdated lists the containers that must restart because their pod's revision has the same template, but other inputs.
func (j *judge) findOutdated() {
	var outdated, earlier []string
	// A retry takes down one working pod at a time.
	mayTakeDown := len(j.Outdated) == 0 && !slices.ContainsFunc(j.pods(j.isOnTrial), func(p *Pod) bool { return !j.isAvailable(p) })
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		retries := j.awaitsRetry(p) && (mayTakeDown || !p.ready())
		mayTakeDown = mayTakeDown && !retries
		for _, c := range p.Containers {
			switch {
			case c.ID == "":
			case slices.Contains(j.Outdated, c.ID), retries && j.isRestored(c), j.hasOtherInputs(p, c):
				outdated = append(outdated, c.ID)
			case slices.Contains(j.StartedEarlier, c.ID):
				earlier = append(earlier, c.ID)
			}
		}
	}
	j.Outdated, j.StartedEarlier = outdated, earlier
}

// awaitsRetry reports whether a pod must restart a container to get the desired revision again.
func (j *judge) awaitsRetry(p *Pod) bool {
	return (j.State == Trial || j.State == Retry) && p.Reached && !p.Suspended && slices.ContainsFunc(p.Containers, j.isRestored)
}

func (j *judge) isRestored(c Container) bool {
	return c.PinHash != "" && slices.Contains(j.Release.RestoredContainers, c.Name)
}

// hasOtherInputs reports whether a container of a pod that runs no proven revision must restart.
func (j *judge) hasOtherInputs(p *Pod, c Container) bool {
	if j.RunsGood(p) || j.Candidate != nil && j.runs(p, *j.Candidate) {
		return false
	}
	progress := Pending
	if p.Reached {
		progress = Reached
	}
	if pin, pinned := j.ActionFor(p.name(), p.Template, progress).Pins.Containers[c.Name]; pinned {
		// A container that was created with this pin would only start from the same inputs again.
		return c.Differs(pin) && c.PinHash != pin.Hash() && (j.StartsFromGood() || j.in.Withdrawn || !p.ready())
	}
	migrating := c.Init && !c.RunningSince.IsZero()
	return p.Reached && !migrating && c.ValuesDiffer(c.Next) // the edit may be the fix
}
