package release

import (
	"maps"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// This file applies [objects.Upgrade] to each manifest, before the manifest becomes a release. The installed objects are the objects
// in force, which the state file has, so a kept object needs no storage of its own.

const (
	// rememberRemovedFor is how long the objects of a removed file count as installed. Some deliveries remove a file before they write
	// its next version.
	rememberRemovedFor = time.Hour
	// keptHooksMax limits the hooks that an application keeps after its manifest has dropped them, because a chart may give its hooks
	// new names in every release.
	keptHooksMax = 1000
)

// Amendment is the part of an [Application] that records how Helm's rules change its latest manifest.
type Amendment struct {
	// Kept has the objects that stay in force although the manifest no longer has them, sorted.
	Kept []objects.Ref `json:"kept,omitempty"`
	// PartlyInstalled means that the first install has left out invalid objects, so that its correction may add install hooks.
	PartlyInstalled bool `json:"partlyInstalled,omitempty"`
	// IsRestoring means that the first install repeats an install from a backup, whose data depends on the restored hooks.
	IsRestoring bool `json:"isRestoring,omitempty"`
	// Deleted has the objects that a command has deleted since the last upgrade. Uninstalled means that it has deleted the whole file.
	Deleted     []objects.Ref `json:"deleted,omitempty"`
	Uninstalled bool          `json:"uninstalled,omitempty"`

	// omitted and added are the objects that Helm's rules remove from the latest manifest, and add to it.
	omitted, added []objects.Object
	// ignored has the install hooks of the latest manifest whose addition or change has no effect.
	ignored []objects.Ref
}

// delivery is a set that a source has delivered, together with the objects that were in force until then.
type delivery struct {
	set     *objects.Set
	now     time.Time
	changed sets.Set[string] // origins
	// manifests and before have the declared objects and the objects in force of each changed origin.
	manifests, before map[string][]objects.Object
	// declared and inForce have the same objects by name. An object that moves changes both of its origins.
	declared sets.Set[objects.Ref]
	inForce  map[objects.Ref]objects.Object
	// allBefore has the objects in force of all origins.
	allBefore []objects.Object
}

func (s *Stage) newDelivery(set *objects.Set, before []objects.Object, changed sets.Set[string], now time.Time) *delivery {
	d := &delivery{
		set: set, now: now, changed: changed, manifests: map[string][]objects.Object{}, before: map[string][]objects.Object{},
		declared: sets.New[objects.Ref](), inForce: map[objects.Ref]objects.Object{}, allBefore: before,
	}
	for _, o := range declaredIn(set) {
		if origin := pod.Origin(o); changed.Has(origin) {
			d.manifests[origin] = append(d.manifests[origin], o)
			d.declared.Insert(objects.RefOf(o))
		}
	}
	for _, o := range before {
		origin := pod.Origin(o)
		if !changed.Has(origin) || apps.IsSkippedHook(o) || s.isUnowned(o) {
			continue
		}
		if o = asDeclared(o); s.apps[origin] == nil || !s.apps[origin].isDeleted(o) {
			d.before[origin], d.inForce[objects.RefOf(o)] = append(d.before[origin], o), o
		}
	}
	return d
}

// isRejected reports whether the source has delivered the last good objects of an origin in place of its content.
func (d *delivery) isRejected(origin string) bool {
	return slices.ContainsFunc(d.set.Problems, func(p objects.Problem) bool { return p.Origin == origin && p.KeptLastGood })
}

// omitsInvalid reports whether the source has left out invalid objects of an origin.
func (d *delivery) omitsInvalid(origin string) bool {
	return slices.ContainsFunc(d.set.Problems, func(p objects.Problem) bool {
		return p.Origin == origin && !p.IsInformational() && p.Reason != objects.ReasonDuplicate
	})
}

// takeInstalled returns the objects that a manifest upgrades: the objects of its origin, and of each removed file that it continues.
func (s *Stage) takeInstalled(d *delivery, origin string) []objects.Object {
	installed, manifest := d.before[origin], d.manifests[origin]
	for _, earlier := range s.RemovedOrigins() {
		app := s.apps[earlier]
		if len(app.lastObjects) == 0 || !app.continuesIn(manifest) {
			continue
		}
		isNewInstall := d.before[earlier] == nil && len(app.Versions) > 0 && !s.wasReleased(manifest)
		if !isNewInstall {
			// Another file may have defined some of these objects in the meantime.
			others := slices.DeleteFunc(declaredIn(d.set), func(o objects.Object) bool { return pod.Origin(o) == origin })
			installed = slices.Concat(installed, without(app.withoutDeleted(app.lastObjects), slices.Concat(installed, others)))
		}
		app.lastObjects = nil
	}
	return installed
}

// upgrade returns the manifest of an origin as Helm's rules amend it, and records the difference in the application.
func (s *Stage) upgrade(d *delivery, origin string, installed []objects.Object) []objects.Object {
	app, manifest := s.apps[origin], d.manifests[origin]
	isFirst := !slices.ContainsFunc(installed, identifies)
	var repeated []objects.Object
	if isFirst && !app.Uninstalled {
		repeated = s.repeatedHooks(d, origin)
	}
	isInstalling := isFirst || s.isInstalling(app, installed)
	next, _ := objects.Diff(manifest, repeated)
	var unused []objects.Ref
	if isInstalling && !isFirst {
		unused = s.unusedHooks(installed, d.allBefore)
	}
	restored := without(s.restoredFor(d, origin), installed)
	app.IsRestoring = len(restored) > 0 || app.IsRestoring && isInstalling && !isFirst
	installed = slices.Concat(installed, restored)
	result := objects.Upgrade[objects.Object]{
		Installed: s.members(d.withMoves(origin, installed), origin, unused), Next: s.members(next, origin, nil), IsInstalling: isInstalling,
		Equal: func(a, b objects.Object) bool { return a == b || digestOf(a) == digestOf(b) },
	}.Decide()
	kept := withoutExcessHooks(result.Kept)
	if excess := len(result.Kept) - len(kept); excess > 0 {
		s.excessHooks[origin] += excess
	}
	amended := slices.Concat(result.Declared, kept)
	app.omitted, app.added = objects.Diff(manifest, amended)
	if !d.isRejected(origin) { // after a restart of the agent, the last good objects include the kept objects
		app.ignored = refsOf(slices.Concat(repeated, result.Ignored))
		s.takeOver(app, amended)
		if app.recordKept(refsOf(kept), isInstalling && d.omitsInvalid(origin)) {
			s.unsaved.Insert(origin)
		}
	}
	return amended
}

// recordKept stores the result of an upgrade, which has carried out the deletions. It reports whether the application has changed.
func (a *Application) recordKept(kept []objects.Ref, isPartlyInstalled bool) (changed bool) {
	hadDeletions := a.Uninstalled || len(a.Deleted) > 0
	changed = hadDeletions || !slices.Equal(a.Kept, kept) || a.PartlyInstalled != isPartlyInstalled
	a.Kept, a.PartlyInstalled, a.Deleted, a.Uninstalled = kept, isPartlyInstalled, nil, false
	return changed
}

// withMoves removes from the installed objects those that have moved to another file, and adds the hooks that have moved here.
func (d *delivery) withMoves(origin string, installed []objects.Object) []objects.Object {
	installed, own := slices.Clone(installed), sets.New[objects.Ref]()
	for _, o := range d.manifests[origin] {
		own.Insert(objects.RefOf(o))
		if old := d.inForce[objects.RefOf(o)]; old != nil && isHook(o) && pod.Origin(old) != origin {
			installed = with(installed, old)
		}
	}
	return slices.DeleteFunc(installed, func(o objects.Object) bool { return d.declared.Has(objects.RefOf(o)) && !own.Has(objects.RefOf(o)) })
}

// repeatedHooks returns the new install Jobs and Pods of a new file whose workloads have run before. That happens if the next version
// of a file arrives under another name before the old file is removed, or if the agent has restarted while the file was missing.
func (s *Stage) repeatedHooks(d *delivery, origin string) []objects.Object {
	repeatsWorkload := slices.ContainsFunc(d.set.Problems, func(p objects.Problem) bool {
		isDuplicate := p.Origin == origin && p.Reason == objects.ReasonDuplicate
		return isDuplicate && !apis.IsTask(p.Kind) && s.workloads.WasReleased(apps.Key{Kind: p.Kind, NamespacedName: p.Object})
	})
	if !repeatsWorkload && !s.wasReleased(d.manifests[origin]) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(d.manifests[origin]), func(o objects.Object) bool {
		isKnown := d.inForce[objects.RefOf(o)] != nil || s.apps[origin].Digests[nameOf(o)] != ""
		return isKnown || !isInstallTask(o)
	})
}

func isInstallTask(o objects.Object) bool {
	return apis.IsInstallHook(o.GetAnnotations()) && apis.IsTask(apis.KindOf(o))
}

// isPending reports whether an object is a Job or a Pod of the first install that has not succeeded.
func (s *Stage) isPending(app *Application, o objects.Object) bool {
	isOfInstall := isInstallTask(o) || app.awaitsInstall() && apis.RunsAtUpgrades(apis.KindOf(o), o.GetAnnotations())
	return isOfInstall && !slices.Contains(s.barePodHooks, o) && !s.workloads.HookHasSucceeded(jobRefOf(o), 0)
}

// isInstalling reports whether the first install of an application has yet to succeed.
func (s *Stage) isInstalling(app *Application, installed []objects.Object) bool {
	return app.PartlyInstalled || app.awaitsInstall() ||
		slices.ContainsFunc(installed, func(o objects.Object) bool { return s.isPending(app, o) })
}

// awaitsInstall reports whether the workloads still wait for the pre-install hooks.
func (a *Application) awaitsInstall() bool {
	wasUpgraded := a.HookRelease > 0 || a.Returned
	return !wasUpgraded && len(a.Versions) > 0 && len(a.Passed) == 0
}

// members describes objects for an upgrade, and assigns them to an origin, because their file may have been renamed.
func (s *Stage) members(list []objects.Object, origin string, unused []objects.Ref) (out []objects.Member[objects.Object]) {
	for _, o := range list {
		isPending := s.isPending(s.apps[origin], o)
		if pod.Origin(o) != origin {
			o = objects.Copy(o)
			o.SetAnnotations(apps.Merge(o.GetAnnotations(), map[string]string{pod.OriginAnnotation: origin}))
		}
		out = append(out, objects.Member[objects.Object]{
			Ref: declaredRef(o), Annotations: o.GetAnnotations(), Value: o,
			IsPending: isPending, IsUnused: slices.Contains(unused, declaredRef(o)),
		})
	}
	return out
}

// withoutExcessHooks drops the upgrade hooks beyond keptHooksMax. Install hooks do not accumulate, and the policy keep always holds.
func withoutExcessHooks(kept []objects.Object) []objects.Object {
	count := 0
	return slices.DeleteFunc(kept, func(o objects.Object) bool {
		if apis.HasKeepPolicy(o.GetAnnotations()) || apis.IsInstallHook(o.GetAnnotations()) {
			return false
		}
		count++
		return count > keptHooksMax
	})
}

// TakeExcessHooks returns how many hooks of each origin have been deleted since the last call, because of keptHooksMax.
func (s *Stage) TakeExcessHooks() map[string]int {
	defer clear(s.excessHooks)
	return maps.Clone(s.excessHooks)
}

// amended returns a delivered set with the results of the upgrades of its applications, and with its unowned objects.
func (s *Stage) amended(set objects.Set) objects.Set {
	var omitted, added []objects.Object
	for _, app := range s.apps {
		if app.Source == set.Source {
			omitted, added = append(omitted, app.omitted...), append(added, app.added...)
		}
	}
	remove(&set, omitted)
	slices.SortFunc(added, objects.Compare)
	for _, o := range append(added, s.unownedInForce(func(u Unowned) bool { return u.source() == set.Source })...) {
		put(&set, o)
	}
	return set
}

// asDeclared returns an object in force as its manifest has declared it. It is the inverse of withRelease and runAsJob.
func asDeclared(o objects.Object) objects.Object {
	job, isJob := o.(*batchv1.Job)
	if !isJob || !isHook(job) {
		return o
	}
	job = objects.Copy(job)
	job.Annotations = apps.WithoutKeys(job.Annotations, apps.HookReleaseAnnotation, apps.HookSkippedAnnotation, apps.HookPodAnnotation)
	if o.GetAnnotations()[apps.HookPodAnnotation] == "" {
		return job
	}
	return &corev1.Pod{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: apis.KindPod}, ObjectMeta: job.ObjectMeta, Spec: job.Spec.Template.Spec,
	}
}
