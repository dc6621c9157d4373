package sidecarset_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// These are histories that TestChaos found, made short.

func twoHot(mesh, log string) string {
	return fmt.Sprintf(`
selector: {matchLabels: {app: web}}
containers:
- {name: mesh, image: %q, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}}
- {name: log, image: %q, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}}`, mesh, log)
}

// proven is a ward whose only pod is ready with a first version.
func proven(t *testing.T, spec string, annotations ...string) *ward {
	t.Helper()
	w := newWard(t, 1, spec)
	for i := 0; i < len(annotations); i += 2 {
		w.annotate(annotations[i], annotations[i+1])
	}
	for range 3 {
		w.settle()
		w.wait(time.Minute)
	}
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
	return w
}

// TestTwoHotTogether: one that is ready for long enough waits for the other one, as the
// pod has one version of both.
func TestTwoHotTogether(t *testing.T) {
	w := proven(t, twoHot("m1", "l1"), kruise.AnnotationMinReady, "30", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.edit(twoHot("m2", "l2"))
	w.decide()
	w.run("p0", "mesh-2")
	w.decide()
	w.wait(20 * time.Second)
	w.run("p0", "log-2")
	w.decide()
	w.wait(20 * time.Second)
	w.decide()
	require.Equal(t, "m1 1/2  m2* 2/1  standby=log-2,mesh-2", w.slotsOf("p0"), "mesh is ready for 40 s, log for 20 s")
	w.bad["l2"] = true
	w.settle()
	w.wait(time.Hour)
	w.decide()
	require.Equal(t, "m1* 3/2  m2 2/3  standby=log-2,mesh-1", w.slotsOf("p0"), "what mesh-2 took over goes back as it came")
	w.settle()
	w.wait(time.Minute)
	w.settle()
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=m1 mesh-2=empty", w.images("p0"), "it has the old version of both")
}

// TestTwoHotHeal: where one is ready and waits for another that fails, a better version
// comes.
func TestTwoHotHeal(t *testing.T) {
	w := proven(t, twoHot("m1", "l1"))
	w.bad["l2"] = true
	w.edit(twoHot("m2", "l2"))
	w.settle()
	require.Equal(t, "m1 1/2  m2* 2/1  standby=log-2,mesh-2", w.slotsOf("p0"))
	w.edit(twoHot("m2", "l3"))
	w.settle()
	require.Equal(t, "app=app:1 log-1=empty log-2=l3 mesh-1=empty mesh-2=m2", w.images("p0"))
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
}

// TestHotRollbackToWhatServes: a version that took over, and was not ready for long
// enough to be known as good, is the one that a failing newer one makes way for.
func TestHotRollbackToWhatServes(t *testing.T) {
	w := proven(t, hotSpec("v1"), kruise.AnnotationMinReady, "30", kruise.AnnotationOnFailure, kruise.FailRollback)
	good := w.pods["p0"].has[setName].Good
	w.edit(hotSpec("v2"))
	w.settle()
	w.wait(30 * time.Second)
	w.settle()
	second := w.pods["p0"].has[setName].Revision
	require.Equal(t, good, w.pods["p0"].has[setName].Good)
	w.bad["v3"] = true
	w.edit(hotSpec("v3"))
	w.settle()
	w.wait(time.Hour)
	w.settle()
	require.Equal(t, "empty 0/2  v2* 2/0  standby=mesh-1", w.slotsOf("p0"))
	require.Equal(t, second, w.pods["p0"].has[setName].Revision, "it says what it runs")
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.states())
	w.wait(time.Minute)
	w.settle()
	require.Equal(t, second, w.pods["p0"].has[setName].Good)
}

// TestHotRollbackTakenAway: a container that the failing version does not have comes back
// with the one before.
func TestHotRollbackTakenAway(t *testing.T) {
	w := proven(t, twoHot("m1", "l1"), kruise.AnnotationUpdateScope, kruise.ScopeContainer, kruise.AnnotationOnFailure, kruise.FailRollback)
	w.bad["m2"] = true
	w.edit(hotSpec("m2"))
	w.settle()
	require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=m2", w.images("p0"))
	w.wait(time.Hour)
	w.settle()
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=m1 mesh-2=empty", w.images("p0"))
}

// TestHotStuckReset: while the slot that was to be emptied still runs what served, because
// the empty image cannot be pulled, that is not taken for the same image begun anew: it
// has handed over, and nobody would serve.
func TestHotStuckReset(t *testing.T) {
	for _, detour := range []string{"", "another image that cannot be pulled", "and back"} {
		t.Run(detour, func(t *testing.T) {
			w := proven(t, hotSpec("v1"))
			w.gone["empty"], w.gone["bad"] = true, true
			w.edit(hotSpec("v2"))
			w.settle()
			require.Equal(t, "empty 0/2  v2* 2/0  standby=mesh-1", w.slotsOf("p0"))
			require.Equal(t, process{image: "v1", version: "1", alt: "0"}, w.pods["p0"].running["mesh-1"].told())
			if detour != "" {
				w.edit(hotSpec("bad"))
				w.settle()
			}
			if detour == "and back" {
				w.edit(hotSpec("v2"))
				w.settle()
			}
			w.edit(hotSpec("v1"))
			w.decide()
			for range 3 {
				w.decide()
				require.Contains(t, w.slotsOf("p0"), "v2 2/", "the old container says nothing of the new version")
			}
			w.run("p0", "mesh-1")
			require.Equal(t, "2", w.pods["p0"].running["mesh-1"].alt, "it takes over")
			w.gone["empty"] = false
			w.settle()
			require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
			require.Equal(t, "1/1/1/1 p0:Updated", w.states())
		})
	}
}

// TestHotRollbackFails: where the way back fails as well, what serves stays, and nothing
// is tried for ever.
func TestHotRollbackFails(t *testing.T) {
	w := proven(t, hotSpec("v1"), kruise.AnnotationMinReady, "30", kruise.AnnotationDeadline, "120", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.edit(hotSpec("v2"))
	w.settle()
	w.wait(30 * time.Second)
	w.settle()
	w.bad["v2"], w.gone["v1"], w.bad["v3"] = true, true, true
	w.edit(hotSpec("v3"))
	for range 60 {
		w.settle()
		w.wait(time.Minute)
	}
	begun := w.number
	for range 60 {
		w.settle()
		w.wait(time.Minute)
	}
	require.Equal(t, begun, w.number, "nothing is begun again")
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
	w.edit(hotSpec("v4"))
	for range 4 {
		w.settle()
		w.wait(time.Minute)
	}
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
}

// TestTwoHotRollbackFails: where no version is the one that serves in both containers, and
// the last good one fails as well, each keeps what serves. That is no version of the set,
// so that the pod is not taken for one that is up to date.
func TestTwoHotRollbackFails(t *testing.T) {
	w := proven(t, twoHot("m1", "l1"), kruise.AnnotationDeadline, "120", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.bad["l2"], w.bad["m3"], w.gone["m1"] = true, true, true
	w.edit(twoHot("m2", "l2"))
	w.settle()
	w.edit(twoHot("m3", "l2"))
	for range 20 {
		w.settle()
		w.wait(time.Minute)
	}
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=empty mesh-2=m2", w.images("p0"))
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.states())
	w.edit(twoHot("m1", "l1"))
	w.settle()
	require.Equal(t, "1/1/0/0 p0:Updating", w.states())
	delete(w.gone, "m1")
	for range 3 {
		w.settle()
		w.wait(time.Minute)
	}
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=m1 mesh-2=empty", w.images("p0"))
	require.Equal(t, "1/1/1/1 p0:Updated", w.states())
}

// TestHotIdle: the time of an upgrade does not run while its pod does not.
func TestHotIdle(t *testing.T) {
	w := newWard(t, 1, hotSpec("v1"))
	w.settle()
	w.edit(hotSpec("v2"))
	w.decide()
	p := w.pods["p0"]
	p.idle = true
	w.wait(24 * time.Hour)
	require.Empty(t, w.decide().Moves)
	p.idle, p.begun = false, w.now
	w.settle()
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
	require.NotContains(t, w.events, "p0 SidecarUpgradeFailed")
}

// TestProvenBySight: a pod is not known to be good by what was seen before its change.
func TestProvenBySight(t *testing.T) {
	w := newWard(t, 1, coldSpec("v1", ""))
	w.settle()
	w.edit(coldSpec("v2", ""))
	w.decide()
	w.runPod("p0")
	m := w.member(w.pods["p0"])
	m.UpToDate = false
	in := sidecarset.Input{Name: setName, History: w.history, Library: w.library(), Version: 2, Now: w.now, Members: []sidecarset.Member{m}}
	require.Empty(t, sidecarset.Decide(in).Moves)
	in.Members[0].UpToDate = true
	require.Len(t, sidecarset.Decide(in).Moves, 1)
}

// TestRemovedWhole: containers are not taken away in the middle of a hot upgrade.
func TestRemovedWhole(t *testing.T) {
	w := newWard(t, 1, hotSpec("v1"))
	w.annotate(kruise.AnnotationOnDelete, kruise.DeleteRemove)
	w.settle()
	w.edit(hotSpec("v2"))
	w.decide()
	w.set = nil
	require.Empty(t, w.decide().Moves)
	w.settle()
	require.Equal(t, "app=app:1", w.images("p0"))
}

// TestHotRevertStartsAnew: a program that handed over, or that was started again
// beside a newer one, idles for good: when the newer one is taken back it is started anew,
// as one that is alone.
func TestHotRevertStartsAnew(t *testing.T) {
	for what, happens := range map[string]func(w *ward){
		"handed over":   func(w *ward) { w.decide() },
		"started again": func(w *ward) { w.crash("p0", "mesh-1"); w.restart("p0", "mesh-1"); w.bad["m2"] = true; w.decide() },
	} {
		t.Run(what, func(t *testing.T) {
			w := proven(t, hotSpec("m1"), kruise.AnnotationMinReady, "30", kruise.AnnotationOnFailure, kruise.FailRollback)
			w.edit(hotSpec("m2"))
			w.decide()
			w.run("p0", "mesh-2")
			happens(w)
			w.bad["m2"] = true
			w.decide()
			w.wait(time.Hour)
			w.decide()
			w.run("p0", "mesh-2")
			before := w.pods["p0"].running["mesh-1"]
			w.decide()
			w.run("p0", "mesh-1")
			after := w.pods["p0"].running["mesh-1"]
			require.NotEqual(t, before, after, "it is started anew")
			require.Equal(t, "1/0", after.version+"/"+after.alt)
			w.settle()
			require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
			require.Equal(t, after, w.pods["p0"].running["mesh-1"], "once")
		})
	}
}

// TestHotRevertAfterFormer: a version that was to take over does so though another one is
// wanted in its slot by then, whose image cannot be pulled. What handed over to it is
// started anew when that is taken back.
func TestHotRevertAfterFormer(t *testing.T) {
	for _, took := range []bool{true, false} {
		w := proven(t, hotSpec("m1"))
		w.bad["m2"], w.gone["m3"], w.gone["m4"] = true, true, true
		w.edit(hotSpec("m2"))
		w.settle()
		w.edit(hotSpec("m3"))
		w.settle()
		w.edit(hotSpec("m4"))
		w.settle()
		require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=m2", w.images("p0"))
		w.bad["m2"] = !took
		w.settle()
		before := w.pods["p0"].running["mesh-1"]
		w.edit(hotSpec("m1"))
		w.settle()
		require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
		require.Equal(t, took, before != w.pods["p0"].running["mesh-1"], "it is started anew where it handed over")
	}
}

// TestHotRevertMadeBefore: a container is told of the newer one when it is made. One that
// is started after that was taken back would idle as well, so it is started anew.
func TestHotRevertMadeBefore(t *testing.T) {
	for _, ended := range []bool{false, true} { // the one before is still known
		w := proven(t, hotSpec("m1"))
		w.gone["m2"] = true
		w.edit(hotSpec("m2"))
		w.decide()
		p := w.pods["p0"]
		c, _ := pod.Find(&p.effective.Spec, "mesh-1")
		w.crash("p0", "mesh-1")
		before := p.running["mesh-1"]
		w.start(p, c, 1)
		made := p.running["mesh-1"]
		require.Equal(t, "2", made.alt)
		delete(p.running, "mesh-1") // it was not started yet
		if ended {
			p.running["mesh-1"] = before
		}
		w.edit(hotSpec("m1"))
		w.decide()
		p.running["mesh-1"] = made
		w.settle()
		require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
		require.Equal(t, "0", p.running["mesh-1"].alt)
	}
}

// TestHotRevertLeavesWhatServes: what still serves is not touched when a version is taken
// back that never was ready.
func TestHotRevertLeavesWhatServes(t *testing.T) {
	w := proven(t, hotSpec("m1"), kruise.AnnotationOnFailure, kruise.FailRollback)
	before := w.pods["p0"].running["mesh-1"]
	w.bad["m2"] = true
	w.edit(hotSpec("m2"))
	w.settle()
	w.wait(time.Hour)
	w.settle()
	require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
	require.Equal(t, before, w.pods["p0"].running["mesh-1"])
}

// TestHotHealBehind: a slot that is to be emptied after a container that never becomes
// ready is not waited for: a better version of that one is what helps.
func TestHotHealBehind(t *testing.T) {
	spec := func(mesh, log string) string {
		return hotSpec(mesh) + fmt.Sprintf("\n- {name: log, image: %q}", log)
	}
	w := proven(t, spec("m1", "l1"))
	w.bad["l2"] = true
	w.edit(spec("m2", "l2"))
	w.decide()
	w.run("p0", "mesh-2")
	w.run("p0", "log")
	w.decide()
	w.decide()
	require.Equal(t, "empty 0/2  m2* 2/0  standby=mesh-1", w.slotsOf("p0"))
	w.edit(spec("m2", "l3"))
	require.Empty(t, w.decide().Moves, "mesh-1 is on its way")
	w.behind = "mesh-1"
	w.decide()
	require.Contains(t, w.events, "p0 SidecarUpdate")
	c, _ := pod.Find(&w.pods["p0"].effective.Spec, "log")
	require.Equal(t, "l3", c.Image)
}
