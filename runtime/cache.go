package runtime

import (
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// detailCache keeps the parts of statuses that cannot change any more, so that
// an unchanged pod costs two list calls and no status call. Its mutex guards the
// maps for a few lines.
type detailCache struct {
	mu sync.Mutex
	// A status holds while the object is listed in the state that it shows.
	sandboxes  map[string]*runtimeapi.PodSandboxStatus
	containers map[string]*runtimeapi.ContainerStatus
	owners     map[string]owner
}

// owner is the pod of a container or sandbox, for events that carry an ID only.
type owner struct {
	uid   types.UID
	since time.Time
}

func newDetailCache() *detailCache {
	return &detailCache{
		sandboxes:  map[string]*runtimeapi.PodSandboxStatus{},
		containers: map[string]*runtimeapi.ContainerStatus{},
		owners:     map[string]owner{},
	}
}

func (d *detailCache) sandbox(id string, state runtimeapi.PodSandboxState) (*runtimeapi.PodSandboxStatus, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	entry, ok := d.sandboxes[id]
	return entry, ok && entry.GetState() == state
}

// keepSandbox remembers a status that will not change: a ready sandbox has its
// addresses by the time that it is ready, unless a status says otherwise.
func (d *detailCache) keepSandbox(status *runtimeapi.PodSandboxStatus) {
	ready := status.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	host := status.GetLinux().GetNamespaces().GetOptions().GetNetwork() == runtimeapi.NamespaceMode_NODE
	if ready && !host && status.GetNetwork().GetIp() == "" {
		return
	}
	status = proto.CloneOf(status)
	status.Labels, status.Annotations = nil, nil // most of its size, and part of every listing
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sandboxes[status.GetId()] = status
}

func (d *detailCache) container(id string, state runtimeapi.ContainerState) (*runtimeapi.ContainerStatus, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	entry, ok := d.containers[id]
	return entry, ok && entry.GetState() == state
}

// keepContainer remembers the status of a container that runs or has ended.
func (d *detailCache) keepContainer(status *runtimeapi.ContainerStatus) {
	switch status.GetState() {
	case runtimeapi.ContainerState_CONTAINER_RUNNING, runtimeapi.ContainerState_CONTAINER_EXITED:
	case runtimeapi.ContainerState_CONTAINER_CREATED, runtimeapi.ContainerState_CONTAINER_UNKNOWN:
		return
	}
	status = proto.CloneOf(status)
	status.Labels, status.Annotations = nil, nil
	d.mu.Lock()
	defer d.mu.Unlock()
	d.containers[status.GetId()] = status
}

// dropContainer forgets a status: what it says of resources may be out of date.
func (d *detailCache) dropContainer(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.containers, id)
}

func (d *detailCache) setOwner(id string, uid types.UID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.owners[id]; !ok {
		d.owners[id] = owner{uid: uid, since: time.Now()}
	}
}

func (d *detailCache) owner(id string) types.UID {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.owners[id].uid
}

// retain forgets everything that a full listing, begun at start, did not show.
// What became known since then was perhaps made since then.
func (d *detailCache) retain(listed map[string]bool, start time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	gone := func(id string) bool {
		o, ok := d.owners[id]
		return !listed[id] && (!ok || o.since.Before(start))
	}
	maps.DeleteFunc(d.sandboxes, func(id string, _ *runtimeapi.PodSandboxStatus) bool { return gone(id) })
	maps.DeleteFunc(d.containers, func(id string, _ *runtimeapi.ContainerStatus) bool { return gone(id) })
	maps.DeleteFunc(d.owners, func(id string, _ owner) bool { return gone(id) })
}
