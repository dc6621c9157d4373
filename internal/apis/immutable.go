package apis

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
)

// ValidateUpdate returns the forbidden changes between two defaulted versions of an object: those of an immutable
// ConfigMap or Secret, those of [kruise.ValidateUpdate], and those that would separate the pods of a StatefulSet from their data.
func ValidateUpdate(before, after runtime.Object) field.ErrorList {
	var errs field.ErrorList
	requireUnchanged := func(name string, a, b any) {
		if !apiequality.Semantic.DeepEqual(a, b) {
			errs = append(errs, field.Forbidden(field.NewPath(name), "the object is immutable; delete and recreate it to change its content"))
		}
	}
	switch a := before.(type) {
	case *corev1.ConfigMap:
		if b, ok := after.(*corev1.ConfigMap); ok && isSet(a.Immutable) {
			requireUnchanged("immutable", true, isSet(b.Immutable))
			requireUnchanged("data", a.Data, b.Data)
			requireUnchanged("binaryData", a.BinaryData, b.BinaryData)
		}
	case *corev1.Secret:
		if b, ok := after.(*corev1.Secret); ok && isSet(a.Immutable) {
			requireUnchanged("immutable", true, isSet(b.Immutable))
			requireUnchanged("data", a.Data, b.Data)
			requireUnchanged("type", a.Type, b.Type)
		}
	case *appsv1.StatefulSet:
		if b, ok := after.(*appsv1.StatefulSet); ok {
			errs = validateClaimTemplateUpdate(a, b)
		}
	case *kruise.SidecarSet:
		if b, ok := after.(*kruise.SidecarSet); ok {
			errs = kruise.ValidateUpdate(a, b)
		}
	}
	return errs
}

// HasImmutableFields reports whether [ValidateUpdate] can refuse a change of an object.
func HasImmutableFields(o runtime.Object) bool {
	switch o := o.(type) {
	case *corev1.ConfigMap:
		return isSet(o.Immutable)
	case *corev1.Secret:
		return isSet(o.Immutable)
	case *appsv1.StatefulSet, *kruise.SidecarSet:
		return true
	}
	return false
}

// validateClaimTemplateUpdate is more lenient than Kubernetes, which forbids any change. Only its name selects the
// directory of a claim, so a new size or class, or an additional template, leaves the data where it is.
func validateClaimTemplateUpdate(before, after *appsv1.StatefulSet) field.ErrorList {
	var errs field.ErrorList
	forbid := func(change string) {
		errs = append(errs, field.Forbidden(field.NewPath("spec", "volumeClaimTemplates"), change+
			", so the pods would start without their data; to do this deliberately, delete the StatefulSet,"+
			" wait for its pods to stop, move the data and apply it again (see nodelet help storage)"))
	}
	added := claimTemplatesOnlyIn(after, before)
	for _, name := range claimTemplatesOnlyIn(before, after) {
		if len(added) > 0 { // even if no container mounts it: an injected sidecar may
			forbid(fmt.Sprintf("template %q is replaced by %q", name, added[0]))
		} else if mountsVolume(&before.Spec.Template.Spec, name) {
			forbid(fmt.Sprintf("template %q is removed", name))
		}
	}
	for _, v := range before.Spec.Template.Spec.Volumes {
		persistent := v.HostPath != nil || v.NFS != nil || v.PersistentVolumeClaim != nil && !isSingleReplicaClaim(before, &v)
		if persistent && slices.Contains(added, v.Name) {
			forbid(fmt.Sprintf("new template %q replaces the volume of that name", v.Name))
		}
	}
	return errs
}

// claimTemplatesOnlyIn returns the names of the claim templates that a has and b lacks.
func claimTemplatesOnlyIn(a, b *appsv1.StatefulSet) (names []string) {
	inB := map[string]bool{}
	for i := range b.Spec.VolumeClaimTemplates {
		inB[b.Spec.VolumeClaimTemplates[i].Name] = true
	}
	for i := range a.Spec.VolumeClaimTemplates {
		if name := a.Spec.VolumeClaimTemplates[i].Name; !inB[name] {
			names = append(names, name)
		}
	}
	return names
}

func mountsVolume(spec *corev1.PodSpec, name string) bool {
	return slices.ContainsFunc(slices.Concat(spec.InitContainers, spec.Containers), func(c corev1.Container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == name })
	})
}

// isSingleReplicaClaim reports whether the set has at most one replica and v refers to the claim that a claim template with v's
// name would generate for it.
func isSingleReplicaClaim(set *appsv1.StatefulSet, v *corev1.Volume) bool {
	generated := apps.ReplicaClaimName(v.Name, apps.PodName(set.Name, apps.FirstOrdinal(set)))
	return apps.CountOrDefault(set.Spec.Replicas) <= 1 && v.PersistentVolumeClaim.ClaimName == generated
}

func isSet(b *bool) bool { return b != nil && *b }
