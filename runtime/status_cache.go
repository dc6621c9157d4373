package runtime

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// statusClient is the part of CRI that returns statuses.
type statusClient interface {
	PodSandboxStatus(context.Context, *runtimeapi.PodSandboxStatusRequest, ...grpc.CallOption) (*runtimeapi.PodSandboxStatusResponse, error)
	ContainerStatus(context.Context, *runtimeapi.ContainerStatusRequest, ...grpc.CallOption) (*runtimeapi.ContainerStatusResponse, error)
}

// statusCache fetches and caches sandbox and container statuses, so that inspecting an unchanged pod takes two list
// calls and no status call. It also maps IDs to pods.
type statusCache struct {
	cri statusClient

	mu sync.Mutex
	// An entry is valid while the runtime lists the object in the same state.
	sandboxes  map[string]*runtimeapi.PodSandboxStatus
	containers map[string]*runtimeapi.ContainerStatus
	owners     map[string]owner
}

// owner is the pod of a container or sandbox, for events that carry only an ID.
type owner struct {
	uid   types.UID
	since time.Time
}

func newStatusCache(cri statusClient) *statusCache {
	return &statusCache{
		cri:        cri,
		sandboxes:  map[string]*runtimeapi.PodSandboxStatus{},
		containers: map[string]*runtimeapi.ContainerStatus{},
		owners:     map[string]owner{},
	}
}

func (c *statusCache) sandbox(id string, state runtimeapi.PodSandboxState) (*runtimeapi.PodSandboxStatus, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.sandboxes[id]
	return entry, ok && entry.GetState() == state
}

// storeSandbox caches a status, unless the sandbox is ready but has yet to report its IP.
func (c *statusCache) storeSandbox(status *runtimeapi.PodSandboxStatus) {
	ready := status.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	host := status.GetLinux().GetNamespaces().GetOptions().GetNetwork() == runtimeapi.NamespaceMode_NODE
	if ready && !host && status.GetNetwork().GetIp() == "" {
		return
	}
	status = proto.CloneOf(status)
	status.Labels, status.Annotations = nil, nil // large, and included in every list
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sandboxes[status.GetId()] = status
}

func (c *statusCache) container(id string, state runtimeapi.ContainerState) (*runtimeapi.ContainerStatus, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.containers[id]
	return entry, ok && entry.GetState() == state
}

// logPath returns the log path of a container, or "" if its status is not cached.
func (c *statusCache) logPath(id string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.containers[id].GetLogPath()
}

// storeContainer caches the status of a running or exited container.
func (c *statusCache) storeContainer(status *runtimeapi.ContainerStatus) {
	switch status.GetState() {
	case runtimeapi.ContainerState_CONTAINER_RUNNING, runtimeapi.ContainerState_CONTAINER_EXITED:
	case runtimeapi.ContainerState_CONTAINER_CREATED, runtimeapi.ContainerState_CONTAINER_UNKNOWN:
		return
	}
	status = proto.CloneOf(status)
	status.Labels, status.Annotations = nil, nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.containers[status.GetId()] = status
}

// invalidateContainer drops a status whose resources may be stale.
func (c *statusCache) invalidateContainer(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.containers, id)
}

func (c *statusCache) setOwner(id string, uid types.UID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.owners[id]; !ok {
		c.owners[id] = owner{uid: uid, since: time.Now()}
	}
}

func (c *statusCache) owner(id string) types.UID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.owners[id].uid
}

// retain evicts the entries that a full list omits, except entries that were first seen after the list started.
func (c *statusCache) retain(listed map[string]bool, start time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	gone := func(id string) bool {
		o, ok := c.owners[id]
		return !listed[id] && (!ok || o.since.Before(start))
	}
	maps.DeleteFunc(c.sandboxes, func(id string, _ *runtimeapi.PodSandboxStatus) bool { return gone(id) })
	maps.DeleteFunc(c.containers, func(id string, _ *runtimeapi.ContainerStatus) bool { return gone(id) })
	maps.DeleteFunc(c.owners, func(id string, _ owner) bool { return gone(id) })
}

func (c *statusCache) fetchSandbox(ctx context.Context, id string) (*runtimeapi.PodSandboxStatus, error) {
	response, err := c.cri.PodSandboxStatus(ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: id})
	if err != nil {
		return nil, wrapError(err, "", "get the status of sandbox %s", id)
	}
	if response.GetStatus() == nil {
		return nil, pod.Errorf(pod.ClassUnknown, "", "cannot get the status of sandbox %s: the response is empty", id)
	}
	c.storeSandbox(response.GetStatus())
	return response.GetStatus(), nil
}

func (c *statusCache) fetchContainer(ctx context.Context, id string) (*runtimeapi.ContainerStatus, error) {
	status, err := containerStatus(ctx, c.cri, id)
	if err == nil {
		c.storeContainer(status)
	}
	return status, err
}

func containerStatus(ctx context.Context, cri statusClient, id string) (*runtimeapi.ContainerStatus, error) {
	response, err := cri.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: id})
	if err != nil {
		return nil, wrapError(err, "", "get the status of container %s", id)
	}
	if response.GetStatus() == nil {
		return nil, pod.Errorf(pod.ClassUnknown, "", "cannot get the status of container %s: the response is empty", id)
	}
	return response.GetStatus(), nil
}
