package podmanager

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// delivered is the newest set of a source.
type delivered struct {
	objects.Set
	made []*corev1.Pod                 // by its workloads
	has  map[types.NamespacedName]bool // the names of all its pods
}

// apply takes in the newest set of a source. What is wanted is settled before what is not, so
// that a pod which moves from one source to another runs on.
func (e Delivered) apply(m *Manager) {
	m.sources[e.Set.Source] = delivered{Set: e.Set}
	m.report("source "+e.Set.Source, e.Set.Problems)
	newClasses := !apiequality.Semantic.DeepEqual(m.node.classes, e.PriorityClasses)
	m.node.classes = e.PriorityClasses
	m.settleSidecarSets(e.Whitelist)
	if len(e.Changed) > 0 {
		clear(m.workloads.last) // with restart-on-change, values are part of a revision
	}
	m.wantPods()
	m.retryUsers(e.Changed)
	if newClasses {
		m.reportDefaults()
		m.retryUpdates()
	}
	m.due.admission = true
}

// wantPods makes what sources and their workloads want now what is wanted.
func (m *Manager) wantPods() {
	duplicates := m.planWorkloads()
	for _, name := range slices.Sorted(maps.Keys(m.sources)) {
		duplicates = append(duplicates, m.wantAll(m.sources[name])...)
	}
	m.report("duplicates", duplicates)
	m.deleteUnwanted()
}

// wantAll makes the pods of a set what is wanted under their names, and returns the problems
// of those whose name another source holds.
func (m *Manager) wantAll(set delivered) (duplicates []objects.Problem) {
	for _, p := range slices.Concat(set.Pods, set.made) {
		key := pod.KeyOf(p)
		e := m.entry(key)
		if e.desired != nil && pod.Source(e.desired) != set.Source {
			holder := pod.Source(e.desired)
			switch _, spoke := m.sources[holder]; {
			case m.wanted(e.desired):
				duplicates = append(duplicates, duplicate(p, pod.Origin(e.desired)))
				m.rejectDuplicate(p, duplicates[len(duplicates)-1].Message)
				continue
			case !spoke && slices.Contains(m.settings.Sources, holder):
				continue // it may have the pod still
			}
		}
		if e.desired != p || e.active == nil { // a source sends what it did not read again as it was
			e.desired = p
			m.settle(key, e)
		}
	}
	return duplicates
}

// rejectDuplicate tells a cluster of a pod whose name one of the machine itself has.
func (m *Manager) rejectDuplicate(p *corev1.Pod, why string) {
	switch {
	case !pod.FromCluster(p):
	case p.DeletionTimestamp != nil:
		m.do(Deleted{p})
	case !over(p):
		m.do(Reject{p, pod.Wait{Reason: objects.ReasonDuplicate, Message: "Pod was rejected: " + why}})
	}
}

// duplicate is the problem of a pod whose name another one has.
func duplicate(p *corev1.Pod, holder string) objects.Problem {
	key := pod.KeyOf(p)
	return objects.Problem{
		Origin: pod.Origin(p), Object: key, Kind: "Pod", Field: "metadata.name", Reason: objects.ReasonDuplicate,
		Message: fmt.Sprintf("cannot use Pod %s of %s: %s already holds one of this name", key, pod.Origin(p), holder),
	}
}

// wanted reports whether the source of a pod has it, or may have it: a part of where it came
// from could not be read (INV-25).
func (m *Manager) wanted(p *corev1.Pod) bool {
	set := m.sources[pod.Source(p)]
	return set.has[pod.KeyOf(p)] || slices.Contains(set.Unknown, pod.Origin(p))
}

// heard reports whether it is known if a pod is still wanted (INV-6): its source has
// delivered, or every one has where it came from none of them.
func (m *Manager) heard(p *corev1.Pod) bool {
	if name := pod.Source(p); slices.Contains(m.settings.Sources, name) {
		_, spoke := m.sources[name]
		return spoke
	}
	return m.complete()
}

// complete reports whether every source delivered once.
func (m *Manager) complete() bool { return len(m.sources) >= len(m.settings.Sources) }

// deleteUnwanted deletes the pods that no source wants any more.
func (m *Manager) deleteUnwanted() {
	for _, key := range sortedKeys(m.entries) {
		if e := m.entries[key]; e.desired != nil && m.heard(e.desired) && !m.wanted(e.desired) {
			e.desired = nil
			m.settle(key, e)
		}
	}
	m.deleteOrphans()
}

// settle brings what is there under a name closer to what is wanted.
func (m *Manager) settle(key types.NamespacedName, e *entry) {
	switch {
	case e.desired == nil && e.active == nil:
		m.do(NotPending{key})
		m.forgetSuspensions(key)
		if len(e.leaving) == 0 {
			delete(m.entries, key)
		}
	case e.desired == nil:
		m.deleteWithin(e.active, nil)
	case e.active != nil:
		m.settleActive(e)
	case !m.listed:
		m.do(Pending{e.desired, pod.Wait{Reason: "RuntimeNotReady", Message: "the container runtime has not listed its pods yet"}})
	case !m.sidecarSetsKnown():
		m.do(Pending{e.desired, pod.Wait{
			Reason:  "SourcesNotReady",
			Message: "the manifest directory has not been read yet, and may have SidecarSets for the pod",
		}})
	case !e.down():
		// It starts when that one has ended (INV-4).
	case over(e.desired):
		m.finish(key, e)
	case e.rejected != "" && e.rejected == e.desired.UID:
	case !m.adopt(key, e):
		m.queue.add(key)
		m.due.admission = true
	}
}

// settleActive brings the instance at work closer to what is wanted.
func (m *Manager) settleActive(e *entry) {
	another := e.desired.UID != "" && e.desired.UID != e.active.pod.UID
	switch {
	case another || e.desired.DeletionTimestamp != nil:
		m.deleteWithin(e.active, e.desired)
	case !e.active.deleting:
		m.change(e)
	}
}

// over reports whether a pod is not to run any more, though its source has it.
func over(desired *corev1.Pod) bool {
	phase := desired.Status.Phase
	return desired.DeletionTimestamp != nil || phase == corev1.PodSucceeded || phase == corev1.PodFailed
}

// finish ends what still runs of a pod that is over, and tells its source when nothing does.
func (m *Manager) finish(key types.NamespacedName, e *entry) {
	delete(m.queue.pods, key)
	switch {
	case m.adopt(key, e):
		if e.active != nil {
			m.delete(e.active, "")
		}
	case e.desired.DeletionTimestamp != nil && len(e.leaving) == 0:
		m.do(Deleted{e.desired})
	}
}

// settleAll is settle for all names.
func (m *Manager) settleAll() {
	for _, key := range sortedKeys(m.entries) {
		if e := m.entries[key]; e != nil {
			m.settle(key, e)
		}
	}
}

// start starts a new instance.
func (m *Manager) start(e *entry, in pod.Instance, observed pod.Observation) *instance {
	if in.Pod.CreationTimestamp.IsZero() {
		in.Pod.CreationTimestamp = metav1.NewTime(m.now.Wall)
	}
	if in.Record.Started.IsZero() {
		in.Record.Started = pod.Back(in.Pod.CreationTimestamp.Time, m.now)
	}
	in.Pod = m.onNode(m.withClasses(in.Pod))
	c := m.run(e, Start{Instance: in, Observed: observed, New: len(observed.Sandboxes)+len(observed.Containers) == 0 && in.User.UID == ""})
	if !c.deleting {
		m.note(c)
	}
	return c
}

// note tells which fields of a pod can make no difference here: none is ignored in silence.
func (m *Manager) note(c *instance) {
	if pod.FromCluster(c.pod) { // where such fields have one
		return
	}
	for _, note := range apis.WithoutEffect(c.desired) {
		m.event(c.pod, corev1.EventTypeNormal, "WithoutEffect", note)
	}
	if warning := m.settings.Guard.Warns(c.desired, m.node.Security); warning != "" {
		m.event(c.pod, corev1.EventTypeWarning, "PodSecurity", warning)
	}
}

// run starts the worker of an instance.
func (m *Manager) run(e *entry, s Start) *instance {
	c := &instance{
		key: pod.KeyOf(s.Pod), desired: s.User, pod: s.Pod, sidecars: s.Sidecars, resize: resize{wanted: s.Pod},
		deleting: s.Record.Deletion() != nil, report: podsync.Stored(s.Pod, s.Record),
	}
	c.failing = s.Record.Stop != nil && !c.deleting
	c.keepTimes(m.now)
	m.instances[s.Pod.UID] = c
	e.active = c
	m.do(s)
	m.describe(c)
	m.recoverSuspension(c, s.Record)
	m.suspend(c)
	return c
}

// onNode returns a pod as it runs here.
func (m *Manager) onNode(p *corev1.Pod) *corev1.Pod {
	if p.Spec.NodeName == m.settings.NodeName {
		return p
	}
	p = p.DeepCopy()
	p.Spec.NodeName = m.settings.NodeName
	return p
}

func (m *Manager) newUID(desired *corev1.Pod) types.UID {
	if _, taken := m.instances[desired.UID]; desired.UID != "" && !taken {
		return desired.UID
	}
	return m.settings.NewUID()
}

// delete has an instance end for good.
func (m *Manager) delete(c *instance, reason string) {
	if !c.deleting {
		c.deleting = true
		m.do(StopPod{c.pod.UID, pod.StopRequest{Delete: true, Reason: reason}})
	}
}

// deleteWithin is delete for a pod of which its source may say how long it has. That may get less. A cluster forgets a
// pod that has not ended only when somebody deletes it by force, so that it has no time: desired is another one then, or nil.
func (m *Manager) deleteWithin(c *instance, desired *corev1.Pod) {
	var grace *int64
	if desired != nil && desired.UID == c.pod.UID {
		grace = desired.DeletionGracePeriodSeconds
	} else if _, spoke := m.sources[pod.ClusterSource]; spoke && pod.FromCluster(c.pod) {
		grace = new(int64)
	}
	if grace == nil {
		m.delete(c, "")
		return
	}
	if !c.deleting || c.graceSeconds == nil || *grace < *c.graceSeconds {
		c.deleting, c.graceSeconds = true, grace
		m.do(StopPod{c.pod.UID, pod.StopRequest{Delete: true, GraceSeconds: grace}})
	}
}

// apply notes what a pod has become, and does what waited for that.
func (e Reported) apply(m *Manager) {
	c := m.instances[e.Pod.UID]
	if c == nil {
		return
	}
	before, wasDown := c.report, c.down()
	c.report = e.Report
	c.keepTimes(m.now)
	if len(m.sidecars.histories) > 0 || len(c.update.images) > 0 || c.owned() {
		m.due.rollout = m.due.rollout || c.changed(before)
	}
	if e.Phase >= pod.PhaseTerminated && before.Phase < pod.PhaseTerminated {
		m.succeed(c)
	}
	if !wasDown && c.down() {
		m.due.admission, m.due.resources = true, true
		m.endEviction(c)
	}
}

// succeed starts what waits for the name of an instance that has ended. Its worker goes on
// removing what is left, which others may hold up.
func (m *Manager) succeed(c *instance) {
	e := m.entry(c.key)
	if e.desired == nil || !c.makesWay(e) {
		return
	}
	if e.active == c {
		e.active, e.leaving = nil, append(e.leaving, c)
	}
	m.do(FreeName{c.key, c.pod.UID})
	m.settle(c.key, e)
	m.queue.prefer(c.key)
}

// apply forgets a pod of which nothing is left, and starts what waits for its name.
func (e Finished) apply(m *Manager) {
	c := m.instances[e.UID]
	if c == nil {
		return
	}
	delete(m.instances, e.UID)
	if at := c.report.Observed.TakenAt; at.After(m.cleared) {
		m.cleared = at
	}
	m.sidecars.forget(e.UID)
	m.restoreAnew(c)
	at := m.entry(c.key)
	at.leaving = slices.DeleteFunc(at.leaving, func(o *instance) bool { return o == c })
	if at.active == c {
		at.active = nil
	}
	if at.active == nil { // else its successor runs already
		m.do(FreeName{c.key, e.UID})
	}
	m.do(Forget(e))
	m.settle(c.key, at)
	m.queue.prefer(c.key)
	m.due.admission, m.due.resources = true, true
	m.due.rollout = m.due.rollout || c.owned() // an ordered workload waits for this
}

// retryUsers wakes the pods that refer to objects that changed. One that ends needs none: its
// objects often go with it.
func (m *Manager) retryUsers(changed []objects.Ref) {
	if len(changed) == 0 {
		return
	}
	for _, key := range sortedKeys(m.entries) {
		c := m.entries[key].active
		if c == nil || c.deleting {
			continue
		}
		configMaps, secrets, claims := apis.References(c.pod)
		names := map[objects.Kind]map[string]bool{objects.ConfigMap: configMaps, objects.Secret: secrets, objects.Claim: claims}
		if slices.ContainsFunc(changed, func(r objects.Ref) bool { return r.Namespace == key.Namespace && names[r.Kind][r.Name] }) {
			m.do(Retry{c.pod.UID})
		}
	}
}

func sortedKeys[V any](of map[types.NamespacedName]V) []types.NamespacedName {
	return slices.SortedFunc(maps.Keys(of), pod.CompareKeys)
}
