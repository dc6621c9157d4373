package release

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// releasesMax is the length of a history.
	releasesMax = 20
	// namesMax limits each list of a release.
	namesMax = 50
)

// Application is the stored state of one file or URL.
type Application struct {
	Source    string         `json:"source"`
	RemovedAt time.Time      `json:"removedAt,omitzero"`
	Releases  []apps.Release `json:"releases"`
	// Digests has a hash of each object of the latest release, and Images their images.
	Digests map[string]string `json:"digests"`
	Images  []string          `json:"images,omitempty"`
	// Builds has the name of the newest build of each followed tag. A tag that has returned to its good build has none.
	Builds map[string]string `json:"builds,omitempty"`
	// Versions is the result of versionsOf for the latest release. Passed has the versions and builds that have passed their
	// hooks, in that order, and is empty until the first install has.
	Versions []string `json:"versions,omitempty"`
	Passed   []string `json:"passed,omitempty"`
	// HookRelease is the number of the upgrade for which hooks run. It is 0 for an install, and for a return to earlier versions.
	HookRelease int `json:"hookRelease,omitempty"`
	// Returned means that the current versions were reached by a return, so their hooks are skipped.
	// StillDue then names the post-upgrade hooks that run nevertheless.
	Returned bool     `json:"returned,omitempty"`
	StillDue []string `json:"stillDue,omitempty"`
	// Upgrades tells a return which post-upgrade hooks it must still run. It is empty for a manifest that never had such a hook.
	Upgrades []Upgrade `json:"upgrades,omitempty"`

	// hooks has the Jobs and Pods of the latest release that run at upgrades.
	hooks []upgradeHook
}

func (a *Application) latest() *apps.Release {
	if len(a.Releases) == 0 {
		return &apps.Release{}
	}
	return &a.Releases[len(a.Releases)-1]
}

// accept records a release unless the manifest is that of the latest one, and reports whether the application has changed.
// wasReleased means that the node remembers one of the manifest's workloads.
func (a *Application) accept(manifest []objects.Object, wasReleased bool, now time.Time) (changed bool) {
	returns := !a.RemovedAt.IsZero()
	if a.RemovedAt = (time.Time{}); returns && !wasReleased && len(a.Versions) > 0 { // it is installed again
		*a = Application{Source: a.Source, Releases: a.Releases}
	}
	a.hooks = upgradeHooksOf(manifest)
	digests, images := map[string]string{}, imagesOf(manifest)
	for _, o := range manifest {
		digests[nameOf(o)] += digestOf(o) // an upgrade hook may have the name of another object
	}
	if maps.Equal(digests, a.Digests) {
		return returns
	}
	release := describe(a.Digests, digests)
	release.Images = limited(sets.List(sets.New(images...).Delete(a.Images...)))
	editsOthers := slices.ContainsFunc(manifest, func(o objects.Object) bool {
		return digests[nameOf(o)] != a.Digests[nameOf(o)] && (isHook(o) || apis.TemplateOf(o) == nil)
	})
	before := a.versionsAndBuilds()
	a.Digests, a.Images, a.Versions = digests, images, versionsOf(manifest)
	maps.DeleteFunc(a.Builds, func(tag, _ string) bool { return !slices.Contains(images, tag) })
	a.add(release, now)
	if same := slices.Equal(before, a.versionsAndBuilds()); !same || editsOthers && !a.hasPassed() { // scaling repeats no hook
		workloads := versionsOf(slices.DeleteFunc(slices.Clone(manifest), isHook))
		a.chooseHooks(before, workloads, wasReleased)
	}
	return true
}

// acceptBuilds records a release unless another follower of the same tags has reported these builds.
func (a *Application) acceptBuilds(builds map[string]string, now time.Time) (changed bool) {
	var images []string
	for _, tag := range slices.Sorted(maps.Keys(builds)) {
		if builds[tag] != a.Builds[tag] {
			images = append(images, max(builds[tag], tag)) // a build's name begins with its tag
		}
	}
	if len(images) == 0 {
		return false
	}
	before := a.versionsAndBuilds()
	a.Builds = apps.Merge(a.Builds, builds)
	maps.DeleteFunc(a.Builds, func(_, name string) bool { return name == "" })
	a.add(apps.Release{Images: limited(images)}, now)
	a.chooseHooks(before, a.versionsAndBuilds(), false)
	return true
}

func (a *Application) add(r apps.Release, now time.Time) {
	if last := a.latest(); last.Result == apps.RolloutProgressing {
		last.Result = apps.ReasonSuperseded
	}
	r.Number, r.Time, r.Result = a.latest().Number+1, now.Truncate(time.Second), apps.RolloutProgressing
	a.Releases = append(a.Releases[max(0, len(a.Releases)+1-releasesMax):], r)
}

func (a *Application) versionsAndBuilds() []string {
	return slices.Concat(a.Versions, slices.Sorted(maps.Values(a.Builds)))
}

func (a *Application) hasPassed() bool { return sets.New(a.Passed...).HasAll(a.versionsAndBuilds()...) }

// pass records that no workload waits for a hook, and reports whether that is new.
func (a *Application) pass() bool {
	current := sets.New(a.versionsAndBuilds()...)
	added := sets.List(current.Clone().Delete(a.Passed...))
	a.Passed = append(a.Passed, added...)
	excess := len(a.Passed) - releasesMax*max(1, len(current))
	a.Passed = slices.DeleteFunc(a.Passed, func(v string) bool { excess--; return excess >= 0 && !current.Has(v) })
	return len(added) > 0
}

// observe records the outcome of the latest release, and reports whether it has changed. A reboot or a stop does not reopen it.
func (a *Application) observe(o apps.Outcome) bool {
	isOpen := func(o apps.Outcome) bool {
		return o.Result == apps.RolloutProgressing || o.Result == apps.ReasonPaused
	}
	last := a.latest()
	if o == last.Outcome || isOpen(o) && !isOpen(last.Outcome) {
		return false
	}
	last.Outcome = o
	return true
}

// describe returns a release that names the objects whose digests differ.
func describe(before, after map[string]string) (r apps.Release) {
	for _, name := range sets.List(sets.KeySet(before).Union(sets.KeySet(after))) {
		switch {
		case before[name] == "":
			r.Added = append(r.Added, name)
		case after[name] == "":
			r.Removed = append(r.Removed, name)
		case before[name] != after[name]:
			r.Changed = append(r.Changed, name)
		}
	}
	r.Added, r.Changed, r.Removed = limited(r.Added), limited(r.Changed), limited(r.Removed)
	return r
}

func limited(names []string) []string {
	if len(names) <= namesMax {
		return names
	}
	return append(names[:namesMax:namesMax], fmt.Sprintf("and %d more", len(names)-namesMax))
}

func nameOf(o objects.Object) string { return objects.RefOf(o).String() }

// digestOf hashes an object, wherever it comes from.
func digestOf(o objects.Object) string {
	o = objects.Copy(o)
	o.SetAnnotations(apps.WithoutKeys(o.GetAnnotations(), pod.SourceAnnotation, pod.OriginAnnotation))
	text, _ := json.Marshal(o) //nolint:errchkjson // it was decoded from JSON
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// templateOf returns the template of a workload, the spec of a Pod, or nil.
func templateOf(o objects.Object) *corev1.PodTemplateSpec {
	if p, isPod := o.(*corev1.Pod); isPod {
		return &corev1.PodTemplateSpec{Spec: p.Spec}
	}
	return apis.TemplateOf(o)
}

func imagesOf(manifest []objects.Object) []string {
	images := sets.New[string]()
	for _, o := range manifest {
		if set, isSet := o.(*kruise.SidecarSet); isSet {
			for _, c := range slices.Concat(set.Spec.InitContainers, set.Spec.Containers) {
				images.Insert(c.Image)
			}
		} else if t := templateOf(o); t != nil {
			for c := range pod.Containers(&t.Spec) {
				images.Insert(c.Image)
			}
		}
	}
	return sets.List(images)
}

// versionsOf returns what needs hooks when it is new: a hash of each workload's or hook's name and template, with the ConfigMaps that
// it reads from the same manifest.
func versionsOf(manifest []objects.Object) []string {
	values := map[objects.Ref]string{}
	for _, c := range objects.OfType[*corev1.ConfigMap](manifest) {
		values[objects.RefOf(c)] = digestOf(&corev1.ConfigMap{Data: c.Data, BinaryData: c.BinaryData})
	}
	versions := sets.New[string]()
	for _, o := range manifest {
		t := templateOf(o)
		if t == nil || apis.IsInstallHook(o.GetAnnotations()) {
			continue
		}
		read := sets.New[string]()
		for _, ref := range objects.ReferencesOf(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: o.GetNamespace()}, Spec: t.Spec}) {
			read.Insert(values[ref])
		}
		read.Delete("")
		versions.Insert(apps.ShortHash(t) + apps.ShortHash(append(sets.List(read), nameOf(o))))
	}
	return sets.List(versions)
}
