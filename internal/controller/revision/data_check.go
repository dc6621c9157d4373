package revision

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// This file decides whether an older image may start on data that a newer image could have changed (INV-48). That takes a check:
//
//  1. As soon as a pod has a new image that may change lasting data, it needs a check. That is stored with the good revision.
//  2. When the release fails, each such pod's worker looks for a [pod.DataChange], stops the containers if there is none, and looks again.
//  3. If no worker has found a change, the check has passed and the pods go back. The containers stay stopped until then. Otherwise they
//     start again, and the pods need a check until a release has passed, the claim is restored, or the good revision serves again.

// pendingCheck describes a pod that needs a check, as of the moment when it first needed it.
type pendingCheck struct {
	Pod string    `json:"pod"`
	UID types.UID `json:"uid"`
	// Release is the [Desired.ID] of that moment.
	Release string `json:"release"`
	// HadGoodTemplate means that only a build or a SidecarSet was new.
	HadGoodTemplate bool `json:"hadGoodTemplate,omitempty"`
	// Containers has the names in the pod of all containers that need the check. A container that cannot start does not show its
	// build, so the list never shrinks.
	Containers []string `json:"containers"`
	// KeptImage has those of them that are new only through their [pod.CodeSources].
	KeptImage []string `json:"keptImage,omitempty"`
}

// containersToCheck returns the containers of a pod that are new, and that may change data which the good
// revision needs. For other containers, Kubernetes runs both versions together too. An edit of only a ConfigMap, a variable or a
// command needs no check.
func (j *judge) containersToCheck(p *Pod) []Container {
	good := new(j.LastGood())
	checksOutsideData := j.in.IsExclusive || j.in.Hooks.PostStartedFor > good.HookRelease
	return slices.DeleteFunc(slices.Concat(p.withChangedImage(good), p.successors(good)), func(c Container) bool {
		return !c.HasData && !checksOutsideData
	})
}

func (j *judge) needsCheck(p *Pod) bool { return slices.Contains(j.LastGood().MigratedIn, p.name()) }

// trackPendingChecks records the pods that need a check, and the changes that only the controller knows of.
//
// The record belongs to the good revision, and outlasts the release that caused it. So if the next release fails too, that failure
// does not bring back the old program either.
func (j *judge) trackPendingChecks() {
	if len(j.Good) == 0 {
		return
	}
	good := &j.Good[len(j.Good)-1]
	if j.State == Settled && !j.AwaitsHook {
		good.HookRelease = j.in.Hooks.Release
	}
	isDropped := func(check pendingCheck) bool { return !slices.Contains(good.MigratedIn, check.Pod) }
	good.PendingChecks = slices.DeleteFunc(slices.Clone(good.PendingChecks), isDropped)
	if len(good.MigratedIn) == 0 {
		good.PendingChecks, good.Change = nil, pod.DataChange{}
	}
	isCleared := func(p *Pod) bool { return j.StartsFromGood() && j.Checking[p.name()] != nil }
	for _, p := range j.pods(func(p *Pod) bool { return !isCleared(p) && (j.isOnTrial(p) || !j.RunsGood(p)) }) {
		for _, c := range j.containersToCheck(p) {
			good.LaterImageRan = good.LaterImageRan || c.HasData
			j.addPendingCheck(good, p, c)
		}
	}
	if len(good.MigratedIn) > 0 {
		good.Change = cmp.Or(good.Change, j.changeOfRelease(good))
	}
}

func (j *judge) addPendingCheck(good *Revision, p *Pod, c Container) {
	if !j.needsCheck(p) {
		good.MigratedIn = union(good.MigratedIn, []string{p.name()})
		good.PendingChecks = append(good.PendingChecks, pendingCheck{
			Pod: p.name(), UID: p.UID, Release: j.Desired.ID(), HadGoodTemplate: p.Template == good.Template,
		})
	}
	if i := slices.IndexFunc(good.PendingChecks, func(check pendingCheck) bool { return check.Pod == p.name() }); i >= 0 {
		good.PendingChecks[i].Containers = union(good.PendingChecks[i].Containers, []string{c.NameInPod})
		if c.Set == "" && good.hasImageOf(c) {
			good.PendingChecks[i].KeptImage = union(good.PendingChecks[i].KeptImage, []string{c.NameInPod})
		}
	}
}

// dropChecksAfterRevert runs when a release settles. If the user has returned to the good template, the data is as the user wants it.
// The trial of a new build also settles while no pod shows that build, as when the pod is being replaced, so that check stays pending.
func (r *Revision) dropChecksAfterRevert() {
	r.MigratedIn = nil
	for _, check := range r.PendingChecks {
		if check.HadGoodTemplate {
			r.MigratedIn = union(r.MigratedIn, []string{check.Pod})
		}
	}
}

// changeOfRelease returns a change that no pod's worker knows of.
func (j *judge) changeOfRelease(good *Revision) pod.DataChange {
	switch {
	case j.in.Hooks.StartedFor > good.HookRelease:
		return pod.DataChange{Kind: pod.ChangeByHook, Name: j.in.Hooks.Started}
	case len(good.PendingChecks) < len(good.MigratedIn): // an earlier nodelet version has recorded only the pod
		return pod.DataChange{Kind: pod.HiddenByMissingBaseline}
	case slices.ContainsFunc(good.PendingChecks, func(check pendingCheck) bool { return check.Release != j.Desired.ID() }):
		return pod.DataChange{Kind: pod.HiddenByOtherRelease}
	}
	return pod.DataChange{}
}

// stopAndCheckContainers runs once the release has failed. If only pending checks prevent a rollback, it asks the workers to stop and
// check those containers, and drops the checks once all have passed. It reports whether the answer of a worker is outstanding.
func (j *judge) stopAndCheckContainers() (waits bool) {
	j.Checking = nil
	if j.findNoRollbackReason() != dataMigrated || j.LastGood().Change.Exists() {
		return false
	}
	good, checking := &j.Good[len(j.Good)-1], map[string][]string{}
	for _, check := range good.PendingChecks {
		checking[check.Pod] = check.Containers
		for _, name := range check.Containers {
			c := j.findChecked(check, name)
			good.Change, waits = cmp.Or(good.Change, c.Change), waits || !c.HasNoChange
		}
	}
	if good.Change.Exists() {
		return false
	}
	j.Checking = checking
	if !waits {
		good.MigratedIn = nil
	}
	return waits
}

// findChecked returns a container of a pending check. If its pod is gone, so is its baseline, which counts as a change.
func (j *judge) findChecked(check pendingCheck, name string) Container {
	for _, p := range j.pods(func(p *Pod) bool { return p.UID == check.UID }) {
		for _, c := range p.allContainers() {
			if c.NameInPod == name {
				return c
			}
		}
	}
	return Container{Change: pod.DataChange{Kind: pod.HiddenByOtherPod}}
}

// checkRequestsOf returns the requests for the worker of a pod that still has the failed release. A container that has kept its image
// gets no good images, or its worker would conclude that nothing new has started.
func (rs *ReleaseState) checkRequestsOf(podName string) (requests []pod.CheckRequest) {
	good := rs.LastGood()
	for _, name := range rs.Checking[podName] {
		request := pod.CheckRequest{Container: name}
		if rs.State == Retry {
			request.RetriedAt = rs.Observed.Since
		}
		if !slices.ContainsFunc(good.PendingChecks, func(c pendingCheck) bool { return c.Pod == podName && slices.Contains(c.KeptImage, name) }) {
			for _, start := range good.predecessorsOf(name) {
				request.GoodImages = union(request.GoodImages, []string{cmp.Or(start.ImageID, start.Image)})
			}
		}
		requests = append(requests, request)
	}
	return requests
}

// predecessorsOf returns what the named container was in a revision. A container with a new name may replace any container.
func (r *Revision) predecessorsOf(name string) []Start {
	if own, found := r.Containers[name]; found {
		return []Start{own}
	}
	return slices.Collect(maps.Values(r.Containers))
}

// hasImageOf reports whether a container had its own image in a revision already.
func (r *Revision) hasImageOf(c Container) bool {
	return slices.ContainsFunc(r.predecessorsOf(c.Name), func(before Start) bool {
		return c.ImageID != "" && c.ImageID == before.ImageID || c.Image == before.Image && !c.ImageDiffers(before.Inputs)
	})
}

// withChangedImage returns the new containers of a pod: their image differs from a good revision, or one of their [pod.CodeSources].
// The other containers need no protection, because a program can read the data that it has written itself.
func (p *Pod) withChangedImage(good *Revision) (changed []Container) {
	if len(good.Containers) == 0 && p.Template == good.Template { // an earlier nodelet version stored only the template
		return nil
	}
	isChanged := func(init *corev1.Container) bool {
		return slices.ContainsFunc(changed, func(c Container) bool { return c.Name == init.Name })
	}
	for _, c := range p.Containers { // init containers come first
		hasSameVolumes := func(before Start) bool { return before.ImageVolumes == "" || before.ImageVolumes == c.ImageVolumes }
		// A new build of an init container arrives in an old pod, where c has an old baseline. It must go back if it fails before c starts.
		hasNewCode := (p.Template != good.Template || c.Started) && slices.ContainsFunc(c.Suppliers, isChanged)
		if hasNewCode || !good.hasImageOf(c) || !slices.ContainsFunc(good.predecessorsOf(c.Name), hasSameVolumes) {
			changed = append(changed, c)
		}
	}
	return changed
}

// successors returns the newly added sidecars that have a writable volume, if a SidecarSet or a container of the good revision is
// gone. Such a sidecar may have taken over the data of the removed container, and migrated it.
func (p *Pod) successors(good *Revision) []Container {
	_, gone := good.Sets.Changes(p.Sets)
	for name := range good.Containers {
		if !slices.ContainsFunc(p.Containers, func(c Container) bool { return c.Name == name }) {
			gone = append(gone, name)
		}
	}
	if len(gone) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.Sidecars), func(c Container) bool { return !c.HasData || !good.Sets.Excludes(c.Set) })
}
