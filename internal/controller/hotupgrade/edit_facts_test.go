package hotupgrade

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

func TestEmptyingBlocksEditsUnlessItIsStuck(t *testing.T) {
	emptied, outdated := ContainerState{RunsCurrentSpec: true}, ContainerState{ConfigOutdated: true}
	for name, c := range map[string]struct {
		state            pod.HotState
		serving, standby ContainerState
		want             bool
	}{
		"no slot is being emptied":             {state: pod.HotStarting},
		"the old container drains":             {state: pod.HotDraining, want: true},
		"the empty image cannot be pulled":     {state: pod.HotDraining, standby: ContainerState{Problem: "ErrImagePull"}},
		"the update of the slot is blocked":    {state: pod.HotDraining, standby: ContainerState{UpdateBlocked: true}},
		"the new container is being verified":  {state: pod.HotVerifying, serving: outdated, standby: emptied, want: true},
		"the candidate has yet to stop":        {state: pod.HotRevertingAfterTakeover, serving: outdated, want: true},
		"the rollback waits for better values": {state: pod.HotRevertingAfterTakeover, serving: outdated, standby: emptied},
	} {
		s := Sidecar{Slots: pod.Slots{State: c.state}, Containers: [2]ContainerState{c.serving, c.standby}}
		require.Equal(t, c.want, s.EmptyingBlocksEdits(), name)
	}
}
