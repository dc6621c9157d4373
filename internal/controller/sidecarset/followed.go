package sidecarset

import (
	"encoding/json"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// followedAnnotation is the annotation in which a set that follows its image tags stores its [tags.State]: the build that each
// moved tag now points to, and the builds that have failed. Like the restart token, the annotation is stored with the latest
// revision.
const followedAnnotation = "nodelet.dev/followed-builds"

// FollowedOf returns the builds that replace the image tags of a set, and the builds that have failed. set may be nil.
func FollowedOf(set *kruise.SidecarSet) (state tags.State) {
	if set != nil && set.Annotations[followedAnnotation] != "" {
		_ = json.Unmarshal([]byte(set.Annotations[followedAnnotation]), &state) // WithFollowed has written it
	}
	return state
}

// WithFollowed returns a set in which each image tag is replaced with the build that state has for the tag. Builds that an
// earlier call put into the set are replaced too.
func WithFollowed(set *kruise.SidecarSet, state tags.State) *kruise.SidecarSet {
	if set.Annotations[followedAnnotation] == "" && len(state.Builds)+len(state.Failed) == 0 {
		return set
	}
	out, before := *set, FollowedOf(set)
	out.Spec.InitContainers, out.Spec.Containers = slices.Clone(set.Spec.InitContainers), slices.Clone(set.Spec.Containers)
	var images []string
	for _, list := range [][]kruise.Container{out.Spec.InitContainers, out.Spec.Containers} {
		for i := range list {
			image := list[i].Image
			if tag := pod.TagOf(image); before.NameOf(tag) == image {
				image = tag
			}
			images, list[i].Image = append(images, image), state.NameOf(image)
		}
	}
	out.Annotations = apps.Merge(set.Annotations, map[string]string{followedAnnotation: string(kruise.Encode(state.Only(images)))})
	return &out
}

// KnownBuilds returns the good and the failed builds of all groups.
func (g Groups) KnownBuilds() tags.Known {
	var states []revision.ReleaseState
	for _, key := range slices.Sorted(maps.Keys(g)) {
		states = append(states, g[key])
	}
	return tags.KnownOf(states...)
}

// WithBuildsOf returns a declared set in which the image tags are replaced with the builds that the latest revision uses. If the
// set has been edited since that revision, the good builds take the place of any failed builds.
func WithBuildsOf(set *kruise.SidecarSet, latest Revision) *kruise.SidecarSet {
	state := FollowedOf(latest.Set)
	same := WithFollowed(set, state)
	if len(state.Builds) == 0 || injection.RevisionName(same) == latest.Name {
		return same
	}
	known := latest.Groups.KnownBuilds()
	state.Failed = state.FailedIDs(known)
	return WithFollowed(set, state.WithoutFailed(known))
}
