package plan

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// initContainers plans the init containers, and reports whether all are done: the
// plain ones finished, the sidecars started. Once they are done for a sandbox,
// only the sidecars are looked after.
func (b *builder) initContainers() bool {
	if b.initialized() {
		for i := range b.Pod.Spec.InitContainers {
			if c := &b.Pod.Spec.InitContainers[i]; pod.IsSidecar(c) {
				b.ensure(c)
			}
		}
		return true
	}
	progress := b.progress()
	for i := range b.Pod.Spec.InitContainers {
		c := &b.Pod.Spec.InitContainers[i]
		switch {
		case pod.IsSidecar(c):
			b.ensure(c)
			if !b.sidecarStarted(c) {
				if i < progress {
					continue // later ones are under way already; restart it beside them
				}
				b.wait("", "PodInitializing", fmt.Sprintf("sidecar %s has not started yet", c.Name))
				return false
			}
		case i < progress:
			// A later one has begun, so this one is done, seen or not.
		case !b.initStep(c):
			b.wait("", "PodInitializing", fmt.Sprintf("init container %s has not finished yet", c.Name))
			return false
		}
	}
	if !b.allSidecarsStarted() {
		return false // INV-8: nothing after a sidecar starts before it
	}
	b.rec.Initialized = pod.Initialization{SandboxID: b.active.ID, BootID: b.Now.BootID}
	return true
}

func (b *builder) initialized() bool {
	return b.rec.Initialized.SandboxID == b.active.ID && b.rec.Initialized.BootID == b.Now.BootID
}

// progress returns the index of the last init container of which anything is
// known in the active sandbox, from the runtime or from the record; what comes
// before it is behind us (INV-7). One that never ran is no sign: a request
// from before a restart of all containers may land at any time.
func (b *builder) progress() int {
	for i := len(b.Pod.Spec.InitContainers) - 1; i > 0; i-- {
		name := b.Pod.Spec.InitContainers[i].Name
		if inst, seen := b.Observed.LatestIn(b.active.ID, name); seen && inst.State != pod.StateCreated {
			return i
		}
		if e := b.rec.Container(name).Exit; e != nil && e.SandboxID == b.active.ID {
			return i
		}
	}
	return 0
}

// initStep plans one plain init container and reports whether it is done. When
// it failed for good the pod is ended.
func (b *builder) initStep(c *corev1.Container) bool {
	inst, seen := b.Observed.LatestIn(b.active.ID, c.Name)
	cr := b.rec.Container(c.Name)
	ended := cr.Exit != nil && cr.Exit.SandboxID == b.active.ID
	if seen && (!ended || inst.Attempt >= cr.Exit.Attempt) {
		switch inst.State {
		case pod.StateRunning:
			b.resize(c, inst)
			return false // a changed image does not disturb it
		case pod.StateCreated:
			if b.due(c) { // see ensure
				b.startCreated(c, inst)
			}
			return false
		case pod.StateUnknown:
			b.stop(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Init container %s is in unknown state", c.Name))
			return false
		case pod.StateExited:
			if interrupted(cr, inst) {
				b.startOver(c, inst)
				return false
			}
		}
	}
	switch {
	case !ended:
		b.startInit(c)
		return false
	case !failedExit(cr.Exit):
		return true
	case pod.RestartsAfter(&b.Pod.Spec, c, exitCode(cr.Exit)):
		b.startInit(c)
		return false
	}
	b.rec.Outcome = &pod.Outcome{Phase: corev1.PodFailed}
	b.finish()
	return false
}

// startInit plans the next run of an init container.
func (b *builder) startInit(c *corev1.Container) {
	if !b.stillLive(c.Name) && !b.runOn(c) && b.due(c) {
		b.create(c)
	}
}

// due is backoffOver for containers of all kinds. An end of an init container in an older
// sandbox neither counts as done nor delays the run, but a restart of all containers may
// come again and again.
func (b *builder) due(c *corev1.Container) bool {
	e := lastEnd(b.rec.Container(c.Name))
	if pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindInit && (e == nil || e.SandboxID != b.active.ID) {
		return true
	}
	return b.backoffOver(c)
}

// sidecarStarted reports whether a sidecar runs, its postStart hook has ended and,
// where it has a startup probe, passed it (INV-8).
func (b *builder) sidecarStarted(c *corev1.Container) bool {
	inst, _ := b.Observed.LatestIn(b.active.ID, c.Name)
	cr := b.rec.Container(c.Name)
	return inst.State == pod.StateRunning && cr.StartedAs(c, inst.ID)
}

func (b *builder) allSidecarsStarted() bool {
	for i := range b.Pod.Spec.InitContainers {
		if c := &b.Pod.Spec.InitContainers[i]; pod.IsSidecar(c) && !b.sidecarStarted(c) {
			b.wait("", "PodInitializing", fmt.Sprintf("sidecar %s has not started yet", c.Name))
			return false
		}
	}
	return true
}
