package problems

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

// successInterval is how long a CronJob whose runs overlap may go without a successful run before that is a problem. It is an
// hour longer than a day, so that a daily run may be an hour late.
const successInterval = 25 * time.Hour

// wasInterrupted explains [apps.ReasonInterrupted].
const wasInterrupted = "was interrupted by a drain or a shutdown, and backoffLimit 0 allows no retry"

func jobRemedy(name string, pods []*corev1.Pod) string {
	if len(pods) == 0 {
		return "see nodelet status " + name
	}
	return "see nodelet logs " + name
}

// addJob adds the problems of a Job or a CronJob. The failure of a hook counts as a failed release instead.
func (f *findings) addJob(s subject, w *workload.Progress) {
	failed := agentapi.Problem{Kind: apps.ProblemJobFailed, Object: s.name, Remedy: jobRemedy(s.name, s.pods), Release: s.release}
	switch stuck := s.stuckPod(s.pods); {
	case w.State.LastFailure == apps.ReasonInterrupted:
		failed.Cause, failed.Remedy = "its last run "+wasInterrupted, failed.Remedy+", and "+workload.InterruptionAdvice(w.Object)
		f.add(0, failed)
	case w.Status.Reason == apps.ReasonInterrupted && !w.IsFailedHook():
		failed.Cause, failed.Remedy = "it "+wasInterrupted, failed.Remedy+", and "+workload.InterruptionAdvice(w.Object)
		f.add(0, failed)
	case w.State.LastFailure != "":
		failed.Cause = fmt.Sprintf("its last run has failed (%s)", w.State.LastFailure)
		f.add(0, failed)
	case w.IsFailedJob() && !w.IsFailedHook():
		failed.Cause = fmt.Sprintf("it has failed (%s)", w.Status.Reason)
		f.add(0, failed)
	case stuck != nil:
		row := diagnosis.RowOf(stuck)
		failed.Cause = "its pod cannot start, and waits for " + describeWait(row.Status, diagnosis.FaultsOf(stuck).Awaited())
		failed.Remedy, failed.Detail = "see nodelet status "+s.name, row.Why
		*f = append(*f, Finding{Problem: failed, Grace: stuckJobGrace, IsOrdinary: !hasSetback(stuck)})
	}
	f.addMissedRuns(s, w.State.Missed)
	if w.Status.ScheduleBlocked != "" {
		f.add(scheduleGrace, agentapi.Problem{
			Kind: apps.ProblemJobMissed, Object: s.name, Cause: w.Status.ScheduleBlocked,
			Remedy: "check the clock with timedatectl, and that the package tzdata is installed",
		})
	}
}

// stuckPod returns a pod of a Job that cannot start, or nil. Such a Job never fails, and may keep its CronJob from running again.
func (in *inventory) stuckPod(pods []*corev1.Pod) *corev1.Pod {
	for _, p := range pods {
		if p.Status.Phase == corev1.PodPending && !isInitializing(p) && !in.Downloading {
			return p
		}
	}
	return nil
}

func (f *findings) addMissedRuns(s subject, missed workload.MissedRuns) {
	p := agentapi.Problem{Kind: apps.ProblemJobMissed, Object: s.name}
	switch {
	case missed.Overlapped && s.Now.Sub(missed.Since) >= successInterval:
		p.Cause = "no run has succeeded since " + formatTime(missed.Since) + ", and a run was still active when the next run was due"
		p.Remedy = "see nodelet logs " + s.name + "; activeDeadlineSeconds ends a run that hangs"
	case !missed.Dropped.IsZero():
		p.Cause = "its run of " + formatTime(missed.Dropped) + " was dropped, because it could not start within startingDeadlineSeconds"
		p.Remedy = "run nodelet create job --from " + s.name
	default:
		return
	}
	f.add(0, p)
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
