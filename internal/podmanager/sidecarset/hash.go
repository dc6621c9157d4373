package sidecarset

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/rand"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Hash returns the hash of the version of a set: what its containers are, after
// defaulting. Plain init containers are part of it only beside native sidecars, and
// volumes, secrets, patches and strategies are not, as in OpenKruise.
func Hash(s *kruise.SidecarSet) string {
	return hash(s.Spec.Containers, s.Spec.InitContainers, RestartToken(s))
}

// HashWithoutImage is Hash for everything but the images: what can be changed in pods
// that run is what leaves it as it is.
func HashWithoutImage(s *kruise.SidecarSet) string {
	return hash(withoutImages(s.Spec.Containers), withoutImages(s.Spec.InitContainers), "")
}

func hash(containers, inits []kruise.Container, restart string) string {
	what := struct {
		Containers     []kruise.Container `json:"containers"`
		InitContainers []kruise.Container `json:"initContainers,omitempty"`
		Restart        string             `json:"restart,omitempty"`
	}{Restart: restart}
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

// sameContainer reports whether two versions of a set define a container alike.
func sameContainer(name string, a, b *kruise.SidecarSet) bool {
	return a == b ||
		RestartToken(a) == RestartToken(b) && apiequality.Semantic.DeepEqual(kruise.FindContainer(a, name), kruise.FindContainer(b, name))
}

// RestartToken identifies the latest restart of a set, which is part of its revision.
func RestartToken(s *kruise.SidecarSet) string { return s.Annotations[pod.RestartAnnotation] }

// WithRestartToken returns the set with the given token.
func WithRestartToken(s *kruise.SidecarSet, token string) *kruise.SidecarSet {
	if RestartToken(s) == token {
		return s
	}
	out := *s
	out.Annotations = map[string]string{}
	maps.Copy(out.Annotations, s.Annotations)
	out.Annotations[pod.RestartAnnotation] = token
	return &out
}
