package runtime_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime"
)

// A container receives its custom stop signal, either from the runtime or through SignalContainer.
func TestRealStopSignal(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			p := newPod("signal", shell("main", `trap "exit 9" USR1; trap "exit 3" TERM; echo armed; while :; do sleep 0.05; done`))
			signal := corev1.SIGUSR1
			p.Spec.Containers[0].Lifecycle = &corev1.Lifecycle{StopSignal: &signal}
			_, ids := r.start(t, p)
			running := func(o runtime.PodStatus) bool {
				c, _ := o.Latest("main")
				text, err := os.ReadFile(c.LogPath)
				return err == nil && strings.Contains(string(text), "armed")
			}
			o := r.eventually(t, p.UID, running)
			c, _ := o.Latest("main")
			require.Equal(t, "SIGUSR1", c.Signal)
			runtimeSendsSignal := c.KnowsSignal
			require.Equal(t, strings.Contains(string(flavor), "2"), runtimeSendsSignal)
			startedAt := time.Now()
			if !runtimeSendsSignal {
				require.NoError(t, r.SignalContainer(t.Context(), ids["main"], c.Signal, time.Minute))
			}
			require.NoError(t, r.StopContainer(t.Context(), ids["main"], time.Minute))
			require.Less(t, time.Since(startedAt), 30*time.Second)
			o = r.eventually(t, p.UID, exited("main"))
			c, _ = o.Latest("main")
			require.EqualValues(t, 9, c.ExitCode)
			require.NoError(t, r.SignalContainer(t.Context(), "missing", "SIGUSR1", time.Second), "a missing container is not an error")
		})
	}
}
