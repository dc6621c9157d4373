package revision

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// History is the stored state of the revisions of a workload, or of a SidecarSet in one workload. Copies share its maps
// and slices, so only a clone may be modified.
type History struct {
	State State `json:"state,omitempty"`
	// StateSince is when the state began. It is only shown to users, and is zero if an earlier nodelet version entered the state.
	StateSince time.Time `json:"stateSince,omitzero"`
	// Desired is the desired revision, and Since when its release began.
	Desired Desired       `json:"desired,omitzero"`
	Since   pod.Timestamp `json:"since,omitzero"`
	// ConfiguredAt is the last edit of more than an image or a Secret.
	ConfiguredAt pod.Timestamp `json:"configuredAt,omitzero"`
	// Urgent means that this edit of a SidecarSet followed the failure of its workload, and so waits for no release.
	Urgent bool `json:"urgent,omitempty"`
	// AwaitsHook is the last value of [Input.AwaitsHook].
	AwaitsHook bool `json:"awaitsHook,omitempty"`
	// ReachedNoPod means that the desired revision has reached no pod, so that no volume shows its values.
	ReachedNoPod bool `json:"withheld,omitempty"`

	// Good ends with the good revision. An earlier one stays while a pod has its template.
	Good []Revision `json:"good,omitempty"`
	// Candidate is the desired revision, once a pod has been available with it in this trial.
	Candidate *Revision `json:"candidate,omitempty"`
	// Failure lasts until a pod is available with the desired revision.
	Failure *Failure `json:"failure,omitempty"`
	// Hold is why the state is NoRollback.
	NoRollbackReason noRollbackReason `json:"hold,omitempty"`
	Release          release          `json:"release,omitzero"`
	Observed         observation      `json:"turn,omitzero"`

	// Unproven names the pods with whose revision no pod has been available, and Migrated those that must not go back.
	Unproven []string `json:"onTrial,omitempty"`
	Migrated []string `json:"held,omitempty"`
	// Outdated lists the CRI containers to replace at once, because they did not start from their pod's revision.
	Outdated []string `json:"outdated,omitempty"`
	// Earlier lists the CRI containers that already ran other inputs when a pod became available with their template. They
	// are not on trial, and get the new inputs with their next start.
	StartedEarlier []string `json:"earlier,omitempty"`
}

// release is what is known of the desired revision across its turns.
type release struct {
	// Retries counts the retries that it has used, and Waits how often it has been postponed.
	Retries int `json:"retries,omitempty"`
	Waits   int `json:"waits,omitempty"`
	// WasAvailable means that a pod has been available with it.
	WasAvailable bool `json:"wasAvailable,omitempty"`
	// LastTrialDuration is how long it was tried before it last failed.
	LastTrialDuration time.Duration `json:"lastTurn,omitempty"`
	// TrialIsCostly means that it gets another turn only after the good revision has been down for a whole trialPeriod, because a
	// turn may take a whole deadline or end in a hold.
	TrialIsCostly bool `json:"lastResort,omitempty"`
	// GoodHasServed means that the good revision has since served for a trialPeriod, so that the turns get no longer.
	GoodHasServed bool `json:"goodHasServed,omitempty"`
	// Restored names the containers that have failed with another build or other values of the good template. No rollout
	// restarts them for a retry.
	RestoredContainers []string `json:"restored,omitempty"`
}

// turn is what has been observed since the state was entered.
type observation struct {
	Since pod.Timestamp `json:"since,omitzero"`
	// MinDuration is how long the revision cannot fail, from TriedSince.
	MinDuration time.Duration `json:"minLength,omitempty"`
	// Each timer is zero while it is stopped.
	TriedSince     pod.Timestamp `json:"triedSince,omitzero"`
	StartingSince  pod.Timestamp `json:"startingSince,omitzero"`
	BlockedSince   pod.Timestamp `json:"blockedSince,omitzero"`
	AvailableSince pod.Timestamp `json:"availableSince,omitzero"`
	// Pods is the highest number of pods that have had the revision.
	Pods int `json:"pods,omitempty"`
	// Crashes has an entry for each container that has crashed, by pod UID and name.
	Crashes map[string]crashCount `json:"crashes,omitempty"`
	// StartingDependency names what was starting at the last crash, if that did not count.
	StartingDependency string `json:"excuse,omitempty"`
}

// Desired identifies the desired revision. Its image IDs are known only when a pod starts.
type Desired struct {
	Template string     `json:"template"`
	Values   pod.Inputs `json:"values,omitzero"`
	// Configuration identifies the template of a SidecarSet apart from its images.
	Configuration string `json:"configuration,omitempty"`
}

// ID changes with every edit of the revision.
func (d Desired) ID() string {
	return d.Template + " " + d.Values.ValuesHash + " " + d.Values.SecretsHash
}

// Failure is why the desired revision has failed.
type Failure struct {
	apps.RevisionFailure
	// At is when it first failed.
	At pod.Timestamp `json:"at"`
	// Overdue means that the revision missed its deadline.
	Overdue bool `json:"overdue,omitempty"`
	// Waiting means that the revision is not at fault: a pod was down while it waited for something, such as an image.
	Waiting bool `json:"waiting,omitempty"`
	// ImageID is that of the container, if known, and Set names its new SidecarSet, if even a held pod can go without that.
	ImageID string `json:"imageID,omitempty"`
	Set     string `json:"sidecarSet,omitempty"`
	// SetVersions has the versions of the SidecarSets that the pod had gained or lost. An edit of one is a new release.
	SetVersions map[string]string `json:"setVersions,omitempty"`
	// LogPath is the file from which the pod manager fills Log.
	LogPath string `json:"-"`
}

// NewFailure returns the failure of a container, or of the whole pod if c is zero.
func NewFailure(podName string, c Container, cause string) *Failure {
	return &Failure{
		RevisionFailure: apps.RevisionFailure{Pod: podName, Container: c.NameInPod, Cause: cause},
		ImageID:         c.ImageID, Set: c.Set, LogPath: c.LogPath,
	}
}

// IsEditedBy reports whether a desired revision replaces an earlier one. Another application may share a ConfigMap, so only
// the keys that the revision reads count.
func (h *History) IsEditedBy(desired Desired) bool {
	before, after := h.Desired.Values, desired.Values
	sameValues := before.ValuesHash == after.ValuesHash && pod.SameHash(before.SecretsHash, after.SecretsHash)
	return h.Desired.Template != "" && (h.Desired.Template != desired.Template || !sameValues)
}

// Declare returns the history with a desired revision.
func (h *History) Declare(desired Desired, now pod.Timestamp) History {
	j := judge{History: h.clone(), in: Input{Now: now}}
	j.Desired = desired
	reconfigured := h.Desired.Values.ValuesHash != desired.Values.ValuesHash || h.Desired.Configuration != desired.Configuration
	if h.Desired.Template != "" && reconfigured {
		j.ConfiguredAt, j.Urgent = now, false
	}
	if !h.IsEditedBy(desired) {
		return j.History
	}
	j.apply(newRelease)
	if i := j.find(h.Desired.Template); i >= 0 && h.Failure == nil && !h.ReachedNoPod && h.Since.Age(now) > reloadTime {
		j.Good[i].Mounted = h.Desired.Values.ConfigMaps
	}
	return j.History
}

// WithLog returns the history with the log of its failure.
func (h *History) WithLog(lines []string) History {
	out := h.clone()
	if out.Failure != nil {
		out.Failure.Log = lines
	}
	return out
}

// clone copies what [Judge] modifies in place.
func (h *History) clone() History {
	out := *h
	out.Good, out.StartedEarlier = slices.Clone(h.Good), slices.Clone(h.StartedEarlier)
	out.Observed.Crashes = maps.Clone(h.Observed.Crashes)
	if h.Candidate != nil {
		out.Candidate = new(*h.Candidate)
	}
	if h.Failure != nil {
		out.Failure = new(*h.Failure)
	}
	return out
}
