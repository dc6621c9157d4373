package workload

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// Status is how far a workload is.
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

func (r replicas) status(in *Input, places []place, d *Decision) Status {
	count := func(is func(p place) bool) (n int) {
		for _, p := range places {
			if is(p) {
				n++
			}
		}
		return n
	}
	s := Status{
		Replicas: len(places), Revision: r.template.hash, Restart: in.State.Restart,
		Updated:   count(func(p place) bool { return p.updated }),
		Ready:     count(func(p place) bool { return p.there && p.member.ready() }),
		Available: count(func(p place) bool { return p.available }),
	}
	switch {
	case s.Replicas == 0:
		s.Reason, s.Message = ReasonScaledDown, r.mismatch
		return s
	case s.Updated == s.Replicas && s.Available == s.Replicas:
		s.Reason = ReasonAvailable
		return s
	case r.paused && s.Available == s.Replicas:
		s.Reason, s.Message = ReasonPaused, "changes of the template do not reach the pods"
		return s
	case slices.ContainsFunc(places, func(p place) bool { return p.there && !p.updated }):
		s.Reason, s.Message = ReasonUpdating, fmt.Sprintf("%d of %d pods updated", s.Updated, s.Replicas)
	default:
		s.Reason, s.Message = ReasonStarting, fmt.Sprintf("%d of %d pods available", s.Available, s.Replicas)
	}
	if i := slices.IndexFunc(places, func(p place) bool { return !p.available }); i >= 0 {
		s.Pod = places[i].next.Name
		s.Message += "; waiting for " + s.Pod
	}
	if last := lastProgress(places); r.progress > 0 && !last.IsZero() {
		if at := last.Add(r.progress); at.Reached(in.Now) {
			s.Reason = ReasonStuck
		} else {
			d.wakeAt(at)
		}
	}
	return s
}

// lastProgress returns when a pod last came to be, or became ready.
func lastProgress(places []place) pod.Timestamp {
	newest := pod.Timestamp{}
	for _, p := range places {
		for _, at := range []pod.Timestamp{p.member.Created, p.member.ReadySince} {
			if !at.IsZero() && (newest.IsZero() || newest.Before(at)) {
				newest = at
			}
		}
	}
	return newest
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
