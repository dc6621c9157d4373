package convert

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons for rejecting a pod that needs an unsupported feature. They match the kubelet's where it has one.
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
	// AppArmor reports whether it is enabled. Profiles lists the loaded profiles, and is nil if they are unreadable.
	AppArmor bool
	Profiles []string
}

// NeedsAbilities reports whether a pod needs any optional feature.
func NeedsAbilities(p *corev1.Pod) bool {
	return UserNamespace(p) || strictGroups(p) || imageVolume(p) != "" || len(appArmorNeeds(p)) > 0
}

// Unmet returns an error for the first feature that a pod needs and a lacks. Checking it before creating the sandbox
// ensures that no pod runs with less isolation than it specifies.
func Unmet(p *corev1.Pod, a Abilities) error {
	reject := func(reason, field, detail string) error {
		return pod.Errorf(pod.ClassInvalid, reason, "cannot run pod %s: %s %s", pod.KeyOf(p), field, detail)
	}
	if UserNamespace(p) && !a.UserNamespaces {
		return reject(ReasonUserNamespaces, "spec.hostUsers is false,",
			"and "+a.Runtime+" does not offer user namespaces (containerd 2.0 or newer and an OCI runtime with idmap mounts, such as runc 1.2, do)")
	}
	if strictGroups(p) && !a.StrictGroups {
		return reject(ReasonStrictGroups, "spec.securityContext.supplementalGroupsPolicy is Strict,",
			"and "+a.Runtime+" does not offer it (containerd 2.0 and newer do)")
	}
	if field := imageVolume(p); field != "" && !a.ImageVolumes {
		return reject(ReasonImageVolumes, field, "asks for an image volume, and "+a.Runtime+" does not offer them (containerd 2.1 and newer do)")
	}
	if field := imageSubPath(p); field != "" && !a.ImageSubPaths {
		return reject(ReasonImageVolumes, field,
			"asks for a path inside an image volume, and "+a.Runtime+" does not offer that (containerd 2.2 and newer do)")
	}
	for _, need := range appArmorNeeds(p) {
		switch {
		case !a.AppArmor:
			return reject(ReasonAppArmor, need.field, "asks for an AppArmor profile, and AppArmor is not enabled on this machine")
		case need.profile != "" && a.Profiles != nil && !slices.Contains(a.Profiles, need.profile):
			return reject(ReasonAppArmor, need.field, "asks for the AppArmor profile "+need.profile+", which is not loaded on this machine")
		}
	}
	return nil
}

func strictGroups(p *corev1.Pod) bool {
	sc := p.Spec.SecurityContext
	return sc != nil && sc.SupplementalGroupsPolicy != nil && *sc.SupplementalGroupsPolicy == corev1.SupplementalGroupsPolicyStrict
}

// appArmorNeed is a required profile. An empty name means RuntimeDefault.
type appArmorNeed struct {
	field, profile string
}

// appArmorNeeds returns the profiles that a pod requires. Unconfined and privileged containers require none.
func appArmorNeeds(p *corev1.Pod) []appArmorNeed {
	var needs []appArmorNeed
	add := func(field string, profile *corev1.AppArmorProfile) {
		if profile == nil || profile.Type == corev1.AppArmorProfileTypeUnconfined {
			return
		}
		need := appArmorNeed{field: field}
		if profile.Type == corev1.AppArmorProfileTypeLocalhost {
			need.profile = strings.TrimSpace(localProfile(profile))
		}
		needs = append(needs, need)
	}
	if sc := p.Spec.SecurityContext; sc != nil {
		add("spec.securityContext.appArmorProfile", sc.AppArmorProfile)
	}
	for c := range everyContainer(&p.Spec) {
		if privileged(c) {
			continue
		}
		switch value, annotated := p.Annotations[corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+c.Name]; {
		case c.SecurityContext != nil && c.SecurityContext.AppArmorProfile != nil:
			add(fieldOf(&p.Spec, c.Name)+".securityContext.appArmorProfile", c.SecurityContext.AppArmorProfile)
		case annotated:
			add("metadata.annotations["+corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+c.Name+"]", annotatedAppArmor(value))
		}
	}
	return needs
}

// everyContainer yields all containers of a pod, the ephemeral ones last.
func everyContainer(spec *corev1.PodSpec) func(yield func(*corev1.Container) bool) {
	return func(yield func(*corev1.Container) bool) {
		for c := range containers(spec) {
			if !yield(c) {
				return
			}
		}
		for i := range spec.EphemeralContainers {
			if !yield((*corev1.Container)(&spec.EphemeralContainers[i].EphemeralContainerCommon)) {
				return
			}
		}
	}
}
