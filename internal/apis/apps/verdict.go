package apps

import (
	"cmp"
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/host/printable"
)

// Verdict describes a failed release in parts, so that a client can lay them out. [Verdict.Line] joins them for the status message.
// Its texts may quote the runtime, a probe or a manifest.
type Verdict struct {
	Serving Serving `json:"serving,omitzero"`
	// Release is the number of the release, or 0 if the history of releases no longer has the release.
	Release int `json:"release,omitempty"`
	// Provenance is that of the release, or of a later edit among its Changes that another file has brought.
	Provenance Provenance `json:"provenance,omitzero"`
	// Changes lists how the release differs from the last good revision.
	Changes []Change `json:"changes,omitempty"`
	// Cause is a sentence that says where and how the release has failed. ShortCause leaves out the name of the pod, and the name of a
	// pod's only container.
	Cause      string `json:"cause"`
	ShortCause string `json:"shortCause"`
	// Hook is the Job whose failure has failed the release, if any. HookPod and HookContainer have its log, unless that pod is gone.
	Hook          Key    `json:"hook,omitzero"`
	HookPod       string `json:"hookPod,omitempty"`
	HookContainer string `json:"hookContainer,omitempty"`
	// Advice has the steps that help if the program is correct after all.
	Advice string `json:"advice,omitempty"`
	// Warnings say why the previous version may not serve either.
	Warnings []string `json:"warnings,omitempty"`
	Outlook  Outlook  `json:"outlook"`
	// Remedies has all steps for the user, including Advice, in the order in which to try them.
	Remedies []string `json:"remedies,omitempty"`
}

// Serving says what the customers of an application notice. It is zero if no pod is desired.
type Serving struct {
	// Effect is a sentence such as "the application is down (0 of 1 pods are ready)". Down means that the effect is an outage.
	Effect string `json:"effect,omitempty"`
	Down   bool   `json:"down,omitempty"`
	// Previous means that the previous version serves. Images has those of its images that the release changes.
	Previous bool     `json:"previous,omitempty"`
	Images   []string `json:"images,omitempty"`
	// Ready and Desired count the pods.
	Ready   int `json:"ready"`
	Desired int `json:"desired"`
}

// Outlook says what happens to the pods after a failure.
type Outlook struct {
	// SurgePod names the surge pod, which keeps trying, if no other pod has had the release and the previous version never stopped.
	SurgePod string `json:"surgePod,omitempty"`
	// RolledBack means that pods start from the last good revision. GoingBack means that this revision has neither served nor failed
	// since the rollback began.
	RolledBack bool `json:"rolledBack,omitempty"`
	GoingBack  bool `json:"goingBack,omitempty"`
	// Notes has the other facts as clauses. The first clause says what the pods do next, unless SurgePod is set.
	Notes []string `json:"notes,omitempty"`
}

// String returns the outlook as one sentence.
func (o Outlook) String() string {
	lead := ""
	switch {
	case o.SurgePod != "":
		lead = "the release failed in its surge pod, and the previous version never stopped for it; the surge pod keeps trying"
	case o.RolledBack:
		lead = "pods start from the last good revision instead of the manifests"
	}
	return printable.Sentence(lead, printable.Sentence(o.Notes...))
}

// Line returns the verdict as one sentence, or "" for nil. The advice comes before the outlook, which may offer a riskier step.
func (v *Verdict) Line() string {
	if v == nil {
		return ""
	}
	failure := v.DescribeFailure(v.Cause, len(v.Changes))
	return printable.Sentence(v.Serving.Effect, failure, v.Advice, printable.Sentence(v.Warnings...), v.Outlook.String())
}

// DescribeFailure returns a sentence such as "release 3 (image notes:3) has failed: CAUSE", with at most changesLimit changes.
func (v *Verdict) DescribeFailure(cause string, changesLimit int) string {
	release := cmp.Or(v.ReleaseName(), "its release")
	if names := v.ChangeNames(ChangedImage + " "); len(names) > 0 {
		release += " (" + printable.List(names, ", ", changesLimit) + ")"
	}
	return release + " has failed: " + cause
}

// ReleaseName returns a text such as "release 3 from commit 4f2a9c1d07be", or "" if the release is unknown.
func (v *Verdict) ReleaseName() string {
	if v.Release == 0 {
		return ""
	}
	name := fmt.Sprintf("release %d", v.Release)
	if from := v.Provenance.Label(); from != "" {
		name += " from " + from
	}
	return name
}

// ChangeNames names the changes. A new image gets imagePrefix, and no note: the history of releases has the previous image.
func (v *Verdict) ChangeNames(imagePrefix string) (names []string) {
	for _, c := range v.Changes {
		c.Name = printable.Image(c.Name)
		if c.What == ChangedImage {
			names = append(names, imagePrefix+c.Name)
		} else {
			names = append(names, c.String())
		}
	}
	return slices.Compact(names)
}
