package runtime

import (
	"context"

	apievents "github.com/containerd/containerd/api/events"
	eventsapi "github.com/containerd/containerd/api/services/events/v1"
	apitypes "github.com/containerd/containerd/api/types"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// criNamespace is the containerd namespace of the CRI plugin.
const criNamespace = "k8s.io"

// watchContainerd subscribes to containerd's event service on the CRI socket, because version 1.6 lacks GetContainerEvents.
// It omits creation events, which arrive long before CRI shows the container, and a start follows anyway.
func (c *Client) watchContainerd(ctx context.Context, handle func(ContainerEvent)) error {
	stream, err := eventsapi.NewEventsClient(c.transport).Subscribe(
		metadata.AppendToOutgoingContext(ctx, "containerd-namespace", criNamespace),
		&eventsapi.SubscribeRequest{Filters: []string{
			"namespace==" + criNamespace + `,topic~="^/tasks/(start|exit|oom)$"`,
			"namespace==" + criNamespace + `,topic=="/containers/delete"`,
		}})
	if err != nil {
		return err
	}
	c.eventSource.Store(EventsContainerd)
	for {
		envelope, err := stream.Recv()
		if err != nil {
			return err
		}
		if event, ok := decodeContainerdEvent(envelope); ok {
			event.UID = c.cache.owner(event.ID)
			handle(event)
		}
	}
}

// decodeContainerdEvent converts an event. It ignores the exit of an exec process, whose ID differs from the container's ID.
func decodeContainerdEvent(envelope *apitypes.Envelope) (ContainerEvent, bool) {
	var decoded ContainerEvent
	var err error
	payload := envelope.GetEvent().GetValue()
	switch envelope.GetTopic() {
	case "/tasks/start":
		event := &apievents.TaskStart{}
		err = proto.Unmarshal(payload, event)
		decoded = ContainerEvent{ID: event.GetContainerID()}
	case "/tasks/exit":
		event := &apievents.TaskExit{}
		err = proto.Unmarshal(payload, event)
		if event.GetID() == event.GetContainerID() {
			decoded = ContainerEvent{ID: event.GetContainerID(), Exited: true}
		}
	case "/tasks/oom":
		event := &apievents.TaskOOM{}
		err = proto.Unmarshal(payload, event)
		decoded = ContainerEvent{ID: event.GetContainerID()}
	case "/containers/delete":
		event := &apievents.ContainerDelete{}
		err = proto.Unmarshal(payload, event)
		decoded = ContainerEvent{ID: event.GetID()}
	}
	if err != nil || decoded.ID == "" {
		return ContainerEvent{}, false
	}
	return decoded, true
}
