package runtime

import (
	"testing"

	apievents "github.com/containerd/containerd/api/events"
	apitypes "github.com/containerd/containerd/api/types"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
)

func TestDecodeContainerdEvent(t *testing.T) {
	for name, test := range map[string]struct {
		topic string
		event proto.Message
		want  ContainerEvent
		ok    bool
	}{
		"start":             {"/tasks/start", &apievents.TaskStart{ContainerID: "c", Pid: 7}, ContainerEvent{ID: "c"}, true},
		"exit":              {"/tasks/exit", &apievents.TaskExit{ContainerID: "c", ID: "c"}, ContainerEvent{ID: "c", Exited: true}, true},
		"exec process exit": {"/tasks/exit", &apievents.TaskExit{ContainerID: "c", ID: "exec-1"}, ContainerEvent{}, false},
		"oom":               {"/tasks/oom", &apievents.TaskOOM{ContainerID: "c"}, ContainerEvent{ID: "c"}, true},
		"delete":            {"/containers/delete", &apievents.ContainerDelete{ID: "c"}, ContainerEvent{ID: "c"}, true},
		"image":             {"/images/create", &apievents.ImageCreate{Name: "c"}, ContainerEvent{}, false},
		"no ID":             {"/tasks/start", &apievents.TaskStart{}, ContainerEvent{}, false},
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
