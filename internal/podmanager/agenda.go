package podmanager

import "fmt"

// Change is a kind of change to the Manager's data. The method that modifies the data records it, so event handlers do
// not need to know what depends on that data.
type Change int

// The kinds of change.
const (
	NodeChanged             Change = iota // its configuration, labels, devices, PriorityClasses or Namespace labels
	PressuresChanged                      // its pressure conditions
	ImagesChanged                         // the states of the images that are pulled ahead of updates
	DeclarationsChanged                   // a source delivered a snapshot
	PodDeleted                            // a command has deleted a pod
	SourceCoverageChanged                 // a source synced for the first time, or other manifests are unreadable now
	ReferencedObjectChanged               // a ConfigMap, Secret, claim, ServiceAccount or host path
	RuntimeListed                         // the initial relist has completed
	StoredStateOutdated                   // the initial relist differs from the state file

	SuspensionsChanged // a stop, eviction, drain or shutdown began or ended
	PodQueued          // a new or suspended pod waits for admission
	PodStopped         // all containers of a pod have stopped
	PodRemoved         // a pod is cleaned up
	PodProgressed      // a pod's status changed in a way that a SidecarSet's rollout may wait for
	AwaitedPodChanged  // the same, for a pod that belongs to a workload or has a postponed update
	ResourcesChanged   // a pod's desired resources differ from its allocated ones
	UpdatePostponed    // a pod keeps its version, because the next one cannot start yet

	CheckPeriodElapsed
)

// step is work that the Manager repeats when its inputs have changed. Steps combine as bit flags.
type step uint

const (
	// These belong to Reconcile.
	stepSyncPods    step = 1 << iota
	stepSyncAllPods      // the next sync visits the unchanged pods too
	stepCheckSecurity
	stepAdoptOrphans
	stepDeleteOrphans

	// These belong to Admit.
	stepAdmit
	stepResize
)

// invalidates returns the steps that depend on the changed data. Changes that concern single pods also reach the next sync
// and the published status through [podIndex].
func (c Change) invalidates() step {
	switch c {
	case NodeChanged:
		return stepAdmit | stepSyncAllPods
	case DeclarationsChanged:
		return stepAdmit | stepSyncPods | stepCheckSecurity
	case PodDeleted, StoredStateOutdated:
		return stepSyncPods
	case SourceCoverageChanged:
		return stepSyncAllPods
	case RuntimeListed:
		return stepAdmit | stepSyncAllPods | stepAdoptOrphans
	case PressuresChanged, SuspensionsChanged, PodQueued:
		return stepAdmit
	case PodStopped, PodRemoved:
		return stepAdmit | stepResize
	case CheckPeriodElapsed:
		return stepAdmit | stepResize | stepDeleteOrphans
	case ResourcesChanged:
		return stepResize
	case ImagesChanged, ReferencedObjectChanged, PodProgressed, AwaitedPodChanged, UpdatePostponed:
		return 0 // only rollouts wait for these
	}
	panic(fmt.Sprintf("unknown change %d", c))
}

// agenda holds the steps that are due. All components of a Manager share one.
type agenda struct {
	due     step
	watcher Watcher
}

// record makes the steps that depend on a change due, and tells the controllers.
func (a *agenda) record(c Change) {
	a.schedule(c.invalidates())
	a.watcher.Changed(c)
}

// schedule makes a step due because another step has produced work for it.
func (a *agenda) schedule(s step) { a.due |= s }

func (a *agenda) isDue(s step) bool { return a.due&s != 0 }

// take reports whether a step is due, and marks it as done.
func (a *agenda) take(s step) bool {
	due := a.isDue(s)
	a.due &^= s
	return due
}
