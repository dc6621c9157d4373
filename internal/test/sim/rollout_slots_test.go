package sim

import (
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// never is later than the end of any simulation run.
const never = 1000 * time.Hour

// takeoverTimeout is how long a hot-upgrade slot waits for the other slot to release the listener.
const takeoverTimeout = 10 * time.Second

// slotProcess models the process in a slot: one of the two containers of a hot-upgrade sidecar. They share one
// listener.
type slotProcess struct {
	sidecar string
	// The values of SIDECARSET_VERSION and SIDECARSET_VERSION_ALT.
	version, altVersion int64
	empty               bool // it runs the placeholder image (hotUpgradeEmptyImage)
	// serving is set while it owns the listener. A handover to a newer slot is final.
	serving bool
	// Current readiness, and the start and end of the last ready period.
	ready                  bool
	readySince, readyUntil simTime
	everReady              bool
}

// slot returns the process model for a new container, or nil if it is not a hot upgrade slot.
func (r *rollouts) slot(p *corev1.Pod, c *corev1.Container) *slotProcess {
	if r == nil {
		return nil
	}
	f, ok := slotSpecOf(p, c)
	if !ok {
		return nil
	}
	if tracked := r.pods[p.UID]; !tracked.stateUnknown() && !tracked.storedSlots[f] {
		r.w.violate("SidecarSets", "%s: %s is created from %+v, which was never stored", p.UID, c.Name, f)
	}
	return &slotProcess{sidecar: f.sidecar, version: f.version, altVersion: f.altVersion, empty: f.empty}
}

// slotSpec is the part of a pod spec that describes one slot.
type slotSpec struct {
	name, sidecar, image string
	version, altVersion  int64
	empty                bool
	hash                 string
}

func slotSpecOf(p *corev1.Pod, c *corev1.Container) (slotSpec, bool) {
	own, isSlot := annotationEnv(p, c, "SIDECARSET_VERSION")
	other, _ := annotationEnv(p, c, "SIDECARSET_VERSION_ALT")
	return slotSpec{
		name: c.Name, sidecar: sidecarName(c.Name), image: c.Image, version: own, altVersion: other,
		empty: c.Image == emptyImage, hash: pod.ContainerHash(c),
	}, isSlot
}

// sidecarName returns the name that a container or slot has in its SidecarSet.
func sidecarName(container string) string {
	return strings.TrimSuffix(strings.TrimSuffix(container, "-1"), "-2")
}

// annotationEnv resolves an integer environment variable that refers to an annotation.
func annotationEnv(p *corev1.Pod, c *corev1.Container, name string) (int64, bool) {
	for _, e := range c.Env {
		if e.Name != name || e.ValueFrom == nil {
			continue
		}
		_, key, _ := strings.Cut(e.ValueFrom.FieldRef.FieldPath, "'")
		n, err := strconv.ParseInt(p.Annotations[strings.TrimSuffix(key, "']")], 10, 64)
		return n, err == nil
	}
	return 0, false
}

// neverReady reports whether containers of an image never become ready.
func neverReady(image string) bool {
	return strings.HasPrefix(image, "crash") || strings.HasPrefix(image, "unready")
}

// onStart schedules the behavior of a started container: a failure, or a slot's takeover.
func (r *rollouts) onStart(c *container) {
	if r == nil {
		return
	}
	generation := c.generation
	r.applyImageFaults(c)
	s := c.slot
	if s == nil || s.empty {
		return
	}
	if s.version == 0 {
		r.w.violate("SidecarSets", "%s (%s of %s) runs %s with version 0, which marks the empty slot", c.ID, c.Name, c.uid, c.Image)
	}
	if s.altVersion > s.version {
		return // a restarted old slot stays idle
	}
	at := c.healthyAt
	if c.spec.ReadinessProbe == nil {
		at = r.w.now // it is ready at once, so it must take over at once
	}
	c.healthyAt = never
	r.w.at(at, func() {
		if c.generation == generation {
			r.takeOver(c, at+takeoverTimeout)
		}
	})
}

// takeOver acquires the listener for a slot. During an upgrade the other slot hands it over. Otherwise the process
// waits for it to be released, and exits at the deadline.
func (r *rollouts) takeOver(c *container, until simTime) {
	for _, other := range r.w.oracle.runningContainers(c.uid) {
		if other == c || other.slot == nil || other.slot.sidecar != c.slot.sidecar || !other.slot.serving {
			continue
		}
		if c.slot.altVersion > 0 {
			other.slot.serving = false
			continue
		}
		generation := c.generation
		r.w.after(time.Second, func() {
			switch {
			case c.generation != generation:
			case r.w.now < until:
				r.takeOver(c, until)
			default:
				c.run.selfExited = true
				r.w.node.exit(c, 1, "")
			}
		})
		return
	}
	c.slot.serving, c.healthyAt = true, r.w.now
	if p := r.pods[c.uid]; p != nil {
		// If a stopping slot takes over, no slot serves after its grace period.
		p.mayLackServingSlot[c.slot.sidecar] = c.run.stopping && c.slot.altVersion > 0
	}
	r.w.logf("  %s (%s of %s) serves", c.ID, c.Name, c.uid)
}

// listens reports whether a slot or its peer owns the listener. Either answers the probe that verifies a handover.
func (r *rollouts) listens(c *container) bool {
	return slices.ContainsFunc(r.w.oracle.runningContainers(c.uid), func(x *container) bool {
		return x.slot != nil && x.slot.sidecar == sidecarName(c.Name) && x.slot.serving
	})
}

func (r *rollouts) onExit(c *container) {
	if s := c.slot; s != nil {
		if s.ready {
			s.readyUntil = r.w.now
		}
		s.serving, s.ready = false, false
		r.failDependentPeer(c)
	}
}

// updateReadiness updates a slot's readiness.
func (r *rollouts) updateReadiness(c *container) {
	s := c.slot
	now := r.w.oracle.isReady(c)
	switch {
	case now && !s.ready:
		s.readySince, s.everReady = r.w.now, true
	case !now && s.ready:
		s.readyUntil = r.w.now
	}
	s.ready = now
}

// isReady reports whether a container has passed its postStart hook and its probes.
func (t *oracle) isReady(c *container) bool {
	if !c.alive || c.run == nil {
		return false
	}
	if h := pod.HookOf(c.spec, pod.PostStart); h != nil {
		call, stored := c.run.hooks[pod.PostStart], t.pod(c.uid).record.Containers[c.Name].PostStart
		// A hook that was about to start when the agent died counts as done.
		interrupted := call == nil && stored.ContainerID == c.ID && (stored.Stage == pod.HookStarted || stored.Stage == pod.HookDone)
		if !interrupted && (call == nil || !call.replied || parseRunScript(h.Exec.Command[0]).code != 0) {
			return false
		}
	}
	return (c.spec.StartupProbe == nil || c.run.probeResults.Startup == pod.Passed) && (c.spec.ReadinessProbe == nil || c.run.probeResults.Readiness == pod.Passed)
}
