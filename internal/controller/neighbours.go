package controller

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// neighbours describes the pods that come from the same manifest file as the given pod but have another owner. Package revision
// needs them because a pod may crash only because a neighbour, such as its database, is still starting. If several neighbours are
// starting, the result names the alphabetically first. The name is stored, so it must not vary between calls.
func (w *workloads) neighbours(key types.NamespacedName) (out revision.Neighbours) {
	self := w.pods.Entries[pod.ObjectKey{NamespacedName: key}]
	of := self.Active
	for _, e := range w.pods.Entries {
		sameOwner := e == self || (of.HasOwner() && e.Owner() == self.Owner())
		if sameOwner || e.LastDesired() == nil || pod.Origin(e.LastDesired()) != pod.Origin(of.Desired) {
			continue
		}
		name := "pod " + e.Key.String()
		if w.hasCrashed(e) {
			out.Crashed = append(out.Crashed, name)
		} else if isStarting(e) || w.copyOf(e.Owner()).IsBusy() {
			out.Starting = min(cmp.Or(out.Starting, name), name)
		}
	}
	return out
}

// hasCrashed reports whether a pod has crashed before it was ready, or belongs to a workload whose desired revision has failed.
func (w *workloads) hasCrashed(e *podmanager.Entry) bool {
	if plan := w.plans[e.Owner()]; plan != nil && plan.Status.Failure != nil {
		return true
	}
	return isUnfinished(e) && w.containerReport(e.Active).AnyCrashed()
}

// isStarting reports whether the active pod runs, and has not been ready.
func isStarting(e *podmanager.Entry) bool {
	return isUnfinished(e) && slices.ContainsFunc(e.Active.Report.Observed.Containers, pod.Container.Live) && e.Active.Suspended == nil
}

// isUnfinished reports whether the active pod has yet to finish starting, which means that it has never been ready. The pod of a
// Job always counts as unfinished, because it must complete rather than become ready. The pod of a CronJob never counts as
// unfinished.
func isUnfinished(e *podmanager.Entry) bool {
	instance, kind := e.Active, e.Owner().Kind
	if instance == nil || instance.Report.Status == nil {
		return false
	}
	wasNeverReady := !instance.WasReady && !instance.IsReady()
	return kind == "Job" || (kind != "CronJob" && wasNeverReady)
}
