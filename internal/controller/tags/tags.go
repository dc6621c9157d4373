// Package tags decides which build of each image tag a workload or a SidecarSet declares. It is pure.
//
// A followed tag that has moved is replaced by a name with a digest, such as web:stable@sha256:…, as if the user had edited
// the manifest. Pulls, rollouts and rollbacks then need no rule of their own.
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

// Build is one image that a tag has had.
type Build struct {
	// ID is the image ID, and Name the name under which containers get it.
	ID   string `json:"id"`
	Name string `json:"name"`
}

// State is what the checks of a workload or a SidecarSet have found. The zero value declares the tags of the manifest.
type State struct {
	// Builds has the declared build of each tag that has moved.
	Builds map[string]Build `json:"builds,omitempty"`
	// Failed lists the IDs that are not tried again, oldest first.
	Failed []string `json:"failed,omitempty"`
}

// Known is what runs and has run.
type Known struct {
	// Good has the builds of the last revision that has been available, and Running the IDs of the containers, by tag.
	Good    map[string]Build
	Running map[string][]string
	// HasFailed means that the declared revision has failed, and FailedID is the image of the container at fault, if known.
	HasFailed bool
	FailedID  string
	// ForbidsRollback means that some pod must not go back, as after a migration.
	ForbidsRollback bool
}

// KnownOf returns what the histories of a workload or a SidecarSet know, which is all but Running.
func KnownOf(histories ...revision.History) Known {
	known := Known{Good: map[string]Build{}, Running: map[string][]string{}}
	for i := range histories {
		h := &histories[i]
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

// NameOf returns the name to declare for an image of the manifest.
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

// Next returns the state after a check has found the given builds, and the sorted tags that it updates.
func (s State) Next(found map[string]Build, k Known) (next State, updated []string) {
	next = State{Builds: maps.Collect(maps.All(s.Builds)), Failed: s.FailedIDs(k)}
	for _, tag := range slices.Sorted(maps.Keys(found)) {
		build := found[tag]
		if good := k.Good[tag]; s.moves(tag, build.ID, k) && (build.ID == good.ID || !slices.Contains(next.Failed, build.ID)) {
			if _, moved := s.Builds[tag]; moved && build.ID == good.ID {
				build = good // under its old name, the pods that still run it do not restart
			}
			next.Builds[tag], updated = build, append(updated, tag)
		}
	}
	if len(updated) == 0 {
		return s, nil
	}
	return next.WithoutFailed(k), updated
}

// WithoutFailed returns the state with the good builds in place of failed ones. A failed build stays declared, so that the status
// shows its failure, until something else starts a new revision: an edit, or the new build of another tag.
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

// Restarted returns the state after a restart request, which is how an operator asks to try failed builds again. An object that
// no longer follows its tags returns to them.
func (s State) Restarted(follows bool) State {
	if !follows {
		return State{}
	}
	return State{Builds: s.Builds}
}

// moves reports whether an ID differs from the declared build of a tag or, if there is none, from what runs.
func (s State) moves(tag, id string, k Known) bool {
	if declared, moved := s.Builds[tag]; moved {
		return declared.ID != id
	}
	known := append([]string{k.Good[tag].ID}, k.Running[tag]...)
	return slices.ContainsFunc(known, func(other string) bool { return other != "" && other != id })
}

// FailedIDs returns Failed with the builds that the present failure is about: that of the container at fault if it is new, and
// otherwise all new ones. A build that has become good after all is no longer listed.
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
