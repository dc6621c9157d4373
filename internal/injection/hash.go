package injection

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/rand"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Hash hashes the defaulted containers of a set. As in OpenKruise, it covers init containers only if one is a native
// sidecar, and omits volumes, secrets, patches and strategies.
func Hash(set *kruise.SidecarSet) string {
	return hash(set.Spec.Containers, set.Spec.InitContainers, RestartToken(set))
}

// HashWithoutImage is Hash without the images. An edit that preserves it can be applied to running pods.
func HashWithoutImage(set *kruise.SidecarSet) string {
	return hash(withoutImages(set.Spec.Containers), withoutImages(set.Spec.InitContainers), "")
}

func hash(containers, inits []kruise.Container, restart string) string {
	hashed := struct {
		Containers     []kruise.Container `json:"containers"`
		InitContainers []kruise.Container `json:"initContainers,omitempty"`
		Restart        string             `json:"restart,omitempty"`
	}{Restart: restart}
	if len(containers) > 0 { // empty and nil lists must have the same hash
		hashed.Containers = containers
	}
	if slices.ContainsFunc(inits, kruise.IsNative) {
		hashed.InitContainers = inits
	}
	sum := sha256.Sum256(kruise.Encode(hashed))
	return rand.SafeEncodeString(hex.EncodeToString(sum[:]))
}

func withoutImages(list []kruise.Container) []kruise.Container {
	out := slices.Clone(list)
	for i := range out {
		out[i].Image = ""
	}
	return out
}

// sameContainer reports whether two versions of a set define a container alike.
func sameContainer(name string, a, b *kruise.SidecarSet) bool {
	if a == b {
		return true
	}
	return RestartToken(a) == RestartToken(b) && apiequality.Semantic.DeepEqual(kruise.FindContainer(a, name), kruise.FindContainer(b, name))
}

// RestartToken identifies the latest restart of a set, which is part of its revision.
func RestartToken(set *kruise.SidecarSet) string { return set.Annotations[pod.RestartAnnotation] }

// WithRestartToken returns the set with the given token.
func WithRestartToken(set *kruise.SidecarSet, token string) *kruise.SidecarSet {
	if RestartToken(set) == token {
		return set
	}
	out := *set
	out.Annotations = apps.Merge(set.Annotations, map[string]string{pod.RestartAnnotation: token})
	return &out
}

// ConfigurationHash covers what a set injects, except its images.
func ConfigurationHash(set *kruise.SidecarSet) string {
	sum := sha256.Sum256(kruise.Encode(kruise.Spec{
		Containers: withoutImages(set.Spec.Containers), InitContainers: withoutImages(set.Spec.InitContainers),
		Volumes: set.Spec.Volumes, PatchPodMetadata: set.Spec.PatchPodMetadata,
	}))
	return hex.EncodeToString(sum[:8])
}
