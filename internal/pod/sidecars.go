package pod

import corev1 "k8s.io/api/core/v1"

// Sidecars is what an instance was injected with, by the name of the SidecarSet. It is
// stored beside the pod, in one write with the effective pod that it leads to.
type Sidecars map[string]Injection

// Injection is what an instance has of one SidecarSet.
type Injection struct {
	// Base is the name of the revision that was injected: what cannot change while the
	// pod runs comes from it. Revision is the one that its containers are of now, since
	// Updated. The names of revisions may end with sums of the containers' configuration.
	Base     string    `json:"base"`
	Revision string    `json:"revision"`
	Updated  Timestamp `json:"updated"`
	// ReadySince is since when the pod has been ready with that revision, zero while it
	// is not.
	ReadySince Timestamp `json:"readySince,omitzero"`
	// ReadyRestarts is the pod's restart count at ReadySince. A quick restart may never show in the Ready condition.
	ReadyRestarts int32 `json:"readyRestarts,omitempty"`
	// Good is the last revision that the pod was ready with, and Refused one that was
	// taken back from it. Failed says that the newest one did not become ready in time.
	Good    string `json:"good,omitempty"`
	Refused string `json:"refused,omitempty"`
	Failed  bool   `json:"failed,omitempty"`
	// Cause is how the refused revision failed, if that is known.
	Cause string `json:"cause,omitempty"`
	// Live says that it was injected into a pod that ran already: init containers that
	// end are not part of it.
	Live bool `json:"live,omitempty"`
	// Hot are the slots of containers that are upgraded hot, by the name in the set.
	Hot map[string]Slots `json:"hot,omitempty"`
	// Made is what was made for its containers from the pod as it was then: that does not
	// follow the pod.
	Made map[string]Made `json:"made,omitempty"`
	// Retained holds the annotations of earlier revisions that patchPolicy Retain preserves.
	Retained map[string]string `json:"retained,omitempty"`
	// LastImages are the image IDs that containers had before the newest change.
	LastImages map[string]string `json:"lastImages,omitempty"`
	// ImmutableChanges are the fields of the newest revision that it cannot get while it runs; they
	// are those, or none again, since UnfitSince.
	ImmutableChanges []string  `json:"unfit,omitempty"`
	ImmutableSince   Timestamp `json:"unfitSince,omitzero"`
}

// Made is what a container of a SidecarSet got from the pod: its resources, nil when it has
// its own, and variables.
type Made struct {
	Resources *corev1.ResourceRequirements `json:"resources,omitempty"`
	Env       []corev1.EnvVar              `json:"env,omitempty"`
}

// SlotPhase is how far a hot upgrade is.
type SlotPhase string

// The phases. Of a stable container one slot serves and the other runs the empty image.
const (
	SlotStable    SlotPhase = ""
	SlotStarting  SlotPhase = "Starting"  // the working slot starts with the newer image, and the other one serves
	SlotReady     SlotPhase = "Ready"     // the working slot is ready
	SlotFailed    SlotPhase = "Failed"    // the working slot did not become ready in time
	SlotResetting SlotPhase = "Resetting" // the working slot serves, and the other one goes back to the empty image
	SlotReverting SlotPhase = "Reverting" // the slot that was to work goes back to the empty image
)

// Slots are the two containers of a hot upgrade.
type Slots struct {
	Phase SlotPhase `json:"phase,omitempty"`
	Since Timestamp `json:"since,omitzero"`
	// Working is the slot that the newest version went to, and Serving the one that must
	// not be stopped. They differ while that version is not known to work.
	Working int     `json:"working"`
	Serving int     `json:"serving"`
	Slot    [2]Slot `json:"slot"`
	// Restarts is how often the container of the working slot had been restarted when the
	// upgrade began, and Stood that of the serving slot, then or when the upgrade was
	// taken back.
	Restarts int32 `json:"restarts,omitempty"`
	Stood    int32 `json:"stood,omitempty"`
	// Taken is a version that may have taken over what the serving slot served: a program
	// that handed that over, or was started beside a newer one, does not take it back.
	Taken int64 `json:"taken,omitempty"`
	// Former is an earlier version whose container may run on in the working slot until the
	// image of the newest one is there. It may take over meanwhile.
	Former int64 `json:"former,omitempty"`
	// ReadyRestarts is the restart count of the working slot when SlotReady began.
	ReadyRestarts int32 `json:"readyRestarts,omitempty"`
	// Previous is the revision to restore if the serving slot fails during SlotResetting. Restoring means that it did.
	Previous  string `json:"previous,omitempty"`
	Restoring bool   `json:"restoring,omitempty"`
	// ProbeRound numbers the Handover probes. Alone means that the latest round began after the other slot was emptied.
	ProbeRound int32 `json:"probeRound,omitempty"`
	Alone      bool  `json:"alone,omitempty"`
}

// Slot is one of them.
type Slot struct {
	// Revision is what its container is of, with the empty image if Empty.
	Revision string `json:"revision"`
	Empty    bool   `json:"empty,omitempty"`
	// Bare means that an empty slot inherits no hooks or probes. Those of earlier releases do, and must not restart.
	Bare bool `json:"bare,omitempty"`
	// Version and Alt are what its program is told of itself and of the other slot.
	Version int64 `json:"version"`
	Alt     int64 `json:"alt"`
	// Again is a version that was begun while a container of an older one, which had
	// served, may still have been in the slot: were it taken for the new one, nobody
	// would serve.
	Again int64 `json:"again,omitempty"`
}

// ConditionSidecarSetUpgradable says whether all SidecarSets of a pod can bring it to
// their newest version.
const ConditionSidecarSetUpgradable corev1.PodConditionType = "SidecarSetUpgradable"

// ConditionSidecarSetOutdated is there while a SidecarSet cannot, and names the fields that
// forbid it.
const ConditionSidecarSetOutdated corev1.PodConditionType = "nodelet.dev/SidecarSetOutdated"
