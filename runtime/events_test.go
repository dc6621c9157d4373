package runtime

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	apievents "github.com/containerd/containerd/api/events"
	apitypes "github.com/containerd/containerd/api/types"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
)

// A full queue drops the oldest events and reports the overflow first. The writer never blocks.
func TestEventQueueOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := newEventQueue()
		for i := range maxQueuedEvents + 3 {
			startedEvent := Hint{ID: strconv.Itoa(i), What: HintStarted}
			queue.push(startedEvent)
		}
		ctx, cancel := context.WithCancel(t.Context())
		out := make(chan Hint)
		var forwarder sync.WaitGroup
		forwarder.Go(func() { queue.forward(ctx, out) })
		require.Equal(t, Hint{What: HintOverflow}, <-out)
		for i := range maxQueuedEvents {
			require.Equal(t, strconv.Itoa(i+3), (<-out).ID)
		}
		queue.push(Hint{ID: "last", What: HintStopped})
		require.Equal(t, Hint{ID: "last", What: HintStopped}, <-out)
		cancel()
		forwarder.Wait()
	})
}

func TestDecodeContainerdEvent(t *testing.T) {
	for name, test := range map[string]struct {
		topic string
		event proto.Message
		want  streamEvent
		ok    bool
	}{
		"start":             {"/tasks/start", &apievents.TaskStart{ContainerID: "c", Pid: 7}, streamEvent{id: "c", kind: eventStarted}, true},
		"exit":              {"/tasks/exit", &apievents.TaskExit{ContainerID: "c", ID: "c"}, streamEvent{id: "c", kind: eventStopped}, true},
		"exec process exit": {"/tasks/exit", &apievents.TaskExit{ContainerID: "c", ID: "exec-1"}, streamEvent{}, false},
		"oom":               {"/tasks/oom", &apievents.TaskOOM{ContainerID: "c"}, streamEvent{id: "c", kind: eventOOM}, true},
		"delete":            {"/containers/delete", &apievents.ContainerDelete{ID: "c"}, streamEvent{id: "c", kind: eventDeleted}, true},
		"image":             {"/images/create", &apievents.ImageCreate{Name: "c"}, streamEvent{}, false},
		"no ID":             {"/tasks/start", &apievents.TaskStart{}, streamEvent{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			event, err := anypb.New(test.event)
			require.NoError(t, err)
			got, ok := decodeContainerdEvent(&apitypes.Envelope{Topic: test.topic, Event: event})
			require.Equal(t, test.ok, ok)
			require.Equal(t, test.want, got)
		})
	}
	_, ok := decodeContainerdEvent(&apitypes.Envelope{Topic: "/tasks/exit", Event: &anypb.Any{Value: []byte("\xff\xff")}})
	require.False(t, ok, "a malformed event is ignored")
}

// An event is delayed until the CRI status reflects it.
func TestCRIStatusReflectsEvent(t *testing.T) {
	running := criState{known: true, exists: true, running: true}
	exited := criState{known: true, exists: true, exited: true}
	created := criState{known: true, exists: true}
	gone := criState{known: true}
	unreachable := criState{}
	for eventType, want := range map[string][5]bool{ // running, exited, created, gone, unreachable
		HintStarted: {true, true, false, false, false},
		HintStopped: {false, true, false, true, false},
		HintDeleted: {false, false, false, true, false},
		HintOOM:     {true, true, true, true, true},
	} {
		for i, view := range []criState{running, exited, created, gone, unreachable} {
			require.Equal(t, want[i], view.reflects(eventType), "%s %d", eventType, i)
		}
	}
}
