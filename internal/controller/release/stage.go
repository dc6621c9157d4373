package release

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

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
	// withdrawn has the unowned objects of inForce that another source has just taken; see handover.go.
	withdrawn []objects.Object
}

// NewStage returns a Stage with the stored applications, and the stored objects by source and origin.
func NewStage(w Workloads, applications map[string]Application, stored map[string]map[string][]objects.Object) *Stage {
	s := &Stage{
		workloads: w, apps: map[string]*Application{}, sources: map[string]*sourceState{}, stored: stored,
		unsaved: sets.New[string](), unpassed: sets.New[string](), excessHooks: map[string]int{}, unowned: map[objects.Ref]Unowned{},
	}
	for _, o := range s.storedObjects() {
		if isPodHook(o) {
			s.barePodHooks = append(s.barePodHooks, o)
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

// Accept records the releases in the objects that a source has delivered, and returns the sets to put into force, in order. The
// first set belongs to that source. More sets follow only if an unowned object changes its source. The package comment explains the
// steps.
//
// Whether a release waits for its hooks is known only after the workloads have received those objects. So Accept assumes that every
// release with a pre-install or pre-upgrade hook waits, and defers its other changes. The caller must call [Stage.Resume]
// afterwards.
func (s *Stage) Accept(set objects.Set, now time.Time) []objects.Set {
	src, hasSynced := s.sources[set.Source]
	if !hasSynced {
		src = &sourceState{}
		s.sources[set.Source] = src
	}

	// Step 1: compare the delivery with the previous delivery. An edited object is both removed and added.
	removed, added := objects.Diff(declaredIn(&src.declared), declaredIn(&set))
	before := s.inForceOrStored(set.Source)
	delivered := s.newDelivery(&set, before, s.changedOrigins(set.Source, removed, added), now)

	// Steps 2 and 3: amend each changed manifest, and record it as a release.
	s.recordReleases(delivered)
	delete(s.stored, set.Source)
	src.declared = set

	// A deletion takes effect at once, whatever else waits. Step 5 can defer only the removal of an object that is in before.
	onlyRemoves := len(removed) > 0 && len(added) == 0
	if hasSynced && onlyRemoves {
		amended := s.withAmendments(set)
		deleted := without(removed, contents(&amended))
		before = without(before, deleted)
	}

	// Steps 4 and 5: prepare the hooks, and defer the changes that must wait for them.
	s.updateInForce(src, before, assumeWaiting)
	accepted := []objects.Set{src.inForce}
	return append(accepted, s.handOver(now)...)
}

// updateInForce derives the objects in force of a source from its declared objects. before has the objects that were in force until
// now. awaitsHook reports whether an origin with a pre-install or pre-upgrade hook still waits for that hook.
func (s *Stage) updateInForce(src *sourceState, before []objects.Object, awaitsHook func(origin string) bool) {
	s.forgetDeletedUnowned(src.declared.Source)
	amended := s.withAmendments(src.declared)

	// Step 4: prepare the hooks.
	prepared := s.withHooks(amended, before)
	src.finishing = s.keepRunningHooks(&prepared, before)

	// Step 5: defer the changes that must wait for hooks.
	var waiting []string
	for _, origin := range preHookOrigins(&prepared) {
		if awaitsHook(origin) {
			waiting = append(waiting, origin)
		}
	}
	src.inForce, src.deferred = deferChanges(prepared, before, waiting)
}

// assumeWaiting replaces [Workloads.AwaitsHook] while the workloads have not received the latest release.
func assumeWaiting(string) bool { return true }

// hasSynced reports whether a source has delivered its objects since the agent started.
func (s *Stage) hasSynced(source string) bool { return s.sources[source] != nil }

// inForceOrStored returns the objects in force of a source. Until the source's first delivery has been accepted, those are the
// stored objects.
func (s *Stage) inForceOrStored(source string) []objects.Object {
	all := contents(&s.sources[source].inForce)
	for _, origin := range slices.Sorted(maps.Keys(s.stored[source])) {
		all = append(all, s.stored[source][origin]...)
	}
	return all
}

// storedObjects returns the stored objects of all sources that have not synced.
func (s *Stage) storedObjects() (all []objects.Object) {
	for _, byOrigin := range s.stored {
		for _, list := range byOrigin {
			all = append(all, list...)
		}
	}
	return all
}

// installed returns the objects in force that belong to a release. For a source that has not synced, those are the stored objects.
func (s *Stage) installed() []objects.Object {
	var all []objects.Object
	for _, src := range s.sources {
		all = append(all, contents(&src.inForce)...)
	}
	all = append(all, s.storedObjects()...)
	return slices.DeleteFunc(all, s.isUnowned)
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
