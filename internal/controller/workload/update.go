package workload

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// budget limits the updates of one reconcile. Kubernetes has a single limit, and does not count the replacement of an unready pod
// against that limit. But after a reboot no pod is ready, so under that rule a bad revision would reach all pods. Replacing an
// unready pod causes no downtime but is still a risk, so the budget has a second limit for that case (INV-32).
type budget struct {
	// downtime is how many more pods may become unavailable.
	downtime int
	// updates is how many more pods may have the target without being available.
	updates int
}

// updatePods assigns the target to as many pods as the budget allows.
func (r *reconciler) updatePods() {
	remaining := r.remainingBudget()
	for _, rep := range r.updateQueue() {
		switch {
		case r.updated(rep):
			// At most the pod's metadata changes, which uses no budget.
		case r.keepsRevisionWhilePostponed(rep), r.rollout.ReleaseState.KeepsFailedPods():
			continue
		case r.exemptFromBudget(rep):
			remaining.updates--
		case remaining.updates <= 0:
			continue
		case !r.serves(rep):
			remaining.updates--
		case remaining.downtime > 0:
			remaining.updates--
			remaining.downtime--
		default:
			continue
		}
		if !r.updated(rep) {
			rep.awaitsPredecessors = false // a pod that is being updated does not wait for the pods before it
		}
		rep.assign(r.targetFor(rep), r.target.id)
	}
}

// totalBudget returns what the strategy allows, before any pod is counted.
func (r *reconciler) totalBudget() budget {
	switch {
	case !r.usesSurge():
		limit := max(1, r.maxUnavailable) // maxUnavailable is 0 here if the surge pod could not run
		return budget{downtime: limit, updates: limit}
	case r.updated(r.surge) && r.surge.available && !r.surge.SidecarsUpdating:
		return budget{downtime: 1, updates: 1}
	case !r.updated(r.surge) && r.surgeCoversReplica():
		// The surge pod of an earlier rollout still serves, so the unavailable pod tries the target instead.
		return budget{updates: 1}
	}
	return budget{} // wait for the surge pod
}

// remainingBudget returns the total budget minus the part that unavailable pods already use.
func (r *reconciler) remainingBudget() budget {
	remaining := r.totalBudget()
	if r.ordered && len(r.surplus()) > 0 {
		remaining.downtime = 0 // like the StatefulSet controller, scale down first
	}
	for _, rep := range r.regular {
		if rep.SidecarsUpdating || (!rep.available && !r.awaitsEarlierUpdate(rep)) {
			remaining.downtime--
		}
		if r.updatedButUnavailable(rep) && !rep.awaitsPredecessors {
			remaining.updates--
		}
	}
	return remaining
}

// updateQueue returns the replicas that the strategy updates: by rank, and then from the highest ordinal down.
func (r *reconciler) updateQueue() []*replica {
	queue := slices.DeleteFunc(slices.Clone(r.regular), func(rep *replica) bool { return rep.updateDisabled })
	slices.SortFunc(queue, func(a, b *replica) int {
		return cmp.Or(cmp.Compare(r.rank(a), r.rank(b)), cmp.Compare(b.ordinal, a.ordinal))
	})
	return queue
}

// rank orders the pods by how much would be lost if their update failed. The pod with the least to lose has the lowest rank.
func (r *reconciler) rank(rep *replica) int {
	switch {
	case !r.verified(rep.revision):
		return 0 // its revision has never worked
	case !rep.ready() && rep.revision != r.current.id:
		return 1 // it is down, with the revision of an unfinished rollout
	case !rep.ready() || rep.SidecarsUpdating:
		return 2 // it is down, but may recover
	case r.awaitsEarlierUpdate(rep) || rep.Postponed:
		return 3 // it serves, but was already chosen for an update
	}
	return 4
}

// serves reports whether a pod is working, so that updating it would cause downtime. Readiness alone does not show that: without
// a readiness probe, a program that is about to crash is ready. The pod's revision must therefore be verified too, or the pod must be
// available with an earlier release. Such a release is not verified if it has once crashed, even if only during an outage. A resize
// makes a pod unavailable for a while, but the pod still serves if its containers have kept running.
func (r *reconciler) serves(rep *replica) bool {
	works := r.verified(rep.revision) || (rep.revision != r.declared.id && (rep.available || r.hasKeptRunning(rep)))
	return rep.ready() && works && !rep.SidecarsUpdating
}

// hasKeptRunning reports whether all long-running containers of a pod have run for as long as a first pod must be ready.
func (r *reconciler) hasKeptRunning(rep *replica) bool {
	period := r.firstReadyPeriod(rep)
	return len(rep.Containers) > 0 && !slices.ContainsFunc(rep.Containers, func(c revision.Container) bool {
		return !c.Init && (c.RunningSince.IsZero() || r.in.Now.Wall.Sub(c.RunningSince) < period)
	})
}

// awaitsEarlierUpdate reports whether a pod still serves while it waits for an earlier update, such as for an image.
func (r *reconciler) awaitsEarlierUpdate(rep *replica) bool {
	return !r.updated(rep) && !rep.RunsCurrentSpec && r.serves(rep)
}

// keepsRevisionWhilePostponed reports whether a pod keeps its working revision because the target cannot start. This only
// concerns pods that are not admitted. The pod manager postpones the update of an admitted pod by itself, but it would give any
// other pod the target without checking that the target can start.
func (r *reconciler) keepsRevisionWhilePostponed(rep *replica) bool {
	return r.rollout.Postponed && !rep.Admitted && r.verified(rep.revision)
}

// exemptFromBudget reports whether a pod is updated even if the budget is used up, so that a fix or a revert applies at
// once.
func (r *reconciler) exemptFromBudget(rep *replica) bool {
	targetIsStopped := r.target.spec.Annotations[pod.StoppedAnnotation] == pod.StoppedTrue
	if r.recreate || rep.StoppedByUser || targetIsStopped {
		return true // the manifest or the user asks for downtime
	}
	if r.onlyLabelsDiffer(rep) {
		return true // nothing restarts
	}
	if reverting := r.target.id == r.current.id && r.verified(r.target.id); reverting || r.needsGoodRevision() {
		return !r.serves(rep) && !r.interruptsEarlierVersion(rep) // the target is known to work
	}
	return !rep.ready() && !r.verified(rep.revision) // there is nothing to lose
}

// interruptsEarlierVersion reports whether the target would stop containers that have stayed ready while the pod waits for an
// earlier update, such as for an image. The pod's revision says nothing about those containers, because they do not run it.
func (r *reconciler) interruptsEarlierVersion(rep *replica) bool {
	stayedReady := rep.ready() && rep.ReadySince.Add(r.firstReadyPeriod(rep)).Reached(r.in.Now)
	return stayedReady && !rep.RunsCurrentSpec && r.in.RestartsContainers(r.targetFor(rep))
}

// onlyLabelsDiffer reports whether the target differs from a pod only in labels that restart nothing.
func (r *reconciler) onlyLabelsDiffer(rep *replica) bool {
	if !rep.exists || apps.WithoutLabels(rep.revision) != apps.WithoutLabels(r.target.id) {
		return false
	}
	return !r.in.RestartsContainers(r.targetFor(rep)) // a container can read a label at startup
}

// targetFor returns the pod of the target revision for a replica.
func (r *reconciler) targetFor(rep *replica) *corev1.Pod {
	p := r.target.pod(rep.ordinal)
	if !rep.exists || r.verified(r.target.id) {
		return p
	}
	// A running program can survive a memory limit that is too low for its startup. A lower limit therefore restarts
	// containers until a pod has become available with it.
	if pod.RestartsOnLowerMemoryLimit(rep.Pod) || pod.LowersMemoryLimit(rep.Pod, p) {
		p.Annotations[pod.RestartOnLowerMemoryLimitAnnotation] = "true"
	}
	return p
}

// Disruption is the budget that a workload shares with its SidecarSets.
type Disruption struct {
	// Max is how many pods the workload and its SidecarSets may take down together, or 0 for no limit.
	Max int
	// Pods names the pods that the workload's own rollout has taken down, or will take down once their updates can start.
	Pods []string
}

func (r *reconciler) disruption() Disruption {
	out := Disruption{Max: max(1, r.maxUnavailable)}
	for _, rep := range r.regular {
		if r.updatedButUnavailable(rep) && !rep.Stopped && r.updating() {
			out.Pods = append(out.Pods, rep.Pod.Name)
		}
	}
	return out
}
