package sidecarset

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// hotSidecar is one hot-upgrade sidecar of a pod during a decision. It carries out the actions of hot_upgrade.go by
// changing slots, from which Inject derives the two containers. The pod's worker then swaps them like any other.
type hotSidecar struct {
	name       string // in the set
	slots      pod.Slots
	containers [2]ContainerState // as observed, by slot
	now        pod.Timestamp
	// wanted is the revision of an edit, and unusedVersion the SIDECARSET_VERSION for a container that starts now.
	wanted        pod.SidecarRevision
	unusedVersion int64

	// The results of the actions, besides slots.
	events            []plan.Event
	started           bool   // the standby slot got unusedVersion
	restoreCause      string // if not empty, the serving slot got unusedVersion and the previous revision, for this reason
	rollbackRequested bool
}

func (h *hotSidecar) serving() ContainerState { return h.containers[h.slots.Serving] }
func (h *hotSidecar) standby() ContainerState { return h.containers[h.slots.Standby()] }
func (h *hotSidecar) working() ContainerState { return h.containers[h.slots.Working()] }

func (h *hotSidecar) servingSlot() *pod.Slot { return &h.slots.Slot[h.slots.Serving] }
func (h *hotSidecar) standbySlot() *pod.Slot { return &h.slots.Slot[h.slots.Standby()] }

func (h *hotSidecar) servingName() string { return kruise.SlotNames(h.name)[h.slots.Serving] }
func (h *hotSidecar) standbyName() string { return kruise.SlotNames(h.name)[h.slots.Standby()] }

// apply carries out a transition.
func (h *hotSidecar) apply(t transition) {
	for _, a := range t.actions {
		h.do(a, t.cause)
	}
	h.slots.State = t.next
	h.checkInvariants()
}

//nolint:cyclop // one case per action
func (h *hotSidecar) do(a action, cause string) {
	switch a {
	case beginUpgrade:
		h.slots.OldRun = h.serving().run()
	case startNew:
		h.startNew()
	case forceNewContainer:
		h.standbySlot().ForceRestartVersion = h.unusedVersion
	case retryNew:
		h.slots.StartRestarts = h.standby().Restarts
	case markReady:
		h.slots.Since = h.now
		h.slots.ReadyRestarts = h.standby().Restarts
		h.slots.TakeoverVersion = h.standbySlot().Version
	case markSuperseded:
		h.slots.TakeoverVersion = h.slots.SupersededVersion
		h.slots.SupersededVersion = 0
	case markTakeover:
		h.slots.TakeoverVersion = h.standbySlot().Version
	case handOver:
		h.handOver()
	case promoteNew:
		h.promoteNew()
	case startProbeRound:
		h.startProbeRound()
	case emptyNew:
		h.emptyNew()
	case restartOld:
		h.servingSlot().ForceRestartVersion = h.slots.TakeoverVersion // any value that the container does not have yet
		h.slots.TakeoverVersion = 0
	case restorePrevious:
		h.restorePrevious(cause)
	case finish:
		h.standbySlot().ForceRestartVersion = 0
		h.slots.TakeoverVersion = 0
		h.slots.PreviousRevision = pod.SidecarRevision{}
	case relabelServing:
		h.servingSlot().Revision = h.wanted
	case relabelStandby:
		h.standbySlot().Revision = h.wanted
	case rollBackPod:
		h.rollbackRequested = true
	case reportFailure:
		h.reportFailure()
	case reportUpgraded:
		h.eventf(corev1.EventTypeNormal, "ResetContainerSucceed", "Container %s serves, and %s runs the empty image",
			h.servingName(), h.standbyName())
	case reportReverted:
		h.eventf(corev1.EventTypeNormal, "SidecarReverted", "The upgrade was rolled back; container %s serves", h.servingName())
	}
}

// startNew gives the standby slot the wanted revision. Each slot learns the other's version in the same update, so
// that the programs agree on which of them is newer.
func (h *hotSidecar) startNew() {
	next := pod.Slot{Revision: h.wanted, Version: h.unusedVersion, AltVersion: h.servingSlot().Version}
	if h.standbySlot().ForceRestartVersion != 0 { // the container that once served in this slot may still be running
		next.ForceRestartVersion = h.unusedVersion
	}
	*h.standbySlot() = next
	h.servingSlot().AltVersion = h.unusedVersion
	h.slots.StartRestarts = h.standby().Restarts
	h.slots.PreviousRevision = pod.SidecarRevision{}
	h.started = true
}

func (h *hotSidecar) promoteNew() {
	h.slots.Serving = h.slots.Standby()
	h.slots.TakeoverVersion = 0
}

func (h *hotSidecar) handOver() {
	h.slots.PreviousRevision = h.servingSlot().Revision
	h.promoteNew()
	h.servingSlot().AltVersion = 0
	h.slots.ProbeRound++

	old := h.standbySlot()
	old.Revision = h.servingSlot().Revision // which names the empty image and the drain time
	old.Empty = true
	old.NoHooksOrProbes = true
	old.Version = 0
}

func (h *hotSidecar) startProbeRound() {
	h.slots.Since = h.now
	h.slots.ProbeRound++
	if h.serving().healthy() { // otherwise it keeps its startup allowance
		h.slots.ReadyRestarts = h.serving().Restarts
	}
}

func (h *hotSidecar) emptyNew() {
	h.slots.OldRun = h.serving().run()
	h.servingSlot().AltVersion = 0
	*h.standbySlot() = pod.Slot{
		Revision:            h.wanted,
		Empty:               true,
		NoHooksOrProbes:     true,
		AltVersion:          h.servingSlot().Version,
		ForceRestartVersion: h.standbySlot().ForceRestartVersion,
	}
}

// restorePrevious starts the previous revision in the slot that has failed, not in the old one, which may still be
// draining. It has no peer, so it serves without a handover.
func (h *hotSidecar) restorePrevious(cause string) {
	h.restoreCause = cause + " after it took over"
	h.eventf(corev1.EventTypeWarning, reasonFailed, "Container %s %s with revision %s; starting revision %s again",
		h.servingName(), h.restoreCause, h.servingSlot().Revision, h.slots.PreviousRevision.Name)
	*h.servingSlot() = pod.Slot{Revision: h.slots.PreviousRevision, Version: h.unusedVersion, ForceRestartVersion: h.unusedVersion}
	h.slots.PreviousRevision = pod.SidecarRevision{}
}

func (h *hotSidecar) reportFailure() {
	message := fmt.Sprintf("Container %s did not become ready with revision %s; %s keeps serving",
		h.standbyName(), h.standbySlot().Revision, h.servingName())
	if problem := h.standby().Problem; problem != "" {
		message += ": " + problem
	}
	h.eventf(corev1.EventTypeWarning, reasonFailed, "%s", message)
}

func (h *hotSidecar) eventf(eventType, reason, format string, args ...any) {
	h.events = append(h.events, plan.Event{Type: eventType, Reason: reason, Message: fmt.Sprintf(format, args...)})
}

// rememberSuperseded runs before an edit, and notes the version that runs in the new slot. That container stays until
// the image of the edit is pulled, and may become ready meanwhile.
func (h *hotSidecar) rememberSuperseded() {
	switch {
	case !awaitsNewSlot(h.slots.State):
		h.slots.SupersededVersion = 0
	case h.standby().RunsCurrentSpec:
		h.slots.SupersededVersion = h.standbySlot().Version
	}
}

// forgetSuperseded drops that note once the container has been replaced.
func (h *hotSidecar) forgetSuperseded() {
	if awaitsNewSlot(h.slots.State) && h.standby().RunsCurrentSpec {
		h.slots.SupersededVersion = 0
	}
}

// checkInvariants panics if the slots are inconsistent. That is a bug in this package, and the next step could stop the
// serving container.
func (h *hotSidecar) checkInvariants() {
	switch standby := h.standbySlot(); {
	case h.servingSlot().Empty:
		panic("slots of " + h.name + ": the serving slot has the empty image")
	case isStable(h.slots.State) && !standby.Empty:
		panic("slots of " + h.name + ": stable with two versions")
	case standby.Empty && standby.Version != 0:
		panic("slots of " + h.name + ": the empty slot has a version")
	}
}
