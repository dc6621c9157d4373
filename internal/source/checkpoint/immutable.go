package checkpoint

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// ReasonImmutable is the reason of a problem with an object that may not change, and did.
const ReasonImmutable = "Immutable"

// keepImmutable returns the set with those objects as they were that may not change,
// each of which is a problem. What the last agent took up counts as well.
func (s *Store) keepImmutable(set objects.Set) objects.Set {
	if set.Source == pod.ClusterSource {
		return set // an API server keeps them so, and one that changed was deleted and made anew
	}
	set.Problems, set.Objects, set.Workloads = slices.Clone(set.Problems), slices.Clone(set.Objects), slices.Clone(set.Workloads)
	keepSame(&set, apis.KindConfigMap, s.held.ConfigMap, s.defaults[set.Source])
	keepSame(&set, apis.KindSecret, s.held.Secret, s.defaults[set.Source])
	s.keepClaimTemplates(&set)
	return set
}

func keepSame[T objects.Object](set *objects.Set, kind string, held func(pod.ObjectKey) (T, bool), kept map[objects.Object]objects.Object) {
	for i, o := range set.Objects {
		if _, is := o.(T); !is || kept[o] != nil {
			continue
		}
		before, ok := held(pod.ObjectKey{NamespacedName: pod.KeyOf(o)})
		if !ok || before.GetAnnotations()[pod.SourceAnnotation] != set.Source {
			continue // that of another source is another object
		}
		if refuseUpdate(set, kind, before, o) {
			set.Objects[i] = before
		}
	}
}

// keepClaimTemplates reverts the StatefulSets whose pods would lose their claims.
func (s *Store) keepClaimTemplates(set *objects.Set) {
	const kind = "StatefulSet"
	last, delivered := s.standalone[set.Source]
	if !delivered {
		last.Workloads = load[apps.Object](s.disk, kind, func(o store.Object) bool { return o.Origin == set.Source })
	}
	inForce := map[apps.Key]apps.Object{}
	for _, o := range last.Workloads {
		if apps.KindOf(o) == kind && apps.CheckLimit(o) == nil { // an earlier release may have stored one that is too large
			inForce[apps.KeyOf(o)] = o
		}
	}
	for i, o := range set.Workloads {
		if before := inForce[apps.KeyOf(o)]; before != nil && before != o && refuseUpdate(set, kind, before, o) {
			set.Workloads[i] = before
		}
	}
}

// refuseUpdate adds a problem for each forbidden change of an object, and reports whether there is any.
func refuseUpdate(set *objects.Set, kind string, before, after objects.Object) bool {
	errs := apis.ValidateUpdate(before, apis.DefaultObject(after))
	key, origin := pod.KeyOf(after), after.GetAnnotations()[pod.OriginAnnotation]
	for _, e := range errs {
		set.Problems = append(set.Problems, objects.Problem{
			Origin: origin, Object: key, Kind: kind, Field: e.Field, Reason: ReasonImmutable, KeptLastGood: true,
			Message: fmt.Sprintf("%s: cannot accept %s %s: %s; the last good version stays in force", origin, kind, key, e.Error()),
		})
	}
	return len(errs) > 0
}
