package release

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// removedMax limits the applications that are remembered without a manifest. The application that has been absent longest is
// forgotten first.
const removedMax = 1000

// Workloads is what a Stage needs to know about the workloads that its objects have become.
type Workloads interface {
	// AwaitsHook reports whether a workload of an origin, which is a file or a URL, waits for a hook of that origin.
	AwaitsHook(origin string) bool
	// HookIsRunning reports whether a Job has a run without a result.
	HookIsRunning(job apps.Key) bool
	// HookIsWorking reports whether a Job has a run without a result, whose containers have started and have not crashed.
	HookIsWorking(job apps.Key) bool
	// HookHasSucceeded reports whether the last run of a Job was for this release, and has succeeded.
	HookHasSucceeded(job apps.Key, release int) bool
	// WasReleased reports whether some version of a workload has passed its hooks.
	WasReleased(key apps.Key) bool
}

// Stage turns the objects that the local sources declare into the objects that are in force, which are those that the other
// controllers act on. It belongs to one goroutine.
type Stage struct {
	workloads Workloads
	apps      map[string]*Application // by origin
	sources   map[string]*sourceState // by name; a source has an entry once it has delivered its objects
	// stored has the objects that were in force when the agent stopped, by source and origin. A source's entry is dropped when that
	// source delivers its objects.
	stored map[string]map[string][]objects.Object
	// barePodHooks has the stored hooks that an earlier nodelet version has run as bare Pods. No Job has their results.
	barePodHooks []objects.Object
	// unsaved has the origins whose Application has changed since the last call of TakeUnsaved.
	unsaved sets.Set[string]
	// unpassed has the origins whose latest release may still be waiting for hooks.
	unpassed sets.Set[string]
	// excessHooks is the next result of TakeExcessHooks.
	excessHooks map[string]int
	// unowned has the objects in force that belong to no release. unownedChanged means that TakeUnowned has yet to return them.
	unowned        map[objects.Ref]Unowned
	unownedChanged bool
}

type sourceState struct {
	// declared is what the source has delivered last, and inForce is what the other controllers have been given.
	declared, inForce objects.Set
	// deferred are the origins whose changes wait for hooks.
	deferred []string
	// finishing has the hooks that a return has removed. They stay in force until their current runs end.
	finishing []apps.Key
}

// NewStage returns a Stage with the stored applications, and the stored objects by source and origin.
func NewStage(w Workloads, applications map[string]Application, stored map[string]map[string][]objects.Object) *Stage {
	s := &Stage{
		workloads: w, apps: map[string]*Application{}, sources: map[string]*sourceState{}, stored: stored,
		unsaved: sets.New[string](), unpassed: sets.New[string](), excessHooks: map[string]int{}, unowned: map[objects.Ref]Unowned{},
	}
	for _, byOrigin := range stored {
		for _, list := range byOrigin {
			s.barePodHooks = append(s.barePodHooks, slices.DeleteFunc(slices.Clone(list), func(o objects.Object) bool { return !isPodHook(o) })...)
		}
	}
	for origin, app := range applications {
		if len(app.Releases) > 0 { // a damaged entry is empty
			s.apps[origin] = &app
			s.unpassed.Insert(origin)
		}
	}
	return s
}

// Accept records the releases in the objects that a source has delivered, and returns the objects to put into force.
//
// Whether a release waits for its hooks is known only after the workloads have received those objects. So Accept assumes that every
// release with a pre-install or pre-upgrade hook waits, and defers its other changes. The caller must call [Stage.Resume]
// afterwards.
func (s *Stage) Accept(set objects.Set, now time.Time) objects.Set {
	src, synced := s.sources[set.Source]
	if !synced {
		src = &sourceState{}
		s.sources[set.Source] = src
	}
	removed, added := objects.Diff(declaredIn(&src.declared), declaredIn(&set))
	before := contents(&src.inForce)
	changed := sets.New[string]()
	for _, o := range slices.Concat(removed, added) {
		changed.Insert(pod.Origin(o))
	}
	for _, origin := range slices.Sorted(maps.Keys(s.stored[set.Source])) {
		before = append(before, s.stored[set.Source][origin]...)
		changed.Insert(origin)
	}
	changed.Insert(s.keepersOf(set.Source, added)...)
	s.number(s.newDelivery(&set, before, changed, now))
	if synced && len(added) == 0 && len(removed) > 0 { // a deletion takes effect at once, whatever else waits
		before = without(before, without(removed, contents(new(s.amended(set)))))
	}
	delete(s.stored, set.Source)
	src.declared = set
	return s.decide(src, before, nil)
}

// installed returns the objects in force that belong to a release. For a source that has not synced, those are the stored objects.
func (s *Stage) installed() []objects.Object {
	var all []objects.Object
	for _, src := range s.sources {
		all = append(all, contents(&src.inForce)...)
	}
	for _, byOrigin := range s.stored {
		for _, list := range byOrigin {
			all = append(all, list...)
		}
	}
	return slices.DeleteFunc(all, s.isUnowned)
}

// keepersOf returns the origins that keep some of a source's new objects, and so must give them up.
func (s *Stage) keepersOf(source string, added []objects.Object) (origins []string) {
	refs := sets.New(refsOf(added)...)
	for origin, app := range s.apps {
		if app.Source == source && refs.HasAny(app.Kept...) {
			origins = append(origins, origin)
		}
	}
	return origins
}

// number records a release for each origin whose objects have changed.
func (s *Stage) number(d *delivery) {
	for origin, app := range s.apps {
		if app.RemovedAt.IsZero() && d.changed.Has(origin) && d.manifests[origin] == nil {
			s.keepSurvivors(app, d.before[origin])
			app.RemovedAt, app.lastObjects = d.now, d.before[origin]
			app.omitted, app.added, app.ignored, app.Kept = nil, nil, nil, nil
			s.unsaved.Insert(origin)
		} else if app.lastObjects != nil && d.now.Sub(app.RemovedAt) >= rememberRemovedFor {
			app.lastObjects = nil
		}
	}
	for _, origin := range slices.Sorted(maps.Keys(d.manifests)) {
		installed := s.takeInstalled(d, origin)
		// A rejected file keeps its last release. After a restart of the agent, the source has only those objects of the file that
		// were in force, which must not count as another release.
		if d.isRejected(origin) && s.apps[origin] != nil {
			s.apps[origin].RemovedAt = time.Time{}
			s.upgrade(d, origin, installed)
			continue
		}
		app := s.applicationFor(d.set.Source, origin, d.manifests[origin])
		if manifest := s.upgrade(d, origin, installed); app.accept(manifest, s.wasReleased(manifest), d.now) {
			s.unsaved.Insert(origin)
			s.unpassed.Insert(origin)
		}
	}
	s.forgetExcess()
}

func (s *Stage) wasReleased(manifest []objects.Object) bool {
	return slices.ContainsFunc(manifest, func(o objects.Object) bool { return !isHook(o) && s.workloads.WasReleased(objects.RefOf(o)) })
}

// applicationFor returns the application of a manifest, and creates it if necessary. If the manifest has objects of an application
// whose file is gone, the file was renamed, and the application continues under the new name.
func (s *Stage) applicationFor(source, origin string, manifest []objects.Object) *Application {
	for _, earlier := range s.RemovedOrigins() {
		app, own := s.apps[earlier], s.apps[origin]
		if earlier != origin && (own == nil || own.latest().Number < app.latest().Number) && app.continuesIn(manifest) {
			s.apps[origin] = app
			delete(s.apps, earlier)
			s.unsaved.Insert(earlier)
		}
	}
	if s.apps[origin] == nil {
		s.apps[origin] = &Application{}
		// The workloads were released by an earlier nodelet version, which kept no history and stored no inactive hook.
		if s.wasReleased(manifest) {
			inactive := slices.DeleteFunc(slices.Clone(manifest), func(o objects.Object) bool { return !apis.IsUpgradeHook(o.GetAnnotations()) })
			s.apps[origin].Passed = versionsOf(slices.Concat(s.stored[source][origin], inactive))
		}
	}
	s.apps[origin].Source = source
	if slices.ContainsFunc(manifest, isHook) && s.wasReleased(manifest) {
		s.inheritPassed(s.apps[origin], versionsOf(manifest))
	}
	return s.apps[origin]
}

// continuesIn reports whether a manifest is another version of an application's file. If the file was split, the application
// continues in a part that has one of its workloads.
func (a *Application) continuesIn(manifest []objects.Object) bool {
	return slices.ContainsFunc(manifest, func(o objects.Object) bool {
		isTelling := identifies(o) && (templateOf(o) != nil || len(a.Versions) == 0)
		return isTelling && a.Digests[nameOf(o)] != ""
	})
}

// inheritPassed copies the versions that have passed in other applications, so that a workload that moves here from another file
// does not count as new.
func (s *Stage) inheritPassed(app *Application, versions []string) {
	missing := sets.New(versions...).Delete(app.Passed...)
	for _, other := range s.apps {
		inherited := missing.Intersection(sets.New(other.Passed...))
		app.Passed, missing = append(sets.List(inherited), app.Passed...), missing.Difference(inherited)
	}
}

// identifies reports whether an object shows that two files are versions of one application.
func identifies(o objects.Object) bool { return !apis.IsShared(apis.KindOf(o), o) }

// RemovedOrigins returns the sorted origins of the applications whose manifest is gone.
func (s *Stage) RemovedOrigins() (origins []string) {
	for origin, app := range s.apps {
		if !app.RemovedAt.IsZero() {
			origins = append(origins, origin)
		}
	}
	slices.Sort(origins)
	return origins
}

func (s *Stage) forgetExcess() {
	if len(s.apps) <= removedMax {
		return
	}
	removed := s.RemovedOrigins()
	slices.SortStableFunc(removed, func(a, b string) int { return s.apps[a].RemovedAt.Compare(s.apps[b].RemovedAt) })
	for _, origin := range removed[:max(0, len(removed)-removedMax)] {
		delete(s.apps, origin)
		s.unsaved.Insert(origin)
	}
}

// AcceptBuilds records new builds of an origin's followed tags as a release; see [Application.Builds]. If that changes the objects
// in force, because hooks must run, it returns the new objects of the source.
func (s *Stage) AcceptBuilds(origin string, builds map[string]string, now time.Time) (changed []objects.Set) {
	app := s.apps[origin]
	if app == nil || !app.acceptBuilds(builds, now) {
		return nil
	}
	s.unsaved.Insert(origin)
	s.unpassed.Insert(origin)
	if src := s.sources[app.Source]; src != nil {
		if before := src.inForce; !new(s.decide(src, contents(&before), nil)).Equal(&before) {
			return []objects.Set{src.inForce}
		}
	}
	return nil
}

// Resume records which releases have passed their hooks. It returns the new objects of each source in which a deferred change now
// comes into force, or in which a finishing hook has ended.
func (s *Stage) Resume() (changed []objects.Set) {
	for origin := range s.unpassed {
		if app := s.apps[origin]; app != nil && app.RemovedAt.IsZero() {
			sourceHasSynced := s.sources[app.Source] != nil
			if !sourceHasSynced || s.workloads.AwaitsHook(origin) {
				continue
			}
			if app.pass() {
				s.unsaved.Insert(origin)
			}
		}
		s.unpassed.Delete(origin)
	}
	for _, name := range slices.Sorted(maps.Keys(s.sources)) {
		src := s.sources[name]
		hasPassed := slices.ContainsFunc(src.deferred, func(origin string) bool { return !s.workloads.AwaitsHook(origin) })
		hasFinished := slices.ContainsFunc(src.finishing, func(job apps.Key) bool { return !s.workloads.HookIsRunning(job) })
		if hasPassed || hasFinished {
			changed = append(changed, s.decide(src, contents(&src.inForce), s.workloads.AwaitsHook))
		}
	}
	return changed
}

// decide computes the objects of a source that are in force. before has the objects that were in force until now. waits reports
// whether an origin still waits for a hook. If waits is nil, every origin with a pre-install or pre-upgrade hook is assumed to
// wait.
func (s *Stage) decide(src *sourceState, before []objects.Object, waits func(origin string) bool) objects.Set {
	s.forgetDeletedUnowned(src.declared.Source)
	set := s.withHooks(s.amended(src.declared), before)
	src.finishing = s.keepRunningHooks(&set, before)
	origins := slices.DeleteFunc(preHookOrigins(&set), func(origin string) bool { return waits != nil && !waits(origin) })
	src.inForce, src.deferred = deferChanges(set, before, origins)
	return src.inForce
}

// Observe records the outcome of each application's latest release, and the post-upgrade hooks that have succeeded. An origin without
// an outcome has nothing left to roll out.
func (s *Stage) Observe(outcomes map[string]apps.Outcome) {
	for origin, app := range s.apps {
		outcome := cmp.Or(outcomes[origin], apps.Outcome{Result: apps.RolloutComplete})
		if app.RemovedAt.IsZero() && s.sources[app.Source] != nil && app.observe(outcome) {
			s.unsaved.Insert(origin)
		}
		if app.observeHooks(s.workloads) {
			s.unsaved.Insert(origin)
		}
	}
}

// TakeUnsaved returns the applications that have changed since the last call, by origin. The entry of a forgotten application is
// nil.
func (s *Stage) TakeUnsaved() map[string]*Application {
	out := map[string]*Application{}
	for origin := range s.unsaved {
		out[origin] = s.apps[origin]
	}
	clear(s.unsaved)
	return out
}

// Histories returns the history of each application, sorted by origin.
func (s *Stage) Histories() (out []apps.History) {
	installed, pending := map[string][]objects.Object{}, map[string][]objects.Object{}
	for _, src := range s.sources {
		for _, o := range contents(&src.inForce) {
			installed[pod.Origin(o)] = append(installed[pod.Origin(o)], o)
			if app := s.apps[pod.Origin(o)]; app != nil && !apps.IsSkippedHook(o) && s.isPending(app, o) {
				pending[pod.Origin(o)] = append(pending[pod.Origin(o)], asDeclared(o))
			}
		}
	}
	for _, origin := range slices.Sorted(maps.Keys(s.apps)) {
		app := s.apps[origin]
		install := apps.Install{IsInstalling: s.isInstalling(app, pending[origin]), PendingHooks: namesOf(refsOf(pending[origin]))}
		if src := s.sources[app.Source]; src != nil && install.IsInstalling && len(installed[origin]) > 0 {
			install.UnusedHooks = namesOf(s.unusedHooks(installed[origin], contents(&src.inForce)))
		}
		out = append(out, apps.History{
			Name: apps.ApplicationOf(origin), Origin: origin, RemovedAt: app.RemovedAt, Releases: slices.Clone(app.Releases),
			Kept: namesOf(slices.Concat(app.Kept, refsOf(s.unownedFrom(origin)))), IgnoredHooks: namesOf(app.ignored), Install: install,
		})
	}
	return out
}
