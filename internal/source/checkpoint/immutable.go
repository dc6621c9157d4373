package checkpoint

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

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
	set.Problems = slices.Clone(set.Problems)
	set.ConfigMaps = keepSame(&set, "ConfigMap", set.ConfigMaps, s.held.ConfigMap)
	set.Secrets = keepSame(&set, "Secret", set.Secrets, s.held.Secret)
	return set
}

// object is a ConfigMap or a Secret.
type object interface {
	*corev1.ConfigMap | *corev1.Secret
	runtime.Object
	metav1.Object
}

func keepSame[T object](set *objects.Set, kind string, list []T, held func(pod.ObjectKey) (T, bool)) []T {
	out := slices.Clone(list)
	for i, o := range out {
		key := pod.KeyOf(o)
		before, ok := held(pod.ObjectKey{NamespacedName: key})
		if !ok || before.GetAnnotations()[pod.SourceAnnotation] != set.Source {
			continue // that of another source is another object
		}
		errs := apis.ValidateUpdate(before, apis.DefaultObject(o))
		if len(errs) == 0 {
			continue
		}
		out[i] = before
		for _, e := range errs {
			origin := o.GetAnnotations()[pod.OriginAnnotation]
			set.Problems = append(set.Problems, objects.Problem{
				Origin: origin, Object: key, Kind: kind, Field: e.Field, Reason: ReasonImmutable, KeptLastGood: true,
				Message: fmt.Sprintf("%s: cannot accept %s %s: %s", origin, kind, key, e.Error()),
			})
		}
	}
	return out
}
