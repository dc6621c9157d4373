package plan

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// syncInitContainers plans the init containers and reports whether the pod is initialized: regular init containers have
// completed and sidecars have started. From then on, only the sidecars are synced in that sandbox.
func (b *builder) syncInitContainers() bool {
	if b.initialized() {
		for i := range b.Pod.Spec.InitContainers {
			if c := &b.Pod.Spec.InitContainers[i]; pod.IsSidecar(c) {
				b.syncContainer(c)
			}
		}
		return true
	}
	progress := b.lastStartedInitIndex()
	for i := range b.Pod.Spec.InitContainers {
		c := &b.Pod.Spec.InitContainers[i]
		switch {
		case pod.IsSidecar(c):
			b.syncContainer(c)
			if !b.sidecarStarted(c) {
				if i < progress {
					continue // later init containers have started and do not wait for its restart
				}
				b.pullLaterImages(i)
				b.setWaiting("", "PodInitializing", fmt.Sprintf("sidecar %s has not started yet", c.Name))
				return false
			}
		case i < progress:
			// A later init container has started, so this one completed even if its exit was not observed.
		case !b.syncInitContainer(c):
			b.pullLaterImages(i)
			b.setWaiting("", "PodInitializing", fmt.Sprintf("init container %s has not finished yet", c.Name))
			return false
		}
	}
	if !b.allSidecarsStarted() {
		return false // INV-8: nothing after a sidecar starts before it
	}
	b.rec.Initialized = pod.Initialization{SandboxID: b.sandbox.ID, BootID: b.Now.BootID}
	return true
}

// pullLaterImages downloads the images of the new containers that wait for an init container. The first init container's own image
// comes first, so that it need not share a slow link. A pod of a cluster keeps the kubelet's order.
func (b *builder) pullLaterImages(current int) {
	spec := &b.Pod.Spec
	_, exists := b.Observed.Latest(spec.InitContainers[current].Name)
	if current == 0 && !exists || pod.FromCluster(b.Pod) || b.rec.Phase != pod.PhaseSyncing {
		return
	}
	for _, c := range slices.Concat(spec.InitContainers[current+1:], spec.Containers) {
		switch cr := b.rec.Container(c.Name); {
		case cr.Attempts > 0, cr.Pulled.Image == c.Image:
		case cr.Failure != nil && cr.Failure.Key == earlyPullKey(c.Image) && b.inBackoff(cr.Failure):
			b.setFailed(c.Name, &pod.Failure{Reason: "ContainerCreating", Message: cr.Failure.Message, Cause: cr.Failure.Cause})
		default:
			b.addBackground(Action{Op: OpPullImage, Container: c.Name, Image: c.Image, PinnedID: pod.PinnedImageOf(b.Pod, &c).ImageID, Early: true})
			return // one at a time, so that other pods get a turn
		}
	}
}

func (b *builder) initialized() bool {
	return b.rec.Initialized.SandboxID == b.sandbox.ID && b.rec.Initialized.BootID == b.Now.BootID
}

// lastStartedInitIndex returns the index of the last init container that has run in the active sandbox, according to
// the runtime or the record. Earlier ones must not run again (INV-7). Created containers do not count, because a
// request from before a restart of all containers may complete late.
func (b *builder) lastStartedInitIndex() int {
	for i := len(b.Pod.Spec.InitContainers) - 1; i > 0; i-- {
		name := b.Pod.Spec.InitContainers[i].Name
		if inst, found := b.Observed.LatestIn(b.sandbox.ID, name); found && inst.State != pod.StateCreated {
			return i
		}
		if e := b.rec.Container(name).Exit; e != nil && e.SandboxID == b.sandbox.ID {
			return i
		}
	}
	return 0
}

// syncInitContainer plans a regular init container and reports whether it has succeeded. If it failed and will not be
// restarted, the pod fails.
func (b *builder) syncInitContainer(c *corev1.Container) bool {
	inst, found := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	cr := b.rec.Container(c.Name)
	exited := cr.Exit != nil && cr.Exit.SandboxID == b.sandbox.ID
	if found && (!exited || inst.Attempt >= cr.Exit.Attempt) {
		switch inst.State {
		case pod.StateRunning:
			if b.isBeingChecked(c.Name) {
				b.stopIfMarked(c, inst)
			} else {
				b.resizeContainer(c, inst)
			}
			return false // an image change does not restart it
		case pod.StateCreated:
			if b.mayRestart(c) { // see syncContainer
				b.startCreated(c, inst)
			}
			return false
		case pod.StateUnknown:
			b.stopContainer(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Init container %s is in unknown state", c.Name))
			return false
		case pod.StateExited:
			if startInterrupted(cr, inst) {
				b.retryInterruptedStart(c, inst)
				return false
			}
		}
	}
	switch {
	case !exited, cr.Exit.Replaced: // a program may answer the stop signal with exit code 0, although its work is not done
		b.startInitContainer(c)
		return false
	case !isFailedExit(cr.Exit):
		return true
	case pod.ShouldRestart(&b.Pod.Spec, c, effectiveExitCode(cr.Exit)):
		b.startInitContainer(c)
		return false
	}
	b.rec.Outcome = &pod.Outcome{Phase: corev1.PodFailed}
	b.finishPod()
	return false
}

func (b *builder) startInitContainer(c *corev1.Container) {
	if !b.hasLiveInstance(c.Name) && !b.waitsForCheck(c) && !b.restartWithPreviousImage(c) && b.mayRestart(c) {
		b.createWhenReady(c)
	}
}

// mayRestart extends backoffExpired to init containers. Their exits in an older sandbox cause no back-off. Exits in the
// active sandbox do, because restarts of all containers can loop.
func (b *builder) mayRestart(c *corev1.Container) bool {
	e := lastExit(b.rec.Container(c.Name))
	if pod.KindOf(&b.Pod.Spec, c.Name) == pod.KindInit && (e == nil || e.SandboxID != b.sandbox.ID) {
		return true
	}
	return b.backoffExpired(c)
}

// sidecarStarted reports whether a sidecar is running and has passed its postStart hook and startup probe (INV-8).
func (b *builder) sidecarStarted(c *corev1.Container) bool {
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	cr := b.rec.Container(c.Name)
	return inst.State == pod.StateRunning && cr.IsStarted(c, inst.ID)
}

func (b *builder) allSidecarsStarted() bool {
	for i := range b.Pod.Spec.InitContainers {
		if c := &b.Pod.Spec.InitContainers[i]; pod.IsSidecar(c) && !b.sidecarStarted(c) {
			b.setWaiting("", "PodInitializing", fmt.Sprintf("sidecar %s has not started yet", c.Name))
			return false
		}
	}
	return true
}
