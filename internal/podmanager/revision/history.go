package revision

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// History is the stored state of the revisions of a workload, or of a SidecarSet in one workload. Copies share its maps
// and slices, so only a clone may be modified.
type History struct {
	// Desired is the desired revision, and Since when it was declared or last retried.
	Desired Desired       `json:"desired,omitzero"`
	Since   pod.Timestamp `json:"since,omitzero"`
	// ReleasedAt is the first edit since the desired template was last good. Later edits are attempts to fix that release.
	ReleasedAt pod.Timestamp `json:"releasedAt,omitzero"`
	// ConfiguredAt is the last edit of more than an image or a Secret.
	ConfiguredAt pod.Timestamp `json:"configuredAt,omitzero"`
	// AwaitsHook is the last value of [Input.AwaitsHook].
	AwaitsHook bool `json:"awaitsHook,omitempty"`
	// Urgent means that the configuration of a SidecarSet waits for no release, because the good one has kept all pods down.
	Urgent bool `json:"urgent,omitempty"`
	// Withheld means that the desired revision has reached no pod, so that no volume shows its values.
	Withheld bool `json:"withheld,omitempty"`
	// Good ends with the last good revision. Earlier ones stay during its probation, and while a pod has their template.
	Good      []Revision `json:"good,omitempty"`
	Probation probation  `json:"probation,omitzero"`
	// Evidence is nil while there is nothing to judge.
	Evidence *evidence `json:"evidence,omitempty"`
	// Failure is set while the desired revision has failed, and Retries counts its automatic retries.
	Failure *Failure `json:"failure,omitempty"`
	Retries int      `json:"retries,omitempty"`

	// Tainted has the pods in which a failed revision could write to an emptyDir, with the time of that failure.
	Tainted map[types.UID]time.Time `json:"tainted,omitempty"`

	// OnTrial names the pods that are on trial, and Held those that must not go back.
	OnTrial []string `json:"onTrial,omitempty"`
	Held    []string `json:"held,omitempty"`
	// Outdated lists the CRI containers to replace at once, mostly because they did not start from their pod's revision.
	Outdated []string `json:"outdated,omitempty"`
	// Earlier lists the CRI containers that already ran other inputs when their template's revision became good. They are
	// not on trial, and get the good inputs with their next start.
	Earlier []string `json:"earlier,omitempty"`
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

// Revision is a good revision.
type Revision struct {
	// Template is the ID of the template, which the workload or SidecarSet stores.
	Template   string           `json:"template"`
	Containers map[string]Start `json:"containers,omitempty"`
	// Sets is nil in the revision of a SidecarSet, and until the pods of an earlier release have been ready.
	Sets *SidecarSets `json:"sidecarSets,omitempty"`
	// Adopted means that an earlier release of nodelet started it, and stored no values.
	Adopted bool `json:"adopted,omitempty"`
	// Mounted has later ConfigMap versions that its running containers have been shown and may have reloaded. Those
	// containers keep them during a release.
	Mounted pod.ConfigVersions `json:"mounted,omitempty"`
	// MigratedIn names the pods in which a later revision may have migrated data. HadSuccessor means that such a revision
	// has been available.
	MigratedIn   []string `json:"migratedIn,omitempty"`
	HadSuccessor bool     `json:"hadSuccessor,omitempty"`
}

// Start is what one container starts from.
type Start struct {
	pod.Inputs
	// Image is the name in the spec, and SpecHash the [pod.WholeContainerHash].
	Image    string `json:"image,omitempty"`
	SpecHash string `json:"specHash,omitempty"`
	// ConfigHash is the entry of [pod.SidecarRevision.ConfigHashes] for a sidecar that restarts on changes.
	ConfigHash string `json:"configHash,omitempty"`
	// Recovered means that the container has become available after an exit, in this revision or an earlier one.
	Recovered bool `json:"recovered,omitempty"`
}

// differs reports whether two starts of the same template are known to belong to different revisions.
func (s Start) differs(other Start) bool {
	return s.Differs(other.Inputs) || !pod.SameHash(s.ConfigHash, other.ConfigHash)
}

// withVersions returns the start from other versions of the ConfigMaps that it reads.
func (s Start) withVersions(versions pod.ConfigVersions) Start {
	read, other := s.ConfigMaps.ByName(), versions.ByName()
	for name, version := range read {
		read[name] = cmp.Or(other[name], version)
	}
	if next := pod.NewConfigVersions(read); next != s.ConfigMaps {
		s.ConfigMaps, s.ValuesHash = next, ""
	}
	return s
}

// probation is the time in which the last good revision can still fail.
type probation struct {
	// Since is when the last pod got the revision. It is zero after the probation.
	Since pod.Timestamp `json:"since,omitzero"`
	// Pods is the highest number of pods that have had the revision.
	Pods int `json:"pods,omitempty"`
}

// Failure is why pods do not get the desired revision.
type Failure struct {
	apps.RevisionFailure
	At pod.Timestamp `json:"at"`
	// Overdue means that the revision missed its deadline.
	Overdue bool `json:"overdue,omitempty"`
	// Late means that it had been good.
	Late bool `json:"late,omitempty"`
	// Waiting means that the revision is not at fault: a pod was down while it waited for something, such as an image.
	Waiting bool `json:"waiting,omitempty"`
	// ImageID is that of the container, if known.
	ImageID string `json:"imageID,omitempty"`
	// Set names the new SidecarSet of the container, if even a held pod goes without it.
	Set string `json:"sidecarSet,omitempty"`
	// Suspects has the versions of the neighbours that may be the real cause. An edit of one retries the revision.
	Suspects map[string]string `json:"suspects,omitempty"`
	// LogPath is the file from which the pod manager fills Log.
	LogPath string `json:"-"`
}

// LastGood returns the last good revision. Its template is empty if there is none.
func (h *History) LastGood() Revision {
	if len(h.Good) == 0 {
		return Revision{}
	}
	return h.Good[len(h.Good)-1]
}

// find returns the index of the newest good revision of a template, or -1.
func (h *History) find(template string) int {
	for i := range slices.Backward(h.Good) {
		if h.Good[i].Template == template {
			return i
		}
	}
	return -1
}

// IsGood reports whether a template belongs to a good revision.
func (h *History) IsGood(template string) bool { return h.find(template) >= 0 }

// InputsOf returns the good inputs of a template's container, if there are any.
func (h *History) InputsOf(template, container string) pod.Inputs {
	if i := h.find(template); i >= 0 {
		return h.Good[i].Containers[container].Inputs
	}
	return pod.Inputs{}
}

// Proves reports whether a pod runs a good revision, though not necessarily the last one.
func (h *History) Proves(p *Pod) bool {
	i := h.find(p.Template)
	return i >= 0 && h.Good[i].Sets.Covers(p.Sets) && !slices.ContainsFunc(p.Containers, func(c Container) bool {
		return c.differs(h.Good[i].Containers[c.Name]) && !slices.Contains(h.Earlier, c.ID)
	})
}

// runs reports whether a pod runs exactly this revision.
func (p *Pod) runs(r Revision) bool {
	return p.Template == r.Template && r.Sets.Covers(p.Sets) &&
		!slices.ContainsFunc(p.Containers, func(c Container) bool { return c.differs(r.Containers[c.Name]) })
}

// IsSettled reports whether all pods simply follow the manifests, so that none has pins.
func (h *History) IsSettled() bool {
	onlyDesired := len(h.Good) == 1 && h.Good[0].Template == h.Desired.Template
	return len(h.Good) == 0 || onlyDesired && h.Failure == nil && !h.AwaitsHook && len(h.OnTrial)+len(h.Outdated) == 0
}

// IsOnTrial reports whether the last call of [Judge] found a pod on trial.
func (h *History) IsOnTrial(podName string) bool { return slices.Contains(h.OnTrial, podName) }

// IsUnproven reports whether a pod is on trial, or part of a first install that has not been available.
func (h *History) IsUnproven(podName string) bool {
	return len(h.Good) == 0 || h.IsOnTrial(podName)
}

// HasWorked reports whether the desired template has been good, and has not crashed since during its probation.
func (h *History) HasWorked() bool {
	crashed := func(e exitCount) bool { return e.Count > 0 }
	hasCrashed := h.onProbation() && h.Evidence != nil && slices.ContainsFunc(slices.Collect(maps.Values(h.Evidence.Exits)), crashed)
	return h.IsGood(h.Desired.Template) && !hasCrashed
}

// CanFail reports whether the exits of a pod's containers count against a revision that has a predecessor.
func (h *History) CanFail(podName string) bool { return h.IsOnTrial(podName) || h.onProbation() }

// CanGoBack reports whether a pod has a previous revision that can read its data.
func (h *History) CanGoBack(podName string) bool {
	return h.CanFail(podName) && !slices.ContainsFunc(h.Good, func(r Revision) bool { return slices.Contains(r.MigratedIn, podName) })
}

// IsFailing reports whether the desired revision has failed in this boot, or is being retried without an edit.
func (h *History) IsFailing(now pod.Timestamp) bool {
	return h.Published() != nil && h.Failure.At.BootID == now.BootID || h.Retries > 0 && len(h.OnTrial) > 0
}

// releaseWindow is how far apart the files of one release may arrive.
const releaseWindow = 30 * time.Second

// ReleaseIncludes reports whether a change of something else came with the release of the desired template, or later.
func (h *History) ReleaseIncludes(change pod.Timestamp) bool {
	return !h.ReleasedAt.IsZero() && !change.IsZero() && !change.Before(h.ReleasedAt.Add(-releaseWindow))
}

// CameWith reports whether a change of something else came with the release of the desired template, or with an attempt to fix it.
func (h *History) CameWith(change pod.Timestamp) bool {
	return h.ReleaseIncludes(change) && change.Before(h.Since.Add(releaseWindow))
}

// FailedBefore reports whether a change of something else follows the failure of the desired revision, and is no part of
// its release.
func (h *History) FailedBefore(change pod.Timestamp) bool {
	return h.Failure != nil && h.Failure.At.Before(change) && h.Since.Add(releaseWindow).Before(change)
}

// IsEditedBy reports whether a desired revision replaces an earlier one.
func (h *History) IsEditedBy(desired Desired) bool {
	before, after := h.Desired.Values, desired.Values
	sameValues := before.ValuesHash == after.ValuesHash && pod.SameHash(before.SecretsHash, after.SecretsHash)
	return h.Desired.Template != "" && (h.Desired.Template != desired.Template || !sameValues)
}

// Declare returns the history with a desired revision. Any edit may be the fix, so it ends a failure.
func (h *History) Declare(desired Desired, now pod.Timestamp) History {
	out := h.clone()
	out.Desired = desired
	// Another application may share a ConfigMap, so only the keys that the revision reads count.
	before, after := h.Desired.Values, desired.Values
	if h.Desired.Template != "" && (before.ValuesHash != after.ValuesHash || h.Desired.Configuration != desired.Configuration) {
		out.ConfiguredAt, out.Urgent = now, false
	}
	if !h.IsEditedBy(desired) {
		return out
	}
	if i := h.find(h.Desired.Template); i >= 0 && h.Failure == nil && !h.Withheld && h.Since.Age(now) > releaseWindow {
		out.Good[i].Mounted = h.Desired.Values.ConfigMaps
	}
	if h.IsGood(h.Desired.Template) {
		out.ReleasedAt = now
	}
	out.Retries = 0
	out.beginTrial(now)
	return out
}

func (h *History) beginTrial(now pod.Timestamp) {
	h.Since = now
	h.Failure = nil
	h.Outdated = nil
	h.Evidence.reset()
}

// WithAlias returns the history in which a template is as good as a good one, from which it differs in nothing that
// restarts a container.
func (h *History) WithAlias(good, alias string) History {
	out := h.clone()
	original := h.Good[h.find(good)]
	out.Good[h.find(good)].Template = alias
	out.Good = slices.Insert(out.Good, 0, original) // pods still have it, but it is not the predecessor
	return out
}

// WithLog returns the history with the log of its failure.
func (h *History) WithLog(lines []string) History {
	out := h.clone()
	if out.Failure != nil {
		out.Failure.Log = lines
	}
	return out
}

// Inherit returns the first history of a SidecarSet in a workload, from its history in another one. ConfigMaps are not
// shared between namespaces.
func (h *History) Inherit(sameNamespace bool) History {
	var out History
	for _, good := range h.Good {
		containers := maps.Clone(good.Containers)
		for name, start := range containers {
			start.ConfigHash = ""
			if !sameNamespace {
				start.Inputs = pod.Inputs{ImageID: start.ImageID, ImageDigest: start.ImageDigest}
			}
			containers[name] = start
		}
		out.Good = append(out.Good, Revision{Template: good.Template, Containers: containers})
	}
	if sameNamespace || !h.IsGood(h.Desired.Template) {
		out.Failure = h.Failure
	}
	return out
}

// clone copies what [Judge] modifies in place.
func (h *History) clone() History {
	out := *h
	out.Good = slices.Clone(h.Good)
	out.Outdated = slices.Clone(h.Outdated)
	out.Tainted = maps.Clone(h.Tainted)
	out.Earlier = slices.Clone(h.Earlier)
	if h.Evidence != nil {
		out.Evidence = new(*h.Evidence)
		out.Evidence.Exits = maps.Clone(h.Evidence.Exits)
	}
	if h.Failure != nil {
		out.Failure = new(*h.Failure)
	}
	return out
}

// FromEarlierRelease returns the history of pods that have none. good lists the templates that have been available, oldest
// first; [Judge] takes their images and values from the running containers. failure may be nil.
func FromEarlierRelease(good []string, pods []Pod, failure *Failure) (h History) {
	var unknown []string // no record says how long these have run
	for _, p := range pods {
		if !slices.Contains(good, p.Template) && p.hasData() {
			unknown = append(unknown, p.name())
		}
	}
	for _, template := range good {
		if !h.IsGood(template) {
			h.Good = append(h.Good, Revision{Template: template, Adopted: true, MigratedIn: unknown})
			h.Failure = failure
		}
	}
	return h
}

// FromRunning returns a history whose good revision is the one that a pod runs.
func FromRunning(p Pod) History {
	var h History
	h.Good = []Revision{{Template: p.Template, Containers: h.withStartsOf(&p, nil), Adopted: true}}
	return h
}
