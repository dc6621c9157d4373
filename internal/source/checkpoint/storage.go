package checkpoint

import (
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Storage returns the claims and volumes of the file and HTTP sources that have synced.
func (s *Store) Storage() claims.Manifests {
	var sets []objects.Set
	for _, name := range slices.Sorted(maps.Keys(s.localSets)) {
		sets = append(sets, s.localSets[name])
	}
	return StorageOf(sets...)
}

// StorageOf returns the claims and volumes in the sources' desired states. The first object of a name counts, and a claim with a
// manifest of its own takes precedence over the template of a StatefulSet.
func StorageOf(sets ...objects.Set) claims.Manifests {
	var out claims.Manifests
	var templated []*corev1.PersistentVolumeClaim
	for i := range sets {
		set := &sets[i]
		out.Claims = append(out.Claims, defaulted(objects.OfType[*corev1.PersistentVolumeClaim](set.Objects))...)
		out.Volumes = append(out.Volumes, defaulted(objects.OfType[*corev1.PersistentVolume](set.Objects))...)
		templated = append(templated, templateClaims(set.Workloads)...)
		for _, p := range set.Problems {
			if p.Kind == apis.KindPersistentVolume && !p.IsInformational() && !p.KeptLastGood && p.Reason != objects.ReasonDuplicate {
				out.Rejected = append(out.Rejected, claims.RejectedVolume{Name: p.Object.Name, Origin: p.Origin})
			}
		}
	}
	out.Claims, out.Volumes = uniqueByName(append(out.Claims, templated...)), uniqueByName(out.Volumes)
	return out
}

// StorageAmong returns the claims and volumes of a list of objects.
func StorageAmong(all []objects.Object) claims.Manifests {
	set := objects.Set{Objects: all}
	for _, o := range objects.OfType[*appsv1.StatefulSet](all) {
		set.Workloads = append(set.Workloads, o)
	}
	return StorageOf(set)
}

// templateClaims returns the claims of the current replicas of StatefulSets.
func templateClaims(workloads []apps.Object) (out []*corev1.PersistentVolumeClaim) {
	for _, o := range workloads {
		if set, is := o.(*appsv1.StatefulSet); is {
			for _, c := range defaulted(apps.Claims(set)) {
				c.Annotations[pod.SourceAnnotation], c.Annotations[pod.OriginAnnotation] = claimTemplateSource, set.Annotations[pod.OriginAnnotation]
				out = append(out, c)
			}
		}
	}
	return out
}

func uniqueByName[T objects.Object](list []T) []T {
	seen := map[types.NamespacedName]bool{}
	return slices.DeleteFunc(list, func(o T) bool {
		duplicate := seen[pod.KeyOf(o)]
		seen[pod.KeyOf(o)] = true
		return duplicate
	})
}
