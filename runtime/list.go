package runtime

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

// Listing is the result of [Client.List].
type Listing struct {
	// TakenAt is when the listing started.
	TakenAt time.Time
	// Pods holds the identities and states of the owner's pods. Exit codes, IPs and other details are set only if cached, so
	// use Inspect to get the details.
	Pods map[types.UID]PodStatus
	// Foreign holds the IDs of all other sandboxes.
	Foreign []string

	// These maps hold the listed items by pod, for InspectListed.
	sandboxes  map[types.UID][]*runtimeapi.PodSandbox
	containers map[types.UID][]*runtimeapi.Container
}

// List lists all pods in two calls, and evicts removed sandboxes and containers from the cache.
func (c *Client) List(ctx context.Context) (Listing, error) {
	out := Listing{
		TakenAt: time.Now(), Pods: map[types.UID]PodStatus{},
		sandboxes: map[types.UID][]*runtimeapi.PodSandbox{}, containers: map[types.UID][]*runtimeapi.Container{},
	}
	sandboxes, containers, err := c.listSandboxesAndContainers(ctx, nil, c.owner.selector(""))
	if err != nil {
		return Listing{}, wrapError(err, "", "list pods")
	}
	listed := make(map[string]bool, len(sandboxes)+len(containers))
	for _, s := range sandboxes {
		uid, ok := c.owner.owns(s)
		if !ok {
			out.Foreign = append(out.Foreign, s.GetId())
			continue
		}
		listed[s.GetId()], out.sandboxes[uid] = true, append(out.sandboxes[uid], s)
		c.cache.setOwner(s.GetId(), uid)
		sandbox := convert.Sandbox(s, c.options.Node.BootID)
		if status, ok := c.cache.sandbox(s.GetId(), s.GetState()); ok {
			sandbox = convert.SandboxDetails(sandbox, status)
		}
		o := out.Pods[uid]
		o.Sandboxes = append(o.Sandboxes, sandbox)
		out.Pods[uid] = o
	}
	for _, l := range containers {
		uid, ok := c.owner.owns(l)
		if !ok {
			continue
		}
		listed[l.GetId()], out.containers[uid] = true, append(out.containers[uid], l)
		c.cache.setOwner(l.GetId(), uid)
		container := convert.Container(l)
		if status, ok := c.cache.container(l.GetId(), l.GetState()); ok {
			container = convert.ContainerDetails(container, status)
		}
		o := out.Pods[uid]
		o.Containers = append(o.Containers, container)
		out.Pods[uid] = o
	}
	done := time.Now()
	for uid, o := range out.Pods {
		o.TakenAt, o.DoneAt = out.TakenAt, done
		o.Sort()
		o.MarkStoppedByReboot()
		out.Pods[uid] = o
	}
	c.cache.retain(listed, out.TakenAt)
	return out, nil
}

// ListPods returns the Pods of [Client.List].
func (c *Client) ListPods(ctx context.Context) (map[types.UID]PodStatus, error) {
	listing, err := c.List(ctx)
	return listing.Pods, err
}
