package apps

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"
)

// Release is one accepted version of an application's manifest, or a new build of a tag that it follows.
type Release struct {
	Number int       `json:"number"`
	Time   time.Time `json:"time"`
	// Images are those that the previous release did not have.
	Images []string `json:"images,omitempty"`
	// Added, Changed and Removed name objects.
	Added   []string `json:"added,omitempty"`
	Changed []string `json:"changed,omitempty"`
	Removed []string `json:"removed,omitempty"`
	// RanHooks means that the release was an upgrade with hooks.
	RanHooks bool `json:"ranHooks,omitempty"`
	// SkippedHooks names the upgrade hooks that did not run, because the release returned to earlier versions.
	SkippedHooks []string `json:"skippedHooks,omitempty"`
	// ManifestDigest identifies the manifest of the release. It is empty for a new build of a tag, and for a release that was
	// replaced under nodelet 0.3.0 or earlier.
	ManifestDigest string `json:"manifestDigest,omitempty"`
	Provenance
	Outcome
}

// Provenance identifies the delivery that has brought a manifest. It is zero for a file that was applied or copied.
type Provenance struct {
	// Commit is the ID of a git commit.
	Commit string `json:"commit,omitempty"`
	// ETag is that of the manifest URL's response, without its quotes.
	ETag string `json:"etag,omitempty"`
}

// Label returns a text such as "commit 4f2a9c1d07be", or "".
func (p Provenance) Label() string {
	switch {
	case p.Commit != "":
		return "commit " + ShortCommit(p.Commit)
	case p.ETag != "":
		return "ETag " + p.ETag
	}
	return ""
}

// ShortCommit abbreviates the ID of a commit.
func ShortCommit(id string) string { return fmt.Sprintf("%.12s", id) }

// Outcome is how the rollouts of a release have ended.
type Outcome struct {
	// Result is RolloutProgressing, RolloutComplete, RolloutFailed, ReasonRolledBack, ReasonPaused or ReasonSuperseded.
	Result string `json:"outcome"`
	// Cause explains a failure. Object is what has failed; the agent knows it only for the latest release.
	Cause  string `json:"cause,omitempty"`
	Object Key    `json:"-"`
}

// History has the last releases of an application, oldest first.
type History struct {
	Name   string `json:"name"`
	Origin string `json:"origin"` // the manifest's path or URL
	// RemovedAt is when the manifest disappeared, zero while it exists.
	RemovedAt time.Time `json:"removedAt,omitzero"`
	Releases  []Release `json:"releases"`
	// Kept names the objects that stay in force although the manifest no longer has them.
	Kept []string `json:"kept,omitempty"`
	// IgnoredHooks names the install hooks of the manifest whose addition or change has no effect.
	IgnoredHooks []string `json:"ignoredHooks,omitempty"`
	// Restorable has the numbers of the earlier releases to which rollout undo can return. The command rollout history fills it in,
	// because the agent does not know the kept manifests.
	Restorable []int `json:"restorable,omitempty"`
	Install
}

// LatestEdit returns the latest release that has changed the manifest, and so is no new build of a followed tag. It may be nil.
func LatestEdit(releases []Release) *Release {
	for i := len(releases) - 1; i >= 0; i-- {
		if r := &releases[i]; len(r.Added)+len(r.Changed)+len(r.Removed) > 0 {
			return r
		}
	}
	return nil
}

// Install is the progress of an application's first install.
type Install struct {
	// IsInstalling means that the install has not succeeded yet.
	IsInstalling bool `json:"installing,omitempty"`
	// PendingHooks names the Jobs and Pods of the install that may still be corrected.
	PendingHooks []string `json:"pendingHooks,omitempty"`
	// UnusedHooks names the other install hooks that may still be corrected, such as a Secret that only a failed Job has read.
	UnusedHooks []string `json:"unusedHooks,omitempty"`
}

// Deletion is something that a command has deleted on purpose, so that no application may keep it.
type Deletion struct {
	// Origin is the file from which the command has removed the object. It is empty for an object that was in no file.
	Origin string `json:"origin,omitempty"`
	// Object is zero if the command has removed the whole file.
	Object Key `json:"object,omitzero"`
}

// URLApplication is the name of the application that comes from the manifest URL.
const URLApplication = "url"

// ApplicationOf returns the name of the application that a file or URL defines.
func ApplicationOf(origin string) string {
	if strings.Contains(origin, "://") {
		return URLApplication
	}
	return strings.TrimSuffix(strings.TrimSuffix(path.Base(origin), path.Ext(origin)), ".app")
}

// The annotations that nodelet gives to a Job that is a Helm hook.
const (
	// HookReleaseAnnotation is the number of the upgrade for which the Job must run.
	HookReleaseAnnotation = "nodelet.dev/hook-release"
	// HookSkippedAnnotation marks a Job that must not start, because its application has returned to earlier versions.
	HookSkippedAnnotation = "nodelet.dev/hook-skipped"
	// HookPodAnnotation marks a Job that runs in place of the Pod of the same name.
	HookPodAnnotation = "nodelet.dev/hook-pod"
)

// HookRelease returns the value of HookReleaseAnnotation, or 0.
func HookRelease(o Object) int {
	number, _ := strconv.Atoi(o.GetAnnotations()[HookReleaseAnnotation])
	return number
}

// IsSkippedHook reports whether an object has HookSkippedAnnotation.
func IsSkippedHook(o Object) bool { return o.GetAnnotations()[HookSkippedAnnotation] != "" }
