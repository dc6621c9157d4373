package sim

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/podworkers"
)

// TestDirected runs scripted scenarios for cases that random simulations rarely reach, or in which a later fault hides
// the damage. The usual checks apply, and the seed only varies latencies.
func TestDirected(t *testing.T) {
	scripts := map[string]func(*scriptedScenario){
		"ExitEvent":          (*scriptedScenario).exitEvent,
		"LostExitEvent":      (*scriptedScenario).lostExitEvent,
		"UnlistedContainer":  (*scriptedScenario).unlistedContainer,
		"UnlistedPod":        (*scriptedScenario).unlistedPod,
		"LostCreation":       (*scriptedScenario).lostCreation,
		"MissedOrphan":       (*scriptedScenario).missedOrphan,
		"CrashLoop":          (*scriptedScenario).crashLoop,
		"ImageUpdate":        (*scriptedScenario).imageUpdate,
		"FullDisk":           (*scriptedScenario).fullDisk,
		"WithdrawnStop":      (*scriptedScenario).withdrawnStop,
		"StopDuringStart":    (*scriptedScenario).stopDuringStart,
		"LateStatus":         (*scriptedScenario).lateStatus,
		"FailedInspection":   (*scriptedScenario).failedInspection,
		"GraceChanges":       (*scriptedScenario).graceChanges,
		"OutageBeforeStop":   (*scriptedScenario).outageBeforeStop,
		"InterruptedPreStop": (*scriptedScenario).interruptedPreStop,
		"StopAnnotation":     (*scriptedScenario).stopAnnotation,
		"DuplicateContainer": (*scriptedScenario).duplicateContainer,
		"SidecarOrder":       (*scriptedScenario).sidecarOrder,
		"SidecarSetState":    (*scriptedScenario).sidecarSetState,
		"SiblingSlotFails":   (*scriptedScenario).siblingSlotFails,
		"RevertToIdleSlot":   (*scriptedScenario).revertToIdleSlot,
		"SlotNeverListens":   (*scriptedScenario).slotNeverListens,
		"PreUpdateGate":      (*scriptedScenario).preUpdateGate,
		"RetryInAnotherPod":  (*scriptedScenario).retryInAnotherPod,
		"Readiness":          (*scriptedScenario).readiness,
		"Reboot":             (*scriptedScenario).reboot,
		"FullNode":           (*scriptedScenario).fullNode,
		"SlowBatch":          (*scriptedScenario).slowBatch,
		"Shutdown":           (*scriptedScenario).shutdown,
	}
	seeds := 3
	if testing.Short() {
		seeds = 1
	}
	for _, name := range sortedKeys(scripts) {
		t.Run(name, func(t *testing.T) {
			for i := range cmp.Or(*seedCount, seeds) {
				runScripted(t, cmp.Or(*seedFirst, firstSeed)+uint64(i), scripts[name])
			}
		})
	}
}

// scriptedScenario is a simulation with one pod and no random faults.
type scriptedScenario struct {
	*simulation
	manifest *corev1.Pod
}

func runScripted(t *testing.T, seed uint64, script func(*scriptedScenario)) {
	t.Helper()
	w := newSimulation(seed)
	if text := w.failureOf(func() { w.runScript(script) }); text != "" {
		t.Errorf("seed %d fails:\n%s\n%s", seed, text, w.logTail())
	}
}

func (w *simulation) runScript(script func(*scriptedScenario)) {
	d := &scriptedScenario{w, &corev1.Pod{Namespace: "default", Name: "alpha"}}
	for _, name := range []string{"first", "second", "third"} {
		d.manifest.Spec.Containers = append(d.manifest.Spec.Containers, corev1.Container{Name: name, Image: "good-a"})
	}
	d.manifest.Spec.RestartPolicy = corev1.RestartPolicyAlways
	d.manifest.Spec.TerminationGracePeriodSeconds = new(int64(300))
	d.startAgent()
	d.sleep(resyncPeriod) // the relist period backs off, and the next resync is as late as possible
	script(d)
}

func (d *scriptedScenario) sleep(duration time.Duration) { d.run(d.now + duration) }

// await runs the simulation until cond holds, and reports a violation if that takes longer than timeout.
func (w *simulation) await(invariant, expected string, timeout time.Duration, cond func() bool) {
	for deadline := w.now + timeout; !cond(); w.run(w.events[0].at) {
		if w.events[0].at > deadline {
			w.violate(invariant, "expected within %v: %s", timeout, expected)
		}
	}
}

func (d *scriptedScenario) apply()          { d.user.apply(d.manifest.DeepCopy()) }
func (d *scriptedScenario) worker() *worker { return d.agent.activeWorker(pod.KeyOf(d.manifest)) }

func (d *scriptedScenario) awaitRunning(name string) *container {
	i := -1
	d.await("INV-22", name+" runs", 15*time.Second, func() bool {
		i = slices.IndexFunc(d.node.containers, func(c *container) bool { return c.Name == name && c.alive })
		return i >= 0
	})
	return d.node.containers[i]
}

// start applies the manifest, and waits until a container runs and the agent is idle.
func (d *scriptedScenario) start(name string) *container {
	d.apply()
	c := d.awaitRunning(name)
	d.sleep(5 * time.Second)
	return c
}

func (d *scriptedScenario) awaitExitObserved(c *container, timeout time.Duration) {
	d.await("INV-22", "the worker observes the exit of "+c.ID, timeout, func() bool {
		observed, exists := d.worker().input.Observed.ByID(c.ID)
		return !exists || observed.State == pod.StateExited
	})
}

// relist forces a relist, so that the next one is almost a whole period away.
func (d *scriptedScenario) relist() {
	d.agent.pleg.Relist()
	d.sleep(time.Second)
}

// dropEvents loses all further events, although the stream stays connected.
func (d *scriptedScenario) dropEvents() {
	d.agent.onEvent = nil
	d.relist()
}

// An event reaches the worker without a relist.
func (d *scriptedScenario) exitEvent() {
	c := d.start("first")
	d.relist()
	d.node.exit(c, 1, "")
	d.awaitExitObserved(c, time.Second)
}

// A relist replaces a lost event, for the worker and for the pod manager.
func (d *scriptedScenario) lostExitEvent() {
	c := d.start("first")
	d.dropEvents()
	clear(d.sentEvents)
	d.node.exit(c, 1, "")
	d.awaitExitObserved(c, relistPeriod)
	d.await("INV-22", "the pod manager observes the exit", time.Second, func() bool { return d.sentEvents[eventName[podmanager.RuntimeStatusChanged]()] })
}

// A container starts and disappears between two relists, so the PLEG sees no change.
func (d *scriptedScenario) unlistedContainer() {
	d.start("first")
	d.dropEvents()
	d.manifest.Spec.EphemeralContainers = []corev1.EphemeralContainer{
		{Name: "debug", Image: "good-a"},
	}
	c := d.start("debug")
	d.node.exit(c, 1, "")
	_ = d.node.drop(c) // it has exited
	d.awaitExitObserved(c, relistPeriod)
}

// A whole pod starts and disappears between two relists.
func (d *scriptedScenario) unlistedPod() {
	d.dropEvents()
	c := d.start("first")
	d.node.removeSandbox(&callScope{}, c.uid, c.SandboxID, func(error) {})
	d.awaitExitObserved(c, relistPeriod)
}

// containerd loses a created container, which CRI keeps listing. It never ran, so its replacement is not a restart.
func (d *scriptedScenario) lostCreation() {
	d.manifest.Spec.RestartPolicy = corev1.RestartPolicyNever
	d.apply()
	d.await("INV-22", "a container is created", time.Minute, func() bool { return len(d.node.containers) > 0 })
	lost := d.node.containers[0]
	lost.deletedBelowCRI = true
	if c := d.awaitRunning(lost.Name); c.Attempt != lost.Attempt {
		d.violate("INV-11", "%s replaces a container that never ran, and has attempt %d", c.ID, c.Attempt)
	}
}

// The only PLEG event for an orphaned pod is discarded, as when it arrives while the pod's worker exits.
func (d *scriptedScenario) missedOrphan() {
	d.manifest.UID = "orphan"
	d.node.createSandbox(&callScope{}, d.manifest, "", 0, func(error) {})
	d.await("INV-22", "the PLEG reports the orphan", relistPeriod, func() bool { return len(d.agent.pleg.Changes().Take()) > 0 })
	d.await("INV-22", "the orphan is removed", 2*relistPeriod, func() bool { return len(d.node.sandboxes) == 0 })
}

// The second restart follows a back-off of 10 seconds, and must not wait for the periodic resync.
func (d *scriptedScenario) crashLoop() {
	c := d.start("first")
	for range 2 {
		d.node.exit(c, 1, "")
		c = d.awaitRunning("first")
		d.sleep(time.Second)
	}
}

// An idle pod's spec and record are on disk, before and after an in-place update.
func (d *scriptedScenario) imageUpdate() {
	for _, image := range []string{"good-a", "good-b"} {
		d.manifest.Spec.Containers[0].Image = image
		d.apply()
		d.sleep(time.Minute)
		k := d.worker()
		stored := d.disk.durable[string(k.uid)]
		if stored.specs == nil || stored.decode().Pod.Spec.Containers[0].Image != image {
			d.violate("INV-42", "the spec of %s with image %s is not on disk", k.uid, image)
		}
		if !bytes.Equal(stored.record, encode(k.rec())) {
			d.violate("INV-42", "the record of %s is not on disk", k.uid)
		}
	}
}

// The disk fills up during an in-place update. The new container waits until the old one's exit is stored.
func (d *scriptedScenario) fullDisk() {
	c := d.start("first")
	d.manifest.Spec.Containers[0].Image = "good-b"
	d.apply()
	d.await("INV-22", c.ID+" is stopped", time.Minute, func() bool { return !c.alive })
	d.disk.full = true
	d.sleep(20 * time.Second)
	d.disk.full = false
	d.awaitRunning("first")
}

// An update waits for a full disk, and is reverted after only the store's own retry has succeeded. The container keeps running.
func (d *scriptedScenario) withdrawnStop() {
	c := d.start("first")
	d.sleep(time.Minute)
	d.disk.full = true
	d.manifest.Spec.Containers[0].Image = "good-b"
	d.apply()
	d.sleep(20 * time.Second)
	d.disk.full = false
	if d.disk.commit() != nil || d.disk.durableRecord(c.uid).Containers[c.Name].Replacing != c.ID {
		d.violate("INV-42", "the decision to replace %s is not on disk", c.ID)
	}
	d.disk.full = true
	d.manifest.Spec.Containers[0].Image = c.Image
	d.apply()
	d.sleep(20 * time.Second)
	d.disk.full = false
	d.sleep(time.Minute)
	if !c.alive || d.disk.durableRecord(c.uid).Containers[c.Name].Replacing != "" {
		d.violate("INV-21", "%s is replaced although its update was reverted", c.ID)
	}
}

// A stop request cancels the remaining starts of a batch.
func (d *scriptedScenario) stopDuringStart() {
	for i := range 20 { // pulls finish at random times, so a few containers may not share a batch
		d.manifest.Spec.Containers = append(d.manifest.Spec.Containers, corev1.Container{Name: "extra" + strconv.Itoa(i), Image: "good-a"})
	}
	d.apply()
	d.await("INV-22", "a batch starts three containers", time.Minute, func() bool { return d.worker() != nil && len(d.worker().starts) >= 3 })
	k := d.worker()
	d.awaitRunning(k.starts[0].Container)
	d.agent.podWorkers.Dispatch(k.uid, podworkers.Update{Stop: &pod.StopRequest{}})
	d.await("INV-5", "the pod terminates", terminationBound, func() bool { return k.rec().Phase >= pod.PhaseTerminated })
}

// A status from the PLEG arrives after a newer one.
func (d *scriptedScenario) lateStatus() {
	d.manifest.Spec.RestartPolicy = corev1.RestartPolicyNever
	c := d.start("first")
	late := d.node.snapshot(c.uid)
	d.node.exit(c, 0, "")
	d.sleep(5 * time.Second)
	d.agent.podWorkers.Dispatch(c.uid, podworkers.Update{Status: &late})
	d.sleep(10 * time.Millisecond)
	if !d.worker().input.Observed.TakenAt.After(late.TakenAt) {
		d.violate("INV-13", "%s is planned from a superseded status", c.uid)
	}
}

// The runtime becomes unavailable between a batch and its inspection.
func (d *scriptedScenario) failedInspection() {
	d.manifest.Spec.Containers = d.manifest.Spec.Containers[:1]
	d.apply()
	c := d.awaitRunning("first")
	plannedAt := d.worker().input.Now
	d.node.down = true
	d.sleep(5 * time.Second)
	if plannedAt.Before(d.worker().input.Now) {
		d.violate("INV-13", "%s is planned from a status that predates its last batch", c.uid)
	}
}

// A longer grace period is ignored, and a shorter one applies to the stop in flight.
func (d *scriptedScenario) graceChanges() {
	d.manifest.Spec.Containers[0].Args = []string{"forever!"} // ignores SIGTERM
	c := d.start("first")
	for _, grace := range []int64{100, 200, 1} {
		d.user.remove(pod.KeyOf(d.manifest), &grace)
		d.sleep(time.Second)
	}
	d.await("INV-5", c.ID+" is killed", terminationBound, func() bool { return !c.alive })
	d.sleep(time.Minute)
	d.checkNoLeaks()
}

// startWithPreStop starts a container that has a preStop hook and a grace period of 30 s, and that exits 8 s after SIGTERM.
func (d *scriptedScenario) startWithPreStop(script string) *container {
	d.manifest.Spec.TerminationGracePeriodSeconds = new(int64(30))
	first := &d.manifest.Spec.Containers[0]
	first.Args = []string{"forever~8s"}
	first.Lifecycle = &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{script}}}}
	return d.start("first")
}

// expectGracefulExit checks that the preStop hook of c runs that often, the last time to its end, and that c is not killed.
func (d *scriptedScenario) expectGracefulExit(c *container, hookRuns int) {
	r := c.run
	d.await("INV-5", c.ID+" exits", 2*time.Minute, func() bool { return !c.alive })
	if r.preStopRuns != hookRuns || r.hooks[pod.PreStop].aborted || r.code == 137 {
		d.violate("INV-5", "%s exited with %d after %d runs of its preStop hook", c.ID, r.code, r.preStopRuns)
	}
}

// A pod is deleted during an outage that is longer than its grace period.
func (d *scriptedScenario) outageBeforeStop() {
	c := d.startWithPreStop("2s:0")
	d.node.down = true
	d.node.failCalls()
	d.oracle.recordNodeFault(2 * time.Minute)
	d.user.remove(pod.KeyOf(d.manifest), nil)
	d.sleep(time.Minute)
	d.node.down = false
	d.expectGracefulExit(c, 1)
}

// The agent crashes during a preStop hook, when the rest of the grace period is too short for another run.
func (d *scriptedScenario) interruptedPreStop() {
	c := d.startWithPreStop("20s:0")
	d.user.remove(pod.KeyOf(d.manifest), nil)
	d.sleep(15 * time.Second)
	d.chaos.crashKeepingState()
	d.expectGracefulExit(c, 2)
}

// The stop annotation stops a pod. In random runs, a fault usually voids the deadline of oracle.expectStopped.
func (d *scriptedScenario) stopAnnotation() {
	d.start("first")
	d.user.toggleStop(d.manifest)
	d.apply()
	d.sleep(10 * time.Minute)
	d.user.toggleStop(d.manifest)
	d.apply()
	d.awaitRunning("first")
}

// Another client of the runtime starts a second instance of a container.
func (d *scriptedScenario) duplicateContainer() {
	d.manifest.Spec.Containers[0].Args = []string{"forever"}
	c := d.start("first")
	for !d.oracle.pod(c.uid).hasExternalContainers { // the random attempt number may be taken
		d.node.startExternalContainer(d.node.sandbox(c.SandboxID), c.spec, d.worker().pod())
	}
	d.await("INV-1", "one instance is stopped", time.Minute, func() bool { return len(d.oracle.runningContainers(c.uid)) == len(d.manifest.Spec.Containers) })
}

// A sidecar is in back-off when the last init container completes. It must still start first and stop last.
func (d *scriptedScenario) sidecarOrder() {
	d.manifest.Spec.InitContainers = []corev1.Container{
		{Name: "sidecar", Image: "good-a", Args: []string{"3s:1", "1s:1", "forever"}, RestartPolicy: new(corev1.ContainerRestartPolicyAlways)},
		{Name: "init", Image: "good-a", Args: []string{"8s:0"}},
	}
	d.apply()
	d.sleep(time.Minute)
	d.awaitRunning("first")
	d.user.remove(pod.KeyOf(d.manifest), nil)
	d.sleep(time.Minute)
	d.checkNoLeaks()
}

// An injected pod starts only when its spec is on disk. A SidecarSet update stores its revision and the hot-upgrade
// slot's version.
func (d *scriptedScenario) sidecarSetState() {
	mesh := d.declareHotSidecars("mesh")
	d.sleep(time.Minute)

	d.disk.full = true
	d.apply()
	d.sleep(time.Minute)
	if slices.ContainsFunc(d.node.containers, func(c *container) bool { return c.alive }) {
		d.violate("INV-42", "an injected pod starts before its spec is on disk")
	}
	d.disk.full = false
	d.sleep(time.Minute)

	d.setImages(mesh, "good-2")
	d.sleep(time.Minute)
	if saved := executor.Recover(d.disk, nil, nil).SidecarSets; len(saved.Revisions) == 0 || saved.HotUpgradeVersion == 0 {
		d.violate("INV-42", "a hot upgrade stored %d revisions and slot version %d", len(saved.Revisions), saved.HotUpgradeVersion)
	}
}

// Readiness is published once it is on disk.
func (d *scriptedScenario) readiness() {
	d.manifest.Spec.Containers[0].ReadinessProbe = &corev1.Probe{
		Exec: &corev1.ExecAction{Command: []string{"check"}},
	}
	d.start("first")
	d.await("INV-22", "the container is ready", time.Minute, func() bool { return d.ready(d.worker(), "first") })
}

// A stored pod gets a new sandbox after a reboot.
func (d *scriptedScenario) reboot() {
	d.start("first")
	d.chaos.reboot()
	d.sleep(time.Minute)
	d.awaitRunning("first")
}

// A terminating pod holds its requests until its containers have exited.
func (d *scriptedScenario) fullNode() {
	first := &d.manifest.Spec.Containers[0]
	first.Args = []string{"forever~60s"}                                                          // exits 60s after SIGTERM
	first.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("600")} // of 1000
	c := d.start("first")
	d.user.remove(pod.KeyOf(d.manifest), nil)
	d.manifest.Name = "beta"
	d.apply()
	d.await("INV-22", "the second pod is admitted", 2*time.Minute, func() bool { return d.worker() != nil })
	if c.alive {
		d.violate("INV-20", "%s is admitted while %s still uses the CPUs", d.worker().uid, c.ID)
	}
}

// The start time is passed to the store before the first batch of actions, which may hang until the agent is killed.
func (d *scriptedScenario) slowBatch() {
	d.apply()
	d.await("INV-22", "a batch starts", time.Minute, func() bool { return d.worker() != nil && d.worker().operationsInFlight > 0 })
	if k := d.worker(); !bytes.Equal(d.disk.pods[string(k.uid)].record, encode(k.rec())) {
		d.violate("INV-28", "the record of %s is not staged during its first batch", k.uid)
	}
}

// A graceful shutdown interrupts a postStart hook, and records that the next agent must restart the container.
func (d *scriptedScenario) shutdown() {
	d.manifest.Spec.Containers = d.manifest.Spec.Containers[:1]
	d.manifest.Spec.Containers[0].Lifecycle = &corev1.Lifecycle{
		PostStart: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"forever"}}},
	}
	c := d.start("first")
	ctx, cancel := d.agent.scheduler.WithTimeout(context.Background(), time.Second)
	defer cancel()
	d.agent.scheduler.Go(func() { d.agent.podWorkers.Stop(ctx) })
	d.await("INV-42", "the interrupted hook is on disk", 10*time.Second, func() bool {
		return d.disk.durableRecord(c.uid).Containers[c.Name].Replacing == c.ID
	})
}
