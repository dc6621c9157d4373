package apps

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/rand"

	"nodelet.dev/nodelet/internal/pod"
)

// labelsSeparator precedes the part of a revision ID that covers labels.
const labelsSeparator = "."

// RevisionOf identifies everything in a workload's pod whose change can disrupt it. It is derived from the pod rather than
// stored in it, so that an upgrade of nodelet finds the pods of an earlier nodelet version up to date.
func RevisionOf(p *corev1.Pod) string {
	shared := withoutOrdinalFields(p)
	disruptive := []any{shared.Spec, UserAnnotations(p), p.Annotations[pod.RestartAnnotation], p.Annotations[pod.ConfigHashAnnotation]}
	return ShortHash(disruptive) + labelsSeparator + ShortHash(effectiveLabels(&shared))
}

// withoutOrdinalFields returns a shallow copy of a pod without the fields that differ between the pods of a StatefulSet,
// so that they all have the same revision.
func withoutOrdinalFields(p *corev1.Pod) corev1.Pod {
	shared := corev1.Pod{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
	if owner, _ := OwnerOf(p); owner.Kind != "StatefulSet" {
		return shared
	}
	shared.Labels = WithoutKeys(p.Labels, appsv1.StatefulSetPodNameLabel, appsv1.PodIndexLabel)
	shared.Spec.Hostname = ""
	shared.Spec.Volumes = slices.Clone(p.Spec.Volumes)
	for i := range shared.Spec.Volumes {
		volume := &shared.Spec.Volumes[i]
		if claim := volume.PersistentVolumeClaim; claim != nil && claim.ClaimName == ReplicaClaimName(volume.Name, p.Spec.Hostname) {
			volume.PersistentVolumeClaim = nil // from a volumeClaimTemplate
		}
	}
	return shared
}

// effectiveLabels returns the labels of a pod. The template hash counts only if a container reads it, because it also
// changes with the annotations that apply to a running pod.
func effectiveLabels(p *corev1.Pod) []string {
	out := []string{labels.FormatLabels(WithoutKeys(p.Labels, appsv1.DefaultDeploymentUniqueLabelKey, appsv1.ControllerRevisionHashLabelKey))}
	for c := range pod.Containers(&p.Spec) {
		out = append(out, pod.StartupDownwardAPILabels(p, c)...)
	}
	return out
}

// WithoutKeys returns a copy of labels or annotations without some keys.
func WithoutKeys(m map[string]string, keys ...string) map[string]string {
	out := maps.Clone(m)
	for _, key := range keys {
		delete(out, key)
	}
	return out
}

// WithoutLabels returns the part of a revision ID that does not cover labels. Earlier nodelet versions stored only that.
func WithoutLabels(id string) string {
	base, _, _ := strings.Cut(id, labelsSeparator)
	return base
}

// TemplateChanged reports whether two versions of a pod differ in their spec or labels, as opposed to a restart request
// or another nodelet annotation.
func TemplateChanged(before, after *corev1.Pod) bool {
	return !apiequality.Semantic.DeepEqual(before.Spec, after.Spec) || !slices.Equal(effectiveLabels(before), effectiveLabels(after))
}

// UserAnnotations omits nodelet's own annotations, which can change on a running pod. [pod.InitFilesAnnotation] cannot.
func UserAnnotations(p *corev1.Pod) map[string]string {
	out := Merge(p.Annotations, nil)
	maps.DeleteFunc(out, func(key, _ string) bool {
		isOwn := strings.HasPrefix(key, "nodelet.dev/") && key != pod.InitFilesAnnotation
		return isOwn || key == pod.SourceAnnotation || key == pod.OriginAnnotation
	})
	return out
}

// NeedsReplacement reports whether a workload needs a new pod for a change, even if the change is possible in place.
func NeedsReplacement(o Object, before, after *corev1.Pod) bool {
	// An annotation such as checksum/config stands for input that init containers may read, too.
	if !maps.Equal(UserAnnotations(before), UserAnnotations(after)) {
		return true
	}
	// With Recreate, all old pods stop before a new one starts, unless only labels change.
	return UsesRecreateStrategy(o) && WithoutLabels(RevisionOf(before)) != WithoutLabels(RevisionOf(after))
}

// UsesRecreateStrategy reports whether all old pods of a workload must stop before a new one starts.
func UsesRecreateStrategy(o Object) bool {
	deployment, ok := o.(*appsv1.Deployment)
	return ok && deployment.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType
}

// ShortHash returns a short hash that is valid as a label value.
func ShortHash(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("cannot encode %T: %v", v, err)) // a bug in the types
	}
	h := fnv.New32a()
	h.Write(text)
	return rand.SafeEncodeString(strconv.FormatUint(uint64(h.Sum32()), 10))
}
