package workload

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Status is the progress of a workload. It is large because all kinds share it.
type Status struct {
	// Replicas are wanted; of them Updated are of the newest version, Ready are ready, and
	// Available are so for as long as they have to be.
	Replicas  int `json:"replicas"`
	Updated   int `json:"updatedReplicas"`
	Ready     int `json:"readyReplicas"`
	Available int `json:"availableReplicas"`
	// Revision is the hash of the template, as the pods have it in a label.
	Revision string `json:"revision,omitempty"`
	// Restart names the newest request to restart all pods.
	Restart string `json:"restart,omitempty"`
	// Completions are how many pods of a Job have to succeed.
	Completions int `json:"completions,omitempty"`
	// Active, Succeeded and Failed are pods of a Job, or runs of a CronJob.
	Active    int `json:"active,omitempty"`
	Succeeded int `json:"succeeded,omitempty"`
	Failed    int `json:"failed,omitempty"`
	// Last and Next are when a CronJob ran and runs.
	Last time.Time `json:"lastScheduleTime,omitzero"`
	Next time.Time `json:"nextScheduleTime,omitzero"`
	// Reason is one word for the state, and Message what it waits for.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
	// Pod is the pod that a rollout waits for, or that caused its failure.
	Pod string `json:"pod,omitempty"`
	// Unconfirmed says that all pods are available, but none for long enough to rule out a crash at startup.
	Unconfirmed bool `json:"-"`
}

// Reasons of a Status.
const (
	ReasonAvailable  = "Available"
	ReasonUpdating   = "Updating"
	ReasonStarting   = "Starting"
	ReasonPaused     = "Paused"
	ReasonStuck      = "ProgressDeadlineExceeded"
	ReasonRunning    = "Running"
	ReasonSuspended  = "Suspended"
	ReasonScheduled  = "Scheduled"
	ReasonScaledDown = "ScaledToZero"
	// ReasonPartitioned: all pods are available, and those at or above the partition are updated.
	ReasonPartitioned = "Partitioned"
	// ReasonRolledBack: the template missed its progress deadline, and the previous revision was restored.
	ReasonRolledBack = "RolledBack"
)

func (r *replicas) status() Status {
	count := func(is func(*slot) bool) (n int) {
		for _, s := range r.slots {
			if s.exists && is(s) {
				n++
			}
		}
		return n
	}
	s := Status{
		Replicas: r.replicas, Revision: r.declared.hash, Restart: r.in.State.Restart,
		Updated:   count(func(s *slot) bool { return s.revision == r.declared.id }),
		Ready:     count((*slot).ready),
		Available: count(func(s *slot) bool { return s.available }),
	}
	steady := s.Available == s.Replicas && !slices.ContainsFunc(r.slots, r.outdated)
	updated := fmt.Sprintf("%d of %d pods updated", s.Updated, s.Replicas)
	switch {
	case s.Replicas == 0:
		s.Reason, s.Message = ReasonScaledDown, r.mismatch
	case r.state.FailedPod != "":
		s.Reason, s.Message, s.Pod = ReasonRolledBack, r.state.rolledBack(), r.state.FailedPod
	case !steady:
		r.describeWait(&s, updated)
	case s.Updated == s.Replicas:
		s.Reason, s.Unconfirmed = ReasonAvailable, !r.state.Complete
	case r.paused:
		s.Reason, s.Message = ReasonPaused, updated+"; spec.paused is set"
	case r.onDelete:
		s.Reason, s.Message = ReasonPaused, updated+"; with OnDelete, `nodelet delete pod/NAME` updates a pod"
	default:
		s.Reason, s.Message = ReasonPartitioned, fmt.Sprintf("%s; the partition is %d", updated, r.partition)
	}
	return s
}

// describeWait says what an unfinished rollout waits for: preferably a pod of the target revision.
func (r *replicas) describeWait(s *Status, updated string) {
	s.Reason, s.Message = ReasonStarting, fmt.Sprintf("%d of %d pods available", s.Available, s.Replicas)
	if r.target.id != r.current.id || slices.ContainsFunc(r.slots, r.outdated) {
		s.Reason, s.Message = ReasonUpdating, updated
	}
	waiting := slices.DeleteFunc(slices.Concat(r.slots, []*slot{r.surge}), func(s *slot) bool { return s.available || s.Pod == nil })
	if len(waiting) > 0 {
		s.Pod = waiting[max(0, slices.IndexFunc(waiting, func(s *slot) bool { return s.exists && r.updated(s) }))].Pod.Name
		s.Message += "; waiting for " + s.Pod
	}
	if r.overdue() {
		s.Reason = ReasonStuck
	}
}

func (j *job) status() Status {
	s := Status{Active: len(j.active), Succeeded: len(j.succeeded), Failed: len(j.failed), Completions: 1, Reason: ReasonRunning}
	if n := j.o.Spec.Completions; n != nil {
		s.Completions = int(*n)
	}
	switch {
	case j.run.Result != nil:
		s.Reason, s.Message = j.run.Result.Reason, j.run.Result.Message
	case j.suspended():
		s.Reason = ReasonSuspended
	}
	return s
}

func (c *cronJob) status() Status {
	s := Status{Last: c.d.State.Scheduled, Next: c.next, Reason: ReasonScheduled}
	for _, name := range slices.Sorted(maps.Keys(c.d.State.Runs)) {
		switch result := c.d.State.Runs[name].Result; {
		case result == nil:
			s.Active++
		case result.Complete:
			s.Succeeded++
		default:
			s.Failed++
		}
	}
	switch {
	case c.o.Spec.Suspend != nil && *c.o.Spec.Suspend:
		s.Reason, s.Next = ReasonSuspended, time.Time{}
	case s.Active > 0:
		s.Reason = ReasonRunning
	}
	return s
}
