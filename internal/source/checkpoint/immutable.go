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

// ReasonImmutable is the reason of the problem that an immutable field was changed.
const ReasonImmutable = "Immutable"

// revertImmutable reverts changes to immutable objects, including those stored before a restart, and adds a problem for
// each.
func (s *Store) revertImmutable(set objects.Set) objects.Set {
	if set.Source == pod.ClusterSource {
		return set // the API server enforces this, so a changed object was recreated
	}
	set.Problems = slices.Clip(set.Problems)
	_, added := objects.Diff(s.lastObjects[set.Source], set.Objects)
	for _, o := range added {
		kind := apis.KindOf(o)
		if kind != apis.KindConfigMap && kind != apis.KindSecret {
			continue
		}
		before := s.cache.Get(objects.Kind(kind), pod.ObjectKey{NamespacedName: pod.KeyOf(o)})
		// An object from another source is unrelated.
		if before != nil && before.GetAnnotations()[pod.SourceAnnotation] == set.Source && refuseUpdate(&set, kind, before, o) {
			set.Objects = slices.Clone(set.Objects)
			set.Objects[slices.Index(set.Objects, o)] = before
		}
	}
	s.revertClaimTemplates(&set)
	return set
}

// revertClaimTemplates reverts the StatefulSets whose pods would lose their claims.
func (s *Store) revertClaimTemplates(set *objects.Set) {
	const kind = "StatefulSet"
	last, synced := s.localSets[set.Source]
	if !synced {
		last.Workloads = load[apps.Object](s.disk, kind, func(o store.Object) bool { return o.Origin == set.Source })
	}
	current := map[apps.Key]apps.Object{}
	removed, added := objects.Diff(last.Workloads, set.Workloads)
	for _, o := range removed {
		if apps.KindOf(o) == kind && apps.CheckLimit(o) == nil { // an earlier release may have stored one that is too large
			current[apps.KeyOf(o)] = o
		}
	}
	for _, o := range added {
		if before := current[apps.KeyOf(o)]; before != nil && refuseUpdate(set, kind, before, o) {
			set.Workloads = slices.Clone(set.Workloads)
			set.Workloads[slices.Index(set.Workloads, o)] = before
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
