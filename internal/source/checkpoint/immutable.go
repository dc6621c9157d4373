package checkpoint

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// ReasonImmutable is the reason of a problem with an object that may not change, and did.
const ReasonImmutable = "Immutable"

// keepImmutable returns the set with those objects as they were that may not change,
// each of which is a problem. What the last agent took up counts as well.
func (s *Store) keepImmutable(set objects.Set) objects.Set {
	if set.Source == pod.ClusterSource {
		return set // an API server keeps them so, and one that changed was deleted and made anew
	}
	set.Problems, set.Objects = slices.Clone(set.Problems), slices.Clone(set.Objects)
	keepSame(&set, apis.KindConfigMap, s.held.ConfigMap, s.defaults[set.Source])
	keepSame(&set, apis.KindSecret, s.held.Secret, s.defaults[set.Source])
	return set
}

func keepSame[T objects.Object](set *objects.Set, kind string, held func(pod.ObjectKey) (T, bool), kept map[objects.Object]objects.Object) {
	for i, o := range set.Objects {
		if _, is := o.(T); !is || kept[o] != nil {
			continue
		}
		key := pod.KeyOf(o)
		before, ok := held(pod.ObjectKey{NamespacedName: key})
		if !ok || before.GetAnnotations()[pod.SourceAnnotation] != set.Source {
			continue // that of another source is another object
		}
		errs := apis.ValidateUpdate(before, apis.DefaultObject(o))
		if len(errs) == 0 {
			continue
		}
		set.Objects[i] = before
		for _, e := range errs {
			origin := o.GetAnnotations()[pod.OriginAnnotation]
			set.Problems = append(set.Problems, objects.Problem{
				Origin: origin, Object: key, Kind: kind, Field: e.Field, Reason: ReasonImmutable, KeptLastGood: true,
				Message: fmt.Sprintf("%s: cannot accept %s %s: %s", origin, kind, key, e.Error()),
			})
		}
	}
}
