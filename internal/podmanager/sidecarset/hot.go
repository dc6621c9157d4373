package sidecarset

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/proof"
)

// crashesMax is how often the container of a slot that takes over may end before its
// upgrade has failed.
const crashesMax = 3

// notStarted stands for the restarts of a container that was not started yet: it is going
// to be, beside a newer one.
const notStarted = -1

// What holds of the slots of a container, whatever happens:
//
//   - The serving slot never has the empty image.
//   - The serving slot changes only from a slot to one that is ready.
//   - One change at most is under way in a container.
//   - The version that a slot is told of itself and of the other come from one write.

// checkSlots panics if one of these does not hold: it would be a bug in this package,
// and the next step could end what serves.
func checkSlots(base string, s pod.Slots) {
	serving, other := s.Slot[s.Serving], s.Slot[1-s.Serving]
	switch {
	case serving.Empty:
		panic("slots of " + base + ": the serving slot has the empty image")
	case s.Phase == pod.SlotStable && (!other.Empty || s.Working != s.Serving):
		panic("slots of " + base + ": stable with two versions")
	case other.Empty && other.Version != 0:
		panic("slots of " + base + ": the empty slot has a version")
	}
}

// hotStep moves the slots of one pod by what is seen of them, up to the next change of
// their containers: what follows is decided by what is seen then.
type hotStep struct {
	member    *Member
	extension kruise.Extension
	// gone says that the set is: nobody can bring a better version.
	gone bool
	now  pod.Timestamp
	// proofTime is how long a new slot must be ready beside the old one, and aloneTime how long without it.
	proofTime, aloneTime time.Duration
	version              int64 // a slot version that no slot has yet

	has      pod.Injection // the new value
	back     bool          // the newest version is to be taken back
	numbered bool          // version was used
	events   []Event
	waits    *proof.Waits
}

// lasted reports whether the pod is confirmed to have been ready for the given time.
func (h *hotStep) lasted(readySince pod.Timestamp, wait time.Duration) bool {
	return h.waits.Lasted(proof.Evidence{Pod: pod.KeyOf(h.member.Pod), ReadySince: readySince, InspectedAt: h.member.InspectedAt}, wait, h.now)
}

func (h *hotStep) tell(warning bool, reason, format string, args ...any) {
	h.events = append(h.events, Event{Warning: warning, Reason: reason, Message: fmt.Sprintf(format, args...)})
}

// run returns whether anything changed.
func (h *hotStep) run() (changed bool) {
	if !h.member.UpToDate || h.member.Idle {
		return false // what is seen is of an older version of the pod, or nothing
	}
	before := h.has.Hot
	h.has.Hot = maps.Clone(before)
	all := true // that are to take over have been ready for long enough
	for _, base := range slices.Sorted(maps.Keys(before)) {
		s := before[base]
		h.advance(base, &s)
		h.has.Hot[base] = s
		switch s.Phase {
		case pod.SlotStarting, pod.SlotFailed:
			all = false
		case pod.SlotReady:
			all = h.lasted(s.Since, max(h.extension.MinReady, h.proofTime)) && all
		case pod.SlotStable, pod.SlotResetting, pod.SlotReverting:
		}
	}
	for base, s := range h.has.Hot {
		if s.Phase == pod.SlotReady && all && !h.back {
			s = reset(s, h.now) // all of the set together: the pod has one version of it
		}
		checkSlots(base, s)
		h.has.Hot[base] = s
	}
	return !maps.Equal(before, h.has.Hot)
}

// since returns the later of a time and the moment at which the pod began to run: while
// it does not, nothing can become ready. What was before a reboot is earlier, though the
// clock may have been set back since.
func (h *hotStep) since(at pod.Timestamp) pod.Timestamp {
	if begun := h.member.Begun; !begun.IsZero() && (at.BootID != begun.BootID || at.Before(begun)) {
		return begun
	}
	return at
}

// isOld reports whether a time has passed, and sees to it that somebody looks when it
// has.
func (h *hotStep) isOld(since pod.Timestamp, age time.Duration) bool {
	if since.Since(h.now) >= age {
		return true
	}
	h.waits.WakeAt = pod.Earliest(h.waits.WakeAt, since.Add(age))
	return false
}

func (h *hotStep) advance(base string, s *pod.Slots) {
	names := kruise.SlotNames(base)
	seen := h.member.Containers[names[s.Working]]
	other := h.member.Containers[names[1-s.Working]]
	works := seen.Settled && seen.Ready
	switch s.Phase {
	case pod.SlotStarting, pod.SlotFailed:
		followFormer(s, seen)
		if works {
			s.Phase, s.Since, s.Taken, s.ReadyRestarts = pod.SlotReady, h.now, s.Slot[s.Working].Version, seen.Restarts
			return
		}
		h.fail(names, s, seen, other)
	case pod.SlotReady:
		if !works {
			s.Phase, s.Since = pod.SlotStarting, h.now
		} else if seen.Restarts != s.ReadyRestarts {
			s.Since, s.ReadyRestarts = h.now, seen.Restarts
		}
	case pod.SlotResetting:
		h.verify(names, s, seen, other)
	case pod.SlotReverting:
		h.advanceBack(names, s, seen, other)
	case pod.SlotStable:
	}
}

// followFormer notes that a version took over though another one was begun in its slot.
func followFormer(s *pod.Slots, working Seen) {
	switch {
	case working.Settled:
		s.Former = 0
	case s.Former != 0 && working.Ready:
		s.Taken, s.Former = s.Former, 0
	}
}

// fail notes that a slot does not take over. It requests a rollback if the set asks for one or is gone, or if the serving
// slot has handed over to the failed one.
func (h *hotStep) fail(names [2]string, s *pod.Slots, seen, serving Seen) {
	outage := s.Taken != 0 && !serving.Ready && seen.Crashed
	if s.Phase != pod.SlotFailed {
		crashed := seen.Settled && seen.Restarts-s.Restarts >= crashesMax
		if !h.isOld(h.since(h.has.Updated), h.extension.Deadline) && !crashed && !outage && (!h.gone || seen.Problem == "") {
			return
		}
		s.Phase = pod.SlotFailed
		h.tell(true, reasonFailed, "Container %s did not become ready with revision %s; %s keeps serving%s",
			names[s.Working], describe(s.Slot[s.Working].Revision), names[s.Serving], colon(seen.Problem))
	}
	h.back = h.back || h.extension.OnFailure == kruise.FailRollback || h.gone || outage
}

func colon(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}

// former returns the version whose container runs on in the working slot when another one
// is begun there; zero for none that was to take over.
func former(s pod.Slots, working Seen) int64 {
	switch {
	case s.Phase != pod.SlotStarting && s.Phase != pod.SlotFailed:
		return 0
	case working.Settled:
		return s.Slot[s.Working].Version
	}
	return s.Former
}

// begin starts a version in the slot that does not serve.
func begin(s pod.Slots, revision string, version int64, restarts [2]int32, now pod.Timestamp) pod.Slots {
	to := 1 - s.Serving
	next := pod.Slot{Revision: revision, Version: version, Alt: s.Slot[s.Serving].Version}
	if s.Phase == pod.SlotResetting || s.Slot[to].Again != 0 { // what served there may still be there
		next.Again = version
	}
	if s.Phase == pod.SlotStable || s.Phase == pod.SlotResetting || s.Phase == pod.SlotReverting {
		s.Stood = restarts[s.Serving]
	}
	s.Slot[to] = next
	s.Slot[s.Serving].Alt = version
	s.Working, s.Restarts = to, restarts[to]
	return enter(s, pod.SlotStarting, now)
}

// enter begins a phase, and drops the state of the previous one.
func enter(s pod.Slots, phase pod.SlotPhase, now pod.Timestamp) pod.Slots {
	s.Phase, s.Since, s.Previous, s.Restoring, s.Alone = phase, now, "", false, false
	return s
}

// stable ends an upgrade.
func stable(s pod.Slots, now pod.Timestamp) pod.Slots {
	s.Slot[1-s.Serving].Again, s.Taken = 0, 0
	return enter(s, pod.SlotStable, now)
}

// reset lets the working slot serve, and sends the other one to the empty image.
func reset(s pod.Slots, now pod.Timestamp) pod.Slots {
	s = enter(s, pod.SlotResetting, now)
	s.Previous, s.Serving, s.Taken, s.ProbeRound = s.Slot[s.Serving].Revision, s.Working, 0, s.ProbeRound+1
	s.Slot[s.Serving].Alt = 0
	idle := &s.Slot[1-s.Serving]
	idle.Revision, idle.Empty, idle.Bare, idle.Version = s.Slot[s.Serving].Revision, true, true, 0
	return s
}

// promote lets the working slot serve, which has taken over, and leaves the other one to
// the version that is begun next.
func promote(s pod.Slots) pod.Slots {
	s.Serving, s.Taken, s.Phase = s.Working, 0, pod.SlotResetting
	return s
}

// revert sends the slot that was to take over to the empty image.
func revert(s pod.Slots, revision string, restarts [2]int32, now pod.Timestamp) pod.Slots {
	// It was started again, as the older side, or may have been made so and is yet to start.
	if restarts[s.Serving] != s.Stood || restarts[s.Serving] == notStarted {
		s.Taken = s.Slot[1-s.Serving].Version
	}
	s.Stood = restarts[s.Serving]
	s.Working = s.Serving
	s.Slot[s.Serving].Alt = 0
	idle := &s.Slot[1-s.Serving]
	*idle = pod.Slot{Revision: revision, Empty: true, Bare: true, Alt: s.Slot[s.Serving].Version, Again: idle.Again}
	return enter(s, pod.SlotReverting, now)
}

// upgradeHot brings the slots of a container to a revision. took says that the working
// slot is ready, so that what serves may have handed over to it.
func upgradeHot(
	base string, s pod.Slots, library Library, to string, version int64, restarts [2]int32, took bool, now pod.Timestamp,
) pod.Slots {
	same := func(slot pod.Slot) bool { return library.keeps(base, slot.Revision, to) }
	idle := &s.Slot[1-s.Serving]
	switch {
	case same(s.Slot[s.Serving]) && !took:
		s.Slot[s.Serving].Revision = to
		if !idle.Empty { // another version was on its way there
			s = revert(s, to, restarts, now)
		}
	case !idle.Empty && same(*idle):
		idle.Revision = to
		if s.Phase == pod.SlotFailed {
			s.Phase, s.Since, s.Restarts = pod.SlotStarting, now, restarts[1-s.Serving]
		}
	case s.Slot[s.Serving].Version == version: // restored in this step, so it has nothing to hand over yet
	default:
		if took {
			s = promote(s)
		}
		s = begin(s, to, version, restarts, now)
	}
	checkSlots(base, s)
	return s
}
