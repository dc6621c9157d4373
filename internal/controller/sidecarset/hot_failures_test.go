package sidecarset_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
)

func twoHotSidecarsSpec(mesh, log string) string {
	return fmt.Sprintf(`
selector: {matchLabels: {app: web}}
containers:
- {name: mesh, image: %q, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}}
- {name: log, image: %q, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: empty}}`, mesh, log)
}

// rolledOutNode returns a node whose only pod is ready with the first revision.
func rolledOutNode(t *testing.T, spec string, annotations ...string) *fakeNode {
	t.Helper()
	w := newFakeNode(t, 1, spec)
	for i := 0; i < len(annotations); i += 2 {
		w.annotate(annotations[i], annotations[i+1])
	}
	for range 3 {
		w.runUntilStable()
		w.wait(time.Minute)
	}
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
	return w
}

// A sidecar that has been ready for long enough waits for the other one, so that both have the same revision.
func TestHotSidecarWaitsForItsSibling(t *testing.T) {
	w := rolledOutNode(t, twoHotSidecarsSpec("m1", "l1"), kruise.AnnotationMinReady, "30", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.edit(twoHotSidecarsSpec("m2", "l2"))
	w.decide()
	w.run("p0", "mesh-2")
	w.decide()
	w.wait(20 * time.Second)
	w.run("p0", "log-2")
	w.decide()
	w.wait(20 * time.Second)
	w.decide()
	require.Equal(t, "m1 1/2  m2* 2/1  standby=log-2,mesh-2", w.formatSlots("p0"), "mesh is ready for 40 s, log for 20 s")
	w.neverReady["l2"] = true
	w.runUntilStable()
	w.wait(time.Hour)
	w.decide()
	require.Equal(t, "m1* 3/2  m2 2/3  standby=log-2,mesh-1", w.formatSlots("p0"), "mesh-2 is rolled back by another hot upgrade")
	w.runUntilStable()
	w.wait(time.Minute)
	w.runUntilStable()
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=m1 mesh-2=empty", w.images("p0"), "it has the old version of both")
}

// A fixed revision is applied while one sidecar is ready and waits for another that fails.
func TestTwoHotSidecarsAcceptFix(t *testing.T) {
	w := rolledOutNode(t, twoHotSidecarsSpec("m1", "l1"))
	w.neverReady["l2"] = true
	w.edit(twoHotSidecarsSpec("m2", "l2"))
	w.runUntilStable()
	require.Equal(t, "m1 1/2  m2* 2/1  standby=log-2,mesh-2", w.formatSlots("p0"))
	w.edit(twoHotSidecarsSpec("m2", "l3"))
	w.runUntilStable()
	require.Equal(t, "app=app:1 log-1=empty log-2=l3 mesh-1=empty mesh-2=m2", w.images("p0"))
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
}

// finishHandover is like runUntilStable, but syncs only the slots, and not the pod's other containers.
func (w *fakeNode) finishHandover(name string) {
	for len(w.decide().PodUpdates) > 0 {
		for _, slot := range kruise.SlotNames(setName) {
			w.run(name, slot)
		}
	}
}

// A rollback returns to the serving revision, even if that revision was not ready for long enough to be marked as good.
func TestHotRollbackToServingRevision(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1"), kruise.AnnotationMinReady, "30", kruise.AnnotationOnFailure, kruise.FailRollback)
	good := w.pods["p0"].sidecars[setName].LastReadyRevision
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	w.wait(30 * time.Second)
	w.crash("p0", "app") // so the pod is never available with v2
	w.finishHandover("p0")
	second := w.pods["p0"].sidecars[setName].Revision
	require.Equal(t, good, w.pods["p0"].sidecars[setName].LastReadyRevision)
	w.neverReady["v3"] = true
	w.edit(hotSpec("v3"))
	w.runUntilStable()
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "empty 0/2  v2* 2/0  standby=mesh-1", w.formatSlots("p0"))
	require.Equal(t, second, w.pods["p0"].sidecars[setName].Revision, "the recorded revision is the running one")
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus())
	w.wait(time.Minute)
	w.runUntilStable()
	require.Equal(t, second, w.pods["p0"].sidecars[setName].LastReadyRevision)
}

// A rollback restores a container that the failed revision removed.
func TestHotRollbackRestoresRemovedContainer(t *testing.T) {
	w := rolledOutNode(t, twoHotSidecarsSpec("m1", "l1"), kruise.AnnotationUpdateScope, kruise.ScopeContainer, kruise.AnnotationOnFailure, kruise.FailRollback)
	w.neverReady["m2"] = true
	w.edit(hotSpec("m2"))
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=m2", w.images("p0"))
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=m1 mesh-2=empty", w.images("p0"))
}

// If the empty image cannot be pulled, the old container keeps running. A later upgrade to the same image must not mistake that
// container for its new container. The old container has given up the traffic, so neither slot would serve.
func TestHotStuckReset(t *testing.T) {
	for _, intermediateEdit := range []string{"", "unpullable image", "unpullable image, then revert"} {
		t.Run(intermediateEdit, func(t *testing.T) {
			w := rolledOutNode(t, hotSpec("v1"))
			w.unpullable["empty"], w.unpullable["bad"] = true, true
			w.edit(hotSpec("v2"))
			w.runUntilStable()
			require.Equal(t, "empty 0/2  v2* 2/0  standby=mesh-1", w.formatSlots("p0"))
			require.Equal(t, process{image: "v1", version: "1", peerVersion: "0"}, w.pods["p0"].running["mesh-1"].withoutHash())
			if intermediateEdit != "" {
				w.edit(hotSpec("bad"))
				w.runUntilStable()
			}
			if intermediateEdit == "unpullable image, then revert" {
				w.edit(hotSpec("v2"))
				w.runUntilStable()
			}
			w.edit(hotSpec("v1"))
			w.decide()
			for range 3 {
				w.decide()
				require.Contains(t, w.formatSlots("p0"), "v2 2/", "the old container must not count as ready with the new revision")
			}
			w.run("p0", "mesh-1")
			require.Equal(t, "2", w.pods["p0"].running["mesh-1"].peerVersion, "it takes over")
			w.unpullable["empty"] = false
			w.runUntilStable()
			require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
			require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
		})
	}
}

// If the rollback fails too, the serving slot remains and retries stop.
func TestHotRollbackFails(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1"), kruise.AnnotationMinReady, "30", kruise.AnnotationDeadline, "120", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.edit(hotSpec("v2"))
	w.runUntilStable()
	w.wait(30 * time.Second)
	w.crash("p0", "app") // so the pod is never available with v2
	w.finishHandover("p0")
	w.neverReady["v2"], w.unpullable["v1"], w.neverReady["v3"] = true, true, true
	w.edit(hotSpec("v3"))
	for range 60 {
		w.runUntilStable()
		w.wait(time.Minute)
	}
	slotVersion := w.slotVersion
	for range 60 {
		w.runUntilStable()
		w.wait(time.Minute)
	}
	require.Equal(t, slotVersion+15, w.slotVersion, "each attempt takes one deadline, and the next follows after another")
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
	w.edit(hotSpec("v4"))
	for range 4 {
		w.runUntilStable()
		w.wait(time.Minute)
	}
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
}

// If two sidecars serve different revisions and the last good one fails too, both keep their serving slots. That
// combination matches no revision, so the pod does not count as updated.
func TestTwoHotRollbackFails(t *testing.T) {
	w := rolledOutNode(t, twoHotSidecarsSpec("m1", "l1"), kruise.AnnotationDeadline, "120", kruise.AnnotationOnFailure, kruise.FailRollback)
	w.neverReady["l2"], w.neverReady["m3"], w.unpullable["m1"] = true, true, true
	w.edit(twoHotSidecarsSpec("m2", "l2"))
	w.runUntilStable()
	w.edit(twoHotSidecarsSpec("m3", "l2"))
	for range 20 {
		w.runUntilStable()
		w.wait(time.Minute)
	}
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=empty mesh-2=m2", w.images("p0"))
	require.Equal(t, "1/0/1/0 p0:RolledBack", w.formatStatus())
	w.edit(twoHotSidecarsSpec("m1", "l1"))
	w.runUntilStable()
	require.Equal(t, "1/1/0/0 p0:Updating", w.formatStatus())
	delete(w.unpullable, "m1")
	for range 3 {
		w.runUntilStable()
		w.wait(time.Minute)
	}
	require.Equal(t, "app=app:1 log-1=l1 log-2=empty mesh-1=m1 mesh-2=empty", w.images("p0"))
	require.Equal(t, "1/1/1/1 p0:Updated", w.formatStatus())
}

// After the handover, a new slot that neither crashes nor fails its probe must still be verified within one progress deadline.
func TestUnverifiedSlotIsRestoredAtDeadlineAfterHandover(t *testing.T) {
	for name, c := range map[string]struct {
		probe string
		stall func(w *fakeNode)
	}{
		"unready":              {"", func(w *fakeNode) { w.neverReady["v2"] = true }},
		"without probe result": {"\n  readinessProbe: {tcpSocket: {port: 80}}", func(w *fakeNode) { w.probesPending = true }},
	} {
		t.Run(name, func(t *testing.T) {
			// With the policy Hold, only the hot upgrade itself restores the previous revision.
			w := rolledOutNode(t, hotSpec("v1")+c.probe, kruise.AnnotationDeadline, "120", kruise.AnnotationOnFailure, kruise.FailHold)
			state := func() pod.HotState { return w.pods["p0"].sidecars[setName].HotUpgrades["mesh"].State }
			w.edit(hotSpec("v2") + c.probe)
			w.decide()
			w.run("p0", "mesh-2")
			w.decide()
			require.Equal(t, pod.HotDraining, state())

			w.wait(time.Minute) // the time for draining does not count
			c.stall(w)
			w.runUntilStable()
			deadline := w.now.Add(120 * time.Second)
			w.wait(119 * time.Second)
			w.runUntilStable()
			require.Equal(t, pod.HotVerifying, state())
			require.Equal(t, deadline, w.lastDecision.WakeAt)

			w.wait(time.Second)
			w.decide()
			require.Equal(t, pod.HotRestoring, state())
			require.Equal(t, "missed the progress deadline after it took over", w.pods["p0"].sidecars[setName].Cause)
			w.runUntilStable()
			require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v1", w.images("p0"))
		})
	}
}

// The progress deadline does not run while the pod is stopped.
func TestHotDeadlinePausesWhileStopped(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.runUntilStable()
	w.edit(hotSpec("v2"))
	w.decide()
	p := w.pods["p0"]
	p.suspended = true
	w.wait(24 * time.Hour)
	require.Empty(t, w.decide().PodUpdates)
	p.suspended, p.started = false, w.now
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v2", w.images("p0"))
	require.NotContains(t, w.events, "p0 SidecarUpgradeFailed")
}

// After a backward step of the clock, the sandbox's creation time is unknown, and the assignment seems to be in the future.
func TestHotDeadlinePassesAfterBootWithEarlierClock(t *testing.T) {
	w := rolledOutNode(t, hotSpec("v1"))
	w.neverReady["v2"] = true
	w.edit(hotSpec("v2"))
	w.decide()
	w.edit(hotSpec("v3") + "\nupdateStrategy: {type: NotUpdate}")
	w.runUntilStable()
	w.now, w.pods["p0"].started = pod.Timestamp{Wall: w.now.Wall.Add(-24 * time.Hour), BootID: "next"}, pod.Timestamp{}
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=v1 mesh-2=empty", w.images("p0"))
}

// A report from before an update does not mark the new revision as good.
func TestStaleReportDoesNotVerifyRevision(t *testing.T) {
	w := newFakeNode(t, 1, coldSpec("v1", ""))
	w.runUntilStable()
	w.edit(coldSpec("v2", ""))
	w.decide()
	w.runPod("p0")
	m := w.podState(w.pods["p0"])
	m.StatusCurrent = false
	in := sidecarset.Input{Name: setName, History: w.history, Revisions: w.revisions(), HotUpgradeVersion: 2, Now: w.now, Pods: []sidecarset.PodState{m}}
	require.Empty(t, sidecarset.Decide(in).PodUpdates)
	in.Pods[0].StatusCurrent = true
	require.Len(t, sidecarset.Decide(in).PodUpdates, 1)
}

// Sidecars are not removed during a hot upgrade.
func TestNoRemovalDuringHotUpgrade(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.annotate(kruise.AnnotationOnDelete, kruise.DeleteRemove)
	w.runUntilStable()
	w.edit(hotSpec("v2"))
	w.decide()
	w.set = nil
	require.Empty(t, w.decide().PodUpdates)
	w.runUntilStable()
	require.Equal(t, "app=app:1", w.images("p0"))
}

// A process that has handed over, or that restarted next to a newer version, stays idle forever. A rollback must
// restart it without a peer.
func TestHotRevertRestartsIdleProcess(t *testing.T) {
	for what, happens := range map[string]func(w *fakeNode){
		"handed over": func(w *fakeNode) { w.decide() },
		"restarted": func(w *fakeNode) {
			w.crash("p0", "mesh-1")
			w.restart("p0", "mesh-1")
			w.neverReady["m2"] = true
			w.decide()
		},
	} {
		t.Run(what, func(t *testing.T) {
			w := rolledOutNode(t, hotSpec("m1"), kruise.AnnotationMinReady, "30", kruise.AnnotationOnFailure, kruise.FailRollback)
			w.edit(hotSpec("m2"))
			w.decide()
			w.run("p0", "mesh-2")
			happens(w)
			w.neverReady["m2"] = true
			w.decide()
			w.wait(time.Hour)
			w.decide()
			w.run("p0", "mesh-2")
			before := w.pods["p0"].running["mesh-1"]
			w.decide()
			w.run("p0", "mesh-1")
			after := w.pods["p0"].running["mesh-1"]
			require.NotEqual(t, before, after, "the slot is restarted")
			require.Equal(t, "1/0", after.version+"/"+after.peerVersion)
			w.runUntilStable()
			require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
			require.Equal(t, after, w.pods["p0"].running["mesh-1"], "the slot is restarted only once")
		})
	}
}

// A container can take over the traffic after its slot was assigned a newer image that cannot be pulled. A rollback must then
// restart the old slot, which has given up the traffic.
func TestHotRevertAfterSupersededTakeover(t *testing.T) {
	for _, tookOver := range []bool{true, false} {
		w := rolledOutNode(t, hotSpec("m1"))
		w.neverReady["m2"], w.unpullable["m3"], w.unpullable["m4"] = true, true, true
		w.edit(hotSpec("m2"))
		w.runUntilStable()
		w.edit(hotSpec("m3"))
		w.runUntilStable()
		w.edit(hotSpec("m4"))
		w.runUntilStable()
		require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=m2", w.images("p0"))
		w.neverReady["m2"] = !tookOver
		w.runUntilStable()
		before := w.pods["p0"].running["mesh-1"]
		w.edit(hotSpec("m1"))
		w.runUntilStable()
		require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
		require.Equal(t, tookOver, before != w.pods["p0"].running["mesh-1"], "restarted only if it handed over")
	}
}

// A container gets its peer's version when it is created. If it was created during the upgrade and starts only after the
// rollback, it would stay idle, so the rollback recreates it.
func TestHotRevertRecreatesUnstartedSlot(t *testing.T) {
	for _, ended := range []bool{false, true} { // whether the runtime still has the previous instance
		w := rolledOutNode(t, hotSpec("m1"))
		w.unpullable["m2"] = true
		w.edit(hotSpec("m2"))
		w.decide()
		p := w.pods["p0"]
		c, _ := pod.Find(&p.effective.Spec, "mesh-1")
		w.crash("p0", "mesh-1")
		before := p.running["mesh-1"]
		w.start(p, c, 1)
		created := p.running["mesh-1"]
		require.Equal(t, "2", created.peerVersion)
		delete(p.running, "mesh-1") // it was not started yet
		if ended {
			p.running["mesh-1"] = before
		}
		w.edit(hotSpec("m1"))
		w.decide()
		p.running["mesh-1"] = created
		w.runUntilStable()
		require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
		require.Equal(t, "0", p.running["mesh-1"].peerVersion)
	}
}

// Rolling back a revision that was never ready does not restart the serving slot.
func TestHotRevertKeepsServingSlot(t *testing.T) {
	w := rolledOutNode(t, hotSpec("m1"), kruise.AnnotationOnFailure, kruise.FailRollback)
	before := w.pods["p0"].running["mesh-1"]
	w.neverReady["m2"] = true
	w.edit(hotSpec("m2"))
	w.runUntilStable()
	w.wait(time.Hour)
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=m1 mesh-2=empty", w.images("p0"))
	require.Equal(t, before, w.pods["p0"].running["mesh-1"])
}

// A slot whose in-place update is blocked by a container that never becomes ready must not delay the fix for that
// container.
func TestHotFixWithBlockedInPlaceUpdate(t *testing.T) {
	spec := func(mesh, log string) string {
		return hotSpec(mesh) + fmt.Sprintf("\n- {name: log, image: %q}", log)
	}
	w := rolledOutNode(t, spec("m1", "l1"))
	w.neverReady["l2"] = true
	w.edit(spec("m2", "l2"))
	w.decide()
	w.run("p0", "mesh-2")
	w.run("p0", "log")
	w.decide()
	w.decide()
	require.Equal(t, "empty 0/2  m2* 2/0  standby=mesh-1", w.formatSlots("p0"))
	w.edit(spec("m2", "l3"))
	require.Empty(t, w.decide().PodUpdates, "mesh-1 is being updated in place")
	w.updateBlocked = "mesh-1"
	w.decide()
	require.Contains(t, w.events, "p0 SidecarUpdate")
	c, _ := pod.Find(&w.pods["p0"].effective.Spec, "log")
	require.Equal(t, "l3", c.Image)
}

// A healthy new slot becomes the serving slot when a further revision arrives. The other slot gets that revision, and its
// restarts are counted from that moment, even if its old container had just exited.
func TestPromotionCountsRestartsAfresh(t *testing.T) {
	w := rolledOutNode(t, twoHotSidecarsSpec("m1", "l1"))
	for range 2 {
		w.crash("p0", "mesh-1")
		w.restart("p0", "mesh-1")
	}
	w.neverReady["l2"], w.neverReady["m3"] = true, true
	w.edit(twoHotSidecarsSpec("m2", "l2"))
	w.runUntilStable()
	w.crash("p0", "mesh-1")
	w.edit(twoHotSidecarsSpec("m3", "l3"))
	w.runUntilStable()
	require.Equal(t, "app=app:1 log-1=l1 log-2=l3 mesh-1=m3 mesh-2=m2", w.images("p0"))
	require.NotContains(t, w.events, "p0 SidecarUpgradeFailed", "m3 has not restarted yet")
}

func TestHotFailureInOnePodDoesNotFailGoodRevision(t *testing.T) {
	w := newFakeNode(t, 1, hotSpec("v1"))
	w.runUntilStable()
	w.edit(hotSpec("v2") + "\nupdateStrategy: {paused: true}")
	w.add("surge")
	w.runUntilStable()
	delete(w.pods, "surge")

	w.edit(hotSpec("v2"))
	w.decide()
	w.run("p0", "mesh-2")
	w.decide()
	w.crash("p0", "mesh-2") // after the handover
	w.decide()
	w.runUntilStable()
	require.Equal(t, "app=app:1 mesh-1=empty mesh-2=v1", w.images("p0"))
	require.Equal(t, sidecarset.StateRolledBack, w.lastDecision.Progress.State)
	require.Nil(t, w.lastDecision.Progress.Failure, "new pods get v2, so the status must not say that they get another revision")
}
