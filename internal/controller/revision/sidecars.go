package revision

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"
)

// The revision of a workload includes which SidecarSets are injected, but not their versions. A pod that gains or loses
// a set is therefore on trial, and a pod that goes back gets the sets that it had.

// SidecarSets names the sets in the pods of a revision. InAll has the sets that every pod has, and InSome the sets that at least
// one pod has. The lists differ while a set has reached only some pods, or if it selects only some pods.
type SidecarSets struct {
	InAll  []string `json:"inAll,omitempty"`
	InSome []string `json:"inSome,omitempty"`
}

// Changes returns the sets that a pod with the injected sets has gained and lost, compared with the revision. If s or injected is
// nil, the sets are unknown, and both results are empty.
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

// Requires reports whether a pod of the revision gets a set even if the set no longer selects the pod. s may be nil.
func (s *SidecarSets) Requires(name string) bool { return s != nil && slices.Contains(s.InAll, name) }

// Excludes reports whether a pod of the revision runs without a set even if the set selects the pod. s may be nil.
func (s *SidecarSets) Excludes(name string) bool { return s != nil && !slices.Contains(s.InSome, name) }

// isSameAs reports whether two revisions are not known to have different sets. s and other may be nil.
func (s *SidecarSets) isSameAs(other *SidecarSets) bool {
	isUnknown := s == nil || other == nil
	return isUnknown || (slices.Equal(s.InAll, other.InAll) && slices.Equal(s.InSome, other.InSome))
}

// with returns the lists after adding a pod that has the injected sets.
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
func (rs *ReleaseState) RequiredSidecarSets() sets.Set[string] {
	out := sets.New[string]()
	for _, good := range rs.Proven() {
		if good.Sets != nil {
			out.Insert(good.Sets.InAll...)
		}
	}
	return out
}

// recordSidecarSets updates the sets of a revision, but only while all pods are ready with that revision. Otherwise InAll would
// describe only the pods that happen to be ready.
func (j *judge) recordSidecarSets(r *Revision) {
	var current *SidecarSets
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		if !p.ready() || !j.runs(p, *r) {
			return
		}
		current = current.with(p.Sets)
	}
	r.Sets = cmp.Or(current, r.Sets)
}

// recordChangedSets stores in the failure the version of each set that the failed pod has gained or lost.
func (j *judge) recordChangedSets(failure *Failure) {
	for _, p := range j.pods(func(p *Pod) bool { return p.name() == failure.Pod && j.in.SetVersion != nil }) {
		gained, lost := j.LastGood().Sets.Changes(p.Sets)
		for _, name := range slices.Concat(gained, lost) {
			failure.addSetVersion(name, j.in.SetVersion(name))
		}
	}
}

func (f *Failure) addSetVersion(name, version string) {
	if f.SetVersions == nil {
		f.SetVersions = map[string]string{}
	}
	f.SetVersions[name] = version
}

// HasEditedSet reports whether a SidecarSet that took part in the failure has been edited since. version returns the current
// version of a set, and may be nil.
func (rs *ReleaseState) HasEditedSet(version func(name string) string) bool {
	if rs.Failure == nil || version == nil {
		return false
	}
	for name, failed := range rs.Failure.SetVersions {
		if version(name) != failed {
			return true
		}
	}
	return false
}
