// Package tags decides which build of each image tag a workload or a SidecarSet declares. The package is pure.
//
// A tag has moved when it refers to another image than before. If a followed tag has moved, the tag is replaced in the template
// by a name with a digest, such as web:stable@sha256:…, as if the user had edited the manifest. Pulls, rollouts and rollbacks
// therefore need no special rules for followed tags.
package tags

import (
	"maps"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// maxFailed is how many failed builds are remembered.
const maxFailed = 20

// Build is an image that a tag refers to, or has referred to.
type Build struct {
	// ID is the image ID. Name is the image name that a container's spec uses for this build.
	ID   string `json:"id"`
	Name string `json:"name"`
}

// State is what the checks of the tags of a workload or a SidecarSet have found. With the zero value, the tags are used as the
// manifest has them.
type State struct {
	// Builds has the declared build of each tag that has moved.
	Builds map[string]Build `json:"builds,omitempty"`
	// Failed lists the image IDs of the builds that have failed and are not tried again, oldest first.
	Failed []string `json:"failed,omitempty"`
}

// Known describes the builds that a workload or a SidecarSet runs now, and how its earlier builds have fared.
type Known struct {
	// Good has the builds of the last revision that has been available, by tag. Running has the image IDs of the existing
	// containers, by tag.
	Good    map[string]Build
	Running map[string][]string
	// HasFailed means that the desired revision has failed. FailedID is the image ID of the container that has caused the failure,
	// or "" if that is not known.
	HasFailed bool
	FailedID  string
	// ForbidsRollback means that some pod must not be rolled back, for example because it may have migrated data.
	ForbidsRollback bool
}

// KnownOf derives a Known from the release states of a workload or a SidecarSet. It leaves Running empty, because a release state does not
// list the existing containers.
func KnownOf(states ...revision.ReleaseState) Known {
	known := Known{Good: map[string]Build{}, Running: map[string][]string{}}
	for i := range states {
		h := &states[i]
		containers := h.Newest().Containers
		for _, name := range slices.Sorted(maps.Keys(containers)) {
			known.Good[pod.TagOf(containers[name].Image)] = Build{ID: containers[name].ImageID, Name: containers[name].Image}
		}
		known.ForbidsRollback = known.ForbidsRollback || len(h.Migrated) > 0 || h.KeepsFailedPods()
		if h.Published() != nil {
			known.HasFailed, known.FailedID = true, h.Failure.ImageID
		}
	}
	return known
}

// CanMove reports whether an image name is a tag without a digest.
func CanMove(image string) bool { return !strings.Contains(image, "@") }

// NameOf returns the image name to use in place of an image in the manifest: the name of the new build if the tag has moved, and
// otherwise the image itself.
func (s State) NameOf(image string) string {
	if build, moved := s.Builds[image]; moved {
		return build.Name
	}
	return image
}

// Only returns the state without the builds of tags that the manifest no longer has.
func (s State) Only(images []string) State {
	s.Builds = maps.Clone(s.Builds)
	maps.DeleteFunc(s.Builds, func(tag string, _ Build) bool { return !slices.Contains(images, tag) })
	return s
}

// Next returns the state after a check has found the given builds. It also returns the tags that get another build, sorted.
func (s State) Next(found map[string]Build, k Known) (next State, updated []string) {
	next = State{Builds: maps.Collect(maps.All(s.Builds)), Failed: s.FailedIDs(k)}
	for _, tag := range slices.Sorted(maps.Keys(found)) {
		build := found[tag]
		if good := k.Good[tag]; s.moves(tag, build.ID, k) && (build.ID == good.ID || !slices.Contains(next.Failed, build.ID)) {
			if _, moved := s.Builds[tag]; moved && build.ID == good.ID {
				build = good // keep the good build's old name, so that the pods which still run that build do not restart
			}
			next.Builds[tag], updated = build, append(updated, tag)
		}
	}
	if len(updated) == 0 {
		return s, nil
	}
	return next.WithoutFailed(k), updated
}

// WithoutFailed returns the state with each failed build replaced by the good build of its tag, unless a rollback is forbidden.
// It is called when something else starts a new revision: an edit, or a new build of another tag. Until then a failed build stays
// declared, so that the status shows its failure.
func (s State) WithoutFailed(k Known) State {
	s.Builds = maps.Clone(s.Builds)
	for tag, build := range s.Builds {
		if good := k.Good[tag]; good.ID != "" && !k.ForbidsRollback && slices.Contains(s.Failed, build.ID) {
			s.Builds[tag] = good
		}
	}
	maps.DeleteFunc(s.Builds, func(tag string, build Build) bool { return build.Name == tag })
	return s
}

// Restarted returns the state after a restart request. It clears the list of failed builds, because a restart is how an operator
// asks to try those builds again. If the object no longer follows its tags, Restarted also clears the builds, so that the object
// uses the tags in its manifest again.
func (s State) Restarted(follows bool) State {
	if !follows {
		return State{}
	}
	return State{Builds: s.Builds}
}

// moves reports whether a tag has moved, given the image ID that a check has found. If the state has a build for the tag, the ID
// is compared with that build. Otherwise it is compared with the good build and with the images of the existing containers.
func (s State) moves(tag, id string, k Known) bool {
	if declared, moved := s.Builds[tag]; moved {
		return declared.ID != id
	}
	known := append([]string{k.Good[tag].ID}, k.Running[tag]...)
	return slices.ContainsFunc(known, func(other string) bool { return other != "" && other != id })
}

// FailedIDs returns s.Failed, extended by the builds to blame if the desired revision has failed. If the container that caused
// the failure has a new build, only that build is blamed. Otherwise all new builds are blamed. A build that has become good after
// all is removed from the list.
func (s State) FailedIDs(k Known) []string {
	isGood := func(id string) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(k.Good)), func(good Build) bool { return good.ID == id })
	}
	var blamed []string
	switch {
	case !k.HasFailed:
	case k.FailedID != "" && !isGood(k.FailedID):
		blamed = []string{k.FailedID}
	default:
		for _, tag := range slices.Sorted(maps.Keys(s.Builds)) {
			blamed = append(blamed, s.Builds[tag].ID)
		}
	}
	earlier := slices.DeleteFunc(slices.Clone(s.Failed), func(id string) bool { return slices.Contains(blamed, id) })
	failed := slices.DeleteFunc(append(earlier, blamed...), isGood)
	return failed[max(0, len(failed)-maxFailed):]
}
