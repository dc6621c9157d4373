package workload

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// reconciler holds the state of one reconcile of a workload with long-running replicas.
type reconciler struct {
	strategy
	in      *Input
	out     *Decision
	rollout *Rollout // points into out

	// The package comment explains these four revisions. As long as the workload has no good revision, good equals current.
	declared, current, good, target version
	// awaitsHook means that no pod may get the desired revision yet, because the workload waits for a Helm hook; see hooks.go.
	awaitsHook bool
	// awaitsListeners means that a pod without a readiness probe must listen before it can be available; see listeners.go.
	awaitsListeners bool
	// isUnsteady means that the release has crashed, and that some pod has not been ready for long enough since.
	isUnsteady bool
	// regular holds the replicas by ordinal, without the surge pod.
	regular []*replica
	surge   *replica
	// substitutePods are surplus pods that keep serving in place of unavailable regular pods.
	substitutePods []OwnedPod
}

// decideReplicas reconciles any workload except a Job or a CronJob.
func decideReplicas(in Input) Decision {
	out := Decision{State: in.State}
	r := newReconciler(&in, &out)

	// Step 1: Judge the revisions, and find the target.
	r.abandonUnwantedCopy()
	r.judgeRevisions()
	r.keepBuilds()
	r.chooseTarget()

	// Step 2: Find the available pods.
	r.observe()
	r.findSubstitutePods()

	// Step 3: Record the progress of the rollout.
	r.trackCompletion()
	r.trackDeadline()
	r.trackPostponement()

	// Step 4: Choose a revision for each missing pod.
	r.assignMissingPods()

	// Step 5: Update pods. The budgets depend on whether a surge pod can run.
	r.checkSurge()
	r.updatePods()
	r.prepareClaim()

	// Step 6: List the desired pods.
	r.addRegularPods()
	r.addSurplusPods()
	r.addSurgePod()

	// Step 7: Report.
	out.Status = r.status()
	out.IsStalled = r.isStalled(out.Status.Reason)
	out.FirstReplica = r.firstReplica()
	out.Disruption = r.disruption()
	out.ListenerCheck = r.listenerCheck()
	out.Paused = r.paused || r.onDelete || r.partition >= r.replicas
	r.recordEvents()
	return out
}

func newReconciler(in *Input, out *Decision) *reconciler {
	r := &reconciler{strategy: strategyOf(in.Workload, in.Node), in: in, out: out, rollout: &out.State.Rollout}
	out.State.FollowsTags = apps.FollowsTags(in.Workload)
	r.declare()
	for i := range r.replicas {
		ordinal := r.firstOrdinal + i
		rep := in.replica(r.declared.name(ordinal))
		rep.ordinal = ordinal
		awaitsDeletion := r.onDelete && !rep.StoppedByUser
		rep.updateDisabled = r.paused || awaitsDeletion || i < r.partition
		r.regular = append(r.regular, rep)
	}
	r.surge = in.replica(r.declared.surgeName())
	r.awaitsHook = out.awaitsHook(in, in.Hooks.Pending != apps.Key{} && len(in.State.Released) == 0 && r.startedWithoutRecord())
	r.awaitsListeners = r.listenerCheck() == apps.AwaitListeners
	for _, rep := range r.all() {
		r.awaitListener(rep)
	}
	return r
}

// startedWithoutRecord reports whether the desired revision may already be running although [State.Released] is empty. That
// happens if an earlier nodelet version has started the pods, or if the state file was lost.
func (r *reconciler) startedWithoutRecord() bool {
	return r.anyRegular(func(rep *replica) bool {
		orphanRuns, _ := r.in.RunsAsOrphan(r.declared.pod(rep.ordinal))
		return orphanRuns || rep.revision == r.declared.id
	})
}

// all returns the surge replica and the regular ones.
func (r *reconciler) all() []*replica { return slices.Concat([]*replica{r.surge}, r.regular) }

// anyRegular reports whether a regular replica matches. It stops at the first match.
func (r *reconciler) anyRegular(matches func(*replica) bool) bool {
	return slices.ContainsFunc(r.regular, matches)
}

// allRegular reports whether all regular replicas match. It returns true if there are no regular replicas.
func (r *reconciler) allRegular(matches func(*replica) bool) bool {
	return !r.anyRegular(func(rep *replica) bool { return !matches(rep) })
}

// updated reports whether a replica has been assigned the target. The replica's containers may not run the target yet.
func (r *reconciler) updated(rep *replica) bool { return rep.revision == r.target.id }

// outdated reports whether the rollout has yet to update a replica.
func (r *reconciler) outdated(rep *replica) bool { return !rep.updateDisabled && !r.updated(rep) }

func (r *reconciler) updatedButUnavailable(rep *replica) bool {
	return r.updated(rep) && !rep.available
}

// replica is one position of a workload, such as web-0, and its pod, if any.
type replica struct {
	OwnedPod
	ordinal int
	// revision is the ID of the revision of Pod. For a missing pod, it is empty until assign has chosen a revision.
	revision string
	// exists means that the pod existed before this reconcile, and is not terminating.
	exists bool
	// available means that the pod runs its revision and has been ready for long enough.
	available bool
	// awaitsListener means that the pod is ready, but does not listen yet. ReadySince is then zero.
	awaitsListener bool
	// servesOldVersion means that the pod is still available with its old version, because its update is postponed.
	servesOldVersion bool
	// updateDisabled means that the strategy does not update the pod.
	updateDisabled bool
	// awaitsPredecessors means that the pod is not created yet, because it waits for the pods with lower ordinals to become
	// available or for a Helm hook to succeed. Such a pod cannot show whether its revision works.
	awaitsPredecessors bool
}

// replica returns the replica with the given pod name. A terminating pod counts as missing.
func (in *Input) replica(name string) *replica {
	owned, exists := in.OwnedPods[name]
	if !exists || owned.Terminating {
		return &replica{}
	}
	owned.Pod = in.withRefreshedAnnotations(owned.Pod)
	return &replica{OwnedPod: owned, revision: apps.RevisionOf(owned.Pod), exists: true}
}

// assign makes p, which has the given revision, the desired pod of the replica.
func (rep *replica) assign(p *corev1.Pod, revision string) {
	if rep.revision == revision {
		// The pod manager recognizes an unchanged pod by its pointer.
		if !apiequality.Semantic.DeepEqual(rep.Pod, p) {
			rep.Pod = p
		}
		return
	}
	rep.Pod = p
	rep.revision = revision
	rep.servesOldVersion = rep.available && rep.Postponed
	rep.available = false // it has yet to become available with the new revision
}

func isAvailable(rep *replica) bool   { return rep.available }
func isUnavailable(rep *replica) bool { return !rep.available }
func isPostponed(rep *replica) bool   { return rep.Postponed }
func isStopped(rep *replica) bool     { return rep.Stopped }
func isNotStopped(rep *replica) bool  { return !rep.Stopped }
