package revision

import (
	"fmt"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// Status returns the state for users, with its beginning and with what happens next. onFailure is [Input.OnFailure].
func (rs *ReleaseState) Status(onFailure string, m Manifest) apps.RollbackStatus {
	since := rs.StateSince
	if since.IsZero() { // the beginning of the state, or a later boot
		since = rs.Observed.Since.Wall
	}
	status := apps.RollbackStatus{
		State: rs.State.String(), Since: since.UTC().Truncate(time.Second), Next: rs.next(onFailure, m), Restart: m.Restart,
	}
	if rs.Published() == nil && rs.Copy.Stage != "" {
		status.ClaimCopy = rs.Copy.Describe()
		if rs.State == Settled { // the manifests were reverted, but the data was not
			status.ClaimCopy += rs.Copy.adviceForNewerData()
		}
		status.Next += "; " + status.ClaimCopy
	}
	return status
}

func (rs *ReleaseState) next(onFailure string, m Manifest) string {
	switch {
	case rs.State == Settled:
		return "a trial begins with the next release, or when a container starts with a new build or an edited ConfigMap"
	case len(rs.Good) == 0:
		return "no pod has been available yet, so there is no good revision to return to; the first available pod makes its revision good"
	case rs.State == Postponed && rs.Desired.Values.Incomplete:
		return "pods start from the last good revision until the missing ConfigMap, Secret or key is added"
	case rs.State == Postponed:
		return "pods start from the last good revision; the next try comes at " + clockTime(rs.Observed.Since.Add(rs.waitingTime()))
	case rs.Observed.Unreported != nil:
		return rs.Observed.Unreported.Summary() + "; before a rollback, " + checkingText
	case rs.Published() != nil:
		return rs.Outlook(m).String()
	case rs.Failure != nil:
		return rs.whatPodsDoNext(m).String()
	case rs.AwaitsHook && len(rs.Migrated) > 0:
		return "pods keep the image that they have until the Helm hooks of the release have succeeded"
	case rs.AwaitsHook:
		return "pods keep the last good revision until the Helm hooks of the release have succeeded"
	}
	return rs.howTrialPasses() + "; " + rs.howTrialFails(onFailure)
}

func (rs *ReleaseState) howTrialPasses() string {
	text := fmt.Sprintf("the release becomes the good revision when all pods have it and it has served for %.0f min", trialPeriod.Minutes())
	if rs.isRecovering() {
		text += " without a crash, because it has failed earlier"
	}
	if available := rs.Observed.AvailableSince; !available.IsZero() {
		text += ", at " + clockTime(available.Add(trialPeriod)) + " at the earliest"
	}
	return text
}

func (rs *ReleaseState) howTrialFails(onFailure string) string {
	switch {
	case rs.RecoversFrom() != nil && len(rs.Migrated) > 0:
		return rs.describeRiskToData() + ", so it is rolled back only if you set " + pod.OnFailureAnnotation + ": Rollback before that"
	case onFailure == apps.OnFailureHold:
		return "if it fails before, it is not rolled back, because " + pod.OnFailureAnnotation + " is Hold"
	case rs.goodIsWithdrawn(onFailure):
		return "if it fails before, it is not rolled back, because " + withdrawnText
	case len(rs.Migrated) > 0 && rs.LastGood().Change.Exists(), rs.Repair.Exists() && onFailure != apps.OnFailureRollback:
		return "if it fails before, it is not rolled back, because " + rs.describeRiskToData()
	case len(rs.Migrated) > 0:
		return "if it fails before, the last good revision serves instead, unless the new image may have changed data"
	}
	return "if it fails before, the last good revision serves instead"
}
