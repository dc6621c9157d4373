package apps

import (
	"fmt"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/host/printable"
)

// Status is the progress of a workload.
type Status struct {
	// Replicas is the desired number of pods. Updated counts those of the newest revision, Ready the ready ones, and
	// Available those that have been ready for minReadySeconds.
	Replicas  int `json:"replicas"`
	Updated   int `json:"updatedReplicas"`
	Ready     int `json:"readyReplicas"`
	Available int `json:"availableReplicas"`
	// Revision is the template hash that the pods carry as a label.
	Revision string `json:"revision,omitempty"`
	// Restart is the token of the latest restart request.
	Restart string `json:"restart,omitempty"`
	// Completions is the number of pods of a Job that must succeed.
	Completions int `json:"completions,omitempty"`
	// Active, Succeeded and Failed count the pods of a Job or the runs of a CronJob.
	Active    int `json:"active,omitempty"`
	Succeeded int `json:"succeeded,omitempty"`
	Failed    int `json:"failed,omitempty"`
	// LastScheduleTime and NextScheduleTime are the previous and next schedule times of a CronJob.
	LastScheduleTime time.Time `json:"lastScheduleTime,omitzero"`
	NextScheduleTime time.Time `json:"nextScheduleTime,omitzero"`
	// ScheduleBlocked says why a CronJob starts no run: the clock is behind, or the time zone cannot be read.
	ScheduleBlocked string `json:"-"`
	// Reason is the state in one word; Message describes what the workload is waiting for. The controllers leave it to
	// package problems to describe a failed release.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
	// Pod is the pod that a rollout waits for, or that caused its failure.
	Pod string `json:"pod,omitempty"`
	// Hook is the Helm hook that the workload waits for, if any.
	Hook Key `json:"-"`
	// Stabilizing means that all pods are available, but not for long enough to rule out a crash at startup, or another crash.
	Stabilizing bool `json:"-"`
	// Failure is set while the revision that the manifests declare has failed.
	Failure *RevisionFailure `json:"failure,omitempty"`
	// Verdict has the parts of Message for a failed release, also if a hook has failed it. Package problems sets it.
	Verdict *Verdict `json:"verdict,omitempty"`
	// IsPlainRestart means that the failed revision differs from the good revision only by a restart request.
	IsPlainRestart bool `json:"-"`
	// Progress has the parts of Message for a rollout that waits for pods.
	Progress Progress `json:"-"`
	// Rollback is zero for Jobs and CronJobs, which are never rolled back.
	Rollback RollbackStatus `json:"rollback,omitzero"`
}

// Progress is the count of a rollout that waits for its pods. It is zero in other states.
type Progress struct {
	// Done of Total pods are updated if IsUpdate is set, and available otherwise.
	Done     int  `json:"done"`
	Total    int  `json:"total"`
	IsUpdate bool `json:"isUpdate,omitempty"`
	// Obstacle says what the rollout waits for, if the status of its pod does not show that.
	Obstacle string `json:"obstacle,omitempty"`
}

// String returns the count, such as "1 of 2 pods updated".
func (p Progress) String() string {
	if p.IsUpdate {
		return fmt.Sprintf("%d of %d pods updated", p.Done, p.Total)
	}
	return fmt.Sprintf("%d of %d pods available", p.Done, p.Total)
}

// JobState is the state of a Job of a CronJob.
type JobState struct {
	Name string `json:"name"`
	// Reason is ReasonRunning, ReasonSuspended, ReasonCompleted, or the reason why the Job has failed.
	Reason  string `json:"reason"`
	Message string `json:"message,omitempty"`
}

// RollbackStatus says how far the latest release of a workload has come on its way to becoming the good revision.
type RollbackStatus struct {
	// State is Settled, Trial, NoRollback, Restored, Retry or Postponed.
	State string `json:"state"`
	// Since is when the state began. It is zero if an earlier nodelet version has settled the workload.
	Since time.Time `json:"since,omitzero"`
	// Next says what happens next, as a sentence for users.
	Next string `json:"next"`
	// ClaimCopy is the part of Next that describes the copy of a claim, if the release has not failed.
	ClaimCopy string `json:"claimCopy,omitempty"`
	// Restart is the command that tries a failed release again. It is empty without a failure, and if the workload cannot be restarted.
	Restart string `json:"restart,omitempty"`
}

// RevisionFailure describes the failure of a revision of a workload or a SidecarSet. It outlasts the failed pod.
type RevisionFailure struct {
	// Pod and Container are where the revision failed. Container is empty if no single one is the cause.
	Pod       string `json:"pod,omitempty"`
	Container string `json:"container,omitempty"`
	// Cause completes a sentence about them, such as "exited 3 times, last with code 1 (Error)". It may quote the runtime, and so a
	// command. Brief is the cause without quoted text, for notifications. It is empty if an earlier nodelet version stored the failure.
	Cause string `json:"cause"`
	Brief string `json:"brief,omitempty"`
	// ProbeAnswer is the last output of the probe that the container has not passed, if that is the cause.
	ProbeAnswer string `json:"probeAnswer,omitempty"`
	// Log has the last lines of the container's log.
	Log []string `json:"log,omitempty"`
	// Changed lists what distinguishes the revision from the last good revision. Changes is the same list as text.
	Changed []Change `json:"changed,omitempty"`
	Changes []string `json:"changes,omitempty"`
}

// Change is a difference between two revisions, such as {"image", "web:2", "was web:1"} or {"ConfigMap", "web"}. It never has a value.
type Change struct {
	What string `json:"what"`
	Name string `json:"name,omitempty"`
	Note string `json:"note,omitempty"`
}

// ChangedImage is the [Change.What] of a new image name. State files contain it.
const ChangedImage = "image"

// UnknownChange is the [Change.What] of a revision that differs in nothing that the good revision records. State files contain it.
const UnknownChange = "the template or a Secret"

func (c Change) String() string {
	if c.Note != "" {
		return c.What + " " + c.Name + " (" + c.Note + ")"
	}
	return strings.TrimSpace(c.What + " " + c.Name)
}

// Summary returns a sentence that says where and how the revision has failed.
func (f *RevisionFailure) Summary() string { return f.WithProbeAnswer(f.Subject() + " " + f.Cause) }

// WithProbeAnswer completes a description of the failure with the probe's last answer, if there is any.
func (f *RevisionFailure) WithProbeAnswer(cause string) string {
	return printable.Sentence(cause, f.DescribeProbeAnswer())
}

// DescribeProbeAnswer returns a clause with the probe's last answer, or "".
func (f *RevisionFailure) DescribeProbeAnswer() string {
	if f.ProbeAnswer == "" {
		return ""
	}
	return "the probe's last answer: " + f.ProbeAnswer
}

// Subject names the container or the pod that has failed.
func (f *RevisionFailure) Subject() string {
	switch {
	case f.Pod == "":
		return "a pod"
	case f.Container != "":
		return "container " + f.Container + " of pod " + f.Pod
	}
	return "pod " + f.Pod
}

// Reasons of a Status.
const (
	ReasonAvailable                = "Available"
	ReasonUpdating                 = "Updating"
	ReasonStarting                 = "Starting"
	ReasonStopped                  = "Stopped"
	ReasonPaused                   = "Paused"
	ReasonProgressDeadlineExceeded = "ProgressDeadlineExceeded"
	ReasonRunning                  = "Running"
	ReasonCompleted                = "Completed"
	ReasonSuspended                = "Suspended"
	ReasonScheduled                = "Scheduled"
	ReasonScaledDown               = "ScaledToZero"
	// ReasonPartitioned: all pods are available, and those at or above the partition are updated.
	ReasonPartitioned = "Partitioned"
	// ReasonRolledBack: the declared revision has failed, and pods start from the last good one.
	ReasonRolledBack = "RolledBack"
	// ReasonWaitingForHook and ReasonHookFailed: a change is not applied until a Helm hook has succeeded.
	ReasonWaitingForHook = "WaitingForHook"
	ReasonHookFailed     = "HookFailed"
	// ReasonWaitingForRollout: a post-upgrade hook does not start until the workloads of its file have rolled out.
	ReasonWaitingForRollout = "WaitingForRollout"
	// ReasonSuperseded: a later release has replaced a release that was rolling out, or a return to earlier versions skips a hook.
	ReasonSuperseded = "Superseded"
	// ReasonInvalidImage: the release has an image name that can never be pulled. Only a wait ends with this reason.
	ReasonInvalidImage = "InvalidImageName"
	// ReasonNoPods: a SidecarSet reaches no running pod. ReasonNotUpgradable: only new pods can get its edit.
	ReasonNoPods        = "NoPods"
	ReasonNotUpgradable = "NotUpgradable"
	// ReasonInterrupted: a Job with backoffLimit 0 has failed, because a drain or a shutdown stopped its pod.
	ReasonInterrupted = "Interrupted"
)

// The phases of a rollout.
const (
	RolloutProgressing = "Progressing"
	RolloutComplete    = "Complete"
	RolloutPaused      = "Held" // waiting for the user, for example to resume it
	RolloutFailed      = "Failed"
)

// RolloutPhase decides whether the rollout of a workload has finished, for the commands and the Kubernetes API alike.
func RolloutPhase(kind string, s *Status) string {
	switch s.Reason {
	case ReasonAvailable, ReasonPartitioned, ReasonScaledDown, ReasonCompleted, ReasonSuperseded:
		if s.Stabilizing {
			return RolloutProgressing
		}
		return RolloutComplete
	case ReasonPaused, ReasonSuspended, ReasonStopped:
		return RolloutPaused
	case ReasonProgressDeadlineExceeded, ReasonRolledBack, ReasonHookFailed:
		return RolloutFailed
	case ReasonWaitingForHook, ReasonWaitingForRollout:
		return RolloutProgressing
	}
	switch {
	case kind == "CronJob":
		return RolloutComplete
	case kind == "Job" && s.Reason != ReasonRunning:
		return RolloutFailed
	}
	return RolloutProgressing
}
