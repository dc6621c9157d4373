package revision

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/repair"
	"nodelet.dev/nodelet/internal/pod"
)

// ReleaseState is the live state of the current release of a workload, or of a SidecarSet in one workload, with the revisions that it
// can return to. A copy shares its maps and slices with the original, so only a clone may be modified. Each field keeps the JSON name
// under which nodelet first stored it.
type ReleaseState struct {
	State State `json:"state,omitempty"`
	// StateSince is when the state began. It is only shown to users, and is zero if an earlier nodelet version entered the state.
	StateSince time.Time `json:"stateSince,omitzero"`
	// Desired is the revision that the manifests declare.
	Desired Desired `json:"desired,omitzero"`
	// Since is when the release of the desired revision began.
	Since pod.Timestamp `json:"since,omitzero"`
	// ConfiguredAt is when the ConfigMap values were last edited, or a SidecarSet's template apart from its images. A SidecarSet
	// uses it to decide whether its new configuration belongs to a release of the workload.
	ConfiguredAt pod.Timestamp `json:"configuredAt,omitzero"`
	// Urgent means that a SidecarSet was edited after the release of its workload had failed. The edit may be the correction, so it
	// does not wait for that release.
	Urgent bool `json:"urgent,omitempty"`
	// AwaitsHook means that no pod may get the desired revision yet, because a Helm hook has not succeeded.
	AwaitsHook bool `json:"awaitsHook,omitempty"`
	// ReachedNoPod means that no pod has the desired template, so that no mounted volume shows the desired ConfigMap values.
	ReachedNoPod bool `json:"withheld,omitempty"`

	// Good lists the revisions that have worked. The last entry is the good revision. An earlier entry stays while a pod still has
	// its template.
	Good []Revision `json:"good,omitempty"`
	// Candidate is the desired revision as the first available pod of this trial runs it. It is nil until a pod is available.
	Candidate *Revision `json:"candidate,omitempty"`
	// Failure is why the release has failed or has been postponed. It stays set during a retry, until a pod is available with the
	// desired revision or a new release begins.
	Failure *Failure `json:"failure,omitempty"`
	// SinceFailure is observed again in each call of Judge.
	SinceFailure sinceFailure `json:"-"`
	// Repair is the repair that the release begins or ends. It only serves messages, and each call of Judge finds it again.
	Repair repair.Repair `json:"-"`
	// CrashedLate has the revisions that have failed by crashing after a pod had been available with them. Such a pod may be
	// available again just when its correction arrives, which must not make the revision good. The list has at most one revision for
	// each template that is desired or that a pod has, and is cleared when a release settles.
	CrashedLate []Revision `json:"crashedLate,omitempty"`
	// CrashedAfterServing means that the release has crashed since a pod was first available with it; see steadiness.go.
	CrashedAfterServing bool `json:"crashedAfterServing,omitempty"`
	// NoRollbackReason is why the state is NoRollback.
	NoRollbackReason noRollbackReason `json:"hold,omitempty"`
	Release          release          `json:"release,omitzero"`
	Observed         observation      `json:"turn,omitzero"`

	// Copy is the latest copy of the workload's claim; see claim_copy.go. KeptCopies has the copies that are removed later; see
	// kept_copies.go.
	Copy       ClaimCopy  `json:"claimCopy,omitzero"`
	KeptCopies []keptCopy `json:"keptCopies,omitempty"`
	// CopiedFor has the images that may start on the claim without a further copy: the claim was copied for them, could not be copied,
	// or was empty. It is zero after a restore, and for a copy that nodelet 0.4.0 has made.
	CopiedFor ClaimWriters `json:"copiedFor,omitzero"`

	// Unproven names the pods that run a revision with which no pod has been available.
	Unproven []string `json:"onTrial,omitempty"`
	// Migrated names the pods that must not go back without a check, because they may have migrated their data.
	Migrated []string `json:"held,omitempty"`
	// Checking has the names of the containers that workers are asked to check, by pod name.
	Checking map[string][]string `json:"halted,omitempty"`
	// Outdated lists the IDs of the containers that must restart at once, because they did not start from the revision that their
	// pod should run, or because their back-off stems from an earlier release.
	Outdated []string `json:"outdated,omitempty"`
	// StartedEarlier lists the IDs of the containers that predate a revision with which another pod has been available, and so have
	// another build or other values. They begin no release, and get the new build and values at their next start.
	StartedEarlier []string `json:"earlier,omitempty"`
}

// release is what is known about the release of the desired revision. It outlasts changes of the state, and is reset when the
// release settles or a new release begins.
type release struct {
	// Retries is how many of the maxRetries retries are gone. planRetries also raises it to take away retries that the release must
	// not get.
	Retries int `json:"retries,omitempty"`
	// Waits counts the postponements of the release that have ended.
	Waits int `json:"waits,omitempty"`
	// WasAvailable means that a pod has been available with the release.
	WasAvailable bool `json:"wasAvailable,omitempty"`
	// EarlierFailure is the failure that ended when a pod became available with the release; see recovery.go.
	EarlierFailure *Failure `json:"earlierFailure,omitempty"`
	// KeptAfterFailure means that regular pods had to keep the release after it had failed. It is cleared when the release is tried
	// again after a rollback.
	KeptAfterFailure bool `json:"keptAfterFailure,omitempty"`
	// GoodIsUnstable means that the good revision has failed too, and was available between its crashes. The program may crash
	// regularly in both revisions, so the next trial does not ask the release to run without a crash.
	GoodIsUnstable bool `json:"goodIsUnstable,omitempty"`
	// GoodIsWithdrawn means that the user has stopped all pods during a trial; see withdrawal.go.
	GoodIsWithdrawn bool `json:"goodIsWithdrawn,omitempty"`
	// LastTrialDuration is how long the pods had run the release when it last failed.
	LastTrialDuration time.Duration `json:"lastTurn,omitempty"`
	// TrialIsCostly means that the release has missed its deadline, or has a changed image that could migrate data. Another trial may
	// then keep the pods down for a whole deadline, or end in NoRollback. If the good revision fails too, the release therefore runs
	// again only when the good revision has been down for a whole trialPeriod. The ordinary retries are not affected.
	TrialIsCostly bool `json:"lastResort,omitempty"`
	// GoodHasServed means that the good revision has served for a whole trialPeriod since the release failed, so that the release is
	// probably at fault. If the good revision fails later, the release runs again only when the good revision has been down for a
	// whole trialPeriod, and that trial is not extended.
	GoodHasServed bool `json:"goodHasServed,omitempty"`
	// RestoredContainers names the containers that have failed with their good spec, but with another build or other values. That
	// spec does not change in a retry, so no rollout restarts these containers; findOutdated does.
	RestoredContainers []string `json:"restored,omitempty"`
	// HadCopy means that the claim was copied for the release, or could not be copied, and has not been restored since. HadRestore
	// means that it has been restored.
	HadCopy    bool `json:"hadCopy,omitempty"`
	HadRestore bool `json:"hadRestore,omitempty"`
	// WasRefused means that the release has failed without starting, because its copy had no room.
	WasRefused bool `json:"wasRefused,omitempty"`
	// MissedRestore means that a rollback was decided because the copy was restorable, and that it is not restored after all. The next
	// call of Judge decides again.
	MissedRestore bool `json:"missedRestore,omitempty"`
}

// observation is what has been observed since the state began. It concerns the good revision in the state Restored, and the release
// in Trial and Retry. In the other states, only Since is used.
type observation struct {
	// Since is when the state began or the machine booted, whichever is later.
	Since pod.Timestamp `json:"since,omitzero"`
	// MinDuration is how long after TriedSince the release cannot fail. It is zero except after the good revision has failed too.
	MinDuration time.Duration `json:"minLength,omitempty"`
	// TriedSince is when a pod first ran the revision. This timer and the next three are zero while they are not running.
	TriedSince pod.Timestamp `json:"triedSince,omitzero"`
	// StartingSince is since when some pod has run the revision while no pod has been available. The deadline counts from here.
	StartingSince pod.Timestamp `json:"startingSince,omitzero"`
	// BlockedSince is since when some pod has been blocked while no pod has been available.
	BlockedSince pod.Timestamp `json:"blockedSince,omitzero"`
	// AvailableSince is when a pod was first available after the latest pod had got the revision. A later crash stops this timer
	// only if the release has failed before. The trial period and the delay of a retry count from here.
	AvailableSince pod.Timestamp `json:"availableSince,omitzero"`
	// Unreported is the failure of a release that is waiting for the check that decides about its rollback, and FailedSince is when
	// that wait began. The state is still Trial or Retry.
	Unreported  *Failure      `json:"unreported,omitempty"`
	FailedSince pod.Timestamp `json:"failedSince,omitzero"`
	// Pods is the highest number of pods that have had the revision.
	Pods int `json:"pods,omitempty"`
	// Crashes has an entry for each container that has crashed, by pod UID and container name.
	Crashes map[string]crashCount `json:"crashes,omitempty"`
	// StartingDependency names the pod or container that was still starting at the last crash, if the crash did not count for that
	// reason. The status shows it.
	StartingDependency string `json:"excuse,omitempty"`
}

// Desired identifies the desired revision. It has no image IDs, because those are known only when a pod starts.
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

// Failure is why the release has failed. The same record describes a postponed release, which has not failed; Waiting is then set.
type Failure struct {
	apps.RevisionFailure
	// At is when the release first failed. A failed retry does not change it.
	At pod.Timestamp `json:"at"`
	// Overdue means that the revision missed its deadline without crashing.
	Overdue bool `json:"overdue,omitempty"`
	// IsRepair means that the release begins or ends a repair. Nodelet 0.4.0 also set it for commands that are not idle. Such a
	// release stays too, so that neither an upgrade nor a downgrade starts the good revision on half-repaired data.
	IsRepair bool `json:"mayBeRepair,omitempty"`
	// DidNotListen means that the pod of an Overdue revision was ready, but did not listen on a target port of its Service.
	// ListenedElsewhere lists the addresses on which it did listen.
	DidNotListen      bool   `json:"didNotListen,omitempty"`
	ListenedElsewhere string `json:"listenedElsewhere,omitempty"`
	// LacksRoom means that the revision has not started, because the disk had no room for the copy of its claim.
	LacksRoom bool `json:"lacksRoom,omitempty"`
	// StoppedByProbe means that a liveness or startup probe has caused the container's last crash.
	StoppedByProbe bool `json:"stoppedByProbe,omitempty"`
	// SecretsHashes identifies the Secret values from which the failed containers have started, by their names in the template.
	SecretsHashes map[string]string `json:"secretsHashes,omitempty"`
	// Waiting means that the release has not failed, but is postponed: a pod was down while it waited for something, such as an
	// image.
	Waiting bool `json:"waiting,omitempty"`
	// Awaited is the image or the object that a Waiting revision lacks, if any.
	Awaited pod.Awaited `json:"awaited,omitzero"`
	// ImageID is the ID of the failed container's image, if it is known.
	ImageID string `json:"imageID,omitempty"`
	// Set names the SidecarSet of the failed container, if the release has added that set. The pod can drop that set even if the
	// pod must keep the new template because of its data.
	Set string `json:"sidecarSet,omitempty"`
	// SetVersions has the version of each SidecarSet that the pod had gained or lost when it failed. An edit of one of these sets
	// may be the correction, and so begins a new release.
	SetVersions map[string]string `json:"setVersions,omitempty"`
	// ShortCause is Cause in fewer words, or "".
	ShortCause string `json:"shortCause,omitempty"`
	// Evidence says where the agent finds Log and ProbeAnswer.
	Evidence Evidence `json:"-"`
}

// Evidence locates what a failed container has reported. It must be read before a rollback removes the container.
type Evidence struct {
	LogPath string
	// ProbedPod is the UID of the pod if a probe of Container is the cause of the failure, and otherwise "".
	ProbedPod types.UID
	Container string
}

// Exists reports whether there is anything to read.
func (e Evidence) Exists() bool { return e.LogPath != "" || e.ProbedPod != "" }

// NewFailure returns the failure of a container, or of the whole pod if c is zero. cause must quote nothing.
func NewFailure(podName string, c Container, cause string) *Failure {
	f := &Failure{
		Pod: podName, Container: c.NameInPod, Cause: cause, Brief: cause,
		ImageID: c.ImageID, Set: c.Set, Evidence: Evidence{LogPath: c.LogPath, Container: c.NameInPod},
		StoppedByProbe: len(c.Crashes) > 0 && c.Crashes[len(c.Crashes)-1].ByProbe,
	}
	if f.StoppedByProbe {
		f.Evidence.ProbedPod = c.PodUID
	}
	return f
}

// ending completes the cause with text that may quote the runtime. Notifications get brief instead.
func (f *Failure) ending(text, brief string) *Failure {
	f.Cause, f.Brief = f.Cause+text, f.Brief+brief
	return f
}

// IsEditedBy reports whether a desired revision is a new release. That is the case if the template differs, or a ConfigMap or
// Secret value that the revision reads. Other keys do not count, because another application may share the ConfigMap. The first
// revision of a release state is not an edit.
func (rs *ReleaseState) IsEditedBy(desired Desired) bool {
	before, after := rs.Desired.Values, desired.Values
	sameValues := before.ValuesHash == after.ValuesHash && pod.SameHash(before.SecretsHash, after.SecretsHash)
	return rs.Desired.Template != "" && (rs.Desired.Template != desired.Template || !sameValues)
}

// Declare returns the release state with another desired revision. If that is an edit, a new release begins, whatever the state is.
func (rs *ReleaseState) Declare(desired Desired, now pod.Timestamp) ReleaseState {
	j := judge{ReleaseState: rs.clone(), in: Input{Now: now}}
	j.Desired = desired
	reconfigured := rs.Desired.Values.ValuesHash != desired.Values.ValuesHash || rs.Desired.Configuration != desired.Configuration
	if rs.Desired.Template != "" && reconfigured {
		j.ConfiguredAt, j.Urgent = now, false
	}
	if !rs.IsEditedBy(desired) {
		return j.ReleaseState
	}
	j.apply(newRelease)
	// The containers of the replaced revision may have reloaded its mounted files. Record which files those were.
	if i := j.find(rs.Desired.Template); i >= 0 && rs.Failure == nil && !rs.ReachedNoPod && rs.Since.Age(now) > reloadTime {
		j.Good[i].Mounted = rs.Desired.Values.ConfigMaps
	}
	return j.ReleaseState
}

// WithLog returns the release state with the last log lines of the failed container, and the last answer of its probe.
func (rs *ReleaseState) WithLog(lines []string, probeAnswer string) ReleaseState {
	out := rs.clone()
	if failure := cmp.Or(out.Observed.Unreported, out.Failure); failure != nil {
		failure.Log, failure.ProbeAnswer = lines, probeAnswer
	}
	return out
}

// clone copies what [Judge] modifies in place.
func (rs *ReleaseState) clone() ReleaseState {
	out := *rs
	out.Good, out.StartedEarlier = slices.Clone(rs.Good), slices.Clone(rs.StartedEarlier)
	out.CrashedLate, out.KeptCopies = slices.Clone(rs.CrashedLate), slices.Clone(rs.KeptCopies)
	out.Observed.Crashes = maps.Clone(rs.Observed.Crashes)
	if rs.Candidate != nil {
		out.Candidate = new(*rs.Candidate)
	}
	if rs.Failure != nil {
		out.Failure = new(*rs.Failure)
	}
	if rs.Observed.Unreported != nil {
		out.Observed.Unreported = new(*rs.Observed.Unreported)
	}
	return out
}
