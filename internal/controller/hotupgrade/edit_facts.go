package hotupgrade

import (
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// This file gathers the facts that onEdit in states.go reads, and decides whether an edit must wait.

// observeEdit returns the facts for giving a sidecar its wanted revision.
func (s *Sidecar) observeEdit(r *Rollout, justRestored bool) edit {
	matches := func(slot *pod.Slot) bool {
		return !slot.Empty && r.Revisions.KeepsContainer(s.Name, slot.Revision, s.wanted)
	}
	return edit{
		servingMatches:    matches(s.servingSlot()),
		standbyMatches:    matches(s.standbySlot()),
		newHealthy:        r.Observable && s.newest().healthy(),
		oldMayLackTraffic: s.oldMayLackTraffic(),
		newMayHaveTraffic: s.newMayHaveTraffic(r),
		oldCanBeProbed:    s.old().canProveTraffic(),
		justRestored:      justRestored,
	}
}

// newMayHaveTraffic reports whether the new container may have taken the traffic before it became ready. That is possible if the
// container has a postStart hook, has started, and has not crashed.
func (s *Sidecar) newMayHaveTraffic(r *Rollout) bool {
	set, candidate := r.Revisions[s.standbySlot().Revision.Name], s.candidate()
	hasStarted := candidate.RunsCurrentSpec && !candidate.Crashed
	if set == nil || !hasStarted {
		return false
	}
	spec, _ := pod.Find(injection.AsPodSpec(set), s.Name)
	return spec != nil && pod.HookOf(spec, pod.PostStart) != nil
}

// oldMayLackTraffic reports whether the old container may be without traffic because it has seen a newer peer at its start. That is
// possible if the container has started since the upgrade began, or has yet to start.
func (s *Sidecar) oldMayLackTraffic() bool {
	run := s.old().run()
	return run.NotRunning || run != s.Slots.OldRun
}

// EmptyingBlocksEdits reports whether the sidecar is emptying a slot, and must finish that before it gets another revision. A
// sidecar that is stuck does not block an edit, because the next revision may be the fix.
func (s *Sidecar) EmptyingBlocksEdits() bool {
	return IsEmptyingSlot(s.Slots.State) && !s.isStuckEmptying()
}

// isStuckEmptying reports whether a sidecar that is emptying its standby slot cannot become stable by itself.
func (s *Sidecar) isStuckEmptying() bool {
	standby := s.standby()
	cannotEmpty := standby.Problem != "" || standby.UpdateBlocked
	awaitsBetterConfig := standby.RunsCurrentSpec && mustCheckOldSlot(s.Slots.State) && s.old().ConfigOutdated
	return cannotEmpty || awaitsBetterConfig
}
