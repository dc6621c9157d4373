package workload

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func (r *replicas) status() apps.Status {
	count := func(is func(*replica) bool) (n int) {
		for _, s := range r.regular {
			if s.exists && is(s) {
				n++
			}
		}
		return n
	}
	s := apps.Status{
		Replicas: r.replicas, Revision: r.declared.hash, Restart: r.in.State.Restart,
		Updated:   count(func(s *replica) bool { return s.revision == r.declared.id && (s.available || !s.Postponed) }),
		Ready:     min(r.replicas, count((*replica).ready)+r.substituteCount()),
		Available: min(r.replicas, count(func(s *replica) bool { return s.available || s.servesOldVersion })+r.substituteCount()),
	}
	steady := !slices.ContainsFunc(r.regular, unavailable) && !slices.ContainsFunc(r.regular, r.outdated)
	updated := fmt.Sprintf("%d of %d pods updated", s.Updated, s.Replicas)
	switch {
	case s.Replicas == 0:
		s.Reason, s.Message = apps.ReasonScaledDown, r.nodeMismatch
	case r.state.FailedPod != "":
		s.Reason, s.Message, s.Pod = apps.ReasonRolledBack, r.state.rollbackMessage(), r.state.FailedPod
	case !steady:
		r.describeWait(&s, updated)
	case s.Updated == s.Replicas:
		s.Reason, s.Stabilizing = apps.ReasonAvailable, !r.state.Complete
	case r.paused:
		s.Reason, s.Message = apps.ReasonPaused, updated+"; spec.paused is set"
	case r.onDelete:
		s.Reason, s.Message = apps.ReasonPaused, updated+"; with OnDelete, `nodelet delete pod/NAME` updates a pod"
	default:
		s.Reason, s.Message = apps.ReasonPartitioned, fmt.Sprintf("%s; the partition is %d", updated, r.partition)
	}
	return s
}

// substituteCount returns how many pods serve in place of regular ones.
func (r *replicas) substituteCount() int {
	if r.surge.available {
		return len(r.substitutePods) + 1
	}
	return len(r.substitutePods)
}

// describeWait reports the pod that an unfinished rollout waits for, preferring one of the target revision.
func (r *replicas) describeWait(s *apps.Status, updated string) {
	s.Reason, s.Message = apps.ReasonStarting, fmt.Sprintf("%d of %d pods available", s.Available, s.Replicas)
	if r.updating() {
		s.Reason, s.Message = apps.ReasonUpdating, updated
	}
	waiting := slices.DeleteFunc(slices.Concat(r.regular, []*replica{r.surge}), func(s *replica) bool { return s.available || s.Pod == nil })
	if len(waiting) > 0 {
		s.Pod = waiting[max(0, slices.IndexFunc(waiting, func(s *replica) bool { return s.exists && r.updated(s) }))].Pod.Name
		s.Message += "; waiting for " + s.Pod
	}
	if len(waiting) > 0 && !slices.ContainsFunc(waiting, func(s *replica) bool { return !s.Stopped }) {
		s.Reason = apps.ReasonStopped
		s.Message += ", which is stopped"
	}
	if r.deadlineExceeded() {
		s.Reason = apps.ReasonProgressDeadlineExceeded
	}
	if r.state.Failed && !slices.ContainsFunc(r.all(), r.updated) {
		s.Reason = apps.ReasonProgressDeadlineExceeded
		s.Message = updated + "; the revision failed, and is tried again after an edit or `nodelet restart`"
	}
}

// updating reports whether an update is in progress. Its revision becomes current before the last pod is available.
func (r *replicas) updating() bool {
	return r.target.id != r.current.id || r.surge.exists || slices.ContainsFunc(r.regular, r.outdated) ||
		r.state.Update && !slices.Contains(r.state.RecordedEvents, eventComplete)
}

func (j *job) status() apps.Status {
	s := apps.Status{Active: len(j.active), Succeeded: len(j.succeeded), Failed: len(j.failed), Completions: 1, Reason: apps.ReasonRunning}
	if n := j.o.Spec.Completions; n != nil {
		s.Completions = int(*n)
	}
	switch {
	case j.run.Result != nil:
		s.Reason, s.Message = j.run.Result.Reason, j.run.Result.Message
		if j.run.Result.Complete && len(j.pods) == 0 { // the result outlives the pods
			s.Succeeded = s.Completions
		}
	case j.suspended():
		s.Reason = apps.ReasonSuspended
	}
	return s
}

func (c *cronJob) status() apps.Status {
	s := apps.Status{LastScheduleTime: c.d.State.Scheduled, NextScheduleTime: c.next, Reason: apps.ReasonScheduled, Message: c.warning}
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
		s.Reason, s.NextScheduleTime = apps.ReasonSuspended, time.Time{}
	case s.Active > 0:
		s.Reason = apps.ReasonRunning
	}
	return s
}
