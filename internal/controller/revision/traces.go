package revision

import (
	"cmp"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// This file decides whether an older image may start on data that a newer image could have changed (INV-48). It takes a proof:
//
//  1. As soon as a pod has a guarded container, its data is in doubt. That is stored with the good revision.
//  2. When the release fails, the guarded containers are halted. Each pod's worker searches for a [pod.Trace], stops the containers if
//     there is none, and searches again.
//  3. If no worker has found a trace, the doubt ends and the pods go back. The containers stay halted until then. Otherwise they are
//     released, and the doubt stays until a release has passed, the claim is restored, or the good revision serves again.

// guard is what a proof needs to know about a pod in doubt, from the moment when the doubt began.
type guard struct {
	Pod string    `json:"pod"`
	UID types.UID `json:"uid"`
	// Release is the [Desired.ID] of that moment.
	Release string `json:"release"`
	// HadGoodTemplate means that only a build or a SidecarSet was new.
	HadGoodTemplate bool `json:"hadGoodTemplate,omitempty"`
	// Containers has the names in the pod of all containers that have been guarded. A container that cannot start does not show its
	// build, so the list never shrinks.
	Containers []string `json:"containers"`
}

// guardedContainers returns the containers of a pod whose image the good revision lacks, and that may change data which the good
// revision needs. For other containers, Kubernetes runs both versions together too. An edit of only a ConfigMap, a variable or a
// command guards nothing.
func (j *judge) guardedContainers(p *Pod) []Container {
	good := new(j.LastGood())
	guardsOutsideData := j.in.IsExclusive || j.in.Hooks.PostStartedFor > good.HookRelease
	return slices.DeleteFunc(slices.Concat(p.withChangedImage(good), p.successors(good)), func(c Container) bool {
		return !c.HasData && !guardsOutsideData
	})
}

func (j *judge) isInDoubt(p *Pod) bool { return slices.Contains(j.LastGood().MigratedIn, p.name()) }

// trackDoubts records the pods that have a guarded container, and the traces that need no search.
//
// The record belongs to the good revision, and outlasts the release that caused it. So if the next release fails too, that failure
// does not bring back the old program either.
func (j *judge) trackDoubts() {
	if len(j.Good) == 0 {
		return
	}
	good := &j.Good[len(j.Good)-1]
	if j.State == Settled && !j.AwaitsHook {
		good.HookRelease = j.in.Hooks.Release
	}
	good.Guards = slices.DeleteFunc(slices.Clone(good.Guards), func(g guard) bool { return !slices.Contains(good.MigratedIn, g.Pod) })
	if len(good.MigratedIn) == 0 {
		good.Guards, good.Trace = nil, pod.Trace{}
	}
	isCleared := func(p *Pod) bool { return j.StartsFromGood() && j.Halted[p.name()] != nil }
	for _, p := range j.pods(func(p *Pod) bool { return !isCleared(p) && (j.isOnTrial(p) || !j.RunsGood(p)) }) {
		for _, c := range j.guardedContainers(p) {
			good.LaterImageRan = good.LaterImageRan || c.HasData
			j.addGuard(good, p, c)
		}
	}
	if len(good.MigratedIn) > 0 {
		good.Trace = cmp.Or(good.Trace, j.traceOfRelease(good))
	}
}

func (j *judge) addGuard(good *Revision, p *Pod, c Container) {
	if !j.isInDoubt(p) {
		good.MigratedIn = union(good.MigratedIn, []string{p.name()})
		good.Guards = append(good.Guards, guard{
			Pod: p.name(), UID: p.UID, Release: j.Desired.ID(), HadGoodTemplate: p.Template == good.Template,
		})
	}
	if i := slices.IndexFunc(good.Guards, func(g guard) bool { return g.Pod == p.name() }); i >= 0 {
		good.Guards[i].Containers = union(good.Guards[i].Containers, []string{c.NameInPod})
	}
}

// endDoubtsAfterRevert runs when a release settles. If the user has returned to the good template, the data is as the user wants it.
// The trial of a new build also settles while no pod shows that build, as when the pod is being replaced, so that doubt stays.
func (r *Revision) endDoubtsAfterRevert() {
	r.MigratedIn = nil
	for _, g := range r.Guards {
		if g.HadGoodTemplate {
			r.MigratedIn = union(r.MigratedIn, []string{g.Pod})
		}
	}
}

// traceOfRelease returns a trace that no pod's worker knows of.
func (j *judge) traceOfRelease(good *Revision) pod.Trace {
	switch {
	case j.in.Hooks.StartedFor > good.HookRelease:
		return pod.Trace{Kind: pod.TraceHook, Name: j.in.Hooks.Started}
	case len(good.Guards) < len(good.MigratedIn): // an earlier nodelet version has recorded the doubt
		return pod.Trace{Kind: pod.TraceUnwatched}
	case slices.ContainsFunc(good.Guards, func(g guard) bool { return g.Release != j.Desired.ID() }):
		return pod.Trace{Kind: pod.TraceOtherRelease}
	}
	return pod.Trace{}
}

// awaitsProof runs once the release has failed. If only the doubt prevents a rollback, it halts the guarded containers, and reports
// whether the answer of a worker is outstanding.
func (j *judge) awaitsProof() (waits bool) {
	j.Halted = nil
	if j.findNoRollbackReason() != dataMigrated || j.LastGood().Trace.Exists() {
		return false
	}
	good, halted := &j.Good[len(j.Good)-1], map[string][]string{}
	for _, g := range good.Guards {
		halted[g.Pod] = g.Containers
		for _, name := range g.Containers {
			c := j.findGuarded(g, name)
			good.Trace, waits = cmp.Or(good.Trace, c.Trace), waits || !c.HasNoTrace
		}
	}
	if good.Trace.Exists() {
		return false
	}
	if j.Halted = halted; !waits {
		good.MigratedIn = nil
	}
	return waits
}

// findGuarded returns a container of a guard. If its pod is gone, so is the watch of its worker, and that is a trace.
func (j *judge) findGuarded(g guard, name string) Container {
	for _, p := range j.pods(func(p *Pod) bool { return p.UID == g.UID }) {
		for _, c := range p.allContainers() {
			if c.NameInPod == name {
				return c
			}
		}
	}
	return Container{Trace: pod.Trace{Kind: pod.TraceOtherPod}}
}

// haltsOf returns the requests for the worker of a pod that still has the failed release.
func (rs *ReleaseState) haltsOf(podName string) (halts []pod.Halt) {
	for _, name := range rs.Halted[podName] {
		var images []string
		for start := range maps.Values(rs.LastGood().Containers) {
			images = union(images, []string{cmp.Or(start.ImageID, start.Image)})
		}
		halts = append(halts, pod.Halt{Container: name, GoodImages: images})
	}
	return halts
}

// withChangedImage returns the containers of a pod whose image no container of a good revision has. The other containers need no
// protection, because an image can read the data that it has written itself.
func (p *Pod) withChangedImage(good *Revision) []Container {
	return slices.DeleteFunc(slices.Clone(p.Containers), func(c Container) bool {
		for _, before := range good.Containers {
			hasSameID := c.ImageID != "" && c.ImageID == before.ImageID
			hasSameReference := c.Image == before.Image && !c.ImageDiffers(before.Inputs)
			if hasSameID || hasSameReference {
				return true
			}
		}
		return len(good.Containers) == 0 && p.Template == good.Template // an earlier nodelet version stored only the template
	})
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
