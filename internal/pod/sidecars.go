package pod

import corev1 "k8s.io/api/core/v1"

// Sidecars holds the injections of a pod by SidecarSet name. It is stored atomically with the resulting effective pod.
type Sidecars map[string]Injection

// Injection is the state of one SidecarSet in one pod.
type Injection struct {
	// Base is the revision first injected, which supplies the immutable fields. Revision is the current one, applied at
	// Updated. Revision names may end in hashes of the containers' configuration.
	Base     string    `json:"base"`
	Revision string    `json:"revision"`
	Updated  Timestamp `json:"updated"`
	// ReadySince is when the pod became ready with Revision, or zero while it is not ready.
	ReadySince Timestamp `json:"readySince,omitzero"`
	// ReadyRestarts is the pod's restart count at ReadySince. A quick restart may never show in the Ready condition.
	ReadyRestarts int32 `json:"readyRestarts,omitempty"`
	// LastReadyRevision is the last revision with which the pod was ready, and RolledBackRevision a revision that was rolled back.
	// Failed means that the latest one did not become ready in time.
	LastReadyRevision  string `json:"good,omitempty"`
	RolledBackRevision string `json:"refused,omitempty"`
	Failed             bool   `json:"failed,omitempty"`
	// Cause is why RolledBackRevision failed, if that is known.
	Cause string `json:"cause,omitempty"`
	// IntoRunningPod means that the set was injected into a running pod, and so without its regular init containers.
	IntoRunningPod bool `json:"live,omitempty"`
	// HotUpgrades holds the container pair of each hot-upgrade sidecar, by its name in the SidecarSet.
	HotUpgrades map[string]Slots `json:"hot,omitempty"`
	// Derived holds the values that each container derived from the pod. Later changes to the pod do not update them.
	Derived map[string]DerivedValues `json:"made,omitempty"`
	// Retained holds the annotations of earlier revisions that patchPolicy Retain preserves.
	Retained map[string]string `json:"retained,omitempty"`
	// LastImages are the image IDs that containers had before the newest change.
	LastImages map[string]string `json:"lastImages,omitempty"`
	// ImmutableChanges lists the fields of the latest revision that cannot be applied to the running pod.
	// ImmutableSince is when the list last changed.
	ImmutableChanges []string  `json:"unfit,omitempty"`
	ImmutableSince   Timestamp `json:"unfitSince,omitzero"`
}

// DerivedValues holds the resources and environment variables that an injected container derived from its pod. Resources is nil
// if the container specifies its own.
type DerivedValues struct {
	Resources *corev1.ResourceRequirements `json:"resources,omitempty"`
	Env       []corev1.EnvVar              `json:"env,omitempty"`
}

// SlotPhase is the progress of a hot upgrade, which replaces a sidecar without downtime. The sidecar has two
// containers, called slots. One serves traffic while the other runs a placeholder, the empty image
// (hotUpgradeEmptyImage). An upgrade starts the new version in the idle slot, which becomes the working slot.
type SlotPhase string

// The phases of a hot upgrade. In SlotStable, one slot serves and the other runs the empty image.
const (
	SlotStable    SlotPhase = ""
	SlotStarting  SlotPhase = "Starting"  // the working slot starts with the newer image, and the other one serves
	SlotReady     SlotPhase = "Ready"     // the working slot is ready
	SlotFailed    SlotPhase = "Failed"    // the working slot did not become ready in time
	SlotResetting SlotPhase = "Resetting" // the working slot serves, and the other one goes back to the empty image
	SlotReverting SlotPhase = "Reverting" // the upgrade is rolled back, and its slot returns to the empty image
)

// Slots are the two containers of a hot upgrade.
type Slots struct {
	Phase SlotPhase `json:"phase,omitempty"`
	Since Timestamp `json:"since,omitzero"`
	// Working is the index of the slot with the latest version, and Serving that of the slot that must not be stopped.
	// They differ until the latest version is known to be healthy.
	Working int     `json:"working"`
	Serving int     `json:"serving"`
	Slot    [2]Slot `json:"slot"`
	// Restarts is the restart count of the working slot at the start of the upgrade. ServingRestarts is that of the serving slot
	// at the start of the upgrade or its rollback.
	Restarts        int32 `json:"restarts,omitempty"`
	ServingRestarts int32 `json:"stood,omitempty"`
	// TakeoverVersion is a version that may have taken over the traffic of the serving slot. A process that has handed over, or
	// that started next to a newer version, does not take the traffic back.
	TakeoverVersion int64 `json:"taken,omitempty"`
	// SupersededVersion is an earlier version that may keep running in the working slot, and may take over, until the latest image
	// is pulled.
	SupersededVersion int64 `json:"former,omitempty"`
	// ReadyRestarts is the restart count of the working slot when SlotReady began.
	ReadyRestarts int32 `json:"readyRestarts,omitempty"`
	// Previous is the revision to restore if the serving slot fails during SlotResetting. Restoring means that it did.
	Previous  string `json:"previous,omitempty"`
	Restoring bool   `json:"restoring,omitempty"`
	// ProbeRound is the sequence number of the probe that checks the traffic handover. ProbedAfterReset means that it
	// began after the other slot returned to the placeholder image.
	ProbeRound       int32 `json:"probeRound,omitempty"`
	ProbedAfterReset bool  `json:"alone,omitempty"`
}

// Slot is one of the two containers of a hot upgrade.
type Slot struct {
	// Revision is the SidecarSet revision of the container. Empty means that it runs the empty image.
	Revision string `json:"revision"`
	Empty    bool   `json:"empty,omitempty"`
	// NoHooksOrProbes means that the placeholder container inherits no hooks or probes. Placeholders created by earlier releases
	// do inherit them, and must not be restarted by an agent upgrade.
	NoHooksOrProbes bool `json:"bare,omitempty"`
	// Version and AltVersion are the versions of this slot and the other one, as exposed to the container.
	Version    int64 `json:"version"`
	AltVersion int64 `json:"alt"`
	// ForceRestartVersion is a version that is added to the container's environment to force a new instance. Otherwise an old
	// instance that has already handed over could be mistaken for the new one, and neither slot would serve.
	ForceRestartVersion int64 `json:"again,omitempty"`
}

// ConditionSidecarSetUpgradable reports whether all SidecarSets of a pod can update it in place.
const ConditionSidecarSetUpgradable corev1.PodConditionType = "SidecarSetUpgradable"

// ConditionSidecarSetOutdated is present while a SidecarSet cannot update the pod in place, and lists the changed
// immutable fields.
const ConditionSidecarSetOutdated corev1.PodConditionType = "nodelet.dev/SidecarSetOutdated"
