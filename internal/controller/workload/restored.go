package workload

import (
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// A backup without the state file records the Jobs that have succeeded. Each record becomes a stored run, so the usual rules keep
// the Job from running again on the restored data. Only the user knows whether that data was restored too. So a restart request runs
// such a Job again, although no other Job that has succeeded can be restarted.

const eventNotRunAgain = "NotRunAgain"

// RestoredState returns the state for a Job of a backup.
func RestoredState(job objects.SucceededJob) State {
	result := Result{Complete: true, Reason: apps.ReasonCompleted, Message: "The restored backup records the Job as done"}
	run := Run{IsRestored: true, Result: &result}
	if job.Template != nil {
		run.Spec.Template = *job.Template
	}
	return State{Runs: map[string]Run{job.Name: run}}
}

// Succeeded returns the last run of a Job if that run has succeeded. CronJobs and command Jobs do not count.
func (s *State) Succeeded(key apps.Key) (job objects.SucceededJob, hasSucceeded bool) {
	run := s.Runs[key.Name]
	if key.Kind != "Job" || s.Command != nil || run.Result == nil || !run.Result.Complete {
		return job, false
	}
	return objects.SucceededJob{Ref: key, Template: new(run.Spec.Template), IsRestored: run.IsRestored}, true
}

// adoptRestored dates a restored run when its manifest first arrives, and records that the Job does not run.
func (d *Decision) adoptRestored(in *Input, object *batchv1.Job, run *Run) {
	if !run.IsRestored || !run.Started.IsZero() {
		return
	}
	result := *run.Result // the input shares it
	run.Started, result.At, run.Result = in.Now, in.Now, &result
	d.recordEvent(corev1.EventTypeNormal, eventNotRunAgain, "The Job is not run again, because the backup records it as done. "+
		"If its data was not restored, as with an empty claim, run nodelet restart "+apps.KeyOf(object).String())
}

// skipOnRestoredClaim gives a new Job the same stored run if it could erase [Input.RestoredClaim]. An upgrade hook is written for
// existing data, so it runs.
func (d *Decision) skipOnRestoredClaim(in *Input, object *batchv1.Job) {
	isNew := len(in.State.Runs) == 0 || !in.State.ManifestRemovedAt.IsZero()
	if in.RestoredClaim == "" || !isNew || apis.RunsAtUpgrades("Job", object.Annotations) {
		return
	}
	message := "The Job is not run, because claim " + in.RestoredClaim + " was restored before the install"
	result := Result{Complete: true, Reason: apps.ReasonCompleted, Message: message, At: in.Now}
	in.State = State{Runs: map[string]Run{object.Name: {Spec: object.Spec, Started: in.Now, IsRestored: true, Result: &result}}}
	d.State = in.State
	d.recordEvent(corev1.EventTypeNormal, eventNotRunAgain, message+". To run it, use nodelet restart "+apps.KeyOf(object).String())
}
