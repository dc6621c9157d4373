package sidecarset

import (
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// maxCrashes is the number of restarts of the new container at which a hot upgrade fails.
const maxCrashes = 3

// notStarted is the restart count of a serving container that has yet to start, and will see a newer peer when it does.
const notStarted = -1

// A hot-upgrade sidecar runs as two containers (slots). The serving slot handles traffic; the working slot has the newest version.
//
//   - The serving slot never has the empty image.
//   - Only a ready slot becomes the serving slot.
//   - At most one change is in progress.
//   - A slot's own version and that of its peer are written atomically.

// checkSlots panics if an invariant is violated. That is a bug in this package, and the next step could stop the
// serving container.
func checkSlots(sidecarName string, s pod.Slots) {
	serving, other := s.Slot[s.Serving], s.Slot[1-s.Serving]
	switch {
	case serving.Empty:
		panic("slots of " + sidecarName + ": the serving slot has the empty image")
	case s.Phase == pod.SlotStable && (!other.Empty || s.Working != s.Serving):
		panic("slots of " + sidecarName + ": stable with two versions")
	case other.Empty && other.Version != 0:
		panic("slots of " + sidecarName + ": the empty slot has a version")
	}
}

// upgradeStep advances the slots of one pod from their observed state. It stops at the first change to their containers,
// because the next step depends on the result.
type upgradeStep struct {
	podState *PodState
	options  kruise.Extension
	// unmanaged means that the set was deleted or no longer selects the pod, so no fixed revision will arrive.
	unmanaged bool
	now       pod.Timestamp
	// minReadyWithPeer is how long a new slot must be ready while the old one runs, and minReadyAfterPeerReset how long afterwards.
	minReadyWithPeer, minReadyAfterPeerReset time.Duration
	nextSlotVersion                          int64 // a slot version that no slot has yet

	injection       pod.Injection // the new value
	needsRollback   bool          // the latest revision must be rolled back
	usedSlotVersion bool          // nextSlotVersion was assigned to a slot
	events          []plan.Event
	requeue         *minready.Requeue
}

// wasReadyFor reports whether the pod is confirmed to have been ready for the given time.
func (h *upgradeStep) wasReadyFor(readySince pod.Timestamp, wait time.Duration) bool {
	readiness := minready.Readiness{Pod: pod.KeyOf(h.podState.Pod), ReadySince: readySince, InspectedAt: h.podState.InspectedAt}
	return h.requeue.WasReadyFor(readiness, wait, h.now)
}

func (h *upgradeStep) eventf(eventType, reason, format string, args ...any) {
	h.events = append(h.events, plan.Event{Type: eventType, Reason: reason, Message: fmt.Sprintf(format, args...)})
}

// run returns whether anything changed.
func (h *upgradeStep) run() (changed bool) {
	if !h.podState.StatusCurrent || h.podState.Suspended {
		return false // the pod's status is stale or missing
	}
	before := h.injection.HotUpgrades
	h.injection.HotUpgrades = maps.Clone(before)
	all := true // every new slot has been ready for long enough
	for _, sidecarName := range slices.Sorted(maps.Keys(before)) {
		s := before[sidecarName]
		h.advance(sidecarName, &s)
		h.injection.HotUpgrades[sidecarName] = s
		switch s.Phase {
		case pod.SlotStarting, pod.SlotFailed:
			all = false
		case pod.SlotReady:
			all = h.wasReadyFor(s.Since, max(h.options.MinReady, h.minReadyWithPeer)) && all
		case pod.SlotStable, pod.SlotResetting, pod.SlotReverting:
		}
	}
	for sidecarName, s := range h.injection.HotUpgrades {
		if s.Phase == pod.SlotReady && all && !h.needsRollback {
			s = emptyOldSlot(s, h.now) // all sidecars switch together, so that the pod has one revision of the set
		}
		checkSlots(sidecarName, s)
		h.injection.HotUpgrades[sidecarName] = s
	}
	return !maps.Equal(before, h.injection.HotUpgrades)
}

// clampToSandboxStart returns the later of at and the start of the pod's sandbox, because a stopped pod cannot become ready. A time
// from an earlier boot counts as earlier even if the clock was set back.
func (h *upgradeStep) clampToSandboxStart(at pod.Timestamp) pod.Timestamp {
	if created := h.podState.SandboxCreated; !created.IsZero() && (at.BootID != created.BootID || at.Before(created)) {
		return created
	}
	return at
}

// elapsed reports whether age has passed, and otherwise schedules a decision for that time.
func (h *upgradeStep) elapsed(since pod.Timestamp, age time.Duration) bool {
	if since.Since(h.now) >= age {
		return true
	}
	h.requeue.WakeAt = pod.Earliest(h.requeue.WakeAt, since.Add(age))
	return false
}

func (h *upgradeStep) advance(sidecarName string, s *pod.Slots) {
	names := kruise.SlotNames(sidecarName)
	state := h.podState.Containers[names[s.Working]]
	other := h.podState.Containers[names[1-s.Working]]
	healthy := state.RunsCurrentSpec && state.Ready
	switch s.Phase {
	case pod.SlotStarting, pod.SlotFailed:
		trackSuperseded(s, state)
		if healthy {
			s.Phase, s.Since, s.TakeoverVersion, s.ReadyRestarts = pod.SlotReady, h.now, s.Slot[s.Working].Version, state.Restarts
			return
		}
		h.checkFailure(names, s, state, other)
	case pod.SlotReady:
		if !healthy {
			s.Phase, s.Since = pod.SlotStarting, h.now
		} else if state.Restarts != s.ReadyRestarts {
			s.Since, s.ReadyRestarts = h.now, state.Restarts
		}
	case pod.SlotResetting:
		h.verifyHandover(names, s, state, other)
	case pod.SlotReverting:
		h.advanceRevert(names, s, state, other)
	case pod.SlotStable:
	}
}

// trackSuperseded detects that the working slot's container took over the traffic although a newer version was already
// assigned to that slot.
func trackSuperseded(s *pod.Slots, working ContainerState) {
	switch {
	case working.RunsCurrentSpec:
		s.SupersededVersion = 0
	case s.SupersededVersion != 0 && working.Ready:
		s.TakeoverVersion, s.SupersededVersion = s.SupersededVersion, 0
	}
}

// checkFailure detects that a new slot has failed to take over. It requests a rollback if the failure policy requires
// one, if the pod is unmanaged, or if the serving slot has handed over to the failed one.
func (h *upgradeStep) checkFailure(names [2]string, s *pod.Slots, state, serving ContainerState) {
	outage := s.TakeoverVersion != 0 && !serving.Ready && state.Crashed
	if s.Phase != pod.SlotFailed {
		crashed := state.RunsCurrentSpec && state.Restarts-s.Restarts >= maxCrashes
		if !h.elapsed(h.clampToSandboxStart(h.injection.Updated), h.options.Deadline) &&
			!crashed && !outage && (!h.unmanaged || state.Problem == "") {
			return
		}
		s.Phase = pod.SlotFailed
		h.eventf(corev1.EventTypeWarning, reasonFailed, "Container %s did not become ready with revision %s; %s keeps serving%s",
			names[s.Working], formatRevision(s.Slot[s.Working].Revision), names[s.Serving], colonPrefixed(state.Problem))
	}
	h.needsRollback = h.needsRollback || h.options.OnFailure == kruise.FailRollback || h.unmanaged || outage
}

func colonPrefixed(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}

// supersededVersion returns the version that keeps running in the working slot when a newer one is assigned to it, or 0
// if no takeover was pending.
func supersededVersion(s pod.Slots, working ContainerState) int64 {
	switch {
	case s.Phase != pod.SlotStarting && s.Phase != pod.SlotFailed:
		return 0
	case working.RunsCurrentSpec:
		return s.Slot[s.Working].Version
	}
	return s.SupersededVersion
}

// startUpgrade starts a revision in the standby slot.
func startUpgrade(s pod.Slots, revision string, version int64, restarts [2]int32, now pod.Timestamp) pod.Slots {
	to := 1 - s.Serving
	next := pod.Slot{Revision: revision, Version: version, AltVersion: s.Slot[s.Serving].Version}
	if s.Phase == pod.SlotResetting || s.Slot[to].ForceRestartVersion != 0 { // the container that served in this slot may still be running
		next.ForceRestartVersion = version
	}
	if s.Phase == pod.SlotStable || s.Phase == pod.SlotResetting || s.Phase == pod.SlotReverting {
		s.ServingRestarts = restarts[s.Serving]
	}
	s.Slot[to] = next
	s.Slot[s.Serving].AltVersion = version
	s.Working, s.Restarts = to, restarts[to]
	return enterPhase(s, pod.SlotStarting, now)
}

// enterPhase begins a phase, and drops the state of the previous one.
func enterPhase(s pod.Slots, phase pod.SlotPhase, now pod.Timestamp) pod.Slots {
	s.Phase, s.Since, s.Previous, s.Restoring, s.ProbedAfterReset = phase, now, "", false, false
	return s
}

// finishUpgrade returns the slots to SlotStable.
func finishUpgrade(s pod.Slots, now pod.Timestamp) pod.Slots {
	s.Slot[1-s.Serving].ForceRestartVersion, s.TakeoverVersion = 0, 0
	return enterPhase(s, pod.SlotStable, now)
}

// emptyOldSlot makes the working slot the serving one, and returns the other to the empty image.
func emptyOldSlot(s pod.Slots, now pod.Timestamp) pod.Slots {
	s = enterPhase(s, pod.SlotResetting, now)
	s.Previous, s.Serving, s.TakeoverVersion, s.ProbeRound = s.Slot[s.Serving].Revision, s.Working, 0, s.ProbeRound+1
	s.Slot[s.Serving].AltVersion = 0
	idle := &s.Slot[1-s.Serving]
	idle.Revision, idle.Empty, idle.NoHooksOrProbes, idle.Version = s.Slot[s.Serving].Revision, true, true, 0
	return s
}

// promoteNewSlot makes the working slot, which has taken over, the serving one, and frees the other for the next revision.
func promoteNewSlot(s pod.Slots) pod.Slots {
	s.Serving, s.TakeoverVersion, s.Phase = s.Working, 0, pod.SlotResetting
	return s
}

// emptyNewSlot returns the new slot to the empty image.
func emptyNewSlot(s pod.Slots, revision string, restarts [2]int32, now pod.Timestamp) pod.Slots {
	// A serving container that restarted or was created during the upgrade sees a newer peer, and stays idle.
	if restarts[s.Serving] != s.ServingRestarts || restarts[s.Serving] == notStarted {
		s.TakeoverVersion = s.Slot[1-s.Serving].Version
	}
	s.ServingRestarts = restarts[s.Serving]
	s.Working = s.Serving
	s.Slot[s.Serving].AltVersion = 0
	idle := &s.Slot[1-s.Serving]
	*idle = pod.Slot{
		Revision: revision, Empty: true, NoHooksOrProbes: true,
		AltVersion: s.Slot[s.Serving].Version, ForceRestartVersion: idle.ForceRestartVersion,
	}
	return enterPhase(s, pod.SlotReverting, now)
}

// upgradeHot updates the slots of a container to a revision. tookOver means that the working slot is ready, so the
// serving one may have handed over to it.
func upgradeHot(
	sidecarName string, s pod.Slots, revisions RevisionIndex, to string, version int64, restarts [2]int32, tookOver bool, now pod.Timestamp,
) pod.Slots {
	same := func(slot pod.Slot) bool { return revisions.keepsContainer(sidecarName, slot.Revision, to) }
	idle := &s.Slot[1-s.Serving]
	switch {
	case same(s.Slot[s.Serving]) && !tookOver:
		s.Slot[s.Serving].Revision = to
		if !idle.Empty { // an upgrade to another revision was in progress
			s = emptyNewSlot(s, to, restarts, now)
		}
	case !idle.Empty && same(*idle):
		idle.Revision = to
		if s.Phase == pod.SlotFailed {
			s.Phase, s.Since, s.Restarts = pod.SlotStarting, now, restarts[1-s.Serving]
		}
	case s.Slot[s.Serving].Version == version: // restored in this step, so it has nothing to hand over yet
	default:
		if tookOver {
			s = promoteNewSlot(s)
		}
		s = startUpgrade(s, to, version, restarts, now)
	}
	checkSlots(sidecarName, s)
	return s
}
