package convert

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod/values"
)

// Uses returns the unkeyed hash of the ConfigMap and Secret data that a container uses.
//
// Deprecated: Use [UsesKey.Hash]. A short Secret can be guessed from an unkeyed hash.
func Uses(p *corev1.Pod, c *corev1.Container, objects Objects) string {
	return UsesKey(nil).Hash(p, c, objects, values.UnkeyedPrefix)
}

// Tells reports whether a limit can be recovered from its quota.
//
// Deprecated: Use [CPUPolicy.Reversible].
func (c CPUPolicy) Tells() bool { return c.Reversible() }

// Uses is the former name of Hash.
//
// Deprecated: Use [UsesKey.Hash].
func (k UsesKey) Uses(p *corev1.Pod, c *corev1.Container, objects Objects, previous string) string {
	return k.Hash(p, c, objects, previous)
}

// NeedsAbilities is the former name of NeedsFeatureCheck.
//
// Deprecated: Use [NeedsFeatureCheck].
func NeedsAbilities(p *corev1.Pod) bool { return NeedsFeatureCheck(p) }

// Unmet is the former name of CheckFeatures.
//
// Deprecated: Use [CheckFeatures].
func Unmet(p *corev1.Pod, a Abilities) error { return CheckFeatures(p, a) }

// MountsImages is the former name of SupportsImageVolumes.
//
// Deprecated: Use [SupportsImageVolumes].
func MountsImages(runtimeName, runtimeVersion string) (images, subPaths bool) {
	return SupportsImageVolumes(runtimeName, runtimeVersion)
}

// The former names of annotations.
const (
	// Deprecated: Use [AnnotationConfigDataHash].
	AnnotationUses = AnnotationConfigDataHash
	// Deprecated: Use [AnnotationResources].
	AnnotationSizes = AnnotationResources
	// Deprecated: Use [AnnotationIDRange].
	AnnotationUsers = AnnotationIDRange
)
