package podmanager

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
)

// Table holds the desired, running and orphaned pods of the node.
type Table struct {
	agenda *agenda

	Entries        map[pod.ObjectKey]*Entry
	Instances      map[types.UID]*Instance       // pods with a worker
	orphans        map[types.UID]pod.Observation // pods in the runtime without a worker
	sandboxBlocked map[types.UID]pod.Instance    // pods restored from the state file that may not create a sandbox yet
	clusterWait    clusterWait                   // keeps some of those pods blocked after a boot
	// lastRemoval is the time of the latest observation that found a pod removed. Only a later one is certain not to show that pod.
	lastRemoval time.Time
	// removedBeforeListing has the pods that were removed before the initial relist. Only they may be ignored as stale
	// in its result.
	removedBeforeListing sets.Set[types.UID]
	// RuntimeListed is true after the initial relist. No pod starts earlier, because it may be running already.
	RuntimeListed bool

	podIndex
}

// role selects whether a new instance is active or terminating.
type role int

const (
	asActive role = iota
	asTerminating
)

func newTable(a *agenda) *Table {
	return &Table{
		agenda:               a,
		Entries:              map[pod.ObjectKey]*Entry{},
		Instances:            map[types.UID]*Instance{},
		orphans:              map[types.UID]pod.Observation{},
		sandboxBlocked:       map[types.UID]pod.Instance{},
		removedBeforeListing: sets.New[types.UID](),
		podIndex:             newPodIndex(),
	}
}

// markRuntimeListed records that the table knows all pods of the runtime.
func (t *Table) markRuntimeListed() {
	t.RuntimeListed = true
	t.removedBeforeListing = nil
	t.agenda.record(RuntimeListed)
}

// entry returns the entry for a pod, creating it if necessary.
func (t *Table) entry(key pod.ObjectKey) *Entry {
	e := t.Entries[key]
	if e == nil {
		e = &Entry{table: t, Key: key}
		t.Entries[key] = e
	}
	return e
}

// KeyForName returns the key for a pod name in a command. A local pod takes precedence over a cluster pod.
func (t *Table) KeyForName(name types.NamespacedName) pod.ObjectKey {
	local := pod.ObjectKey{NamespacedName: name}
	cluster := pod.ObjectKey{NamespacedName: name, Cluster: true}
	if t.Entries[local] == nil && t.Entries[cluster] != nil {
		return cluster
	}
	return local
}

// keyForUID is KeyForName for a request that concerns one instance.
func (t *Table) keyForUID(name types.NamespacedName, uid types.UID) pod.ObjectKey {
	if instance := t.Instances[uid]; instance != nil {
		return instance.Key
	}
	return t.KeyForName(name)
}

// add creates an instance.
func (t *Table) add(in pod.Instance, as role, now pod.Timestamp) *Instance {
	deleting := in.Record.Deletion() != nil
	instance := &Instance{
		table:           t,
		Key:             pod.ScopedKey(in.Pod),
		workerStartedAt: now,
		Desired:         in.Submitted,
		Pod:             in.Pod,
		Sidecars:        in.Sidecars,
		resize:          resize{desired: in.Pod},
		Deleting:        deleting,
		failing:         in.Record.Stop != nil && !deleting,
		Report:          podsync.ReportFromCheckpoint(in.Pod, in.Record),
	}
	instance.edit(func(s *instanceState) { s.readySince, s.endedAt = instance.statusTimes(now) })
	t.Instances[in.Pod.UID] = instance
	t.entry(instance.Key).edit(func(s *entryState) {
		if as == asActive {
			s.Active = instance
		} else {
			s.Terminating = append(s.Terminating, instance)
		}
	})
	return instance
}

// releaseName frees the name of a terminated pod if its replacement can use it, and reports whether it did.
func (t *Table) releaseName(instance *Instance) bool {
	e := t.entry(instance.Key)
	if e.Desired == nil || !instance.canReleaseName(e) {
		return false
	}
	if e.Active == instance {
		e.edit(func(s *entryState) {
			s.Active = nil
			s.Terminating = append(s.Terminating, instance)
		})
	}
	return true
}

// remove drops an instance and returns its entry.
func (t *Table) remove(instance *Instance) *Entry {
	delete(t.Instances, instance.Pod.UID)
	t.lastRemoval = pod.Latest(t.lastRemoval, instance.Report.Observed.TakenAt)
	if !t.RuntimeListed {
		t.removedBeforeListing.Insert(instance.Pod.UID)
	}
	e := t.entry(instance.Key)
	e.edit(func(s *entryState) {
		s.Terminating = slices.DeleteFunc(s.Terminating, func(other *Instance) bool { return other == instance })
		if s.Active == instance {
			s.Active = nil
		}
	})
	t.agenda.record(PodRemoved)
	if instance.HasOwner() { // an ordered workload waits for the removal
		t.agenda.record(AwaitedPodChanged)
	}
	return e
}

// prune drops an entry if it is empty. The edit that emptied it has already removed it from the index.
func (t *Table) prune(key pod.ObjectKey) {
	if t.Entries[key].isEmpty() {
		delete(t.Entries, key)
	}
}

// unusedUID returns requested unless it is empty or in use.
func (t *Table) unusedUID(requested types.UID, generate func() types.UID) types.UID {
	if requested != "" && t.Instances[requested] == nil {
		return requested
	}
	return generate()
}

// ActiveInstance returns the active instance of a pod, or nil.
func (t *Table) ActiveInstance(key pod.ObjectKey) *Instance {
	if e := t.Entries[key]; e != nil {
		return e.Active
	}
	return nil
}

// Live returns the active instances that are not being deleted, sorted by name.
func (t *Table) Live() []*Instance { return t.LiveByKeys(SortedKeys(t.Entries)) }

// LiveByKeys returns the live instances for the given keys, in the same order.
func (t *Table) LiveByKeys(keys []pod.ObjectKey) (out []*Instance) {
	for _, key := range keys {
		if instance := t.ActiveInstance(key); instance != nil && !instance.Deleting {
			out = append(out, instance)
		}
	}
	return out
}

// liveWithPendingWork returns the live instances that wait for admission, an update or a resize, sorted by name.
func (t *Table) liveWithPendingWork() []*Instance {
	return t.LiveByKeys(SortedKeys(t.pendingWork))
}

// updatable returns the entries that have a live instance and a desired pod, sorted by name.
func (t *Table) updatable() (out []*Entry) {
	for _, instance := range t.Live() {
		if e := t.Entries[instance.Key]; e.Desired != nil {
			out = append(out, e)
		}
	}
	return out
}

// running returns the sorted names of the pods that have not stopped.
func (t *Table) running() (running []types.NamespacedName) {
	for _, key := range SortedKeys(t.Entries) {
		if !t.Entries[key].isStopped() {
			running = append(running, key.NamespacedName)
		}
	}
	return running
}

// priorityGroupStopped reports whether all pods of a priority group are known to have stopped.
func (t *Table) priorityGroupStopped(group PriorityGroup) bool {
	if !t.RuntimeListed {
		return false
	}
	for _, e := range t.Entries {
		p := e.Desired
		if e.Active != nil {
			p = e.Active.Pod // has the resolved priority
		}
		if p != nil && group.contains(p) && !e.isStopped() {
			return false
		}
	}
	return true
}

// admittedPods returns the instances and reservations that hold node resources.
func (t *Table) admittedPods() []admission.AdmittedPod {
	out := make([]admission.AdmittedPod, 0, len(t.Instances)+1)
	for _, e := range t.Entries {
		if e.reserved != nil {
			out = append(out, *e.reserved)
		}
	}
	for _, instance := range t.Instances {
		e := t.Entries[instance.Key]
		active := e.Active == instance
		partOfReservation := active && e.reserved != nil
		if instance.holdsResources() && !partOfReservation {
			terminating := instance.Deleting || instance.releasesResources || !active
			out = append(out, instance.asAdmitted(terminating))
		}
	}
	return out
}

// isSibling reports whether an admitted pod is a desired pod of the workload that p belongs to.
func (t *Table) isSibling(admitted admission.AdmittedPod, p *corev1.Pod) bool {
	e := t.Entries[pod.ObjectKey{NamespacedName: admitted.Key}]
	return e != nil && e.Desired != nil && apps.SameOwner(e.Desired, p)
}

// HasPostponedUpdate reports whether any update is waiting.
func (t *Table) HasPostponedUpdate() bool {
	for key := range t.pendingWork {
		if instance := t.ActiveInstance(key); instance != nil && instance.IsPostponed() {
			return true
		}
	}
	return false
}

// RequestInspections asks the workers of local pods to refresh their status, unless a refresh is pending.
func (t *Table) RequestInspections(names []types.NamespacedName, now pod.Timestamp) (out []Effect) {
	for _, name := range names {
		instance := t.ActiveInstance(pod.ObjectKey{NamespacedName: name})
		if instance != nil && instance.inspectRequestedAt.IsZero() {
			instance.edit(func(s *instanceState) { s.inspectRequestedAt = now })
			out = append(out, UpdateWorker{UID: instance.Pod.UID, InspectAfter: now})
		}
	}
	return out
}
