package revision

import (
	"fmt"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// Status returns the state for users, with its beginning and with what happens next. onFailure is [Input.OnFailure].
func (h *History) Status(onFailure string, m Manifest) apps.RollbackStatus {
	since := h.StateSince
	if since.IsZero() { // the beginning of the state, or a later boot
		since = h.Observed.Since.Wall
	}
	status := apps.RollbackStatus{
		State: h.State.String(), Since: since.UTC().Truncate(time.Second), Next: h.next(onFailure, m), Restart: m.Restart,
	}
	if h.Published() == nil && h.Copy.Stage != "" {
		status.ClaimCopy = h.Copy.Describe()
		if h.State == Settled { // the manifests were reverted, but the data was not
			status.ClaimCopy += h.Copy.adviceForNewerData()
		}
		status.Next += "; " + status.ClaimCopy
	}
	return status
}

func (h *History) next(onFailure string, m Manifest) string {
	switch {
	case h.State == Settled:
		return "a trial begins with the next release, or when a container starts with a new build or an edited ConfigMap"
	case len(h.Good) == 0:
		return "no pod has been available yet, so there is no good revision to return to; the first available pod makes its revision good"
	case h.State == Postponed && h.Desired.Values.Incomplete:
		return "pods start from the last good revision until the missing ConfigMap, Secret or key is added"
	case h.State == Postponed:
		return "pods start from the last good revision; the next try comes at " + clockTime(h.Observed.Since.Add(h.waitingTime()))
	case h.Published() != nil:
		return h.Outlook(m).String()
	case h.Failure != nil:
		return h.whatPodsDoNext(m).String()
	case h.AwaitsHook:
		return "pods keep the last good revision until the Helm hooks of the release have succeeded"
	}
	return h.howTrialPasses() + "; " + h.howTrialFails(onFailure)
}

func (h *History) howTrialPasses() string {
	text := fmt.Sprintf("the release becomes the good revision when all pods have it and it has served for %.0f min", trialPeriod.Minutes())
	if h.isRecovering() {
		text += " without a crash, because it has failed earlier"
	}
	if available := h.Observed.AvailableSince; !available.IsZero() {
		text += ", at " + clockTime(available.Add(trialPeriod)) + " at the earliest"
	}
	return text
}

func (h *History) howTrialFails(onFailure string) string {
	switch {
	case h.RecoversFrom() != nil && len(h.Migrated) > 0:
		return h.describeRiskToData() + ", so it is rolled back only if you set " + apps.OnFailureAnnotation + ": Rollback before that"
	case onFailure == apps.OnFailureHold:
		return "if it fails before, it is not rolled back, because " + apps.OnFailureAnnotation + " is Hold"
	case h.goodIsWithdrawn(onFailure):
		return "if it fails before, it is not rolled back, because " + withdrawnText
	case len(h.Migrated) > 0, h.Repair.Exists() && onFailure != apps.OnFailureRollback:
		return "if it fails before, it is not rolled back, because " + h.describeRiskToData()
	}
	return "if it fails before, the last good revision serves instead"
}
