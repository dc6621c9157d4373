package release

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

const (
	// releasesMax is how many releases of an application the history keeps.
	releasesMax = 20
	// namesMax limits each list of names in a release, such as the list of changed objects.
	namesMax = 50
)

// Application is the stored state of one manifest file or URL. The package comment explains versions, upgrades and returns.
type Application struct {
	// Source names the source that delivers the manifest.
	Source string `json:"source"`
	// RemovedAt is when the manifest disappeared. It is zero while the manifest exists.
	RemovedAt time.Time `json:"removedAt,omitzero"`
	// Releases is the history that nodelet rollout history shows, oldest first.
	Releases []apps.Release `json:"releases"`
	// Digests has a hash of each object of the latest release, by the object's name. A manifest with other digests is a new release.
	Digests map[string]string `json:"digests"`
	// Images lists the images of the latest release, so that the next release can name the images that are new.
	Images []string `json:"images,omitempty"`
	// Builds has the name of the newest build of each tag that a check or a restart has found moved. A followed tag that has gone
	// back to its good build has no entry.
	Builds map[string]string `json:"builds,omitempty"`
	// Versions has the version of each workload and upgrade hook of the latest release, sorted. chooseHooks compares them with
	// Passed to decide whether the release is an upgrade or a return.
	Versions []string `json:"versions,omitempty"`
	// Passed lists the versions and builds whose pre-install or pre-upgrade hooks have succeeded, oldest first. It is empty until
	// the hooks of the first install have succeeded.
	Passed []string `json:"passed,omitempty"`
	// HookRelease is the number of the upgrade for which the hooks run. It is 0 after an install and after a return.
	HookRelease int `json:"hookRelease,omitempty"`
	// Returned means that the current versions were reached by a return, so that their hooks are skipped.
	Returned bool `json:"returned,omitempty"`
	// StillDue names the post-upgrade hooks that run despite that return, because they never succeeded for these versions.
	StillDue []string `json:"stillDue,omitempty"`
	// Upgrades records which post-upgrade hooks have not succeeded in the latest upgrades, so that a return can fill StillDue. It is
	// empty for a manifest that never had such a hook.
	Upgrades []Upgrade `json:"upgrades,omitempty"`
	Amendment

	// lastObjects has the objects that were in force when the manifest disappeared; see rememberRemovedFor.
	lastObjects []objects.Object
	// hooks has the Jobs and Pods of the latest release that run at upgrades.
	hooks []upgradeHook
}

// latest returns the latest release, or an empty release with the number 0.
func (a *Application) latest() *apps.Release {
	if len(a.Releases) == 0 {
		return &apps.Release{}
	}
	return &a.Releases[len(a.Releases)-1]
}

// accept records a manifest as a new release, unless it equals the latest release. It reports whether the application has changed,
// and so must be saved. wasReleased means that the node remembers an earlier release of one of the manifest's workloads.
func (a *Application) accept(manifest []objects.Object, wasReleased bool, now time.Time) (changed bool) {
	wasRemoved := a.isRemoved()
	a.RemovedAt = time.Time{}
	workloadsWereForgotten := len(a.Versions) > 0 && !wasReleased
	if wasRemoved && workloadsWereForgotten { // this is a new install, which keeps only the history
		*a = Application{Source: a.Source, Releases: a.Releases, Amendment: a.Amendment}
	}
	a.hooks = upgradeHooksOf(manifest)

	previousDigests, digests := withoutNamespaceKeys(a.Digests, manifest), digestsOf(manifest)
	if maps.Equal(digests, previousDigests) {
		return a.addMissingDigest(manifest) || wasRemoved
	}
	previousVersions, images := a.versionsAndBuilds(), imagesOf(manifest)
	newImages := sets.List(sets.New(images...).Delete(a.Images...))
	release := describe(previousDigests, digests)
	release.Images, release.ManifestDigest = limited(newImages), ManifestDigest(manifest)
	a.add(release, now)
	a.Digests, a.Images, a.Versions = digests, images, versionsOf(manifest)
	maps.DeleteFunc(a.Builds, func(tag, _ string) bool { return !slices.Contains(images, tag) })

	// While the hooks have not succeeded, an edit that changes no version may still be the correction, such as a new password in a
	// Secret. An edit of only a workload, such as scaling it, is no reason to run the hooks again.
	changesVersions := !slices.Equal(previousVersions, a.versionsAndBuilds())
	mayCorrectHooks := !a.hasPassed() && editsMoreThanWorkloads(manifest, previousDigests, digests)
	if changesVersions || mayCorrectHooks {
		withoutHooks := slices.DeleteFunc(slices.Clone(manifest), isHook)
		a.chooseHooks(previousVersions, versionsOf(withoutHooks), wasReleased)
	}
	return true
}

// ManifestDigest returns [apps.Release.ManifestDigest] for the objects and upgrade hooks of a manifest. It leaves out the objects that
// several files may share, because a source does not deliver those as each file has them.
func ManifestDigest(manifest []objects.Object) string {
	var digests []string
	for _, o := range manifest {
		if identifiesApplication(o) {
			digests = append(digests, digestOf(o))
		}
	}
	slices.Sort(digests)
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(digests, ""))))
}

// addMissingDigest completes the current release if an earlier nodelet version has recorded it, and reports whether it has done so.
func (a *Application) addMissingDigest(manifest []objects.Object) (changed bool) {
	current := apps.LatestEdit(a.Releases)
	if current == nil || current.ManifestDigest != "" {
		return false
	}
	current.ManifestDigest = ManifestDigest(manifest)
	return true
}

// editsMoreThanWorkloads reports whether a manifest adds or changes a hook, or an object that has no pod template.
func editsMoreThanWorkloads(manifest []objects.Object, previousDigests, digests map[string]string) bool {
	return slices.ContainsFunc(manifest, func(o objects.Object) bool {
		isEdited := digests[nameOf(o)] != previousDigests[nameOf(o)]
		isWorkload := apis.TemplateOf(o) != nil && !isHook(o)
		return isEdited && !isWorkload
	})
}

// acceptBuilds records new builds of tags as a release, and reports whether any build is new. builds has the name of the
// build by tag, or "" for a tag that has gone back to its good build. Several workloads may follow one tag, and report the same build.
func (a *Application) acceptBuilds(builds map[string]string, now time.Time) (changed bool) {
	var newImages []string
	for _, tag := range slices.Sorted(maps.Keys(builds)) {
		if build := builds[tag]; build != a.Builds[tag] {
			newImages = append(newImages, cmp.Or(build, tag))
		}
	}
	if len(newImages) == 0 {
		return false
	}
	previousVersions := a.versionsAndBuilds()
	a.Builds = apps.Merge(a.Builds, builds)
	maps.DeleteFunc(a.Builds, func(_, build string) bool { return build == "" })
	a.add(apps.Release{Images: limited(newImages), Provenance: a.latest().Provenance}, now)
	a.chooseHooks(previousVersions, a.versionsAndBuilds(), false)
	return true
}

// add gives a release the next number, and appends it to the history.
func (a *Application) add(r apps.Release, now time.Time) {
	previous := a.latest()
	if previous.Result == apps.RolloutProgressing {
		previous.Result = apps.ReasonSuperseded
	}
	r.Number, r.Time, r.Result = previous.Number+1, now.Truncate(time.Second), apps.RolloutProgressing
	a.Releases = appendBounded(a.Releases, r)
}

// appendBounded appends to a list, and drops its oldest entries beyond releasesMax.
func appendBounded[T apps.Release | Upgrade](list []T, last T) []T {
	excess := max(0, len(list)+1-releasesMax)
	return append(list[excess:], last)
}

// versionsAndBuilds returns everything in the latest release that needs hooks when it is new.
func (a *Application) versionsAndBuilds() []string {
	return slices.Concat(a.Versions, slices.Sorted(maps.Values(a.Builds)))
}

// hasPassed reports whether the pre-install or pre-upgrade hooks have succeeded for everything in the latest release.
func (a *Application) hasPassed() bool { return sets.New(a.Passed...).HasAll(a.versionsAndBuilds()...) }

// pass records that no workload of the latest release waits for a hook any longer. It reports whether that adds to Passed.
func (a *Application) pass() (changed bool) {
	current := sets.New(a.versionsAndBuilds()...)
	newlyPassed := sets.List(current.Clone().Delete(a.Passed...))
	all := slices.Concat(a.Passed, newlyPassed)

	// Keep enough versions for releasesMax releases that change every workload. A current version stays, however old it is.
	capacity := releasesMax * max(1, len(current))
	firstRecent := len(all) - capacity
	a.Passed = nil
	for i, version := range all {
		if i >= firstRecent || current.Has(version) {
			a.Passed = append(a.Passed, version)
		}
	}
	return len(newlyPassed) > 0
}

// observe records the outcome of the latest release, and reports whether the outcome has changed. A release that has completed or
// failed does not become unfinished again, although its pods start again after a reboot or a stop.
func (a *Application) observe(outcome apps.Outcome) (changed bool) {
	latest := a.latest()
	wouldReopen := isUnfinished(outcome) && !isUnfinished(latest.Outcome)
	if outcome == latest.Outcome || wouldReopen {
		return false
	}
	latest.Outcome = outcome
	return true
}

func isUnfinished(o apps.Outcome) bool {
	return o.Result == apps.RolloutProgressing || o.Result == apps.ReasonPaused
}
