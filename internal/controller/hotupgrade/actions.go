package hotupgrade

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// This file carries out the actions of states.go.

// apply carries out a transition.
func (s *Sidecar) apply(t transition) {
	for _, a := range t.actions {
		s.do(a, t.cause)
	}
	s.Slots.State = t.next
	s.checkInvariants()
}

//nolint:cyclop // one case per action
func (s *Sidecar) do(a action, cause string) {
	switch a {
	case beginUpgrade:
		s.Slots.OldRun = s.old().run()
	case startNew:
		s.startNew()
	case forceNewContainer:
		s.standbySlot().ForceRestartVersion = s.UnusedVersion
	case retryNew:
		s.Slots.StartRestarts = s.candidate().Restarts
	case markReady:
		s.Slots.Since = s.Now
		s.Slots.ReadyRestarts = s.candidate().Restarts
		s.Slots.TakeoverVersion = s.standbySlot().Version
	case markSuperseded:
		s.Slots.TakeoverVersion = s.Slots.SupersededVersion
		s.Slots.SupersededVersion = 0
	case markTakeover:
		s.Slots.TakeoverVersion = s.standbySlot().Version
	case handOver:
		s.switchSlots()
	case promoteNew:
		s.promoteNew()
	case startProbeRound:
		s.startProbeRound()
	case emptyNew:
		s.emptyNew()
	case restartOld:
		s.servingSlot().ForceRestartVersion = s.Slots.TakeoverVersion // any value that the container does not have yet
		s.Slots.TakeoverVersion = 0
	case restorePrevious:
		s.restorePrevious(cause)
	case finish:
		s.standbySlot().ForceRestartVersion = 0
		s.Slots.TakeoverVersion = 0
		s.Slots.PreviousRevision = pod.SidecarRevision{}
	case relabelServing:
		s.servingSlot().Revision = s.wanted
	case relabelStandby:
		s.standbySlot().Revision = s.wanted
	case rollBackPod:
		s.RollbackRequested = true
	case reportFailure:
		s.reportFailure()
	case reportUpgraded:
		s.eventf(corev1.EventTypeNormal, "ResetContainerSucceed", "Container %s serves, and %s runs the empty image",
			s.servingName(), s.StandbyName())
	case reportReverted:
		s.eventf(corev1.EventTypeNormal, "SidecarReverted", "The upgrade was rolled back; container %s serves", s.servingName())
	}
}

// startNew gives the standby slot the wanted revision. Each slot gets the other slot's version in the same update, so that the
// two programs agree on which of them is newer.
func (s *Sidecar) startNew() {
	next := pod.Slot{Revision: s.wanted, Version: s.UnusedVersion, AltVersion: s.servingSlot().Version}
	if s.standbySlot().ForceRestartVersion != 0 { // the container of an earlier revision in this slot may still be running
		next.ForceRestartVersion = s.UnusedVersion
	}
	*s.standbySlot() = next
	s.servingSlot().AltVersion = s.UnusedVersion
	s.Slots.StartRestarts = s.candidate().Restarts
	s.Slots.PreviousRevision = pod.SidecarRevision{}
	s.Started = true
}

func (s *Sidecar) promoteNew() {
	s.Slots.Serving = s.Slots.Standby()
	s.Slots.TakeoverVersion = 0
}

func (s *Sidecar) switchSlots() {
	s.Slots.PreviousRevision = s.servingSlot().Revision
	s.promoteNew()
	s.servingSlot().AltVersion = 0
	s.Slots.ProbeRound++

	old := s.standbySlot()
	old.Revision = s.servingSlot().Revision // the new revision defines the empty image and the drain time
	old.Empty = true
	old.NoHooksOrProbes = true
	old.Version = 0
}

func (s *Sidecar) startProbeRound() {
	s.Slots.Since = s.Now
	s.Slots.ProbeRound++
	if s.serving().healthy() { // a container that is still starting up keeps its startupAllowance
		s.Slots.ReadyRestarts = s.serving().Restarts
	}
}

func (s *Sidecar) emptyNew() {
	s.Slots.OldRun = s.old().run()
	s.servingSlot().AltVersion = 0
	*s.standbySlot() = pod.Slot{
		Revision:            s.wanted,
		Empty:               true,
		NoHooksOrProbes:     true,
		AltVersion:          s.servingSlot().Version,
		ForceRestartVersion: s.standbySlot().ForceRestartVersion,
	}
}

// restorePrevious starts the previous revision in the slot that has failed. It does not use the old slot, whose container may
// still be draining. The restored container has no peer, so it takes the traffic without a handover.
func (s *Sidecar) restorePrevious(cause string) {
	s.RestoreCause = cause + " after it took over"
	s.eventf(corev1.EventTypeWarning, ReasonFailed, "Container %s %s with revision %s; starting revision %s again",
		s.servingName(), s.RestoreCause, s.servingSlot().Revision, s.Slots.PreviousRevision.Name)
	*s.servingSlot() = pod.Slot{Revision: s.Slots.PreviousRevision, Version: s.UnusedVersion, ForceRestartVersion: s.UnusedVersion}
	s.Slots.PreviousRevision = pod.SidecarRevision{}
}

func (s *Sidecar) reportFailure() {
	message := fmt.Sprintf("Container %s did not become ready with revision %s; %s keeps serving",
		s.StandbyName(), s.standbySlot().Revision, s.servingName())
	if problem := s.standby().Problem; problem != "" {
		message += ": " + problem
	}
	s.eventf(corev1.EventTypeWarning, ReasonFailed, "%s", message)
}

func (s *Sidecar) eventf(eventType, reason, format string, args ...any) {
	s.Events = append(s.Events, plan.Event{Type: eventType, Reason: reason, Message: fmt.Sprintf(format, args...)})
}

// rememberSuperseded records which version runs in the new slot, before an edit replaces the slot's spec. The container of that
// version keeps running until the edit's image is pulled, and may become ready and take over in the meantime.
func (s *Sidecar) rememberSuperseded() {
	switch {
	case !AwaitsNewSlot(s.Slots.State):
		s.Slots.SupersededVersion = 0
	case s.standby().RunsCurrentSpec:
		s.Slots.SupersededVersion = s.standbySlot().Version
	}
}

// forgetSuperseded clears the version that rememberSuperseded recorded, once the container of that version has been replaced.
func (s *Sidecar) forgetSuperseded() {
	if AwaitsNewSlot(s.Slots.State) && s.standby().RunsCurrentSpec {
		s.Slots.SupersededVersion = 0
	}
}

// checkInvariants panics if the slots are inconsistent. Inconsistent slots are a bug in this package, and with them the next
// step could stop the serving container.
func (s *Sidecar) checkInvariants() {
	switch standby := s.standbySlot(); {
	case s.servingSlot().Empty:
		panic("slots of " + s.Name + ": the serving slot has the empty image")
	case isStable(s.Slots.State) && !standby.Empty:
		panic("slots of " + s.Name + ": stable with two versions")
	case standby.Empty && standby.Version != 0:
		panic("slots of " + s.Name + ": the empty slot has a version")
	}
}
