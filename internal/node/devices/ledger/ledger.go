// Package ledger decides which container gets which device. It is pure: package devices calls the plug-ins and stores
// the allocation state.
//
// A container's devices are reserved, confirmed with the plug-in's response, and stored, in that order, before the
// sandbox or container is created. They stay assigned until the pod has released them and nothing of it runs.
package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// maxResources limits the resources. The devices of each are limited only by the size of the plug-in's message, because
// some plug-ins list one for each MiB of GPU memory.
const maxResources = 256

// Device is an entry in a plug-in's list.
type Device struct {
	ID      string
	Healthy bool
	NUMA    []int64
}

// Assignment is the devices of one resource that a container holds.
type Assignment struct {
	Container string              `json:"container"`
	Resource  corev1.ResourceName `json:"resource"`
	IDs       []string            `json:"ids"`
	// ConfirmedBootID is the boot ID at the time that the plug-in returned Edits. It is empty for a reservation.
	ConfirmedBootID string          `json:"boot,omitempty"`
	Edits           pod.DeviceEdits `json:"edits,omitzero"`
	PreStart        bool            `json:"preStart,omitempty"`
}

// Ledger is the device allocation state: the node's devices and their assignments. It is not safe for concurrent use.
type Ledger struct {
	bootID string
	// capacity has an entry for each resource that ever had a plug-in.
	capacity map[corev1.ResourceName]int64
	// devices has the devices of the plug-ins that are ready.
	devices map[corev1.ResourceName]map[string]Device
	pods    map[types.UID][]Assignment
	// releasedBeforeReconcile is nil after Reconcile. Until then it collects the pods whose containers in the initial pod list may be stale.
	releasedBeforeReconcile map[types.UID]bool
}

type checkpoint struct {
	Capacity map[corev1.ResourceName]int64 `json:"capacity,omitempty"`
	Pods     map[types.UID][]Assignment    `json:"pods,omitempty"`
}

// New returns the ledger that Encode wrote, or an empty one and an error. Only a cluster node remembers resources
// without assignments: it must not mistake them for those that an administrator added to the Node.
func New(boot string, text []byte, cluster bool) (*Ledger, error) {
	l := &Ledger{
		bootID: boot, capacity: map[corev1.ResourceName]int64{}, devices: map[corev1.ResourceName]map[string]Device{},
		pods: map[types.UID][]Assignment{}, releasedBeforeReconcile: map[types.UID]bool{},
	}
	if len(text) == 0 {
		return l, nil
	}
	var s checkpoint
	if err := json.Unmarshal(text, &s); err != nil {
		return l, err
	}
	if cluster {
		maps.Copy(l.capacity, s.Capacity)
	}
	for uid, assignments := range s.Pods {
		l.pods[uid] = assignments
		for _, a := range assignments {
			l.capacity[a.Resource] = s.Capacity[a.Resource]
		}
	}
	return l, nil
}

// Encode returns the durable part of the ledger, or nil if it is empty.
func (l *Ledger) Encode() ([]byte, error) {
	if len(l.capacity) == 0 {
		return nil, nil
	}
	return json.Marshal(checkpoint{Capacity: l.capacity, Pods: l.pods})
}

// Register records that a plug-in provides a resource. The resource is not ready until the next Update.
func (l *Ledger) Register(name corev1.ResourceName) error {
	if _, known := l.capacity[name]; !known {
		if len(l.capacity) >= maxResources {
			return fmt.Errorf("the node has reached its limit of %d device resources", maxResources)
		}
		l.capacity[name] = 0
	}
	l.Disconnect(name)
	return nil
}

// Disconnect records that a plug-in is gone. Its assignments remain.
func (l *Ledger) Disconnect(name corev1.ResourceName) { delete(l.devices, name) }

// Update replaces the devices of a resource, and returns the IDs of those that became unhealthy.
func (l *Ledger) Update(name corev1.ResourceName, devices []Device) (failed []string, err error) {
	next := make(map[string]Device, len(devices))
	for _, d := range devices {
		if d.ID == "" {
			return nil, errors.New("it lists a device without an ID")
		}
		if before, known := l.devices[name][d.ID]; !d.Healthy && (!known || before.Healthy) {
			failed = append(failed, d.ID)
		}
		next[d.ID] = d // a repeated ID is one device
	}
	l.devices[name], l.capacity[name] = next, int64(len(next))
	return failed, nil
}

// Resources returns the state of each resource that has or had a plug-in.
func (l *Ledger) Resources() map[corev1.ResourceName]pod.DeviceResource {
	out := map[corev1.ResourceName]pod.DeviceResource{}
	for name, capacity := range l.capacity {
		r := pod.DeviceResource{Capacity: capacity, Ready: l.devices[name] != nil}
		for _, d := range l.devices[name] {
			if d.Healthy {
				r.Healthy++
			}
		}
		out[name] = r
	}
	return out
}

// Healthy returns the sorted IDs of a resource's healthy devices, assigned or not.
func (l *Ledger) Healthy(name corev1.ResourceName) (ids []string) {
	for id, d := range l.devices[name] {
		if d.Healthy {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Device returns a device if its plug-in is ready and lists it.
func (l *Ledger) Device(name corev1.ResourceName, id string) (Device, bool) {
	d, ok := l.devices[name][id]
	return d, ok
}

// Assignments returns a pod's assignments. The caller must not modify the result.
func (l *Ledger) Assignments(uid types.UID) []Assignment { return l.pods[uid] }

// PodsWithDevices returns the pods that have assignments.
func (l *Ledger) PodsWithDevices() []types.UID { return slices.Sorted(maps.Keys(l.pods)) }

// find returns the assignment of a container, or nil.
func (l *Ledger) find(uid types.UID, container string, name corev1.ResourceName) *Assignment {
	for i := range l.pods[uid] {
		if a := &l.pods[uid][i]; a.Container == container && a.Resource == name {
			return a
		}
	}
	return nil
}

// removeAssignments removes some assignments of a pod and reports whether there were any.
func (l *Ledger) removeAssignments(uid types.UID, match func(Assignment) bool) bool {
	before := len(l.pods[uid])
	kept := slices.DeleteFunc(l.pods[uid], match)
	if len(kept) == 0 {
		delete(l.pods, uid)
	} else {
		l.pods[uid] = kept
	}
	return len(kept) != before
}
