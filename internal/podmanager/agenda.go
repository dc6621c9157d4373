package podmanager

import "fmt"

// change is a kind of change to the Manager's data. The method that modifies the data records it, so event handlers do
// not need to know what depends on that data.
type change int

const (
	nodeChanged           change = iota // its configuration, devices, PriorityClasses or Namespace labels
	pressureChanged                     // its pressure conditions
	imagesChanged                       // the states of the images that are pulled ahead of updates
	sourceUpdated                       // a source delivered a snapshot
	sourceCoverageChanged               // a source synced for the first time, or other manifests are unreadable now
	objectsChanged                      // a ConfigMap, Secret, claim, ServiceAccount or host path
	runtimeListed                       // the initial relist has completed
	storedStateOutdated                 // the initial relist differs from the state file

	suspensionsChanged // a stop, eviction, drain or shutdown began or ended
	podQueued          // a new or suspended pod waits for admission
	podStopped         // all containers of a pod have stopped
	podRemoved         // a pod is cleaned up
	podProgressed      // a pod's status changed in a way that a SidecarSet's rollout may wait for
	awaitedPodChanged  // the same, for a pod that belongs to a workload or has a postponed update
	resizeRequested    // a pod's desired resources differ from its allocated ones
	updatePostponed    // a pod keeps its version, because the next one cannot start yet

	sidecarSetsChanged     // the SidecarSets or their revisions
	sidecarSetsSaved       // their save succeeded
	sidecarSetsSaveFailed  // their save failed
	historyChanged         // the revisions of a workload, which decide what SidecarSets its pods get
	workloadStorageChanged // saves of workload states began to fail, or succeed again

	checkPeriodElapsed
)

// step is work that the Manager repeats when its inputs have changed. Steps combine as bit flags.
type step uint

const (
	// These run before Handle returns.
	stepRetrySidecarSave step = 1 << iota
	stepAdmit
	stepResize
	stepPublish
	stepPinAllSidecars

	// These run on the next Tick, so that one rollout step covers a burst of reports.
	stepRollOut
	stepRollOutIfPostponed   // only if some pod has a postponed update
	stepRollOutIfSidecarSets // only if there are SidecarSets

	// These discard remembered results before their next use.
	stepReconcileAllPods
	stepPlanAllWorkloads
	stepPlanAllSidecarSets
	stepUnblockSidecars
)

// invalidates returns the steps that depend on the changed data. Changes that concern single pods also reach their
// workloads, SidecarSets and published status through [podIndex].
//
//nolint:cyclop // one flat case per change
func (c change) invalidates() step {
	switch c {
	case nodeChanged:
		return stepAdmit | stepRollOut | stepReconcileAllPods | stepPlanAllWorkloads | stepPlanAllSidecarSets | stepUnblockSidecars
	case pressureChanged:
		return stepAdmit | stepRollOut | stepUnblockSidecars
	case imagesChanged:
		return stepRollOut | stepPlanAllSidecarSets
	case sourceUpdated:
		return stepAdmit | stepRollOut
	case sourceCoverageChanged:
		return stepReconcileAllPods | stepPlanAllWorkloads
	case objectsChanged:
		return stepRollOutIfPostponed | stepPlanAllSidecarSets
	case runtimeListed:
		return stepAdmit | stepRollOut | stepReconcileAllPods
	case storedStateOutdated:
		return stepPlanAllWorkloads

	case suspensionsChanged, podQueued:
		return stepAdmit
	case podStopped:
		return stepAdmit | stepResize | stepRollOutIfPostponed
	case podRemoved:
		return stepAdmit | stepResize
	case podProgressed:
		return stepRollOutIfSidecarSets
	case awaitedPodChanged, updatePostponed:
		return stepRollOut
	case resizeRequested:
		return stepResize

	case sidecarSetsChanged:
		return stepPlanAllSidecarSets | stepPinAllSidecars // the rollout waits for sidecarSetsSaved
	case sidecarSetsSaved:
		return stepAdmit | stepRollOut
	case sidecarSetsSaveFailed:
		return stepAdmit // pods without sidecars can still start
	case historyChanged:
		return stepAdmit | stepRollOutIfSidecarSets
	case workloadStorageChanged:
		return stepRollOut | stepPlanAllWorkloads

	case checkPeriodElapsed:
		return stepRetrySidecarSave | stepAdmit | stepResize | stepRollOutIfPostponed
	}
	panic(fmt.Sprintf("unknown change %d", c))
}

// agenda holds the steps that are due. All components of a Manager share one.
type agenda struct{ due step }

// record makes the steps that depend on a change due.
func (a *agenda) record(c change) { a.schedule(c.invalidates()) }

// schedule makes a step due because another step has produced work for it.
func (a *agenda) schedule(s step) { a.due |= s }

func (a *agenda) isDue(s step) bool { return a.due&s != 0 }

// take reports whether a step is due, and marks it as done.
func (a *agenda) take(s step) bool {
	due := a.isDue(s)
	a.due &^= s
	return due
}
