package revision

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"
)

// The revision of a workload includes which SidecarSets are injected, but not their versions. A pod that gains or loses
// a set is therefore on trial, and a pod that goes back gets the sets that it had.

// SidecarSets names the sets in the pods of a revision. The lists differ while a set has reached only some pods, or if it
// selects only some.
type SidecarSets struct {
	InAll  []string `json:"inAll,omitempty"`
	InSome []string `json:"inSome,omitempty"`
}

// Changes returns the sets that a pod has gained and lost. There are none if s or injected is nil, which means unknown.
func (s *SidecarSets) Changes(injected []string) (gained, lost []string) {
	if s == nil || injected == nil {
		return nil, nil
	}
	return without(injected, s.InSome), without(s.InAll, injected)
}

// Covers reports whether a pod has neither gained nor lost a set.
func (s *SidecarSets) Covers(injected []string) bool {
	gained, lost := s.Changes(injected)
	return len(gained)+len(lost) == 0
}

// Requires reports whether a pod of the revision gets a set even if that no longer selects it. s may be nil.
func (s *SidecarSets) Requires(name string) bool { return s != nil && slices.Contains(s.InAll, name) }

// Excludes reports whether a pod of the revision goes without a set even if that selects it. s may be nil.
func (s *SidecarSets) Excludes(name string) bool { return s != nil && !slices.Contains(s.InSome, name) }

// with returns the lists that also cover another pod.
func (s *SidecarSets) with(injected []string) *SidecarSets {
	if injected == nil {
		return s
	}
	if s == nil {
		s = &SidecarSets{InAll: injected}
	}
	_, lost := s.Changes(injected)
	return &SidecarSets{InAll: without(s.InAll, lost), InSome: union(s.InSome, injected)}
}

func without(all, unwanted []string) (out []string) {
	for _, name := range all {
		if !slices.Contains(unwanted, name) {
			out = append(out, name)
		}
	}
	return out
}

// RequiredSidecarSets returns the sets that a rollback may inject.
func (h *History) RequiredSidecarSets() sets.Set[string] {
	out := sets.New[string]()
	for _, good := range h.Good {
		if good.Sets != nil {
			out.Insert(good.Sets.InAll...)
		}
	}
	return out
}

// recordSidecarSets updates the sets of the last good revision while all pods are ready with it. Otherwise the pods that
// are left would stand for all.
func (j *judge) recordSidecarSets() {
	good := &j.Good[len(j.Good)-1]
	var current *SidecarSets
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		if !p.ready() || !p.runs(*good) {
			return
		}
		current = current.with(p.Sets)
	}
	if current != nil {
		good.Sets = current
	}
}

// judged returns the containers that a pod's revision answers for: its own, and the sidecars that it may have broken or
// has added.
func (j *judge) judged(p *Pod) []Container {
	out := slices.Clip(p.Containers)
	for _, c := range p.Sidecars {
		causedFailure := j.Failure != nil && j.Failure.Container == c.NameInPod // it may fail with the restored revision too
		if j.onTrial(p) || j.isAdded(c) || causedFailure {
			out = append(out, c)
		}
	}
	return out
}

// isAdded reports whether a container belongs to a set that a rollback would remove.
func (j *judge) isAdded(c Container) bool {
	previous, _ := j.Predecessor()
	return c.Set != "" && (j.LastGood().Sets.Excludes(c.Set) || previous.Sets.Excludes(c.Set))
}
