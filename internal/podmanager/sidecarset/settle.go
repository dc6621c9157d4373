package sidecarset

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Why a set does not come into force as it is wanted.
const (
	RefusedDuplicate = "Duplicate" // another source wants another set of its name
	RefusedEdit      = "Edit"      // the version in force cannot become this one
	RefusedPatch     = "Patch"     // it gives pods annotations that it may not give
	RefusedConflict  = "Conflict"  // it does not go with another set in force
)

// Refusal is a set that does not come into force as it is wanted.
type Refusal struct {
	Set    *kruise.SidecarSet
	Reason string          // one of those above
	Errors field.ErrorList // with the paths of the set
	// Kept says that a version of it that was in force before stays in force.
	Kept bool
}

// Settle returns the sets that are in force from now on, ordered by name, given those
// that are and those that are wanted: validated, with their defaults, and with the
// annotation that says which source wants them. config is the ConfigMap with the
// whitelist, if there is one; what is in force already stays when that changes. Refusals
// are ordered by name, and hold until nothing is in the way: to settle again is to try
// again.
//
// A set in force goes over one that is not, and then the name decides. A change of
// several sets at once is taken as a whole where only the whole is without conflicts.
func Settle(inForce, wanted []*kruise.SidecarSet, config *corev1.ConfigMap) (now []*kruise.SidecarSet, refused []Refusal) {
	s := settlement{before: map[string]*kruise.SidecarSet{}, next: map[string]*kruise.SidecarSet{}, now: map[string]*kruise.SidecarSet{}}
	for _, set := range inForce {
		s.before[set.Name] = set
	}
	s.choose(wanted)
	for _, name := range sortedNames(s.next) {
		s.edit(name, config)
	}
	if !s.whole() {
		s.byParts()
	}
	for _, name := range sortedNames(s.now) {
		now = append(now, s.now[name])
	}
	sort.SliceStable(s.refused, func(i, j int) bool { return s.refused[i].Set.Name < s.refused[j].Set.Name })
	return now, s.refused
}

// settlement is one round of Settle. All maps are by the name of the set.
type settlement struct {
	before map[string]*kruise.SidecarSet // in force until now
	next   map[string]*kruise.SidecarSet // what each may become by itself
	now    map[string]*kruise.SidecarSet // in force from now on

	refused []Refusal
}

// choose picks one of several sets with a name: that of the source whose set is in
// force, or else that of the first source by name.
func (s *settlement) choose(wanted []*kruise.SidecarSet) {
	wanted = slices.Clone(wanted)
	slices.SortStableFunc(wanted, func(a, b *kruise.SidecarSet) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), s.rank(a)-s.rank(b), cmp.Compare(sourceOf(a), sourceOf(b)))
	})
	for _, set := range wanted {
		holder := s.next[set.Name]
		if holder == nil {
			s.next[set.Name] = set
			continue
		}
		s.refused = append(s.refused, Refusal{Set: set, Reason: RefusedDuplicate, Errors: field.ErrorList{
			field.Forbidden(field.NewPath("metadata", "name"), holder.Annotations[pod.OriginAnnotation]+" already holds one of this name"),
		}})
	}
}

func (s *settlement) rank(set *kruise.SidecarSet) int {
	if held := s.before[set.Name]; held != nil && sourceOf(held) == sourceOf(set) {
		return 0
	}
	return 1
}

func sourceOf(s *kruise.SidecarSet) string { return s.Annotations[pod.SourceAnnotation] }

// edit judges a set by itself and by the version in force, which stays where the other
// one cannot come.
func (s *settlement) edit(name string, config *corev1.ConfigMap) {
	before, next := s.before[name], s.next[name]
	r := Refusal{Set: next, Kept: before != nil}
	if before != nil {
		s.now[name] = before
		if r.Errors = ValidateEdit(before, next); len(r.Errors) > 0 {
			r.Reason = RefusedEdit
		}
	}
	if r.Reason == "" && !asBefore(before, next) {
		if r.Errors = ValidatePatches(next, config); len(r.Errors) > 0 {
			r.Reason = RefusedPatch
		}
	}
	switch {
	case r.Reason == "":
		return
	case before == nil:
		delete(s.next, name)
	default:
		s.next[name] = before
	}
	s.refused = append(s.refused, r)
}

// asBefore reports whether a set gives pods nothing that the version in force does not.
func asBefore(before, next *kruise.SidecarSet) bool {
	return before != nil && maps.Equal(before.Labels, next.Labels) &&
		apiequality.Semantic.DeepEqual(before.Spec.PatchPodMetadata, next.Spec.PatchPodMetadata)
}

// whole takes everything when nothing of it is in the way of anything.
func (s *settlement) whole() bool {
	for _, set := range s.next {
		if len(s.judge(set, s.next)) > 0 {
			return false
		}
	}
	s.now = s.next
	return true
}

// byParts takes what can be taken: new versions of what is in force, and then the rest.
func (s *settlement) byParts() {
	var edited, added []string
	for _, name := range sortedNames(s.next) {
		switch s.before[name] {
		case s.next[name]:
		case nil:
			added = append(added, name)
		default:
			edited = append(edited, name)
		}
	}
	for _, names := range [][]string{edited, added} {
		for _, name := range s.take(names) {
			s.refused = append(s.refused, Refusal{
				Set: s.next[name], Reason: RefusedConflict, Errors: s.judge(s.next[name], s.now), Kept: s.before[name] != nil,
			})
		}
	}
}

// take brings sets into force for as long as one of them can be, as each may make way
// for another, and returns the names of the others.
func (s *settlement) take(names []string) (left []string) {
	left = names
	for {
		rest := left[:0:0]
		for _, name := range left {
			if len(s.judge(s.next[name], s.now)) > 0 {
				rest = append(rest, name)
				continue
			}
			s.now[name] = s.next[name]
		}
		if len(rest) == len(left) {
			return left
		}
		left = rest
	}
}

// judge checks a set beside others, of which one may be another version of it.
func (s *settlement) judge(set *kruise.SidecarSet, others map[string]*kruise.SidecarSet) field.ErrorList {
	all := pair(set, s.before[set.Name], others)
	for _, name := range sortedNames(others) {
		all = append(all, Conflicts(set, others[name])...)
	}
	return all
}

func sortedNames(sets map[string]*kruise.SidecarSet) []string { return slices.Sorted(maps.Keys(sets)) }
