package main

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// admitRollbackVolumes rejects an annotation rollback-volume that cannot work. It warns if the other manifests prevent every copy,
// which the user would otherwise learn only when a release runs without a copy.
func admitRollbackVolumes(plan *manifests.Plan) (errs error) {
	all := slices.Concat(plan.Inputs, plan.Kept)
	for _, o := range plan.Inputs {
		field := fmt.Sprintf("%s %s: metadata.annotations[%s]", apis.KindOf(o), pod.KeyOf(o), apps.RollbackVolumeAnnotation)
		switch volume, err := apps.RollbackVolume(o); {
		case err != nil:
			errs = errors.Join(errs, fmt.Errorf("cannot accept %s: %w", field, err))
		case volume != "":
			claim := apps.ClaimOfVolume(&workload.DeclaredPod(o, 0).Spec, volume)
			if why := whyClaimIsNeverCopied(o, claim, all); why != "" {
				plan.Warnings = append(plan.Warnings, fmt.Sprintf("%s: claim %s cannot be copied while %s", field, claim, why))
			}
		}
	}
	return errs
}

func whyClaimIsNeverCopied(owner objects.Object, claim string, all []objects.Object) string {
	for _, o := range all {
		if o.GetNamespace() != owner.GetNamespace() || objects.RefOf(o) == objects.RefOf(owner) {
			continue
		}
		if c, isClaim := o.(*corev1.PersistentVolumeClaim); isClaim && c.Name == claim && asksForVolume(c, all) {
			return "it uses a PersistentVolume"
		}
		if p := manifests.LongRunningPod(o); p != nil && pod.MountsClaim(&p.Spec, claim) {
			return objects.RefOf(o).String() + " mounts it too"
		}
	}
	return ""
}

// asksForVolume reports whether a claim names a PersistentVolume, or the storage class of a declared PersistentVolume.
func asksForVolume(c *corev1.PersistentVolumeClaim, all []objects.Object) bool {
	class := ptr.Deref(c.Spec.StorageClassName, "")
	hasClass := func(v *corev1.PersistentVolume) bool { return v.Spec.StorageClassName == class }
	return c.Spec.VolumeName != "" || class != "" && slices.ContainsFunc(objects.OfType[*corev1.PersistentVolume](all), hasClass)
}
