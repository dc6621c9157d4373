package sidecarset_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
)

// A revision that never becomes ready stays within maxUnavailable (INV-32), and a revert needs a single step.
func TestBadRevisionRespectsMaxUnavailable(t *testing.T) {
	for name, disturb := range map[string]func(w *fakeNode){
		"readiness flap": func(w *fakeNode) { w.crash("p2", "app"); w.decide() },
		"reboot": func(w *fakeNode) {
			for name := range w.pods {
				w.crash(name, "app")
			}
			w.decide()
			w.reboot()
		},
		"drain": func(w *fakeNode) {
			for _, idle := range []bool{true, false} {
				for _, name := range []string{"p0", "p2", "p1"} {
					w.pods[name].suspended = idle
					w.runUntilStable()
				}
			}
		},
		"second bad revision": func(w *fakeNode) { w.edit(coldSpec("v3", "updateStrategy: {maxUnavailable: 2}")) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeNode(t, 3, coldSpec("v1", ""))
			w.neverReady["v2"], w.neverReady["v3"] = true, true
			w.runUntilStable()
			w.edit(coldSpec("v2", "updateStrategy: {maxUnavailable: 2}"))
			w.runUntilStable()
			disturb(w)
			w.runUntilStable()
			require.Equal(t, "3/2/1/0 p0:Updating p1:Updating p2:Old", w.formatStatus())

			w.edit(coldSpec("v1", ""))
			require.Len(t, w.decide().PodUpdates, 2)
			w.runUntilStable()
			require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.formatStatus())
		})
	}
}

func TestBrieflyReadyRevisionIsUnverified(t *testing.T) {
	w := newFakeNode(t, 3, coldSpec("v1", ""))
	w.annotate(kruise.AnnotationOnFailure, kruise.FailHold)
	w.stabilizationPeriod = 3 * time.Second
	w.runUntilStable()
	w.edit(coldSpec("v2", ""))
	for range 5 {
		w.runUntilStable()
		w.wait(time.Second)
		w.crash("p0", "log")
		w.decide()
	}
	require.Equal(t, "3/1/2/0 p0:Failed p1:Old p2:Old", w.formatStatus())

	w.runUntilStable()
	w.wait(w.stabilizationPeriod)
	w.runUntilStable()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.formatStatus(), "only the first pod waits")

	w.annotate(kruise.AnnotationMinReady, "0")
	w.edit(coldSpec("v3", ""))
	w.runUntilStable()
	require.Equal(t, "3/3/3/3 p0:Updated p1:Updated p2:Updated", w.formatStatus())
}

// An earlier nodelet version (v0.0.0-4) stored no groups. It recorded a failure only by naming another revision for new pods.
func TestUpgradeKeepsFailure(t *testing.T) {
	w := newFakeNode(t, 2, coldSpec("v1", ""))
	w.neverReady["v2"] = true
	w.runUntilStable()
	w.history[0].Groups = nil
	require.Zero(t, w.runUntilStable(), "nothing restarts")

	w.edit(coldSpec("v2", ""))
	w.runUntilStable()
	w.history[1].Groups, w.history[1].Fallback = nil, w.history[0].Name
	w.runUntilStable()
	require.Equal(t, sidecarset.StateRolledBack, w.lastDecision.Progress.State)
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p0"))
	require.Equal(t, "app=app:1 fixed=f:1 log=v1", w.images("p1"))
}

func TestUpgradePinsSidecarOfDeletedSet(t *testing.T) {
	w := newFakeNode(t, 1, coldSpec("v1", ""))
	p := w.pods["p0"]
	p.declared.Annotations = map[string]string{pod.WorkloadAnnotation: "Deployment/web"}
	w.runUntilStable()
	w.history[0].Groups, w.set = nil, nil
	require.Zero(t, w.runUntilStable(), "nothing restarts")
	require.Equal(t, "sha256:v1", w.history.RetainedDirectives(p.declared, p.sidecars[setName], w.revisions()).Containers["log"].ImageID)
}
