package convert

import (
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// seccomp returns a container's profile. It is Unconfined unless the container, the pod or the node sets a profile.
func seccomp(in ContainerInput, profile *corev1.SeccompProfile) (*runtimeapi.SecurityProfile, error) {
	unconfined := &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Unconfined}
	runtimeDefault := &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault}
	switch {
	case privileged(in.Container):
		return unconfined, nil
	case profile == nil && in.Node.SeccompDefault:
		return runtimeDefault, nil
	case profile == nil:
		return unconfined, nil
	}
	switch profile.Type {
	case corev1.SeccompProfileTypeUnconfined:
		return unconfined, nil
	case corev1.SeccompProfileTypeRuntimeDefault:
		return runtimeDefault, nil
	case corev1.SeccompProfileTypeLocalhost:
		if profile.LocalhostProfile == nil || *profile.LocalhostProfile == "" {
			return nil, in.invalid("securityContext.seccompProfile.localhostProfile", "is required with type Localhost")
		}
		path := *profile.LocalhostProfile
		if in.Node.SeccompDir != "" && !filepath.IsAbs(path) {
			path = filepath.Join(in.Node.SeccompDir, path)
		}
		return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Localhost, LocalhostRef: path}, nil
	default:
		return nil, in.invalid("securityContext.seccompProfile.type", "has the unknown value %q", profile.Type)
	}
}

// appArmor returns a container's profile. If no profile is specified or the container is privileged, it returns nil, which
// leaves the choice to the runtime.
func appArmor(in ContainerInput) *runtimeapi.SecurityProfile {
	profile := appArmorOf(in.Pod, in.Container)
	if profile == nil || privileged(in.Container) {
		return nil
	}
	switch profile.Type {
	case corev1.AppArmorProfileTypeRuntimeDefault:
		return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault}
	case corev1.AppArmorProfileTypeLocalhost:
		return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Localhost, LocalhostRef: localProfile(profile)}
	case corev1.AppArmorProfileTypeUnconfined:
	}
	return &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_Unconfined}
}

// appArmorOf returns the profile from the container's field, the deprecated annotation or the pod's field, in that
// order.
func appArmorOf(p *corev1.Pod, c *corev1.Container) *corev1.AppArmorProfile {
	if c.SecurityContext != nil && c.SecurityContext.AppArmorProfile != nil {
		return c.SecurityContext.AppArmorProfile
	}
	if value, ok := p.Annotations[corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+c.Name]; ok {
		return annotatedAppArmor(value)
	}
	if p.Spec.SecurityContext != nil {
		return p.Spec.SecurityContext.AppArmorProfile
	}
	return nil
}

func annotatedAppArmor(value string) *corev1.AppArmorProfile {
	if name, ok := strings.CutPrefix(value, corev1.DeprecatedAppArmorBetaProfileNamePrefix); ok {
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeLocalhost, LocalhostProfile: &name}
	}
	if value == corev1.DeprecatedAppArmorBetaProfileNameUnconfined {
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeUnconfined}
	}
	return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeRuntimeDefault}
}

func localProfile(p *corev1.AppArmorProfile) string {
	return ptr.Deref(p.LocalhostProfile, "") // nil is rejected by validation
}

// seLinux converts SELinux options. With nil, the runtime chooses the label.
func seLinux(o *corev1.SELinuxOptions) *runtimeapi.SELinuxOption {
	if o == nil {
		return nil
	}
	return &runtimeapi.SELinuxOption{User: o.User, Role: o.Role, Type: o.Type, Level: o.Level}
}

// needsRelabel reports whether a mount gets the container's SELinux label. Files that the pod shares with the host or other
// nodes are not relabelled, because their other users would lose access.
func needsRelabel(in ContainerInput, mount Mount) bool {
	if !in.Node.SELinux || mount.SkipSELinuxRelabel {
		return false
	}
	for _, m := range in.Container.VolumeMounts {
		if filepath.Join("/", m.MountPath) != filepath.Join("/", mount.ContainerPath) {
			continue
		}
		if v, found := pod.FindVolume(&in.Pod.Spec, m.Name); found {
			return v.HostPath == nil && v.NFS == nil && v.Image == nil
		}
	}
	return true
}
