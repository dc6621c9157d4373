package workload

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// assignMissingPods chooses the revision of each missing pod. updatePods can still update such a pod to the target afterwards.
func (r *reconciler) assignMissingPods() {
	for i, rep := range r.regular {
		if rep.exists {
			continue
		}
		// After the loss of the state file, a pod that seems to be missing can in fact be running. If such a pod runs the target, it
		// keeps the target. It also does not wait for its predecessors. Another revision or a wait would stop the running pod.
		orphanRuns, orphanHasTarget := r.in.RunsAsOrphan(r.target.pod(rep.ordinal))
		chosen := r.target
		if !orphanHasTarget {
			chosen = r.versionForMissingPod(i)
		}
		rep.assign(chosen.pod(rep.ordinal), chosen.id)
		if r.ordered && !orphanRuns {
			rep.awaitsPredecessors = slices.ContainsFunc(r.regular[:i], isUnavailable)
		}
		if r.awaitsHook && !r.verified(chosen.id) {
			rep.awaitsPredecessors = true
		}
	}
}

// versionForMissingPod returns the version with which the missing pod of r.regular[i] is created.
func (r *reconciler) versionForMissingPod(i int) version {
	versions := [...]version{revision.UseDesired: r.declared, revision.UseGood: r.good, revision.UseCurrent: r.current}
	return versions[r.choose(r.declared.name(r.regular[i].ordinal), r.progressOfMissingPod(i))]
}

// progressOfMissingPod returns whether the strategy lets the rollout reach the missing pod of r.regular[i].
func (r *reconciler) progressOfMissingPod(i int) revision.Progress {
	switch {
	case r.onDelete:
		return revision.Reached // deleting a pod is how the user updates it
	case r.regular[i].updateDisabled:
		return revision.LeftOut
	case r.rollout.Postponed:
		return revision.Pending // the target cannot start
	case r.recreate:
		return revision.Reached // two revisions must not run together
	case !r.isUnverifiedUpdate(r.target.id) || r.rollout.Replicas == 0:
		return revision.Reached // the target is verified or is a first install, or no pod served before
	case i < r.rollout.Replicas:
		return revision.Pending // deleting pods must not spread an update that may be bad
	case apps.KindOf(r.in.Workload) == "Deployment":
		// As in Kubernetes, a Deployment that is scaled up during an update adds pods with the old revision. Other kinds do not.
		return revision.Pending
	}
	return revision.Reached
}

// addRegularPods adds the regular pods to the decision. An ordered workload starts a pod only when its predecessors are
// available.
func (r *reconciler) addRegularPods() {
	for _, rep := range r.regular {
		if !rep.awaitsPredecessors {
			r.out.Pods = append(r.out.Pods, rep.Pod)
		}
	}
}

// addSurplusPods adds the pods that a scale-down does not remove yet.
func (r *reconciler) addSurplusPods() {
	for _, owned := range r.substitutePods {
		r.out.Pods = append(r.out.Pods, owned.Pod)
	}
	if !r.ordered {
		return
	}
	// Like the StatefulSet controller, remove one pod at a time from the highest ordinal, and only while all regular
	// pods are available. A terminating pod stays the last one until it is gone.
	kept := r.surplus()
	if len(kept) > 0 && r.allRegular(isAvailable) {
		kept = kept[:len(kept)-1]
	}
	for _, owned := range kept {
		if !owned.Terminating && !owned.StoppedByUser { // a stopped pod would start again, with its old version
			r.out.Pods = append(r.out.Pods, owned.Pod)
		}
	}
}

// findSubstitutePods keeps one serving surplus pod for each regular pod that is unavailable. A scale-down removes the pods with
// the highest ordinals, and those may be the only pods that work.
func (r *reconciler) findSubstitutePods() {
	if apps.KindOf(r.in.Workload) == "StatefulSet" {
		return // its pods are not interchangeable
	}
	needed := 0
	for _, rep := range r.regular {
		if !rep.available && !rep.Stopped {
			needed++
		}
	}
	for _, owned := range r.surplus() {
		if len(r.substitutePods) < needed && r.canSubstitute(owned) {
			r.substitutePods = append(r.substitutePods, owned)
		}
	}
}

// canSubstitute reports whether a surplus pod can serve in place of a regular one.
func (r *reconciler) canSubstitute(owned OwnedPod) bool {
	if !owned.ready() || owned.Terminating {
		return false
	}
	if owned.HasSinglePodClaim {
		return false // the regular pod would wait for that claim for ever
	}
	if pod.IsSurge(owned.Pod) {
		return false // addSurgePod decides how long it stays
	}
	id := apps.RevisionOf(owned.Pod)
	if r.recreate && id != r.target.id {
		return false // a pod with an old revision would keep the new pods from starting
	}
	return r.verified(id)
}

// surplus returns the pods outside the range of ordinals, sorted by ordinal.
func (r *reconciler) surplus() []OwnedPod {
	var pods []OwnedPod
	for _, owned := range r.in.OwnedPods {
		if ordinal := ordinalOf(owned.Pod); ordinal < r.firstOrdinal || ordinal >= r.firstOrdinal+r.replicas {
			pods = append(pods, owned)
		}
	}
	slices.SortFunc(pods, compareOrdinals)
	return pods
}
