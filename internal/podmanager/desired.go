package podmanager

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

func (e SourceUpdated) apply(m *Manager) {
	if e.Set.Source == pod.ClusterSource {
		m.node.clusterNode = e.Set.Node
		m.emit(m.sources.reportBlocked(e.Set, m.HasPod)...)
	}
	first := m.sources.latest[e.Set.Source] == nil
	before := m.sources.put(e.Set)
	if !slices.Equal(before.Problems, e.Set.Problems) {
		m.emit(m.problems.report("source "+e.Set.Source, e.Set.Problems)...)
	}
	newClasses := !apiequality.Semantic.DeepEqual(m.node.priorityClasses, e.PriorityClasses)
	newLabels := !apiequality.Semantic.DeepEqual(m.node.declaredLabels, e.Namespaces)
	m.node.priorityClasses = e.PriorityClasses
	m.node.labelNamespaces(e.Namespaces)
	if first || newLabels || len(e.Changed) > 0 || !slices.Equal(before.SidecarSets, e.Set.SidecarSets) || m.sidecars.hasDeleted() {
		effects, refused := m.sidecars.syncSets(e.Whitelist, m.now)
		m.emit(effects...)
		m.emit(m.problems.report(sidecarSetProblemsKey, refused)...)
	}
	if first || newClasses || newLabels || !slices.Equal(before.IncompleteOrigins, e.Set.IncompleteOrigins) { // these can affect any pod
		m.pods.reindexAll()
		m.workloads.invalidateAll()
	}
	m.invalidateDependents(e.Changed)
	m.warnOfViolations(m.pods.liveByKeys(m.syncDesiredPods()))
	m.retryDependents(e.Changed)
	if newClasses {
		m.emit(m.problems.report("PriorityClasses", m.node.duplicateDefaults())...)
	}
	m.pending.admission, m.pending.rollout = true, true
}

// invalidateDependents invalidates the cached decisions that depend on changed objects. With restart-on-change,
// ConfigMap and Secret contents are part of a revision.
func (m *Manager) invalidateDependents(changed []objects.Ref) {
	for _, ref := range changed {
		for key := range m.pods.byReferencedObject[ref] {
			m.pods.reindex(key)
			m.workloads.invalidateOwner(m.pods.entries[key].lastDesired())
		}
	}
	m.workloads.invalidateDependents(changed)
}

// retryDependents wakes the pods that refer to changed objects, or inherit pull secrets from a changed ServiceAccount. It
// skips deleted pods, whose objects are often deleted too.
func (m *Manager) retryDependents(changed []objects.Ref) {
	users := nameSet{}
	for _, ref := range changed {
		for key := range m.pods.byReferencedObject[ref] {
			if ref.Kind != apis.KindServiceAccount || len(m.node.accountSecrets(m.pods.activeInstance(key).pod)) > 0 {
				users[key] = true
			}
		}
	}
	for _, c := range m.pods.liveByKeys(sortedKeys(users)) {
		m.emit(UpdateWorker{UID: c.pod.UID, Retry: true})
	}
}

// syncDesiredPods updates the desired pods from the sources and their workloads, and returns the keys of the changed or
// pending pods. Deletions come last, so that a pod keeps running when it moves between sources.
func (m *Manager) syncDesiredPods() []pod.ObjectKey {
	m.pending.publish = true
	m.emit(m.workloads.plan(workload.Input{
		Node: m.node.object(), Now: m.now, ConfigHash: m.node.ConfigHash,
		CannotSurge: m.queue.surgeCheck(m.now), RestartsContainers: m.updatePlanner.disruptionCheck(m.now),
	})...)
	for _, key := range m.sources.changedPods.take() {
		m.pods.toReconcile[key] = true
	}
	maps.Copy(m.pods.toReconcile, m.pods.pendingWork)
	for p := range m.problems[duplicateProblemsKey] {
		m.pods.toReconcile[pod.ObjectKey{NamespacedName: p.Object}] = true
	}
	keys := m.pods.toReconcile.take()
	var duplicates []objects.Problem
	for _, set := range m.sources.sorted() {
		for _, key := range keys {
			duplicates = append(duplicates, m.setDesired(set, key)...)
		}
	}
	m.emit(m.problems.report(duplicateProblemsKey, duplicates)...)
	for _, key := range keys {
		if e := m.pods.entries[key]; e != nil && e.desired != nil && m.sources.noLongerDeclares(e.desired) {
			e.desired = nil
			m.reconcileEntry(key, e)
		}
	}
	m.deleteOrphans()
	return keys
}

const duplicateProblemsKey = "duplicates"

// setDesired marks the pod that a source declares under key as desired, and returns a problem for each name conflict.
func (m *Manager) setDesired(set *sourceSnapshot, key pod.ObjectKey) (duplicates []objects.Problem) {
	pods := set.pods[key]
	if len(pods) == 0 {
		return nil
	}
	for _, other := range pods[1:] {
		duplicates = append(duplicates, duplicateProblem(other, "another object"))
	}
	p, e := pods[0], m.pods.entry(key)
	if e.desired != nil && pod.Source(e.desired) != set.Source {
		switch {
		case m.sources.declares(e.desired):
			return append(duplicates, duplicateProblem(p, pod.Origin(e.desired)))
		case m.sources.awaitsFirstSync(pod.Source(e.desired)):
			return duplicates // that source may still declare the pod
		}
	}
	if e.desired != p || e.active == nil { // an unchanged manifest keeps its pointer
		e.desired = p
		m.reconcileEntry(key, e)
	}
	return duplicates
}

// reconcileEntry takes the next step from the actual to the desired state of a pod.
func (m *Manager) reconcileEntry(key pod.ObjectKey, e *entry) {
	defer m.pods.reindex(key)
	if e.desired == nil {
		e.reserved = nil
	}
	switch {
	case e.desired == nil && e.active == nil:
		m.emit(NotPending{key})
		m.emit(m.suspensions.forget(key)...)
		m.pods.prune(key)
	case e.active != nil:
		m.reconcileActive(e)
	case !m.pods.runtimeListed:
		m.emit(Pending{e.desired, pod.Wait{Reason: "RuntimeNotReady", Message: "the container runtime has not listed its pods yet"}})
	case !m.sources.sidecarSetsKnown():
		m.emit(Pending{e.desired, pod.Wait{
			Reason:  "SourcesNotReady",
			Message: "the manifest directory has not been read yet, and may have SidecarSets for the pod",
		}})
	case !e.isStopped(): // the pod starts after its predecessor has terminated (INV-4)
	case isTerminal(e.desired):
		m.finalizeTerminalPod(key, e)
	case e.rejectedUID != "" && e.rejectedUID == e.desired.UID:
	case m.adopt(key, e):
		e.reserved = nil
	default:
		m.queue.add(key)
		m.pending.admission = true
	}
}

// reconcileActive deletes or updates the active pod.
func (m *Manager) reconcileActive(e *entry) {
	switch c, p := e.active, e.desired; {
	case p == nil || p.DeletionTimestamp != nil || p.UID != "" && p.UID != c.pod.UID:
		m.emit(c.deleteWithin(m.sources.deletionGrace(c.pod, p))...)
	case !c.deleting:
		m.updateActivePod(e)
	}
}

// isTerminal reports whether a pod must not run again although its source still declares it.
func isTerminal(p *corev1.Pod) bool { return p.DeletionTimestamp != nil || podutil.IsPodTerminal(p) }

// finalizeTerminalPod stops what is left of a terminal pod, and then confirms its deletion to the source.
func (m *Manager) finalizeTerminalPod(key pod.ObjectKey, e *entry) {
	m.queue.remove(key)
	switch {
	case m.adopt(key, e):
		if e.active != nil {
			m.emit(e.active.delete("")...)
		}
	case e.desired.DeletionTimestamp != nil && len(e.terminating) == 0:
		m.emit(ConfirmDeletion{e.desired})
	}
}

// apply stores a worker's report and triggers the steps that were waiting for it.
func (e WorkerReported) apply(m *Manager) {
	c := m.pods.instances[e.Pod.UID]
	if c == nil {
		return
	}
	before, wasStopped := c.report, c.isStopped()
	c.report = e.Report
	m.removeFailedDebugContainers(c)
	c.recordTimes(m.now)
	m.pods.reindex(c.key)
	if len(m.sidecars.histories) > 0 || c.update.blockedBy != nil || c.hasOwner() {
		m.pending.rollout = c.inspectionArrived() || m.pending.rollout || c.reportChanged(before)
	}
	if e.Phase >= pod.PhaseTerminated && before.Phase < pod.PhaseTerminated {
		m.startReplacement(c)
	}
	if !wasStopped && c.isStopped() {
		m.pending.admission, m.pending.resizes = true, true
		m.pending.rollout = m.pending.rollout || m.pods.hasPostponedUpdate()
		m.emit(m.suspensions.podStopped(c)...)
		m.emit(m.pods.allowSandboxes(m.sources)...)
	}
}

// startReplacement releases the pod name of a terminated pod to its replacement. It does not wait for cleanup, which
// may block.
func (m *Manager) startReplacement(c *podInstance) {
	if m.pods.releaseName(c) {
		m.emit(ReleasePodName{c.key.NamespacedName, c.pod.UID})
		m.reconcileEntry(c.key, m.pods.entry(c.key))
		m.queue.prioritizeReplacement(c.key)
	}
}

// apply forgets a pod after its cleanup, and queues the pod that waits for its name.
func (e WorkerFinished) apply(m *Manager) {
	c := m.pods.instances[e.UID]
	if c == nil {
		return
	}
	podEntry := m.pods.remove(c)
	m.sidecars.forget(e.UID)
	m.emit(m.suspensions.podRemoved(c)...)
	if podEntry.active == nil { // otherwise the replacement has the name
		m.emit(ReleasePodName{c.key.NamespacedName, e.UID})
	}
	m.emit(Forget(e))
	m.reconcileEntry(c.key, podEntry)
	m.queue.prioritizeReplacement(c.key)
	m.pending.admission, m.pending.resizes = true, true
	m.pending.rollout = m.pending.rollout || c.hasOwner() // an ordered workload waits for this
}
