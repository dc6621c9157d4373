package runtime

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// maxStatusCalls limits the concurrent status calls of one inspection.
const maxStatusCalls = 8

// A pod with at most maxSequentialItems sandboxes and containers is inspected without goroutines. Most statuses are cached,
// so goroutines would cost more than they save.
const maxSequentialItems = 3

// Inspect returns the full status of a pod.
func (c *Client) Inspect(ctx context.Context, uid types.UID) (PodStatus, error) {
	takenAt := time.Now()
	sandboxes, containers, err := c.listSandboxesAndContainers(ctx, c.owner.selector(uid), c.owner.selector(uid))
	if err != nil {
		return PodStatus{}, wrapError(err, "", "inspect pod %s", uid)
	}
	return c.inspectItems(ctx, uid, takenAt, itemsOf(c.owner, uid, sandboxes), itemsOf(c.owner, uid, containers))
}

// InspectListed is Inspect without its list calls. The status is as old as the listing, which must come from List.
func (c *Client) InspectListed(ctx context.Context, l Listing, uid types.UID) (PodStatus, error) {
	return c.inspectItems(ctx, uid, l.TakenAt, l.sandboxes[uid], l.containers[uid])
}

func (c *Client) inspectItems(
	ctx context.Context, uid types.UID, takenAt time.Time, sandboxes []*runtimeapi.PodSandbox, containers []*runtimeapi.Container,
) (PodStatus, error) {
	o := PodStatus{TakenAt: takenAt}
	earlierBoot := map[string]bool{}
	foundSandboxes := make([]*Sandbox, len(sandboxes))
	foundContainers := make([]*pod.Container, len(containers))
	group, gctx := errgroup.WithContext(ctx)
	group.SetLimit(maxStatusCalls)
	run := group.Go
	var failure error
	if len(sandboxes)+len(containers) <= maxSequentialItems {
		run = func(inspect func() error) {
			if failure == nil {
				failure = inspect()
			}
		}
	}
	for i, s := range sandboxes {
		earlierBoot[s.GetId()] = convert.Sandbox(s, c.options.Node.BootID).EarlierBoot
		run(func() (err error) {
			foundSandboxes[i], err = c.inspectSandbox(gctx, s)
			return err
		})
	}
	for i, l := range containers {
		run(func() (err error) {
			foundContainers[i], err = c.inspectContainer(gctx, l)
			if earlierBoot[l.GetPodSandboxId()] && pod.ClassOf(err) == pod.ClassUnknown {
				// A power failure corrupted the runtime's metadata. MarkStoppedByReboot marks the container as exited.
				unreadable := convert.Container(l)
				unreadable.State = pod.StateUnknown
				foundContainers[i], err = &unreadable, nil
			}
			return err
		})
	}
	if err := cmp.Or(group.Wait(), failure); err != nil {
		return PodStatus{}, wrapError(err, "", "inspect pod %s", uid)
	}
	o.Sandboxes = nonNil(foundSandboxes)
	o.Containers = nonNil(foundContainers)
	o.Sort()
	o.MarkStoppedByReboot()
	explainUnknownExitCodes(&o)
	o.DoneAt = time.Now()
	return o, nil
}

// listSandboxesAndContainers makes both list calls concurrently, each with its label selector.
func (c *Client) listSandboxesAndContainers(
	ctx context.Context, sandboxes, containers map[string]string,
) ([]*runtimeapi.PodSandbox, []*runtimeapi.Container, error) {
	var s *runtimeapi.ListPodSandboxResponse
	var l *runtimeapi.ListContainersResponse
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		filter := &runtimeapi.PodSandboxFilter{LabelSelector: sandboxes}
		s, err = c.cri.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{Filter: filter})
		return err
	})
	group.Go(func() (err error) {
		filter := &runtimeapi.ContainerFilter{LabelSelector: containers}
		l, err = c.cri.ListContainers(ctx, &runtimeapi.ListContainersRequest{Filter: filter})
		return err
	})
	err := group.Wait()
	return s.GetItems(), l.GetContainers(), err
}

// inspectSandbox adds the status to a listed sandbox. It returns nil if the sandbox has been removed since.
func (c *Client) inspectSandbox(ctx context.Context, listed *runtimeapi.PodSandbox) (*Sandbox, error) {
	out := convert.Sandbox(listed, c.options.Node.BootID)
	c.cache.setOwner(out.ID, out.UID)
	if out.EarlierBoot {
		return &out, nil // its status is unreadable or has stale IPs
	}
	status, ok := c.cache.sandbox(listed.GetId(), listed.GetState())
	if !ok {
		var err error
		if status, err = c.cache.fetchSandbox(ctx, listed.GetId()); err != nil {
			if isNotFound(err) {
				return nil, nil //nolint:nilnil // a removed sandbox is not an error
			}
			return nil, err
		}
	}
	out = convert.SandboxDetails(out, status)
	return &out, nil
}

// inspectContainer adds the status to a listed container that has started. It returns nil if the container has been
// removed since.
func (c *Client) inspectContainer(ctx context.Context, listed *runtimeapi.Container) (*pod.Container, error) {
	out := convert.Container(listed)
	if uid, ok := c.owner.owns(listed); ok {
		c.cache.setOwner(out.ID, uid)
	}
	if out.State == pod.StateCreated {
		return &out, nil
	}
	status, ok := c.cache.container(listed.GetId(), listed.GetState())
	if !ok {
		var err error
		if status, err = c.cache.fetchContainer(ctx, listed.GetId()); err != nil {
			if isNotFound(err) {
				return nil, nil //nolint:nilnil // a removed container is not an error
			}
			return nil, err
		}
	}
	out = convert.ContainerDetails(out, status)
	if !c.options.Node.CPU.Reversible() {
		out.Resources = nil // the CFS quota does not reveal the CPU limit, so a resize would never appear complete
	}
	return &out, nil
}

func nonNil[T any](found []*T) []T {
	var out []T
	for _, f := range slices.DeleteFunc(found, func(f *T) bool { return f == nil }) {
		out = append(out, *f)
	}
	return out
}
