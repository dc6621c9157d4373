package runtime

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Event sources, as reported in [Status].
const (
	EventsCRI        = "cri"        // GetContainerEvents
	EventsContainerd = "containerd" // containerd's own event service
	EventsNone       = "none"       // no stream is open
)

// WatchEvents calls handle for each container and sandbox event until ctx is done or the stream breaks. It always
// returns an error. handle must not block, because a slow subscriber stalls containerd's publishers.
//
// An event can arrive before Inspect shows its effect, and events can be lost, so the caller must poll and relist as package pleg does.
// An event about another owner's pod is dropped if the runtime identifies the pod. Otherwise the event is delivered without a UID.
func (c *Client) WatchEvents(ctx context.Context, handle func(ContainerEvent)) error {
	if err := c.transport.ready(ctx); err != nil {
		return err
	}
	c.eventSource.Store(EventsCRI)
	defer c.eventSource.Store(EventsNone)
	err := c.watchCRI(ctx, handle)
	if status.Code(err) == codes.Unimplemented {
		err = c.watchContainerd(ctx, handle)
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if errors.Is(err, io.EOF) {
		return pod.Errorf(pod.ClassUnavailable, "", "cannot watch container runtime events: the runtime closed the stream")
	}
	return wrapError(err, "", "watch container runtime events")
}

func (c *Client) watchCRI(ctx context.Context, handle func(ContainerEvent)) error {
	stream, err := c.cri.GetContainerEvents(ctx, &runtimeapi.GetEventsRequest{})
	if err != nil {
		return err
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if event, owned := c.decodeCRIEvent(response); owned {
			handle(event)
		}
	}
}

func (c *Client) decodeCRIEvent(response *runtimeapi.ContainerEventResponse) (event ContainerEvent, owned bool) {
	event.ID = response.GetContainerId()
	event.Exited = response.GetContainerEventType() == runtimeapi.ContainerEventType_CONTAINER_STOPPED_EVENT
	if sandbox := response.GetPodSandboxStatus(); sandbox != nil {
		event.UID, owned = c.owner.owns(sandbox)
		return event, owned
	}
	event.UID = c.cache.owner(event.ID)
	return event, true
}
