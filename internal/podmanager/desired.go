package podmanager

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

func (e SourceUpdated) apply(m *Manager) {
	snapshot := e.Snapshot
	if snapshot.Source == pod.ClusterSource {
		m.node.clusterNode = snapshot.Node
		m.emit(m.sources.reportBlocked(snapshot, m.HasPod)...)
	}
	firstSync := m.sources.latest[snapshot.Source] == nil
	before := m.sources.put(snapshot)
	m.pods.objectsChanged(e.Changed)
	if !slices.Equal(before.Problems, snapshot.Problems) {
		m.emit(m.problems.report("source "+snapshot.Source, snapshot.Problems)...)
	}

	newClasses := !apiequality.Semantic.DeepEqual(m.node.priorityClasses, e.PriorityClasses)
	newLabels := !apiequality.Semantic.DeepEqual(m.node.declaredLabels, e.Namespaces)
	if newClasses || newLabels {
		m.node.edit(func(s *nodeState) {
			s.priorityClasses = e.PriorityClasses
			s.declaredLabels = e.Namespaces
		})
	}

	// SidecarSets come before pods, so that a pod gets the sidecars that arrive with it.
	newSidecarSets := firstSync || !slices.Equal(before.SidecarSets, snapshot.SidecarSets)
	newLabelsOrObjects := newLabels || len(e.Changed) > 0 // the whitelist is a ConfigMap
	if newSidecarSets || newLabelsOrObjects || m.sidecars.hasDeleted() {
		effects, refused := m.sidecars.syncSets(e.Whitelist, m.now)
		m.emit(effects...)
		m.emit(m.problems.report(sidecarSetProblemsKey, refused)...)
	}

	reconciled := m.syncDesiredPods()
	m.warnOfViolations(m.pods.liveByKeys(reconciled))
	m.updatePins() // first, or old pods would be shown the values of a new release
	m.retryDependents(e.Changed)
	if newClasses {
		m.emit(m.problems.report("PriorityClasses", m.node.duplicateDefaults())...)
	}
}

// retryDependents wakes the pods that refer to changed objects, or inherit pull secrets from a changed ServiceAccount. It
// skips deleted pods, whose objects are often deleted too.
func (m *Manager) retryDependents(changed []objects.Ref) {
	dependents := podKeys{}
	for _, ref := range changed {
		for key := range m.pods.byReferencedObject[ref] {
			if ref.Kind != apis.KindServiceAccount || len(m.node.accountSecrets(m.pods.activeInstance(key).pod)) > 0 {
				dependents.Insert(key)
			}
		}
	}
	for _, instance := range m.pods.liveByKeys(sortedKeys(dependents)) {
		m.emit(UpdateWorker{UID: instance.pod.UID, Retry: true})
	}
}

// syncDesiredPods updates the desired pods from the sources and their workloads, and returns the keys that it visited.
func (m *Manager) syncDesiredPods() []pod.ObjectKey {
	m.agenda.schedule(stepPublish)
	m.emit(m.workloads.plan(workload.Input{
		Node:               m.node.object(),
		Now:                m.now,
		ConfigHash:         m.node.ConfigHash,
		LoadZone:           m.node.LoadZone,
		CannotSurge:        m.queue.surgeCheck(m.now),
		RestartsContainers: m.updatePlanner.disruptionCheck(m.now),
	})...)

	keys := m.takeKeysToReconcile()
	var duplicates []objects.Problem
	for _, snapshot := range m.sources.sorted() {
		for _, key := range keys {
			duplicates = append(duplicates, m.applyDeclaration(snapshot, key)...)
		}
	}
	m.emit(m.problems.report(duplicateProblemsKey, duplicates)...)

	// Deletions come last, so that a pod keeps running when it moves between sources.
	for _, key := range keys {
		if e := m.pods.entries[key]; e != nil && e.desired != nil && m.sources.noLongerDeclares(e.desired) {
			e.setDesired(nil)
			m.reconcileEntry(e)
		}
	}
	m.deleteOrphans()
	return keys
}

const duplicateProblemsKey = "duplicates"

// takeKeysToReconcile returns the sorted keys of the pods that have changed, wait for something, or have a name conflict.
func (m *Manager) takeKeysToReconcile() []pod.ObjectKey {
	keys := takeAll(&m.pods.toReconcile)
	maps.Copy(keys, takeAll(&m.sources.changedPods))
	maps.Copy(keys, m.pods.pendingWork)
	for problem := range m.problems[duplicateProblemsKey] { // a conflict that is not found again counts as resolved
		keys.Insert(pod.ObjectKey{NamespacedName: problem.Object})
	}
	if m.agenda.take(stepReconcileAllPods) {
		maps.Copy(keys, sets.KeySet(m.pods.entries))
	}
	return sortedKeys(keys)
}

// applyDeclaration makes the pod that a source declares under key desired, and returns a problem for each name conflict.
func (m *Manager) applyDeclaration(snapshot *sourceSnapshot, key pod.ObjectKey) (duplicates []objects.Problem) {
	pods := snapshot.pods[key]
	if len(pods) == 0 {
		return nil
	}
	for _, other := range pods[1:] {
		duplicates = append(duplicates, duplicateProblem(other, "another object"))
	}
	declared := pods[0]
	e := m.pods.entry(key)
	if e.desired != nil && pod.Source(e.desired) != snapshot.Source { // the source that has the name keeps it
		switch {
		case m.sources.declares(e.desired):
			return append(duplicates, duplicateProblem(declared, pod.Origin(e.desired)))
		case m.sources.awaitsFirstSync(pod.Source(e.desired)):
			return duplicates // that source may still declare the pod
		}
	}
	if e.desired != declared || e.active == nil { // an unchanged manifest keeps its pointer
		e.setDesired(declared)
		m.reconcileEntry(e)
	}
	return duplicates
}

// reconcileEntry takes the next step from the actual to the desired state of a pod.
func (m *Manager) reconcileEntry(e *entry) {
	switch {
	case e.active != nil:
		m.reconcileActive(e)
	case e.desired == nil:
		m.emit(NotPending{e.key})
		m.emit(m.suspensions.forget(e.key)...)
		m.pods.prune(e.key)
	case !m.pods.runtimeListed:
		m.emit(Pending{e.desired, pod.Wait{Reason: "RuntimeNotReady", Message: "the container runtime has not listed its pods yet"}})
	case !m.sources.sidecarSetsKnown():
		m.emit(Pending{e.desired, pod.Wait{
			Reason:  "SourcesNotReady",
			Message: "the manifest directory has not been read yet, and may have SidecarSets for the pod",
		}})
	case !e.isStopped():
		// The pod starts after its predecessor has terminated (INV-4).
	case isTerminal(e.desired):
		m.finalizeTerminalPod(e)
	case e.wasRejected():
		// The pod has failed, and its controller replaces it.
	case m.adopt(e):
		e.releaseReservation()
	default:
		m.queue.add(e.key)
	}
}

// reconcileActive deletes or updates the active pod.
func (m *Manager) reconcileActive(e *entry) {
	instance := e.active
	deleted := e.desired == nil || e.desired.DeletionTimestamp != nil
	switch {
	case deleted || declaresOtherUID(e.desired, instance.pod.UID):
		m.emit(instance.deleteWithin(m.sources.deletionGrace(instance.pod, e.desired))...)
	case !instance.deleting:
		m.updateActivePod(e)
	}
}

// declaresOtherUID reports whether desired is another pod of the same name. A manifest without a UID matches any.
func declaresOtherUID(desired *corev1.Pod, uid types.UID) bool {
	return desired.UID != "" && desired.UID != uid
}

// isTerminal reports whether a pod must not run again although its source still declares it.
func isTerminal(p *corev1.Pod) bool { return p.DeletionTimestamp != nil || podutil.IsPodTerminal(p) }

// finalizeTerminalPod stops what is left of a terminal pod, and then confirms its deletion to the source.
func (m *Manager) finalizeTerminalPod(e *entry) {
	m.queue.remove(e.key)
	switch {
	case m.adopt(e):
		if e.active != nil {
			m.emit(e.active.delete("")...)
		}
	case e.desired.DeletionTimestamp != nil && len(e.terminating) == 0:
		m.emit(ConfirmDeletion{e.desired})
	}
}

// apply stores a worker's report, and lets the pods proceed that waited for this one to stop.
func (e WorkerReported) apply(m *Manager) {
	instance := m.pods.instances[e.Pod.UID]
	if instance == nil {
		return
	}
	wasTerminated := instance.report.Phase >= pod.PhaseTerminated
	wasStopped := instance.isStopped()
	instance.setReport(e.Report, m.now)
	m.removeFailedDebugContainers(instance)
	if !wasTerminated && e.Phase >= pod.PhaseTerminated {
		m.startReplacement(instance)
	}
	if !wasStopped && instance.isStopped() {
		m.emit(m.suspensions.podStopped(instance)...)
		m.emit(m.pods.allowSandboxes(m.sources)...)
	}
}

// startReplacement releases the pod name of a terminated pod to its replacement. It does not wait for cleanup, which
// may block.
func (m *Manager) startReplacement(instance *podInstance) {
	if m.pods.releaseName(instance) {
		m.emit(ReleasePodName{instance.key.NamespacedName, instance.pod.UID})
		m.reconcileEntry(m.pods.entry(instance.key))
		m.queue.prioritizeReplacement(instance.key)
	}
}

// apply forgets a pod after its cleanup, and queues the pod that waits for its name.
func (e WorkerFinished) apply(m *Manager) {
	instance := m.pods.instances[e.UID]
	if instance == nil {
		return
	}
	podEntry := m.pods.remove(instance)
	m.sidecars.forget(e.UID)
	m.emit(m.suspensions.podRemoved(instance)...)
	if podEntry.active == nil { // otherwise the replacement has the name
		m.emit(ReleasePodName{instance.key.NamespacedName, e.UID})
	}
	m.emit(Forget(e))
	m.reconcileEntry(podEntry)
	m.queue.prioritizeReplacement(instance.key)
}
