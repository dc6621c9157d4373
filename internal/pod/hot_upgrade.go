package pod

// HotState is the state of a sidecar that is replaced without downtime. Such a sidecar has two containers, called
// slots. Normally one serves and the other runs the empty image (hotUpgradeEmptyImage). An upgrade starts the new
// version in place of the empty image, and then empties the old slot.
//
// Package sidecarset has the transitions between the states.
// Add a new state to internal/test/hotstates too.
type HotState string

// HotStable means that one slot serves and the other runs the empty image.
const HotStable HotState = ""

// The states before the handover. The old slot is the serving one, and both slots have a real image.
//
// A new container can take over the traffic as soon as it is ready, and a program that has handed its traffic over does
// not take it back. The states "after takeover" remember that this may have happened.
const (
	HotStarting              HotState = "Starting"              // the new slot has not been ready yet
	HotReady                 HotState = "Ready"                 // the new slot is ready, and must stay so for a while
	HotStartingAfterTakeover HotState = "StartingAfterTakeover" // the new slot has been ready, and is not now
	HotFailed                HotState = "Failed"                // HotStarting has failed; the new slot keeps trying
	HotFailedAfterTakeover   HotState = "FailedAfterTakeover"   // HotStartingAfterTakeover has failed, likewise
)

// The states after the handover. The new slot is the serving one, and the old slot has the empty image in its spec.
const (
	HotDraining  HotState = "Draining"  // the old container finishes its connections
	HotVerifying HotState = "Verifying" // the old container is gone, and the new one must pass its probe alone
	HotRestoring HotState = "Restoring" // the new container has failed, and the previous revision starts in its slot
	// HotDrainingWithoutPrevious is HotDraining as stored by a release that did not record the previous revision.
	HotDrainingWithoutPrevious HotState = "DrainingWithoutPrevious"
)

// The states of a rollback before the handover. The old slot is still the serving one, and the new slot has the empty
// image in its spec again.
const (
	HotReverting              HotState = "Reverting"              // the old slot needs no check, or restarts without a probe
	HotRevertingAfterTakeover HotState = "RevertingAfterTakeover" // the old container may have no traffic, and must be checked
	HotProbingOld             HotState = "ProbingOld"             // a network probe checks that the old container still serves
	HotRestartingOld          HotState = "RestartingOld"          // the old container did not pass that probe, and restarts
)

// Slots are the two containers of a hot-upgrade sidecar.
//
// The state file infers State from TakeoverVersion and PreviousRevision, among others, so those must be set in exactly
// the states that their comments name.
type Slots struct {
	State HotState
	// Since is the start of the time for which the new slot must stay ready, in HotReady and HotVerifying.
	Since Timestamp
	// Serving is the index of the slot that counts for the pod's readiness, and must not be emptied.
	Serving int
	Slot    [2]Slot

	// StartRestarts is the restart count of the new slot when its version was assigned, and ReadyRestarts that when it
	// last became ready.
	StartRestarts int32
	ReadyRestarts int32
	// OldRun is the run of the old slot when the upgrade began or, in a rollback, when that began.
	OldRun ContainerRun
	// TakeoverVersion is the version that may have taken the traffic from the old slot. It is set in HotReady,
	// HotProbingOld and the states after takeover, and 0 in all others.
	TakeoverVersion int64
	// SupersededVersion is an earlier version that keeps running in the new slot, and may take over, until the latest
	// image is pulled. It is 0 if there is none.
	SupersededVersion int64
	// PreviousRevision is the revision to restore if the new slot fails in HotDraining or HotVerifying.
	PreviousRevision SidecarRevision
	// ProbeRound numbers the rounds of the Handover probe. Results of earlier rounds are ignored.
	ProbeRound int32
}

// Standby returns the index of the slot that is not the serving one.
func (s Slots) Standby() int { return 1 - s.Serving }

// Working returns the index of what OpenKruise calls the working container: the slot with the newest version. That is
// the standby slot until the handover, and otherwise the serving one.
func (s Slots) Working() int {
	if s.Slot[s.Standby()].Empty {
		return s.Serving
	}
	return s.Standby()
}

// ContainerRun identifies one run of a container.
type ContainerRun struct {
	// NotRunning means that the container has yet to start, or to restart. Restarts is 0 then.
	NotRunning bool
	Restarts   int32
}

// Slot is one of the two containers of a hot-upgrade sidecar.
type Slot struct {
	// Revision is the SidecarSet revision of the container. Empty means that it runs the empty image.
	Revision SidecarRevision
	Empty    bool
	// NoHooksOrProbes means that the empty container inherits no hooks or probes. Those that earlier nodelet versions created
	// do inherit them, and must not be restarted by an agent upgrade.
	NoHooksOrProbes bool
	// Version and AltVersion are the versions of this slot and the other one, as exposed to the container.
	Version    int64
	AltVersion int64
	// ForceRestartVersion is a version that is added to the container's environment to force a new instance. Otherwise an old
	// instance that has already handed over could be mistaken for the new one, and neither slot would serve.
	ForceRestartVersion int64
}
