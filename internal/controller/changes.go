package controller

import (
	"fmt"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// step is work that the Manager repeats when its inputs have changed. Steps combine as bit flags.
type step uint

const (
	// These run before Handle returns.
	stepPlan step = 1 << iota
	stepDirectAllSidecars
	stepRetrySidecarSave
	stepPublish

	// These run on the next Tick, so that one rollout step covers a burst of reports.
	stepRollOut
	stepRollOutIfPostponed   // only if some pod has a postponed update
	stepRollOutIfSidecarSets // only if there are SidecarSets

	// These discard remembered results before their next use.
	stepPlanAllWorkloads
	stepPlanAllSidecarSets
	stepUnblockSidecars
)

// stepsAfter returns the steps that depend on a change in the pod manager.
func stepsAfter(c podmanager.Change) step {
	switch c {
	case podmanager.NodeChanged:
		return stepRollOut | stepPlanAllWorkloads | stepPlanAllSidecarSets | stepUnblockSidecars
	case podmanager.PressuresChanged:
		return stepRollOut | stepUnblockSidecars
	case podmanager.ImagesChanged:
		return stepRollOut | stepPlanAllSidecarSets
	case podmanager.DeclarationsChanged:
		return stepPlan | stepRollOut
	case podmanager.PodDeleted:
		return stepPlan
	case podmanager.SourceCoverageChanged:
		return stepPlanAllWorkloads
	case podmanager.StoredStateOutdated:
		return stepPlan | stepPlanAllWorkloads
	case podmanager.ReferencedObjectChanged:
		return stepRollOutIfPostponed | stepPlanAllSidecarSets
	case podmanager.RuntimeListed, podmanager.AwaitedPodChanged, podmanager.UpdatePostponed:
		return stepRollOut
	case podmanager.SuspensionsChanged: // a pod that waits for its claim has no worker that would report
		return stepRollOut
	case podmanager.PodStopped: // a predecessor that is known only from the runtime has no owner, so no other change reports its end
		return stepRollOut
	case podmanager.PodProgressed:
		return stepRollOutIfSidecarSets
	case podmanager.CheckPeriodElapsed:
		return stepRetrySidecarSave | stepRollOutIfPostponed
	case podmanager.PodQueued, podmanager.PodRemoved, podmanager.ResourcesChanged:
		return 0 // the controllers learn all that they need from the calls of PodChanged
	}
	panic(fmt.Sprintf("unknown change %d", c))
}

type podKeys = sets.Set[pod.ObjectKey]

// changes implements [podmanager.Watcher]. It holds the steps that are due and their work queues, so that handling an event
// visits only the pods and workloads that the event concerns.
type changes struct {
	due step

	// toRollOut has the changed pods that may reopen the completed rollout of a SidecarSet. toDirect has the pods whose directives must be
	// recomputed.
	toRollOut, toDirect podKeys
	// manifests has the workloads whose manifest has changed. owners has the workloads with a pod that has changed.
	// ownersOfDroppedPods has the workloads with a pod that is no longer desired.
	manifests, owners, ownersOfDroppedPods sets.Set[apps.Key]
	// objects has the objects, such as ConfigMaps, that have changed. The planner needs them in addition to the changed pods,
	// because a workload's template can reference an object before any pod does.
	objects sets.Set[objects.Ref]
	// described caches the results of describeSidecar, by pod and container name. A pod's entry is dropped when the pod, or an
	// object that the pod references, changes.
	described map[pod.ObjectKey]map[string]revision.Container
}

func newChanges() *changes {
	return &changes{
		toRollOut: podKeys{}, toDirect: podKeys{},
		manifests: sets.New[apps.Key](), owners: sets.New[apps.Key](), ownersOfDroppedPods: sets.New[apps.Key](),
		objects: sets.New[objects.Ref](), described: map[pod.ObjectKey]map[string]revision.Container{},
	}
}

func (c *changes) Changed(change podmanager.Change) { c.schedule(stepsAfter(change)) }
func (c *changes) PodDropped(owner apps.Key)        { c.ownersOfDroppedPods.Insert(owner) }
func (c *changes) ObjectChanged(ref objects.Ref)    { c.objects.Insert(ref) }
func (c *changes) WorkloadChanged(key apps.Key)     { c.manifests.Insert(key) }

func (c *changes) PodChanged(e *podmanager.Entry, previousOwner apps.Key) {
	c.toRollOut.Insert(e.Key)
	delete(c.described, e.Key)
	if i := e.Active; i != nil && !e.Key.Cluster && (pod.FromWorkload(i.Desired) || len(i.Sidecars) > 0) {
		c.toDirect.Insert(e.Key)
	}
	for _, owner := range []apps.Key{previousOwner, e.Owner()} {
		if owner != (apps.Key{}) {
			c.owners.Insert(owner)
		}
	}
}

func (c *changes) schedule(s step)   { c.due |= s }
func (c *changes) isDue(s step) bool { return c.due&s != 0 }

// take reports whether a step is due, and marks it as done.
func (c *changes) take(s step) bool {
	due := c.isDue(s)
	c.due &^= s
	return due
}
