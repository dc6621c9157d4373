package injection

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Version is the revision of a set to inject into a pod.
type Version struct {
	Set *kruise.SidecarSet
	// Revision is the name of the revision.
	Revision string
	// CustomVersion is the other name by which an injection strategy can pin it.
	CustomVersion string
}

// RevisionIndex maps revision names to their SidecarSets.
type RevisionIndex map[string]*kruise.SidecarSet

// Of returns the set of a pod's revision, or nil.
func (index RevisionIndex) Of(revision pod.SidecarRevision) *kruise.SidecarSet {
	return index[revision.Name]
}

// KeepsContainer reports whether a container keeps running in an update between two revisions of a pod.
func (index RevisionIndex) KeepsContainer(sidecarName string, before, after pod.SidecarRevision) bool {
	if index.Of(before) == nil || !sameContainer(sidecarName, index.Of(before), index.Of(after)) {
		return false
	}
	hash := after.ConfigHashes[sidecarName] // empty if the container does not restart on changes
	return hash == "" || hash == before.ConfigHashes[sidecarName]
}

// nameHashLength is the length of the hash suffix in a revision name.
const nameHashLength = 10

// RevisionName derives a revision name from the fields that a set injects.
func RevisionName(set *kruise.SidecarSet) string {
	text := kruise.Encode(kruise.Spec{
		Volumes: set.Spec.Volumes, Containers: set.Spec.Containers, InitContainers: set.Spec.InitContainers,
		ImagePullSecrets: set.Spec.ImagePullSecrets, PatchPodMetadata: set.Spec.PatchPodMetadata,
	})
	// The overrides for empty hot-upgrade slots and the restart token are injected too.
	sum := sha256.Sum256(append(text, set.Annotations[kruise.AnnotationStandbyOverrides]+RestartToken(set)...))
	return set.Name + "-" + rand.SafeEncodeString(hex.EncodeToString(sum[:]))[:nameHashLength]
}

// FindPinned returns the position of the revision that an injection strategy names, or -1. The newest revision comes last.
func FindPinned(pin *kruise.InjectionRevision, revisions []Version) (int, *field.Error) {
	path := field.NewPath("spec", "injectionStrategy", "revision")
	switch {
	case pin == nil:
	case pin.RevisionName != nil:
		var names []string
		for i, r := range revisions {
			if r.Revision == *pin.RevisionName {
				return i, nil
			}
			names = append(names, r.Revision)
		}
		return -1, field.Forbidden(path.Child("revisionName"),
			fmt.Sprintf("revision %q not found; use one of %s", *pin.RevisionName, strings.Join(names, ", ")))
	case pin.CustomVersion != nil:
		for i, r := range slices.Backward(revisions) {
			if r.CustomVersion == *pin.CustomVersion {
				return i, nil
			}
		}
		return -1, field.Forbidden(path.Child("customVersion"), fmt.Sprintf("no revision has version %q", *pin.CustomVersion))
	}
	return -1, nil
}
