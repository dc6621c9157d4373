package convert

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons for rejecting a pod that needs an unsupported feature. Where the kubelet has a reason for the same case, the names match.
const (
	ReasonUserNamespaces = "UserNamespacesNotSupported"
	ReasonStrictGroups   = "SupplementalGroupsPolicyNotSupported"
	ReasonAppArmor       = "AppArmor"
	ReasonImageVolumes   = "ImageVolumesNotSupported"
)

// Abilities are the optional features of a runtime and its node. They must be checked in advance, because runtimes
// ignore unknown fields.
type Abilities struct {
	// Runtime is the name and version, such as "containerd 2.4.2", plus the handler unless it is the default.
	Runtime string
	// UserNamespaces and StrictGroups come from the runtime's status.
	UserNamespaces bool
	StrictGroups   bool
	// ImageVolumes and ImageSubPaths are inferred from the runtime's version.
	ImageVolumes, ImageSubPaths bool
	// AppArmor reports whether AppArmor is enabled. Profiles lists the loaded profiles, and is nil if they are unreadable.
	AppArmor bool
	Profiles []string
}

// NeedsFeatureCheck reports whether a pod needs any optional feature.
func NeedsFeatureCheck(p *corev1.Pod) bool {
	return UserNamespace(p) || strictGroups(p) || imageVolume(p) != "" || len(appArmorRequirements(p)) > 0
}

// CheckFeatures returns an error for the first feature that the pod requires and that is not supported. Checking this before
// creating the sandbox ensures that no pod runs with less isolation than it specifies.
func CheckFeatures(p *corev1.Pod, a Abilities) error {
	reject := func(reason, field, detail string) error {
		return pod.OperationError(pod.ClassInvalid, reason, "run pod "+pod.KeyOf(p).String(), fmt.Errorf("%s %s", field, detail))
	}
	if UserNamespace(p) && !a.UserNamespaces {
		return reject(ReasonUserNamespaces, "spec.hostUsers is false,",
			"but "+a.Runtime+" does not support user namespaces (requires containerd 2.0 and an OCI runtime with idmap mounts, such as runc 1.2)")
	}
	if strictGroups(p) && !a.StrictGroups {
		return reject(ReasonStrictGroups, "spec.securityContext.supplementalGroupsPolicy is Strict,",
			"but "+a.Runtime+" does not support it (requires containerd 2.0 or newer)")
	}
	if field := imageVolume(p); field != "" && !a.ImageVolumes {
		return reject(ReasonImageVolumes, field, "is set, but "+a.Runtime+" does not support image volumes (requires containerd 2.1 or newer)")
	}
	if field := imageSubPath(p); field != "" && !a.ImageSubPaths {
		return reject(ReasonImageVolumes, field,
			"is set, but "+a.Runtime+" does not support subpaths of image volumes (requires containerd 2.2 or newer)")
	}
	for _, need := range appArmorRequirements(p) {
		switch {
		case !a.AppArmor:
			return reject(ReasonAppArmor, need.field, "requires an AppArmor profile, but AppArmor is not enabled on this node")
		case need.profile != "" && a.Profiles != nil && !slices.Contains(a.Profiles, need.profile):
			return reject(ReasonAppArmor, need.field, "requires the AppArmor profile "+need.profile+", which is not loaded on this node")
		}
	}
	return nil
}

func strictGroups(p *corev1.Pod) bool {
	sc := p.Spec.SecurityContext
	return sc != nil && sc.SupplementalGroupsPolicy != nil && *sc.SupplementalGroupsPolicy == corev1.SupplementalGroupsPolicyStrict
}

// appArmorRequirement is a required profile. An empty name means RuntimeDefault.
type appArmorRequirement struct {
	field, profile string
}

// appArmorRequirements returns the profiles that a pod requires. Unconfined and privileged containers require no profile.
func appArmorRequirements(p *corev1.Pod) []appArmorRequirement {
	var needs []appArmorRequirement
	add := func(field string, profile *corev1.AppArmorProfile) {
		if profile == nil || profile.Type == corev1.AppArmorProfileTypeUnconfined {
			return
		}
		need := appArmorRequirement{field: field}
		if profile.Type == corev1.AppArmorProfileTypeLocalhost {
			need.profile = strings.TrimSpace(localProfile(profile))
		}
		needs = append(needs, need)
	}
	if sc := p.Spec.SecurityContext; sc != nil {
		add("spec.securityContext.appArmorProfile", sc.AppArmorProfile)
	}
	for c := range pod.AllContainers(&p.Spec) {
		if privileged(c) {
			continue
		}
		switch value, annotated := p.Annotations[corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+c.Name]; {
		case c.SecurityContext != nil && c.SecurityContext.AppArmorProfile != nil:
			add(containerFieldPath(&p.Spec, c.Name)+".securityContext.appArmorProfile", c.SecurityContext.AppArmorProfile)
		case annotated:
			add("metadata.annotations["+corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+c.Name+"]", annotatedAppArmor(value))
		}
	}
	return needs
}
