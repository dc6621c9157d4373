package workload

import (
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/host/printable"
)

func (r *reconciler) status() apps.Status {
	status := r.replicaCounts()
	status.Revision = r.declared.hash
	status.Rollback = r.rollout.ReleaseState.Status(r.onFailure(), r.manifest())
	progress := apps.Progress{Done: status.Updated, Total: status.Replicas, IsUpdate: true}
	switch {
	case status.Replicas == 0:
		status.Reason = apps.ReasonScaledDown
		status.Message = r.nodeMismatch
	case r.failed():
		report := r.report()
		status.Reason, status.Failure, status.Pod = report.Reason, report.Failure, report.Pod
		status.IsPlainRestart = r.isPlainRestart()
		if report.Failure == nil { // the release is only postponed
			status.Message = fmt.Sprintf("%s; %d of %d pods available", report.Message, status.Available, status.Replicas)
		}
	case r.anyRegular(isUnavailable) || r.anyRegular(r.outdated):
		r.describeWait(&status, progress)
	case status.Updated == status.Replicas:
		status.Reason = apps.ReasonAvailable
		if status.Stabilizing = !r.rollout.Complete || r.isUnsteady; status.Stabilizing {
			status.Progress = apps.Progress{Done: status.Available, Total: status.Replicas}
		}
		if r.isUnsteady {
			status.Message, status.Progress.Obstacle = revision.SteadinessNote, revision.SteadinessNote
		}

	// In the remaining cases all pods are available, and the strategy keeps some at an old revision.
	case r.paused:
		status.Reason = apps.ReasonPaused
		status.Message = progress.String() + "; spec.paused is set"
	case r.onDelete:
		status.Reason = apps.ReasonPaused
		status.Message = progress.String() + "; with OnDelete, `nodelet delete pod/NAME` updates a pod"
	default:
		status.Reason = apps.ReasonPartitioned
		status.Message = fmt.Sprintf("%s; the partition is %d", progress, r.partition)
	}
	return status
}

// replicaCounts returns a status with only the numbers of pods.
func (r *reconciler) replicaCounts() apps.Status {
	var updated, ready, available int
	for _, rep := range r.regular {
		if !rep.exists {
			continue
		}
		updatePending := rep.Postponed && !rep.available
		if rep.revision == r.declared.id && !updatePending {
			updated++
		}
		if rep.ready() || rep.awaitsListener {
			ready++
		}
		if rep.available || rep.servesOldVersion {
			available++
		}
	}
	// Substitutes and the surge pod serve in place of regular pods, so they count up to the desired number.
	substitutes := len(r.substitutePods)
	if r.surge.available {
		substitutes++
	}
	return apps.Status{
		Replicas:  r.replicas,
		Updated:   updated,
		Ready:     min(r.replicas, ready+substitutes),
		Available: min(r.replicas, available+substitutes),
	}
}

// describeWait sets the reason and the message that say what an unfinished rollout waits for. If several reasons apply, the
// reason that is assigned last wins.
func (r *reconciler) describeWait(status *apps.Status, update apps.Progress) {
	status.Reason, status.Progress = apps.ReasonStarting, apps.Progress{Done: status.Available, Total: status.Replicas}
	if r.updating() {
		status.Reason, status.Progress = apps.ReasonUpdating, update
	}
	var awaited, obstacle string
	if waiting := r.unavailablePods(); len(waiting) > 0 {
		reported := r.podToReport(waiting)
		status.Pod, awaited = reported.Pod.Name, "waiting for "+reported.Pod.Name
		if reported.awaitsListener {
			awaited += " to listen on the target port of its Service"
			obstacle = awaited
		}
		if reported.PassedEarly {
			awaited += " to pass a regular run of its probe"
		}
		if reported.Evicted {
			awaited += ", which is evicted"
		}
		if !slices.ContainsFunc(waiting, isNotStopped) {
			status.Reason = apps.ReasonStopped
			awaited += ", which is stopped"
		}
	}
	notes := r.rollout.ReleaseState.UncountedCrashNote()
	if c := &r.rollout.ReleaseState.Copy; c.IsBusy() {
		notes = printable.Sentence(notes, c.Describe())
	}
	status.Message = printable.Sentence(status.Progress.String(), awaited, notes)
	status.Progress.Obstacle = printable.Sentence(obstacle, notes)
	if r.deadlineExceeded() {
		status.Reason = apps.ReasonProgressDeadlineExceeded
	}
}

// unavailablePods returns the desired pods that are not available, with the surge pod last.
func (r *reconciler) unavailablePods() []*replica {
	all := slices.Concat(r.regular, []*replica{r.surge})
	return slices.DeleteFunc(all, func(rep *replica) bool { return rep.available || rep.Pod == nil })
}

// podToReport chooses the unavailable pod that the status names. It prefers an existing pod with the target, because clients show
// the failure and the logs of the named pod.
func (r *reconciler) podToReport(waiting []*replica) *replica {
	for _, rep := range waiting {
		if rep.exists && r.updated(rep) {
			return rep
		}
	}
	return waiting[0]
}

// updating reports whether an update is in progress, as opposed to a first start or a scale-up.
func (r *reconciler) updating() bool {
	if r.target.id != r.current.id || r.surge.exists || r.anyRegular(r.outdated) {
		return true
	}
	// The target becomes current before the last pod is available.
	return r.rollout.Update && !r.rollout.hasRecorded(eventComplete)
}

func (j *job) status() apps.Status {
	status := apps.Status{
		Active: len(j.active), Succeeded: len(j.succeeded), Failed: len(j.failed), Completions: 1, Reason: apps.ReasonRunning,
	}
	if completions := j.object.Spec.Completions; completions != nil {
		status.Completions = int(*completions)
	}
	switch result := j.run.Result; {
	case result != nil:
		status.Reason = result.Reason
		status.Message = result.Message
		if result.Complete && len(j.pods) == 0 { // the result outlives the pods
			status.Succeeded = status.Completions
		}
	case j.suspended():
		status.Reason = apps.ReasonSuspended
	case j.run.AwaitsOldPods:
		status.Message = "waiting for the pods of the previous run to stop"
	}
	return status
}

// statusWithAdvice returns the status of a Job that a manifest declares.
func (j *job) statusWithAdvice() apps.Status {
	status := j.status()
	if status.Reason == apps.ReasonInterrupted {
		status.Message += "; " + InterruptionAdvice(j.object)
	}
	return status
}

// InterruptionAdvice says how to continue after a run of a Job, a hook or a CronJob has failed with [apps.ReasonInterrupted].
func InterruptionAdvice(o apps.Object) string {
	const check = "check how much of its work is done; to run it again, "
	switch key := apps.KeyOf(o); {
	case key.Kind == "CronJob":
		return check + "wait for the next run or use nodelet create job --from " + key.String()
	case apis.IsHook(o.GetAnnotations()):
		return check + "use nodelet restart " + key.String()
	default:
		return check + "change its template, or delete it and apply it again"
	}
}

func (c *cronJob) status() apps.Status {
	status := apps.Status{
		LastScheduleTime: c.out.State.Scheduled, NextScheduleTime: c.next, Reason: apps.ReasonScheduled, Message: c.warning,
		ScheduleBlocked: c.warning,
	}
	if why := c.out.State.LastFailure; why != "" {
		advice := ""
		if why == apps.ReasonInterrupted {
			advice = InterruptionAdvice(c.object)
		}
		status.Message = printable.Sentence("the last run has failed ("+why+")", advice, c.warning)
	}
	for _, run := range c.out.State.Runs {
		switch {
		case run.Result == nil:
			status.Active++
		case run.Result.Complete:
			status.Succeeded++
		default:
			status.Failed++
		}
	}
	switch {
	case c.suspended():
		status.Reason = apps.ReasonSuspended
		status.NextScheduleTime = time.Time{}
	case status.Active > 0:
		status.Reason = apps.ReasonRunning
	}
	return status
}
