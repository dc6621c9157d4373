package workload

import (
	"cmp"
	"slices"
	"sort"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// replicas holds the state for reconciling a workload with long-running replicas.
type replicas struct {
	strategy
	in    *Input
	d     *Decision
	state *Rollout // points into d

	// target is the revision that pods are updated to: the declared one, or the current one after a rollback.
	declared, current, target revision
	// regular holds the replicas by ordinal, without the surge pod.
	regular []*replica
	surge   *replica
	// substitutePods are surplus pods that keep serving in place of unavailable regular pods.
	substitutePods []OwnedPod
}

// all returns the surge replica and the regular ones.
func (r *replicas) all() []*replica { return slices.Concat([]*replica{r.surge}, r.regular) }

// replica is one replica position and its pod, if any.
type replica struct {
	OwnedPod
	ordinal   int
	revision  string
	exists    bool
	available bool
	// servesOldVersion means that the pod is still available with its old version, because its update is postponed.
	servesOldVersion bool
	// updateDisabled means that the strategy does not update the pod.
	updateDisabled bool
	// awaitsPredecessors means that the pod is not created until its predecessors are available, so it cannot test a revision.
	awaitsPredecessors bool
}

func decideReplicas(in Input) Decision {
	d := Decision{State: in.State}
	r := replicas{strategy: strategyOf(in.Workload, in.Node), in: &in, d: &d, state: &d.State.Rollout}
	r.declared = in.declaredRevision(r.spec)
	for i := range r.replicas {
		s := in.replica(r.declared.name(r.firstOrdinal + i))
		s.ordinal, s.updateDisabled = r.firstOrdinal+i, r.paused || r.onDelete || i < r.partition
		r.regular = append(r.regular, s)
	}
	r.surge = in.replica(r.declared.surgeName())

	r.trackRevisions()
	r.observe()
	r.trackFailure()
	r.findSubstitutePods()
	r.trackCompletion()
	r.trackDeadline()
	r.trackPostponement()
	r.assignMissingPods()
	r.checkSurge()
	r.update()
	r.addRegularPods()
	r.addSurgePod()
	d.Status = r.status()
	r.recordEvents()
	return d
}

func (in *Input) replica(name string) *replica {
	m, exists := in.OwnedPods[name]
	if !exists || m.Terminating {
		return &replica{}
	}
	m.Pod = in.withRefreshedAnnotations(m.Pod)
	return &replica{OwnedPod: m, revision: RevisionOf(m.Pod), exists: true}
}

// assign gives the replica a pod. The pod manager recognizes an unchanged pod by its pointer.
func (s *replica) assign(p *corev1.Pod, revision string) {
	if s.revision != revision {
		s.Pod, s.revision, s.available, s.servesOldVersion = p, revision, false, s.available && s.Postponed
	} else if !apiequality.Semantic.DeepEqual(s.Pod, p) {
		s.Pod = p
	}
}

func (r *replicas) updated(s *replica) bool               { return s.revision == r.target.id }
func (r *replicas) outdated(s *replica) bool              { return !s.updateDisabled && !r.updated(s) }
func (r *replicas) updatedButUnavailable(s *replica) bool { return r.updated(s) && !s.available }
func postponed(s *replica) bool                           { return s.Postponed }
func unavailable(s *replica) bool                         { return !s.available }

// startsAtCurrent reports whether a missing pod is created at the current revision. A deleted pod is, until the target
// has been available in some pod, so that deleting pods does not spread a bad update.
func (r *replicas) startsAtCurrent(i int) bool {
	preferCurrent := !r.recreate && r.unverified(r.target.id) && !r.unverified(r.current.id) && r.state.Replicas > 0
	return !r.onDelete && (r.regular[i].updateDisabled || r.state.Failed || r.state.Postponed ||
		preferCurrent && (i < r.state.Replicas || apps.KindOf(r.in.Workload) == "Deployment"))
}

// assignMissingPods chooses the revision of each missing pod.
func (r *replicas) assignMissingPods() {
	for i, s := range r.regular {
		if s.exists {
			continue
		}
		from := r.target
		runs, updated := r.in.RunsAsOrphan(from.pod(s.ordinal))
		if r.startsAtCurrent(i) && !updated {
			from = r.current
		}
		s.assign(from.pod(s.ordinal), from.id)
		s.awaitsPredecessors = r.ordered && slices.ContainsFunc(r.regular[:i], unavailable) && !runs
	}
}

// budgets returns how many more pods may become unavailable, and how many more may be updated to the target. An old pod
// that is not ready may recover, as after a reboot, so replacing it causes no downtime but is still a risk (INV-32).
func (r *replicas) budgets() (downtimeBudget, updateBudget int) {
	switch {
	case !r.usesSurge():
		downtimeBudget, updateBudget = max(1, r.maxUnavailable), max(1, r.maxUnavailable)
	case r.updated(r.surge) && r.surge.available:
		downtimeBudget, updateBudget = 1, 1
	case !r.updated(r.surge) && r.surgeCoversReplica(): // the unavailable pod is updated instead
		updateBudget = 1
	}
	if r.state.Failed && r.target.id == r.declared.id {
		updateBudget = 0
	}
	if r.ordered && len(r.surplus()) > 0 {
		downtimeBudget = 0 // it scales down first
	}
	for _, s := range r.regular {
		if !s.available && !r.awaitsEarlierUpdate(s) {
			downtimeBudget--
		}
		if r.updatedButUnavailable(s) && !s.awaitsPredecessors {
			updateBudget--
		}
	}
	return downtimeBudget, updateBudget
}

// update assigns the target to as many pods as the budgets allow.
func (r *replicas) update() {
	downtimeBudget, updateBudget := r.budgets()
	queue := slices.DeleteFunc(slices.Clone(r.regular), func(s *replica) bool { return s.updateDisabled })
	slices.SortFunc(queue, func(a, b *replica) int {
		return cmp.Or(cmp.Compare(r.rank(a), r.rank(b)), cmp.Compare(b.ordinal, a.ordinal))
	})
	for _, s := range queue {
		serves := s.ready() && !r.unverified(s.revision)
		switch {
		case r.updated(s): // at most its metadata changes
		case r.state.Postponed && !s.Admitted && !r.unverified(s.revision):
			continue // only for an admitted pod is it checked whether the update can start
		case r.exemptFromBudget(s) || !serves && updateBudget > 0:
			updateBudget--
		case updateBudget > 0 && downtimeBudget > 0:
			updateBudget, downtimeBudget = updateBudget-1, downtimeBudget-1
		default:
			continue
		}
		s.awaitsPredecessors = s.awaitsPredecessors && r.updated(s) // an updated pod, like a replaced one, ignores the start order
		s.assign(r.targetFor(s), r.target.id)
	}
}

// targetFor returns the pod of the target revision for a replica. A running program can survive a memory limit that is
// too low for its startup, so a lower limit restarts containers until a pod has become available with it.
func (r *replicas) targetFor(s *replica) *corev1.Pod {
	p := r.target.pod(s.ordinal)
	if s.exists && r.unverified(r.target.id) && (pod.RestartsOnLowerMemoryLimit(s.Pod) || pod.LowersMemoryLimit(s.Pod, p)) {
		p.Annotations[pod.RestartOnLowerMemoryLimitAnnotation] = "true"
	}
	return p
}

// awaitsEarlierUpdate reports whether a pod still serves while it waits for an earlier update, such as for an image.
func (r *replicas) awaitsEarlierUpdate(s *replica) bool {
	return !r.updated(s) && s.ready() && !s.RunsCurrentSpec && !r.unverified(s.revision)
}

// onlyLabelsDiffer reports whether the target differs from a pod only in labels that restart nothing.
func (r *replicas) onlyLabelsDiffer(s *replica) bool {
	return s.exists && withoutLabels(s.revision) == withoutLabels(r.target.id) && !r.in.RestartsContainers(r.targetFor(s))
}

// exemptFromBudget reports whether a pod can be updated regardless of the budget, so that a fix or a revert applies at
// once.
func (r *replicas) exemptFromBudget(s *replica) bool {
	if r.recreate || pod.Stopped(s.Pod) || r.target.spec.Annotations[pod.StoppedAnnotation] == pod.StoppedTrue {
		return true // the manifest asks for downtime
	}
	if r.onlyLabelsDiffer(s) {
		return true
	}
	if reverting := r.target.id == r.current.id && !r.unverified(r.target.id); reverting {
		return !s.ready() || r.unverified(s.revision)
	}
	return !s.ready() && r.unverified(s.revision)
}

// rank orders pods by the impact of a failed update, lowest first.
func (r *replicas) rank(s *replica) int {
	switch {
	case r.unverified(s.revision):
		return 0
	case !s.ready() && s.revision != r.current.id:
		return 1
	case !s.ready():
		return 2
	case r.awaitsEarlierUpdate(s) || s.Postponed:
		return 3
	}
	return 4
}

// addRegularPods adds the regular pods to the decision. An ordered workload starts a pod when its predecessors are
// available, and stops surplus pods from the last one down.
func (r *replicas) addRegularPods() {
	blocked := false
	for _, s := range r.regular {
		if !s.awaitsPredecessors {
			r.d.Pods = append(r.d.Pods, s.Pod)
		}
		blocked = blocked || r.ordered && !s.available
	}
	for _, m := range r.substitutePods {
		r.d.Pods = append(r.d.Pods, m.Pod)
	}
	if !r.ordered {
		return
	}
	surplus := r.surplus()
	for i, m := range surplus {
		if last := i == len(surplus)-1; !m.Terminating && (!last || blocked) {
			r.d.Pods = append(r.d.Pods, m.Pod)
		}
	}
}

// findSubstitutePods keeps one serving surplus pod during a scale-down for each remaining pod that is unavailable. It
// skips StatefulSets, whose pods are not interchangeable.
func (r *replicas) findSubstitutePods() {
	if apps.KindOf(r.in.Workload) == "StatefulSet" {
		return
	}
	missing := 0
	for _, s := range r.regular {
		if !s.available && !s.Stopped {
			missing++
		}
	}
	for _, m := range r.surplus() {
		id := RevisionOf(m.Pod)
		if len(r.substitutePods) < missing && m.ready() && !m.Terminating && !pod.IsSurge(m.Pod) &&
			!r.unverified(id) && (!r.recreate || id == r.target.id) {
			r.substitutePods = append(r.substitutePods, m)
		}
	}
}

// surplus returns the pods outside the range of ordinals, in order.
func (r *replicas) surplus() []OwnedPod {
	var out []OwnedPod
	for _, m := range r.in.OwnedPods {
		if n := ordinalOf(m.Pod); n < r.firstOrdinal || n >= r.firstOrdinal+r.replicas {
			out = append(out, m)
		}
	}
	sort.Slice(out, func(i, j int) bool { return ordinalOf(out[i].Pod) < ordinalOf(out[j].Pod) })
	return out
}
