package source

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// setBuilder holds a source's last desired state (an objects.Set), and builds the next by applying the changed objects.
// An origin is the manifest file or URL that defines an object.
type setBuilder struct {
	last objects.Set // without problems
	// byID indexes the objects of last. Only a Namespace can have several copies.
	byID map[id][]objects.Object
	// owner is the file or URL whose copy of an object is used. It stays the owner while it defines the object, however
	// files are named.
	owner        map[id]string
	hookOwners   map[id]string // the same for upgrade hooks
	budget       workloadBudget
	compat       compatChecker
	podAPIAccess bool
}

func newSetBuilder() setBuilder {
	return setBuilder{
		byID: map[id][]objects.Object{}, owner: map[id]string{},
		budget: workloadBudget{admitted: map[id]objects.Object{}, checkpointed: map[id]objects.Object{}},
	}
}

// buildSet returns the whole set. It visits only the objects that changed, and those that depend on other files.
func (s *lastGoodStore) buildSet(extra ...objects.Problem) objects.Set {
	s.keepDeparted()
	s.pruneVanished()
	set := objects.Set{Source: s.source, Problems: slices.Clone(extra)}
	for _, name := range slices.Sorted(maps.Keys(s.withProblems)) {
		set.Problems = append(set.Problems, s.withProblems[name].problems...)
		if s.withProblems[name].incomplete {
			set.IncompleteOrigins = append(set.IncompleteOrigins, name)
		}
	}
	changed, next := s.changed, map[id][]objects.Object{}
	s.changed, s.anyRemoved = map[id]bool{}, false
	for i := range changed {
		next[i] = s.resolve(i, &set)
	}
	for _, i := range s.budget.enforce(next, &set) {
		s.changed[i] = true // retry in the next set, when the total may be lower
	}
	s.apply(next)
	s.addUpgradeHooks(&set)
	set.Heirs, set.HeldBack = s.heirs(), s.heldBack()
	set.Pods, set.Objects, set.SidecarSets, set.Workloads = s.last.Pods, s.last.Objects, s.last.SidecarSets, s.last.Workloads
	_, conflicts := objects.NamespaceLabels(set.Objects)
	set.Problems = slices.Concat(set.Problems, conflicts, s.compat.warnings(), s.compat.hazardProblems())
	slices.SortFunc(set.Problems, compareProblems)
	set.Problems = slices.Compact(set.Problems)
	return set
}

// resolve returns the definitions of an object to use, and adds a problem to set for each skipped or duplicate one.
func (s *lastGoodStore) resolve(i id, set *objects.Set) (copies []objects.Object) {
	definedIn := s.definedIn[i]
	if len(definedIn) == 0 {
		delete(s.owner, i)
	} else if !slices.Contains(definedIn, s.owner[i]) {
		s.owner[i] = definedIn[0]
	}
	for _, name := range definedIn {
		it, before := s.origins[name].items[i], len(set.Problems)
		switch {
		case s.hasController(it):
			set.Problems = append(set.Problems, objects.Problem{
				Origin: name, Line: it.line, Reason: apis.ReasonSkipped, Message: fmt.Sprintf("%s: %s: %s", name, i, skippedControlled),
			})
		case s.owner[i] == name || i.Kind == apis.KindNamespace:
			copies = append(copies, valuesOf([]item{it})...)
		default:
			set.Problems = append(set.Problems, s.duplicateProblem(name, it)...)
		}
		if len(it.controllers) > 0 || len(set.Problems) > before {
			s.changed[i] = true // resolve again next time: its controller may be added or removed, and problems are repeated
		}
	}
	return copies
}

// duplicateProblem returns the problem of an object that another file or URL already defines.
func (s *lastGoodStore) duplicateProblem(origin string, it item) []objects.Problem {
	owner := s.owner[it.id]
	if other, isStoredOnly := it.value.(*apis.StoredOnlyObject); isStoredOnly {
		used, _ := s.origins[owner].items[it.id].value.(*apis.StoredOnlyObject)
		return StoredOnlyConflict(used, other)
	}
	return []objects.Problem{alreadyDefined(origin, owner, it)}
}

func alreadyDefined(origin, owner string, it item) objects.Problem {
	return objects.Problem{
		Origin: origin, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Field: "metadata.name", Reason: objects.ReasonDuplicate,
		Message: fmt.Sprintf("cannot use %s of %s: %s already defines it; remove or rename one of them", it.id, origin, owner),
	}
}

// apply updates the last set with the objects in next. An empty entry removes the object.
func (b *setBuilder) apply(next map[id][]objects.Object) {
	var removed, added []objects.Object
	for i, copies := range next {
		if !slices.Equal(b.byID[i], copies) {
			removed, added = append(removed, b.byID[i]...), append(added, copies...)
		}
		b.byID[i] = copies
		if len(copies) == 0 {
			delete(b.byID, i)
		}
	}
	drop, add, s := sortedSet(removed), sortedSet(added), &b.last
	s.Pods = patch(s.Pods, drop.Pods, add.Pods)
	s.Objects = patch(s.Objects, drop.Objects, add.Objects)
	s.SidecarSets = patch(s.SidecarSets, drop.SidecarSets, add.SidecarSets)
	s.Workloads = patch(s.Workloads, drop.Workloads, add.Workloads)
	if b.compat.all == nil || len(objects.OfType[*apis.StoredOnlyObject](slices.Concat(removed, added))) > 0 {
		b.compat = newCompatChecker(b.objectsToCheck, b.podAPIAccess)
	} else {
		b.compat.update(removed, added)
	}
}

func (b *setBuilder) objectsToCheck() []objects.Object {
	all := objects.Append(slices.Clip(b.last.Objects), b.last.Pods...)
	return objects.Append(objects.Append(all, b.last.SidecarSets...), b.last.Workloads...)
}

// sortedSet sorts a list, and distributes it by kind.
func sortedSet(list []objects.Object) (s objects.Set) {
	slices.SortFunc(list, compareInSet)
	for _, o := range list {
		switch typed := o.(type) {
		case *corev1.Pod:
			s.Pods = append(s.Pods, typed)
		case *kruise.SidecarSet:
			s.SidecarSets = append(s.SidecarSets, typed)
		default:
			if objects.IsNonWorkload(o) {
				s.Objects = append(s.Objects, o)
			} else {
				s.Workloads = append(s.Workloads, o)
			}
		}
	}
	return s
}

// compareInSet orders workloads by kind first, and other objects by namespace and name.
func compareInSet(a, b objects.Object) int {
	workloadKind := func(o objects.Object) string {
		if apis.TemplateOf(o) == nil {
			return ""
		}
		return apis.KindOf(o)
	}
	return cmp.Or(cmp.Compare(workloadKind(a), workloadKind(b)), objects.Compare(a, b))
}

// patch returns a list with some of its objects removed and others added. All are sorted. It does not modify list,
// which receivers may still read.
func patch[T objects.Object](list, removed, added []T) []T {
	if len(removed)+len(added) == 0 {
		return list
	}
	out := make([]T, 0, len(list)+len(added))
	copyUpTo := func(o T) {
		at, _ := slices.BinarySearchFunc(list, o, func(a, b T) int { return compareInSet(a, b) })
		out, list = append(out, list[:at]...), list[at:]
	}
	for len(removed)+len(added) > 0 {
		if len(added) == 0 || len(removed) > 0 && compareInSet(removed[0], added[0]) <= 0 {
			copyUpTo(removed[0])
			list, removed = list[1:], removed[1:]
		} else {
			copyUpTo(added[0])
			out, added = append(out, added[0]), added[1:]
		}
	}
	return append(out, list...)
}
