package workload

import (
	"maps"
	"time"

	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
)

// State is the persistent state of a workload. Its save precedes the changes to pods that follow from it, but only the
// deletion of a finished Job's pods waits until that save has succeeded.
type State struct {
	// Restart is the token of the latest restart request, if any.
	Restart string `json:"restart,omitempty"`
	// Rollout is empty for Jobs and CronJobs.
	Rollout Rollout `json:"rollout,omitzero"`
	// Runs holds the runs of a Job or CronJob by Job name.
	Runs map[string]Run `json:"runs,omitempty"`
	// FirstSeen is when a CronJob was first seen, and Scheduled its last schedule time.
	FirstSeen time.Time `json:"since,omitzero"`
	Scheduled time.Time `json:"scheduled,omitzero"`
	// LastFailure is why the run of a CronJob that finished last has failed, or "". It outlasts the history limits.
	LastFailure string `json:"lastFailure,omitempty"`
	// Missed records the runs of a CronJob that have not taken place.
	Missed MissedRuns `json:"missed,omitzero"`
	// Created is FirstSeen, corrected for wall clock jumps during that boot. It is zero in the states of older releases.
	Created pod.Timestamp `json:"created,omitzero"`
	// Followed has the builds that replace the tags of the template. FollowsTags is stored, because pods start before their
	// source has been read.
	Followed    tags.State `json:"followed,omitzero"`
	FollowsTags bool       `json:"followsTags,omitempty"`
	// Released lists the last versions that no Helm hook has held back, newest last. Only the newest counts, but an earlier nodelet
	// needs the others for an undo. JobTemplate is the newest version of a CronJob.
	Released    []string                 `json:"released,omitempty"`
	JobTemplate *batchv1.JobTemplateSpec `json:"jobTemplate,omitempty"`
	// ManifestRemovedAt is when the manifest disappeared, zero while a source declares the workload.
	ManifestRemovedAt pod.Timestamp `json:"absent,omitzero"`
}

// AdjustedForClockSteps returns the state with [pod.Timestamp.AdjustedForClockSteps] applied to the times that matter after a reboot.
func (s *State) AdjustedForClockSteps(now pod.Timestamp) State {
	out := *s
	out.ManifestRemovedAt = s.ManifestRemovedAt.AdjustedForClockSteps(now)
	out.Runs = maps.Clone(s.Runs)
	for name, run := range out.Runs {
		run.Started = run.Started.AdjustedForClockSteps(now)
		if run.Result != nil {
			run.Result = new(*run.Result)
			run.Result.At = run.Result.At.AdjustedForClockSteps(now)
		}
		out.Runs[name] = run
	}
	return out
}

// Run is one run of a Job.
type Run struct {
	// Spec is the Job as it was when the run began. A changed template starts a new run.
	Spec    batchv1.JobSpec `json:"spec"`
	Started pod.Timestamp   `json:"started"`
	// FirstOrdinal is the ordinal of the run's first pod.
	FirstOrdinal int `json:"first,omitempty"`
	// Release is the upgrade for which a hook has run, if any.
	Release int `json:"release,omitempty"`
	// Waiting is the last value of [Hooks.Waiting], or else of [Hooks.Restarts].
	Waiting string `json:"waiting,omitempty"`
	// Result is nil while the run is active.
	Result *Result `json:"result,omitempty"`
}

// Result is the outcome of a run.
type Result struct {
	Complete bool          `json:"complete"`
	Reason   string        `json:"reason,omitempty"`
	Message  string        `json:"message,omitempty"`
	At       pod.Timestamp `json:"at"`
}
