package injection

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Reasons for rejecting a declared set.
const (
	RejectedDuplicate = "Duplicate"        // another source declares a set of the same name
	RejectedEdit      = "Edit"             // the update changes an immutable field
	RejectedPatch     = "Patch"            // it patches a forbidden annotation
	RejectedConflict  = "Conflict"         // it conflicts with another active set
	RejectedPin       = "RevisionNotFound" // it pins a revision that does not exist, so no pod that it selects could start
)

// RevisionsFunc returns the revisions that a set would have once it is accepted, or nil if they are unknown.
type RevisionsFunc func(*kruise.SidecarSet) []Version

// Rejection explains why a declared set was rejected.
type Rejection struct {
	Set    *kruise.SidecarSet
	Reason string          // one of the constants above
	Errors field.ErrorList // field paths are relative to the set
	// Kept means that the previous version of the set remains active.
	Kept bool
}

// Resolve returns the new active sets and the rejected ones, both sorted by name. The desired sets must be validated,
// defaulted and annotated with their source. config is the whitelist ConfigMap, or nil; changing it does not affect
// active sets. revisionsOf may be nil. Each call retries the rejected sets.
//
// In a conflict, an active set wins over a new one, and otherwise the first by name. Changes to several sets are
// accepted together if their combined result has no conflict.
func Resolve(
	active, desired []*kruise.SidecarSet, config *corev1.ConfigMap, revisionsOf RevisionsFunc,
) (accepted []*kruise.SidecarSet, refused []Rejection) {
	r := resolver{before: map[string]*kruise.SidecarSet{}, next: map[string]*kruise.SidecarSet{}, active: map[string]*kruise.SidecarSet{}}
	for _, set := range active {
		r.before[set.Name] = set
	}
	r.deduplicate(desired)
	for _, name := range sortedNames(r.next) {
		r.validateUpdate(name, config, revisionsOf)
	}
	if !r.acceptAll() {
		r.acceptIndividually()
	}
	for _, name := range sortedNames(r.active) {
		accepted = append(accepted, r.active[name])
	}
	slices.SortStableFunc(r.rejected, func(a, b Rejection) int { return cmp.Compare(a.Set.Name, b.Set.Name) })
	return accepted, r.rejected
}

// resolver holds the state of one call of Resolve. All maps are keyed by set name.
type resolver struct {
	before map[string]*kruise.SidecarSet // active before the call
	next   map[string]*kruise.SidecarSet // valid in isolation
	active map[string]*kruise.SidecarSet // active after the call

	rejected []Rejection
}

// deduplicate picks one set per name: that from the source of the active set, or else from the first source by name.
func (r *resolver) deduplicate(desired []*kruise.SidecarSet) {
	desired = slices.Clone(desired)
	slices.SortStableFunc(desired, func(a, b *kruise.SidecarSet) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), r.rank(a)-r.rank(b), cmp.Compare(sourceOf(a), sourceOf(b)))
	})
	for _, set := range desired {
		existing := r.next[set.Name]
		if existing == nil {
			r.next[set.Name] = set
			continue
		}
		r.rejected = append(r.rejected, Rejection{Set: set, Reason: RejectedDuplicate, Errors: field.ErrorList{
			field.Forbidden(field.NewPath("metadata", "name"),
				existing.Annotations[pod.OriginAnnotation]+" already defines a SidecarSet with this name"),
		}})
	}
}

func (r *resolver) rank(set *kruise.SidecarSet) int {
	if current := r.before[set.Name]; current != nil && sourceOf(current) == sourceOf(set) {
		return 0
	}
	return 1
}

func sourceOf(set *kruise.SidecarSet) string { return set.Annotations[pod.SourceAnnotation] }

// validateUpdate validates a set in isolation and against its active version, which remains if the update is rejected.
func (r *resolver) validateUpdate(name string, config *corev1.ConfigMap, revisionsOf RevisionsFunc) {
	before, next := r.before[name], r.next[name]
	rejection := Rejection{Set: next, Kept: before != nil}
	if before != nil {
		r.active[name] = before
		if rejection.Errors = kruise.ValidateUpdate(before, next); len(rejection.Errors) > 0 {
			rejection.Reason = RejectedEdit
		}
	}
	if rejection.Reason == "" && !samePatches(before, next) {
		if rejection.Errors = ValidatePatches(next, config); len(rejection.Errors) > 0 {
			rejection.Reason = RejectedPatch
		}
	}
	if pin := next.Spec.InjectionStrategy.Revision; rejection.Reason == "" && pin != nil && revisionsOf != nil {
		revisions := revisionsOf(next)
		if _, err := FindPinned(pin, revisions); err != nil && revisions != nil {
			rejection.Reason, rejection.Errors = RejectedPin, field.ErrorList{err}
		}
	}
	switch {
	case rejection.Reason == "":
		return
	case before == nil:
		delete(r.next, name)
	default:
		r.next[name] = before
	}
	r.rejected = append(r.rejected, rejection)
}

// samePatches reports whether an update leaves the labels and patches unchanged, which are all that the whitelist
// checks.
func samePatches(before, next *kruise.SidecarSet) bool {
	return before != nil && maps.Equal(before.Labels, next.Labels) &&
		apiequality.Semantic.DeepEqual(before.Spec.PatchPodMetadata, next.Spec.PatchPodMetadata)
}

// acceptAll accepts all sets if none of them conflict, and reports whether it did.
func (r *resolver) acceptAll() bool {
	for _, set := range r.next {
		if len(r.conflicts(set, r.next)) > 0 {
			return false
		}
	}
	r.active = r.next
	return true
}

// acceptIndividually accepts as many sets as possible: updates of active sets first, and then new sets.
func (r *resolver) acceptIndividually() {
	var edited, added []string
	for _, name := range sortedNames(r.next) {
		switch r.before[name] {
		case r.next[name]:
		case nil:
			added = append(added, name)
		default:
			edited = append(edited, name)
		}
	}
	for _, names := range [][]string{edited, added} {
		for _, name := range r.accept(names) {
			r.rejected = append(r.rejected, Rejection{
				Set: r.next[name], Reason: RejectedConflict, Errors: r.conflicts(r.next[name], r.active), Kept: r.before[name] != nil,
			})
		}
	}
}

// accept activates sets until no more can be, because each may resolve the conflict of another. It returns the names of
// the rest.
func (r *resolver) accept(names []string) (left []string) {
	left = names
	for {
		rest := left[:0:0]
		for _, name := range left {
			if len(r.conflicts(r.next[name], r.active)) > 0 {
				rest = append(rest, name)
				continue
			}
			r.active[name] = r.next[name]
		}
		if len(rest) == len(left) {
			return left
		}
		left = rest
	}
}

// conflicts checks a set against the others, which may include another version of it.
func (r *resolver) conflicts(set *kruise.SidecarSet, others map[string]*kruise.SidecarSet) field.ErrorList {
	all := validateCanary(set, r.before[set.Name], others)
	for _, name := range sortedNames(others) {
		all = append(all, Conflicts(set, others[name])...)
	}
	return all
}

func sortedNames(sets map[string]*kruise.SidecarSet) []string { return slices.Sorted(maps.Keys(sets)) }
