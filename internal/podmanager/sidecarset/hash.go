package sidecarset

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"k8s.io/apimachinery/pkg/util/rand"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// Hash returns the hash of the version of a set: what its containers are, after
// defaulting. Plain init containers are part of it only beside native sidecars, and
// volumes, secrets, patches and strategies are not, so that to edit these makes no pod
// out of date.
func Hash(s *kruise.SidecarSet) string { return hash(s.Spec.Containers, s.Spec.InitContainers) }

// HashWithoutImage is Hash for everything but the images: what can be changed in pods
// that run is what leaves it as it is.
func HashWithoutImage(s *kruise.SidecarSet) string {
	return hash(withoutImages(s.Spec.Containers), withoutImages(s.Spec.InitContainers))
}

func hash(containers, inits []kruise.Container) string {
	what := struct {
		Containers     []kruise.Container `json:"containers"`
		InitContainers []kruise.Container `json:"initContainers,omitempty"`
	}{}
	if len(containers) > 0 { // an empty list is none, whoever wrote the set down last
		what.Containers = containers
	}
	if slices.ContainsFunc(inits, kruise.IsNative) {
		what.InitContainers = inits
	}
	sum := sha256.Sum256(kruise.Encode(what))
	return rand.SafeEncodeString(hex.EncodeToString(sum[:]))
}

func withoutImages(list []kruise.Container) []kruise.Container {
	out := slices.Clone(list)
	for i := range out {
		out[i].Image = ""
	}
	return out
}
