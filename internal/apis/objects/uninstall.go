package objects

import (
	"slices"

	appsv1 "k8s.io/api/apps/v1"

	"nodelet.dev/nodelet/internal/apis"
)

// SurvivorsOfUninstall returns the objects of an application that stay in force when its manifest is removed. The data of a claim
// always stays, so if the application has a claim, its Secrets with the policy keep stay too: they may have the password of that data.
func SurvivorsOfUninstall(application []Object) []Object {
	if !HasClaims(application) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(application), func(o Object) bool {
		return apis.KindOf(o) != Secret || !apis.HasKeepPolicy(o.GetAnnotations())
	})
}

// ReinstallKeeps reports whether a survivor keeps its value when a new manifest declares it again, as it would in an upgrade.
func ReinstallKeeps(survivor, declared Object) bool {
	return apis.IsInstallHook(survivor.GetAnnotations()) && apis.IsInstallHook(declared.GetAnnotations())
}

// HasClaims reports whether an application declares or mounts a claim.
func HasClaims(application []Object) bool {
	return slices.ContainsFunc(application, func(o Object) bool { return apis.KindOf(o) == Claim || UsesClaims(o) })
}

// UsesClaims reports whether an object is a Pod or a workload that mounts a claim.
func UsesClaims(o Object) bool {
	if set, is := o.(*appsv1.StatefulSet); is && len(set.Spec.VolumeClaimTemplates) > 0 {
		return true
	}
	return slices.ContainsFunc(ReferencesOfObject(o), func(r Ref) bool { return r.Kind == Claim })
}
