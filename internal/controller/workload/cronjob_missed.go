package workload

import (
	"time"

	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// catchUpTime is how soon the next run must be due to make up for a dropped run.
const catchUpTime = time.Hour

// MissedRuns records which runs of a CronJob have not taken place since its last success. It influences no decision, and exists so
// that a backup which never runs is reported.
type MissedRuns struct {
	// Since is the time of the last success. Before the first success, it is when the record began.
	Since time.Time `json:"since,omitzero"`
	// Dropped is the due time of the last run that missed its starting deadline, unless another run was due soon afterwards.
	Dropped time.Time `json:"dropped,omitzero"`
	// Overlapped means that a run was still active when the next run was due, and so has blocked that run or was replaced by it.
	Overlapped bool `json:"overlapped,omitempty"`
	// Schedule is the schedule and the time zone of the previous decision, or "" if the CronJob was suspended.
	Schedule string `json:"schedule,omitempty"`
}

// watchSchedule begins the record if there is none, and reports whether the schedule was already in force at the previous decision.
// Otherwise a past time of that schedule was never due: the user has just edited or resumed the CronJob.
func (c *cronJob) watchSchedule() (wasInForce bool) {
	missed, schedule := &c.out.State.Missed, ""
	if missed.Since.IsZero() {
		missed.Since = c.in.Now.Wall
	}
	if !c.suspended() {
		schedule = c.object.Spec.Schedule + " " + ptr.Deref(c.object.Spec.TimeZone, "")
	}
	wasInForce, missed.Schedule = missed.Schedule == schedule, schedule
	return wasInForce
}

// recordDropped records that the run of a due time will not start. A success after that time has made up for the run.
func (c *cronJob) recordDropped(due time.Time) {
	nextIsSoon := !c.next.IsZero() && c.next.Sub(c.in.Now.Wall) <= catchUpTime
	if missed := &c.out.State.Missed; !nextIsSoon && missed.Since.Before(due) {
		missed.Dropped = due
	}
}

func (m *MissedRuns) recordSuccess(at pod.Timestamp) {
	*m = MissedRuns{Since: at.Wall, Schedule: m.Schedule}
}
