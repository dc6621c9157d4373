package revision

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	withdrawnText = "the pods were stopped, and their data may have been changed by hand"
	migratedText  = "it may have migrated data"
	checkingText  = "nodelet is checking whether it has changed data"
	orSetRollback = ", or set " + pod.OnFailureAnnotation + ": Rollback"
)

// These values of [apps.Change.What] are stored, and read again to derive advice.
const (
	changedBuild = "the build of image"
	changedSpec  = "the spec of container"
)

// recordChanges stores in the failure how the desired revision, as the failed pod ran it, differs from the good revision.
func (j *judge) recordChanges(failure *Failure) {
	out := slices.Clone(failure.Changed)
	good := j.LastGood()
	for _, p := range j.pods(func(p *Pod) bool { return p.name() == failure.Pod }) {
		gained, lost := good.Sets.Changes(p.Sets)
		for _, name := range gained {
			out = append(out, apps.Change{What: "SidecarSet", Name: name, Note: "added"})
		}
		for _, name := range lost {
			out = append(out, apps.Change{What: "SidecarSet", Name: name, Note: "removed"})
		}
		for _, c := range p.Containers {
			before := good.Containers[c.Name]
			switch {
			case before.Image != "" && c.Image != before.Image:
				out = append(out, ImageChange(before.Image, c.Image))
			case c.TagLost:
				out = append(out, apps.Change{What: "the tag of image", Name: c.Image})
			case c.ImageDiffers(before.Inputs):
				out = append(out, apps.Change{What: changedBuild, Name: c.Image})
			}
			if p.Template != good.Template && c.Name == c.NameInPod && c.hashWithImage(before.Image) != before.SpecHash {
				out = append(out, SpecChange(c.Name))
			}
			tried := c.Inputs
			if !p.Reached { // a hot upgrade has gone back already
				tried = j.Desired.Values
			}
			for _, name := range tried.ChangedConfigMaps(before.Inputs) {
				out = append(out, apps.Change{What: "ConfigMap", Name: name})
			}
		}
	}
	if len(out) == 0 {
		out = []apps.Change{{What: apps.UnknownChange}}
	}
	slices.SortFunc(out, func(a, b apps.Change) int { return strings.Compare(a.String(), b.String()) })
	failure.Changed = slices.Compact(out)
	failure.Changes = printable.Strings(failure.Changed)
}

// hashWithImage returns the SpecHash that a container would have with another image.
func (c Container) hashWithImage(image string) string {
	if c.Spec == nil {
		return c.SpecHash
	}
	spec := *c.Spec
	spec.Image = cmp.Or(image, spec.Image)
	return pod.WholeContainerHash(&spec)
}

// describeProbes returns a suffix that names the probes which an unready container has to pass, or "".
func (c Container) describeProbes() string {
	var text strings.Builder
	for _, kind := range []pod.ProbeKind{pod.Startup, pod.Readiness} {
		if c.Spec != nil && !c.Ready && pod.ProbeOf(c.Spec, kind) != nil {
			fmt.Fprintf(&text, " (%s probe: %s)", strings.ToLower(kind.String()), pod.DescribeProbe(pod.ProbeOf(c.Spec, kind)))
		}
	}
	return text.String()
}

// ImageChange describes a change of an image's name.
func ImageChange(before, after string) apps.Change {
	return apps.Change{What: apps.ChangedImage, Name: after, Note: "was " + before}
}

// SpecChange describes a change of a container's spec, apart from its image.
func SpecChange(container string) apps.Change {
	return apps.Change{What: changedSpec, Name: container}
}

// KnownChanges returns the changes of a failure that the user has made, or that a registry has made. It omits [apps.UnknownChange],
// whose text would blame a Secret, and the change of a sidecar's spec that is only the token of a restart.
func (m Manifest) KnownChanges(f *apps.RevisionFailure) []apps.Change {
	return slices.DeleteFunc(slices.Clone(f.Changed), func(c apps.Change) bool {
		return c.What == apps.UnknownChange || c.What == changedSpec && m.IsPlainRestart
	})
}

// Published returns the failure that the status shows, or nil. A postponed release has not failed, and so has no such failure.
func (rs *ReleaseState) Published() *apps.RevisionFailure {
	if rs.Failure == nil || rs.Failure.Waiting {
		return nil
	}
	return &rs.Failure.RevisionFailure
}

// Report describes a failed or postponed release to users. It is zero otherwise.
type Report struct {
	// Reason is the status word of the workload, such as RolledBack.
	Reason string
	// EventReason is the reason of the event that reports the failure.
	EventReason string
	// Message is the text of that event, and the status of a postponed release. It does not claim that the pods are serving.
	Message string
	// Pod is the pod in which the release has failed.
	Pod string
	// Failure has the details for the status. It is nil for a release that is only postponed.
	Failure *apps.RevisionFailure
}

// Report describes the failure.
func (rs *ReleaseState) Report(m Manifest) Report {
	f := rs.Failure
	if f == nil {
		return Report{}
	}
	r := Report{Reason: apps.ReasonRolledBack, EventReason: apps.ReasonRolledBack, Message: f.Summary(), Pod: f.Pod, Failure: rs.Published()}
	if f.Waiting {
		r.Reason, r.EventReason = apps.ReasonUpdating, "RolloutPostponed"
	} else if rs.KeepsFailedPods() {
		// This is the only reason by which kubectl recognizes a failure.
		r.Reason, r.EventReason = apps.ReasonProgressDeadlineExceeded, "RolloutFailed"
	}
	if len(f.Changes) > 0 {
		r.Message += "; changed: " + strings.Join(f.Changes, ", ")
	}
	r.Message += "; " + rs.Outlook(m).String()
	return r
}

// Outlook says, after a failure, which revision the pods start from, and when the failed revision is retried or why nodelet does not
// go back.
func (rs *ReleaseState) Outlook(m Manifest) apps.Outlook {
	outlook := rs.whatPodsDoNext(m)
	outlook.GoingBack = rs.State == Restored && !rs.SinceFailure.GoodIsAvailable && !rs.goodIsDown()
	outlook.Notes = append(outlook.Notes, rs.notesOnClaim(m)...)
	return outlook
}

func (rs *ReleaseState) whatPodsDoNext(m Manifest) apps.Outlook {
	switch {
	case rs.State == Postponed:
		return notes("pods start from the last good revision, and the update is retried automatically")
	case rs.State == Restored && rs.lacksValues():
		return notes("pods start from the previous template, but its ConfigMap values predate nodelet's upgrade and are lost", rs.nextTry(m))
	case rs.State == Restored:
		return apps.Outlook{RolledBack: true, Notes: []string{rs.nextTry(m)}}
	case rs.State == Retry:
		return notes(fmt.Sprintf("retry %d of %d is running", rs.Release.Retries, maxRetries))
	case rs.State == Trial && rs.Observed.MinDuration < time.Second:
		return notes("the last good revision has failed too, so pods start from the manifests again")
	case rs.State == Trial:
		return notes(fmt.Sprintf("the last good revision has failed too, so pods start from the manifests again, for at least %s",
			rs.Observed.MinDuration.Round(time.Second)))
	}
	return rs.whyNoRollback(m)
}

// whyNoRollback is the outlook in the state NoRollback. The switch has no default, so that the linter requires a case for each reason.
func (rs *ReleaseState) whyNoRollback(m Manifest) apps.Outlook {
	if rs.dropsNewSet() {
		return notes("pods start without SidecarSet " + rs.Failure.Set + ", but keep the new template, because " + rs.describeRiskToData())
	}
	switch rs.NoRollbackReason {
	case onlySurgePod:
		if rs.SinceFailure.GoodHasCrashed {
			return notes("the surge pod keeps trying, and no other pod has the release")
		}
		return apps.Outlook{SurgePod: rs.Failure.Pod}
	case userForbids:
		return notes("not rolled back, because " + pod.OnFailureAnnotation + " is Hold; the pods keep trying")
	case goodWithdrawn:
		return notes("not rolled back, because "+withdrawnText,
			"go back only if the previous version can read that data: "+rs.wayBack(m)+orSetRollback)
	case underRepair:
		return notes("not rolled back, because "+rs.describeRiskToData(), "to go back, "+rs.wayBack(m)+orSetRollback)
	case dataMigrated:
		if len(rs.Checking) > 0 {
			return notes("not rolled back yet, because " + checkingText)
		}
		return notes("not rolled back, because "+rs.describeRiskToData(),
			"go back only if the previous version can read that data: "+rs.wayBack(m)+orSetRollback)
	case isFirstInstall:
		return notes("not rolled back, because no version has worked yet; the pods keep trying")
	case rollbackAllowed:
	}
	return notes("not rolled back; the pods keep trying") // a later nodelet version may have stored another reason
}

func notes(clauses ...string) apps.Outlook { return apps.Outlook{Notes: clauses} }

// ReplacedImages returns the images of the good revision that the manifest replaces.
func (rs *ReleaseState) ReplacedImages(m Manifest) (images []string) {
	for i := range m.Containers {
		good := rs.LastGood().Containers[m.Containers[i].Name].Image
		if good != "" && good != m.Containers[i].Image && !slices.Contains(images, good) {
			images = append(images, good)
		}
	}
	return images
}

// describeRiskToData says why the data keeps a release from going back.
func (rs *ReleaseState) describeRiskToData() string {
	switch {
	case rs.Repair.Ends:
		return "the last good revision is a repair, in which container " + rs.Repair.Container + " only waits"
	case rs.Repair.Exists():
		return "it is a repair, in which container " + rs.Repair.Container + " only waits"
	case rs.NoRollbackReason == underRepair: // see [Failure.IsRepair]
		return "it may be a repair"
	case rs.LastGood().Change.Exists():
		return migratedText + ": " + rs.LastGood().Change.String()
	}
	return migratedText
}

func clockTime(t pod.Timestamp) string { return t.Wall.UTC().Format(time.TimeOnly) + " UTC" }

func (rs *ReleaseState) nextTry(m Manifest) string {
	delay, left := rs.retryDelay()
	tryAgain := "edit the manifests"
	if m.Restart != "" {
		tryAgain += " or run `" + m.Restart + "`"
	}
	switch {
	case rs.LacksRoom():
		return "the release starts without a copy only if that revision fails, so " + waysToMakeRoom(m)
	case !left:
		return "no retry is left, so " + tryAgain
	case rs.goodIsDown(): // it may never serve again, as after a conversion of its data
		return "the previous version is not available, so to try the release again, " + tryAgain
	case rs.Observed.AvailableSince.IsZero():
		return fmt.Sprintf("the next try comes when that revision has served for %.0f min", delay.Minutes())
	}
	return "the next try comes at " + clockTime(rs.Observed.AvailableSince.Add(delay))
}

// goodIsDown reports whether the good revision does not serve after a rollback, and is not merely starting for the first time.
func (rs *ReleaseState) goodIsDown() bool {
	seen := rs.SinceFailure
	hasServed := !rs.Observed.AvailableSince.IsZero()
	return !seen.GoodIsAvailable && (hasServed || seen.GoodHasCrashed || seen.GoodIsStuck)
}

// UncountedCrashNote returns a clause for the status message while crashes do not count, or "".
func (rs *ReleaseState) UncountedCrashNote() string {
	if rs.Observed.StartingDependency == "" {
		return ""
	}
	return "exits cause no rollback while " + rs.Observed.StartingDependency + " is starting"
}

// HasStopped reports whether the release has failed or is postponed, so that the rollout gives it to no further pod for now.
func (rs *ReleaseState) HasStopped() bool {
	return rs.Failure != nil && (rs.State == NoRollback || rs.StartsFromGood())
}

// KeepsFailedPods reports whether the release has failed, and regular pods keep it instead of going back.
func (rs *ReleaseState) KeepsFailedPods() bool {
	return rs.HasStopped() && rs.State == NoRollback && rs.NoRollbackReason != onlySurgePod
}

// FailedOnlyInSurgePod reports whether the release has failed before any regular pod got it.
func (rs *ReleaseState) FailedOnlyInSurgePod() bool { return rs.NoRollbackReason == onlySurgePod }

// keepsOngoingRepair reports whether the pods keep a failed release because the user is repairing their data.
func (rs *ReleaseState) keepsOngoingRepair() bool {
	return rs.NoRollbackReason == underRepair && !rs.Repair.Ends
}

// LacksRoom reports whether the pods run the good revision because the copy of their claim had no room.
func (rs *ReleaseState) LacksRoom() bool {
	return rs.State == Restored && rs.Failure != nil && rs.Failure.LacksRoom
}

// IsRetrying reports whether a retry is running, or has failed and the good revision has not served since. An outage is then expected.
func (rs *ReleaseState) IsRetrying() bool {
	recoversFromRetry := rs.StartsFromGood() && rs.Release.Retries > 0 && rs.Observed.AvailableSince.IsZero()
	return rs.State == Retry || recoversFromRetry
}

// DeadlineRuns reports whether the deadline is running, so that the revision fails unless a pod becomes available in time.
func (rs *ReleaseState) DeadlineRuns() bool { return !rs.Observed.StartingSince.IsZero() }

// IsUnproven reports whether there is a good revision, and the desired revision has not been available yet, or has crashed or
// failed in its trial.
func (rs *ReleaseState) IsUnproven() bool {
	return len(rs.Good) > 0 && (!rs.IsProven(rs.Desired.Template) || rs.hasCrashedCandidate())
}

// IsUndecided reports whether it is too early to tell users that an earlier failure is over. That is the case while the release is
// failed or postponed, during a retry, and during a trial in which no pod has been available, or in which the release has crashed or
// failed.
func (rs *ReleaseState) IsUndecided() bool {
	isOpenTrial := rs.State == Trial && (rs.Candidate == nil || rs.hasCrashedCandidate())
	return rs.Failure != nil || rs.State == Retry || isOpenTrial
}

// hasCrashedCandidate reports whether a pod has been available with the release, but the release has crashed or failed.
func (rs *ReleaseState) hasCrashedCandidate() bool {
	return rs.isRecovering() || (rs.Candidate != nil && rs.hasCrashed())
}

func (rs *ReleaseState) hasCrashed() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(rs.Observed.Crashes)), func(c crashCount) bool { return len(c.Times) > 0 })
}

// lacksValues reports whether the good revision comes from a nodelet version that stored no ConfigMap values, although the workload
// reads ConfigMaps. A rollback then cannot restore those values.
func (rs *ReleaseState) lacksValues() bool {
	good := rs.LastGood()
	for _, start := range good.Containers {
		if start.ConfigMaps != "" {
			return false
		}
	}
	return good.Adopted && rs.Desired.Values.ConfigMaps != ""
}
