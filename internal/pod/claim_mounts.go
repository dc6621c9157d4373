package pod

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// The reasons for which a pod waits while its claim is copied before a release, or is restored from that copy.
const (
	// ReasonCheckingClaim lasts until it is known whether there is anything to copy. It gets no event.
	ReasonCheckingClaim  = "CheckingClaim"
	ReasonCopyingClaim   = "CopyingClaim"
	ReasonRestoringClaim = "RestoringClaim"
	// ReasonClaimInUse postpones an update, because a Job would prevent the copy. It is also the reason of a pod that waits for
	// another writer of a ReadWriteOncePod claim.
	ReasonClaimInUse = "ClaimInUse"
)

// claimAccess reports whether a container mounts the named claim, and whether it can write to it.
func claimAccess(spec *corev1.PodSpec, c *corev1.Container, claim string) (mounts, writes bool) {
	for i := range spec.Volumes {
		v := &spec.Volumes[i]
		if v.PersistentVolumeClaim == nil || v.PersistentVolumeClaim.ClaimName != claim {
			continue
		}
		for _, m := range c.VolumeMounts {
			if m.Name == v.Name {
				mounts, writes = true, writes || !m.ReadOnly && !v.PersistentVolumeClaim.ReadOnly
			}
		}
	}
	return mounts, writes
}

// MountsClaim reports whether some container of a pod mounts the named claim.
func MountsClaim(spec *corev1.PodSpec, claim string) bool {
	return slices.ContainsFunc(slices.Collect(Containers(spec)), func(c *corev1.Container) bool {
		mounts, _ := claimAccess(spec, c, claim)
		return mounts
	})
}

// ImagesWritingTo returns the [ImagesOf] the containers that can write to the named claim.
func ImagesWritingTo(spec *corev1.PodSpec, claim string) (images []string) {
	for c := range Containers(spec) {
		if _, writes := claimAccess(spec, c, claim); writes {
			images = append(images, ImagesOf(spec, c)...)
		}
	}
	return images
}

// ServesClaim reports whether a container mounts the named claim and has a readiness probe. Once such a container is ready, clients
// may rely on the data of the claim.
func ServesClaim(spec *corev1.PodSpec, c *corev1.Container, claim string) bool {
	mounts, _ := claimAccess(spec, c, claim)
	return mounts && c.ReadinessProbe != nil
}
