package podmanager

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
)

// podTable indexes the pods of the node. Only its methods change the maps and the instances that an entry holds.
type podTable struct {
	entries        map[pod.ObjectKey]*entry
	instances      map[types.UID]*podInstance    // pods with a worker
	orphans        map[types.UID]pod.Observation // pods in the runtime without a worker
	sandboxBlocked map[types.UID]pod.Instance    // pods restored from the state file that may not create a sandbox yet
	// lastRemoval is the time of the latest observation that found a pod removed. Older ones may still show that pod.
	lastRemoval time.Time
	// removedBeforeListing has the pods that were removed before the initial relist. Only they may be ignored as stale
	// in its result.
	removedBeforeListing map[types.UID]bool
	// runtimeListed is set by the initial relist. No pod starts earlier, because it may be running already.
	runtimeListed bool

	podIndex
}

// entry holds the desired and actual state of one pod name. Local and cluster pods have separate entries.
type entry struct {
	desired     *corev1.Pod    // as declared; nil if no source declares it
	active      *podInstance   // may be nil
	terminating []*podInstance // no longer affected by sources
	rejectedUID types.UID      // of the cluster pod that admission rejected
	// reserved holds resources for a replacement pod until its admission. It may be nil.
	reserved *admission.AdmittedPod
	indexed  indexKeys
}

// reserve keeps other pods from taking the resources of the active pod, and any more that its replacement needs.
func (e *entry) reserve(replacement *corev1.Pod) {
	if e.active.holdsResources() {
		e.reserved = new(admission.Reservation(e.active.pod, replacement))
	}
}

// role selects whether a new instance is active or terminating.
type role int

const (
	asActive role = iota
	asTerminating
)

func newPodTable() *podTable {
	return &podTable{
		entries: map[pod.ObjectKey]*entry{}, instances: map[types.UID]*podInstance{}, orphans: map[types.UID]pod.Observation{},
		sandboxBlocked: map[types.UID]pod.Instance{}, removedBeforeListing: map[types.UID]bool{}, podIndex: newPodIndex(),
	}
}

// entry returns the entry for a pod, creating it if necessary.
func (t *podTable) entry(key pod.ObjectKey) *entry {
	e := t.entries[key]
	if e == nil {
		e = &entry{}
		t.entries[key] = e
	}
	return e
}

// keyForName returns the key for a pod name in a command. A local pod takes precedence over a cluster pod.
func (t *podTable) keyForName(name types.NamespacedName) pod.ObjectKey {
	local, cluster := pod.ObjectKey{NamespacedName: name}, pod.ObjectKey{NamespacedName: name, Cluster: true}
	if t.entries[local] == nil && t.entries[cluster] != nil {
		return cluster
	}
	return local
}

// keyForUID is keyForName for a request that concerns one instance.
func (t *podTable) keyForUID(name types.NamespacedName, uid types.UID) pod.ObjectKey {
	if c := t.instances[uid]; c != nil {
		return c.key
	}
	return t.keyForName(name)
}

// isStopped reports whether no instance of the pod is running.
func (e *entry) isStopped() bool {
	if e.active != nil {
		return e.active.isStopped()
	}
	return !slices.ContainsFunc(e.terminating, func(c *podInstance) bool { return !c.canReleaseName(e) })
}

// add creates an instance.
func (t *podTable) add(in pod.Instance, as role, now pod.Timestamp) *podInstance {
	c := &podInstance{
		key: pod.ScopedKey(in.Pod), desired: in.Submitted, pod: in.Pod, sidecars: in.Sidecars, resize: resize{desired: in.Pod},
		workerStartedAt: now, deleting: in.Record.Deletion() != nil, report: podsync.ReportFromCheckpoint(in.Pod, in.Record),
	}
	c.failing = in.Record.Stop != nil && !c.deleting
	c.recordTimes(now)
	t.instances[in.Pod.UID] = c
	if e := t.entry(c.key); as == asActive {
		e.active = c
	} else {
		e.terminating = append(e.terminating, c)
	}
	t.reindex(c.key)
	return c
}

// releaseName frees the name of a terminated pod if its replacement can use it, and reports whether it did.
func (t *podTable) releaseName(c *podInstance) bool {
	e := t.entry(c.key)
	if e.desired == nil || !c.canReleaseName(e) {
		return false
	}
	if e.active == c {
		e.active, e.terminating = nil, append(e.terminating, c)
	}
	return true
}

// remove drops an instance and returns its entry.
func (t *podTable) remove(c *podInstance) *entry {
	delete(t.instances, c.pod.UID)
	if at := c.report.Observed.TakenAt; at.After(t.lastRemoval) {
		t.lastRemoval = at
	}
	if !t.runtimeListed {
		t.removedBeforeListing[c.pod.UID] = true
	}
	e := t.entry(c.key)
	e.terminating = slices.DeleteFunc(e.terminating, func(o *podInstance) bool { return o == c })
	if e.active == c {
		e.active = nil
	}
	return e
}

// prune drops an entry if it is empty.
func (t *podTable) prune(key pod.ObjectKey) {
	if e := t.entries[key]; e.desired == nil && e.active == nil && len(e.terminating) == 0 {
		t.reindex(key)
		delete(t.entries, key)
	}
}

// unusedUID returns requested unless it is empty or in use.
func (t *podTable) unusedUID(requested types.UID, generate func() types.UID) types.UID {
	if requested != "" && t.instances[requested] == nil {
		return requested
	}
	return generate()
}

// activeInstance returns the active instance of a pod, or nil.
func (t *podTable) activeInstance(key pod.ObjectKey) *podInstance {
	if e := t.entries[key]; e != nil {
		return e.active
	}
	return nil
}

// live returns the active instances that are not being deleted, sorted by name.
func (t *podTable) live() []*podInstance { return t.liveByKeys(sortedKeys(t.entries)) }

// updatable returns the entries that have a live instance and a desired pod, sorted by name.
func (t *podTable) updatable() (out []*entry) {
	for _, c := range t.live() {
		if e := t.entries[c.key]; e.desired != nil {
			out = append(out, e)
		}
	}
	return out
}

// running returns the sorted names of the pods that have not stopped.
func (t *podTable) running() (running []types.NamespacedName) {
	for _, key := range sortedKeys(t.entries) {
		if !t.entries[key].isStopped() {
			running = append(running, key.NamespacedName)
		}
	}
	return running
}

// priorityGroupStopped reports whether all pods of a priority group are known to have stopped.
func (t *podTable) priorityGroupStopped(l PriorityGroup) bool {
	if !t.runtimeListed {
		return false
	}
	for _, e := range t.entries {
		p := e.desired
		if e.active != nil {
			p = e.active.pod // has the resolved priority
		}
		if p != nil && int64(pod.Priority(p)) < l.Below && !e.isStopped() {
			return false
		}
	}
	return true
}

// admittedPods returns the instances and reservations that hold node resources. A reservation includes its instance.
func (t *podTable) admittedPods() []admission.AdmittedPod {
	out := make([]admission.AdmittedPod, 0, len(t.instances)+1)
	for _, e := range t.entries {
		if e.reserved != nil {
			out = append(out, *e.reserved)
		}
	}
	for _, c := range t.instances {
		if e := t.entries[c.key]; c.holdsResources() && (e.reserved == nil || e.active != c) {
			out = append(out, c.asAdmitted(c.deleting || c.releasesResources || e.active != c))
		}
	}
	return out
}

// isSibling reports whether an admitted pod is a desired pod of the workload that p belongs to.
func (t *podTable) isSibling(h admission.AdmittedPod, p *corev1.Pod) bool {
	e := t.entries[pod.ObjectKey{NamespacedName: h.Key}]
	return e != nil && e.desired != nil && sameOwner(e.desired, p)
}

// hasPostponedUpdate reports whether any update is waiting.
func (t *podTable) hasPostponedUpdate() bool {
	for key := range t.pendingWork {
		if c := t.activeInstance(key); c != nil && c.update.blockedBy != nil {
			return true
		}
	}
	return false
}

// requestInspections asks the workers of local pods to refresh their status, unless a refresh is pending.
func (t *podTable) requestInspections(names []types.NamespacedName, now pod.Timestamp) (out []Effect) {
	for _, name := range names {
		if c := t.activeInstance(pod.ObjectKey{NamespacedName: name}); c != nil && c.inspectRequestedAt.IsZero() {
			c.inspectRequestedAt = now
			out = append(out, UpdateWorker{UID: c.pod.UID, InspectAfter: now})
		}
	}
	return out
}

// trackOrphan tracks a pod without a worker as an orphan.
func (t *podTable) trackOrphan(e RuntimeStatusChanged) {
	switch {
	case t.instances[e.UID] != nil: // its worker gets the change from the PLEG
	case len(e.Observed.Sandboxes)+len(e.Observed.Containers) == 0:
		delete(t.orphans, e.UID)
	case e.Observed.TakenAt.Before(t.lastRemoval) && (t.runtimeListed || t.removedBeforeListing[e.UID]):
		// possibly stale; the next relist decides
	default:
		t.orphans[e.UID] = e.Observed
	}
}

func (t *podTable) takeOrphan(uid types.UID) pod.Observation {
	o := t.orphans[uid]
	delete(t.orphans, uid)
	return o
}

// orphansOf returns the orphans with a pod name: those with containers first, then the newest first. A sandbox that a
// crashed agent requested can appear later than its working replacement.
func (t *podTable) orphansOf(key pod.ObjectKey) []types.UID {
	var uids []types.UID
	for uid, o := range t.orphans {
		if id, ok := o.Identity(); ok && pod.ScopedKey(identityPod(id)) == key {
			uids = append(uids, uid)
		}
	}
	slices.SortFunc(uids, func(a, b types.UID) int {
		x, y := t.orphans[a], t.orphans[b]
		_, atX := sandboxTimes(x)
		_, atY := sandboxTimes(y)
		return cmp.Or(cmp.Compare(min(1, len(y.Containers)), min(1, len(x.Containers))), atY.Compare(atX), cmp.Compare(a, b))
	})
	return uids
}

// runsAsOrphan reports whether an orphan with the name of p is running, and whether it has the spec and images of p.
func (t *podTable) runsAsOrphan(p *corev1.Pod) (runs, same bool) {
	uids := t.orphansOf(pod.ScopedKey(p))
	if len(uids) == 0 || !slices.ContainsFunc(t.orphans[uids[0]].Containers, pod.Container.Live) {
		return false, false
	}
	o := t.orphans[uids[0]]
	for c := range pod.Containers(&p.Spec) {
		if observed, found := o.Latest(c.Name); found && observed.Image != c.Image {
			return true, false
		}
	}
	id, _ := o.Identity()
	return true, pod.SameHash(id.Spec, pod.SpecHash(p))
}

// adoptable reports whether an orphan with this name may be adopted later. declared is whether its source declares the
// pod. If a live instance exists, the orphan is a duplicate (INV-4).
func (t *podTable) adoptable(key pod.ObjectKey, declared bool) bool {
	e := t.entries[key]
	if e == nil {
		return declared
	}
	return (declared || e.desired != nil) && (e.active == nil || e.active.deleting)
}

func sortedKeys[V any](of map[pod.ObjectKey]V) []pod.ObjectKey {
	return slices.SortedFunc(maps.Keys(of), pod.ObjectKey.Compare)
}
