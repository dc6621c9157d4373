package agent

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A new slot may take the listener in its postStart hook, before it is ever ready.
func TestRevertDuringPostStartChecksOldSlot(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		edits    []string
		restarts int32
	}{
		"in the hook":         {[]string{"2"}, 1},
		"after a second edit": {[]string{"2", "crash"}, 1},
		"after a crash":       {[]string{"crash"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			crash := func(_ context.Context, p *fakecri.Process) int { p.Sleep(time.Second); return 1 }
			withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"proxy:crash": crash}}, fileSource, func(s *testAgent) {
				f := &proxyFixture{testAgent: s, pods: []string{"a"}, fields: hotProxy + `lifecycle: {postStart: {exec: {command: [sleep, "20"]}}}, `}
				f.apply("1", "good", 2*time.Minute)
				for _, image := range c.edits {
					f.apply(image, "good", 8*time.Second)
				}
				f.apply("1", "good", 2*time.Minute)
				require.Equal(s, "proxy:1 empty:1", f.slotImages())
				restarts := map[string]int32{}
				for _, status := range s.getPod("a").Status.ContainerStatuses {
					restarts[status.Name] = status.RestartCount
				}
				require.Equal(s, c.restarts, restarts["proxy-1"])
			})
		})
	}
}
