package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

func (e Delivered) apply(m *Manager) {
	if e.Set.Source == pod.ClusterSource {
		m.node.registered = e.Set.Node
		m.do(m.sources.reportBlocked(e.Set, m.Knows)...)
	}
	m.sources.put(e.Set)
	m.do(m.problems.report("source "+e.Set.Source, e.Set.Problems)...)
	newClasses := !apiequality.Semantic.DeepEqual(m.node.classes, e.PriorityClasses)
	m.node.classes = e.PriorityClasses
	m.node.labelNamespaces(e.Namespaces)
	effects, refused := m.sidecars.settle(e.Whitelist, m.now)
	m.do(effects...)
	m.do(m.problems.report(topicSidecarSets, refused)...)
	if len(e.Changed) > 0 {
		m.workloads.invalidateAll() // with restart-on-change, values are part of a revision
	}
	m.wantPods()
	m.warnOfViolations()
	m.do(m.pods.retryUsers(e.Changed)...)
	m.retryAccountUsers(e.Changed)
	if newClasses {
		m.do(m.problems.report("PriorityClasses", m.node.duplicateDefaults())...)
	}
	m.due.admission, m.due.rollout = true, true
}

// wantPods recomputes the desired pods from the sources and their workloads. Deletions come last, so that a pod
// keeps running when it moves between sources.
func (m *Manager) wantPods() {
	m.due.publish = true
	generated, effects := m.workloads.plan(workloadMembers(m.pods.entries, m.suspensions, m.node.Uses), workload.Input{
		Node: m.node.object(), Now: m.now, Uses: m.node.Uses,
		CannotSurge: m.queue.surgeCheck(m.now), Disrupts: m.successors.disruptionCheck(m.now),
	})
	m.do(effects...)
	duplicates := m.sources.index(generated)
	for _, set := range m.sources.sorted() {
		duplicates = append(duplicates, m.wantAll(set)...)
	}
	m.do(m.problems.report("duplicates", duplicates)...)
	for _, key := range sortedKeys(m.pods.entries) {
		if e := m.pods.entries[key]; e.desired != nil && m.sources.decided(e.desired) && !m.sources.wants(e.desired) {
			e.desired = nil
			m.settle(key, e)
		}
	}
	m.deleteOrphans()
}

// wantAll marks the pods of a set as desired, and returns a problem for each name that another local source holds.
func (m *Manager) wantAll(set *delivery) (duplicates []objects.Problem) {
	for _, p := range slices.Concat(set.Pods, set.generated) {
		key := pod.ScopedKey(p)
		e := m.pods.entry(key)
		if e.desired != nil && pod.Source(e.desired) != set.Source {
			switch {
			case m.sources.wants(e.desired):
				duplicates = append(duplicates, duplicate(p, pod.Origin(e.desired)))
				continue
			case m.sources.pending(pod.Source(e.desired)):
				continue // that source may still declare the pod
			}
		}
		if e.desired != p || e.active == nil { // an unchanged manifest keeps its pointer
			e.desired = p
			m.settle(key, e)
		}
	}
	return duplicates
}

// settle takes the next step from the actual to the desired state of a name.
func (m *Manager) settle(key pod.ObjectKey, e *entry) {
	if e.desired == nil {
		e.reserved = nil
	}
	switch {
	case e.desired == nil && e.active == nil:
		m.do(NotPending{key})
		m.do(m.suspensions.forget(key)...)
		m.pods.prune(key)
	case e.active != nil:
		m.settleActive(e)
	case !m.pods.listed:
		m.do(Pending{e.desired, pod.Wait{Reason: "RuntimeNotReady", Message: "the container runtime has not listed its pods yet"}})
	case !m.sources.sidecarSetsKnown():
		m.do(Pending{e.desired, pod.Wait{
			Reason:  "SourcesNotReady",
			Message: "the manifest directory has not been read yet, and may have SidecarSets for the pod",
		}})
	case !e.down(): // the pod starts after its predecessor has terminated (INV-4)
	case terminal(e.desired):
		m.finish(key, e)
	case e.rejected != "" && e.rejected == e.desired.UID:
	case m.adopt(key, e):
		e.reserved = nil
	default:
		m.queue.add(key)
		m.due.admission = true
	}
}

// settleActive deletes or updates the active instance.
func (m *Manager) settleActive(e *entry) {
	switch c, p := e.active, e.desired; {
	case p == nil || p.DeletionTimestamp != nil || p.UID != "" && p.UID != c.pod.UID:
		m.do(c.deleteWithin(m.sources.deletionGrace(c.pod, p))...)
	case !c.deleting:
		m.change(e)
	}
}

// terminal reports whether a pod must not run again although its source still declares it.
func terminal(p *corev1.Pod) bool { return p.DeletionTimestamp != nil || podutil.IsPodTerminal(p) }

// finish stops what is left of a terminal pod, and then confirms its deletion to the source.
func (m *Manager) finish(key pod.ObjectKey, e *entry) {
	m.queue.remove(key)
	switch {
	case m.adopt(key, e):
		if e.active != nil {
			m.do(e.active.delete("")...)
		}
	case e.desired.DeletionTimestamp != nil && len(e.terminating) == 0:
		m.do(Deleted{e.desired})
	}
}

// apply notes what a pod has become, and does what waited for that.
func (e Reported) apply(m *Manager) {
	c := m.pods.instances[e.Pod.UID]
	if c == nil {
		return
	}
	before, wasDown := c.report, c.down()
	c.report = e.Report
	c.recordTimes(m.now)
	if len(m.sidecars.histories) > 0 || c.update.why != nil || c.owned() {
		m.due.rollout = c.inspectionArrived() || m.due.rollout || c.changed(before)
	}
	if e.Phase >= pod.PhaseTerminated && before.Phase < pod.PhaseTerminated {
		m.startSuccessor(c)
	}
	if !wasDown && c.down() {
		m.due.admission, m.due.resources = true, true
		m.due.rollout = m.due.rollout || m.pods.postponed()
		m.do(m.suspensions.podDown(c)...)
		m.do(m.pods.release(m.sources)...)
	}
}

// startSuccessor hands the name of a terminated instance to the next one. It does not wait for cleanup, which may block.
func (m *Manager) startSuccessor(c *instance) {
	if m.pods.retire(c) {
		m.do(FreeName{c.key.NamespacedName, c.pod.UID})
		m.settle(c.key, m.pods.entry(c.key))
		m.queue.prefer(c.key)
	}
}

// apply forgets an instance after its cleanup, and queues the pod that waits for its name.
func (e Finished) apply(m *Manager) {
	c := m.pods.instances[e.UID]
	if c == nil {
		return
	}
	at := m.pods.remove(c)
	m.sidecars.forget(e.UID)
	m.do(m.suspensions.podRemoved(c)...)
	if at.active == nil { // otherwise the successor has the name
		m.do(FreeName{c.key.NamespacedName, e.UID})
	}
	m.do(Forget(e))
	m.settle(c.key, at)
	m.queue.prefer(c.key)
	m.due.admission, m.due.resources = true, true
	m.due.rollout = m.due.rollout || c.owned() // an ordered workload waits for this
}
