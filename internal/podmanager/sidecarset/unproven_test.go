package sidecarset_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// TestUnprovenRevisionKeepsToBudget checks INV-32, and that a revert needs a single step.
func TestUnprovenRevisionKeepsToBudget(t *testing.T) {
	for name, disturb := range map[string]func(w *world){
		"readiness flap": func(w *world) { w.crash("p2", "app"); w.decide() },
		"reboot": func(w *world) {
			for name := range w.pods {
				w.crash(name, "app")
			}
			w.decide()
			w.reboot()
		},
		"drain": func(w *world) {
			for _, idle := range []bool{true, false} {
				for _, name := range []string{"p0", "p2", "p1"} {
					w.pods[name].suspended = idle
					w.settle()
				}
			}
		},
		"second bad revision": func(w *world) { w.edit(coldSpec("v3", "updateStrategy: {maxUnavailable: 2}")) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3, coldSpec("v1", ""))
			w.bad["v2"], w.bad["v3"] = true, true
			w.settle()
			w.edit(coldSpec("v2", "updateStrategy: {maxUnavailable: 2}"))
			w.settle()
			disturb(w)
			w.settle()
			require.Equal(t, "3/2/1/0 p0:Updating p1:Updating p2:Old", w.states())

			w.edit(coldSpec("v1", ""))
			require.Len(t, w.decide().Moves, 2)
			w.settle()
			require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.states())
		})
	}
}

func TestBrieflyReadyRevisionIsUnproven(t *testing.T) {
	w := newWorld(t, 3, coldSpec("v1", ""))
	w.proof = 3 * time.Second
	w.settle()
	w.edit(coldSpec("v2", ""))
	for range 5 {
		w.settle()
		w.wait(time.Second)
		w.crash("p0", "log")
		w.decide()
	}
	require.Equal(t, "3/1/2/0 p0:Updating p1:Old p2:Old", w.states())

	w.settle()
	w.wait(w.proof)
	w.settle()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.states(), "only the first pod waits")

	w.annotate(kruise.AnnotationMinReady, "0")
	w.edit(coldSpec("v3", ""))
	w.settle()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.states())
}
