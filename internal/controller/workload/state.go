package workload

import (
	"maps"
	"time"

	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
)

// State is the persistent state of a workload. The controller requests a save of the state before it changes the pods according
// to that state. The changes to pods do not depend on the success of the save, with one exception: the pods of a finished Job are
// deleted only after the Job's result has been saved.
type State struct {
	// Restart is the token of the latest restart request, if any.
	Restart string `json:"restart,omitempty"`
	// Rollout is empty for Jobs and CronJobs.
	Rollout Rollout `json:"rollout,omitzero"`
	// Runs holds the runs of a Job or CronJob by Job name.
	Runs map[string]Run `json:"runs,omitempty"`
	// Command is set for a command Job, which has no manifest.
	Command *Command `json:"command,omitempty"`
	// FirstSeen is when nodelet first saw a CronJob. Scheduled is the last scheduled time for which a run was started or dropped.
	FirstSeen time.Time `json:"since,omitzero"`
	Scheduled time.Time `json:"scheduled,omitzero"`
	// LastFailure is the reason why the most recently finished run of a CronJob has failed, or "" if that run has succeeded. The
	// reason is kept even after the history limits have removed the run.
	LastFailure string `json:"lastFailure,omitempty"`
	// Pruned has the results of the latest manual runs that the history limits have removed, oldest first. With a limit of 0, a
	// client that waits for its run could otherwise not learn the result.
	Pruned []apps.JobState `json:"pruned,omitempty"`
	// Missed records the runs of a CronJob that have not taken place.
	Missed MissedRuns `json:"missed,omitzero"`
	// Schedule is the schedule and the time zone of a CronJob, even while the CronJob is suspended. ScheduleSince is when nodelet first
	// saw that schedule, corrected for jumps of the wall clock during that boot. An earlier nodelet version may have stored neither.
	Schedule      string        `json:"schedule,omitempty"`
	ScheduleSince pod.Timestamp `json:"created,omitzero"`
	// Followed has the image builds that replace the followed tags in the template. FollowsTags means that the manifest asks nodelet
	// to follow its tags. FollowsTags is stored because a restarted agent starts pods before it has read their manifests.
	Followed    tags.State `json:"followed,omitzero"`
	FollowsTags bool       `json:"followsTags,omitempty"`
	Kept        Kept       `json:"kept,omitzero"`
	// Released has the last version of the workload that no longer had to wait for a Helm hook. Earlier nodelet versions stored
	// several versions, newest last.
	// JobTemplate is the template for the next run of a CronJob. It is the newest template that has not had to wait for a hook, or
	// whose hooks have succeeded.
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
	// Release is the number of the release for which an upgrade hook has run, or 0 for any other run.
	Release int `json:"release,omitempty"`
	// Waiting is the retry token that a Helm hook last had: the value of [Hooks.Waiting] or, if that was empty, the value of
	// [Hooks.Restarts]. A failed hook gets another run when the token changes.
	Waiting string `json:"waiting,omitempty"`
	// AwaitsOldPods means that the run has no pod yet, because a pod of an earlier run is still stopping.
	AwaitsOldPods bool `json:"awaitsOldPods,omitempty"`
	// IsManual means that a run of a CronJob was started on request, and not by the schedule.
	IsManual bool `json:"manual,omitempty"`
	// IsRestored means that the run is known only from a backup or a restored claim; see restored.go.
	IsRestored bool `json:"restored,omitempty"`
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
