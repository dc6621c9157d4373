package workload

import (
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// catchUpTime decides whether a dropped run is reported. If the next run is due within this time, the dropped run is not
// recorded.
const catchUpTime = time.Hour

// MissedRuns records which runs of a CronJob have not taken place since its last success. The record does not affect when runs
// start. It exists so that nodelet can report, for example, a backup that never runs.
type MissedRuns struct {
	// Since is the time of the last success. Before the first success, it is when the record began.
	Since time.Time `json:"since,omitzero"`
	// Dropped is the due time of the last run that missed its starting deadline, unless another run was due soon afterwards.
	Dropped time.Time `json:"dropped,omitzero"`
	// Overlapped means that a run was still active when the next run was due. Because of the concurrencyPolicy or a missing volume,
	// the active run has then blocked the next run, or was replaced by the next run.
	Overlapped bool `json:"overlapped,omitempty"`
	// Schedule is the schedule and the time zone of the previous decision, or "" if the CronJob was suspended.
	Schedule string `json:"schedule,omitempty"`
}

// watchSchedule stores the present schedule in [MissedRuns], and reports whether the previous decision had the same schedule. If
// not, the user has just created, edited or resumed the CronJob. A past time of the schedule then does not count as missed,
// because no run was due at that time.
func (c *cronJob) watchSchedule() (wasInForce bool) {
	missed, schedule := &c.out.State.Missed, ""
	if missed.Since.IsZero() {
		missed.Since = c.in.Now.Wall
	}
	if !c.suspended() {
		schedule = c.out.State.Schedule
	}
	wasInForce, missed.Schedule = missed.Schedule == schedule, schedule
	return wasInForce
}

// recordDropped records that the run for a due time will not start. It records nothing if the next run is due soon, or if another
// run has succeeded since the due time.
func (c *cronJob) recordDropped(due time.Time) {
	nextIsSoon := !c.next.IsZero() && c.next.Sub(c.in.Now.Wall) <= catchUpTime
	if missed := &c.out.State.Missed; !nextIsSoon && missed.Since.Before(due) {
		missed.Dropped = due
	}
}

func (m *MissedRuns) recordSuccess(at pod.Timestamp) {
	*m = MissedRuns{Since: at.Wall, Schedule: m.Schedule}
}
