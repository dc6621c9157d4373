package ledger

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Observe releases devices that are no longer in use, and reports whether it did. done means that the pod has
// terminated or given up its resources. The runtime status o must include every container that was created for the pod.
func (l *Ledger) Observe(p *corev1.Pod, o pod.Observation, done bool) bool {
	done = done && !o.Live()
	if done && l.releasedBeforeReconcile != nil {
		l.releasedBeforeReconcile[p.UID] = true
	}
	return l.removeAssignments(p.UID, func(a Assignment) bool {
		_, exists := o.Latest(a.Container)
		return done || !exists && pod.KindOf(&p.Spec, a.Container) == pod.KindUnknown
	})
}

// Retain releases the devices of pods that have neither a worker nor anything in the runtime, and reports whether it did.
func (l *Ledger) Retain(exists func(types.UID) bool) bool {
	if l.releasedBeforeReconcile != nil {
		return false // the runtime has not been listed yet
	}
	before := len(l.pods)
	maps.DeleteFunc(l.pods, func(uid types.UID, _ []Assignment) bool { return !exists(uid) })
	return len(l.pods) != before
}

// Reconcile corrects the allocations with the devices that are recorded on the runtime's containers, because the state file
// may be lost or outdated. It is called once, before the first BeginAllocation.
func (l *Ledger) Reconcile(pods map[types.UID]pod.Observation) {
	type device struct {
		resource corev1.ResourceName
		id       string
	}
	before, owners := &Ledger{pods: l.pods}, map[device]types.UID{}
	l.pods = map[types.UID][]Assignment{}
	add := func(uid types.UID, a Assignment, force bool) {
		conflicts := slices.ContainsFunc(a.IDs, func(id string) bool {
			owner, owned := owners[device{a.Resource, id}]
			return owned && owner != uid
		})
		if conflicts && !force || l.find(uid, a.Container, a.Resource) != nil {
			return
		}
		for _, id := range a.IDs {
			owners[device{a.Resource, id}] = uid
		}
		l.pods[uid] = append(l.pods[uid], a)
	}
	// Containers that may run take precedence over the state file. Exited ones only keep their devices if they can.
	outdated := map[types.UID]bool{}
	l.forEachRuntimeAssignment(pods, func(uid types.UID, a Assignment, active bool) {
		if !active {
			return
		}
		if old := before.find(uid, a.Container, a.Resource); old != nil && slices.Equal(old.IDs, a.IDs) {
			a = *old
		} else {
			outdated[uid] = true
		}
		add(uid, a, true)
	})
	for _, uid := range before.PodsWithDevices() {
		for _, a := range before.pods[uid] {
			if outdated[uid] { // force a new allocation: another container of the pod may have these devices now
				a.ConfirmedBootID = ""
			}
			add(uid, a, false)
		}
	}
	l.forEachRuntimeAssignment(pods, func(uid types.UID, a Assignment, _ bool) {
		l.capacity[a.Resource] += 0 // the resource has a plug-in, even if the pod holds nothing
		if pods[uid].Live() {
			add(uid, a, false)
		}
	})
	l.releasedBeforeReconcile = nil
}

// forEachRuntimeAssignment visits the devices on containers, newest first. A container is active if it may run or can be started.
func (l *Ledger) forEachRuntimeAssignment(pods map[types.UID]pod.Observation, visit func(uid types.UID, a Assignment, active bool)) {
	for _, uid := range slices.Sorted(maps.Keys(pods)) {
		if l.releasedBeforeReconcile[uid] {
			continue
		}
		o := pods[uid]
		for _, c := range o.Containers {
			startable := c.State == pod.StateCreated && o.States()[c.SandboxID] == pod.StateRunning
			for _, name := range slices.Sorted(maps.Keys(c.Devices)) {
				visit(uid, Assignment{Container: c.Name, Resource: name, IDs: c.Devices[name]}, c.Live() || startable)
			}
		}
	}
}
