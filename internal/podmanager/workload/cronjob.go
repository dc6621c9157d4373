package workload

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/robfig/cron/v3"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// decideCronJob returns the pods of all runs of a CronJob, and starts the next run when it is due.
func decideCronJob(in Input, o *batchv1.CronJob) Decision {
	d := Decision{State: in.State}
	d.State.Runs = maps.Clone(in.State.Runs)
	if d.State.Runs == nil {
		d.State.Runs = map[string]Run{}
	}
	if d.State.FirstSeen.IsZero() {
		d.State.FirstSeen, d.State.Created = in.Now.Wall, in.Now
	}
	// A forward clock jump must not trigger runs that predate the CronJob, and a backward jump must undo that
	// correction.
	if created := &d.State.Created; !created.IsZero() && created.Stepped(in.Now).Abs() > pod.MinClockStep {
		created.Wall = pod.Latest(d.State.FirstSeen, created.Wall.Add(created.Stepped(in.Now)))
	}
	c := cronJob{in: &in, d: &d, o: o}
	c.startDueRun()
	c.pruneHistory()
	for _, name := range slices.Sorted(maps.Keys(d.State.Runs)) {
		run := d.State.Runs[name]
		j := newJob(&in, &d, jobOf(o, name, run.Spec), run)
		j.decide()
		d.State.Runs[name] = j.run
		if run.Result == nil && j.run.Result != nil {
			d.wakeAt(in.Now) // once the result is stored, history is pruned and a run that Forbid held back begins
		}
	}
	d.Status = c.status()
	return d
}

// clockTolerance is how far the clock may be behind a CronJob's stored times without a warning.
const clockTolerance = time.Minute

type cronJob struct {
	in *Input
	d  *Decision
	o  *batchv1.CronJob
	// next is the next scheduled time, or zero.
	next time.Time
	// warning is set while the clock is behind.
	warning string
}

// jobOf returns the Job that Kubernetes would create for a run.
func jobOf(o *batchv1.CronJob, name string, spec batchv1.JobSpec) *batchv1.Job {
	j := &batchv1.Job{Spec: spec}
	j.Namespace, j.Name, j.Annotations = o.Namespace, name, o.Annotations
	j.OwnerReferences = []metav1.OwnerReference{{Kind: apps.KindOf(o), Name: o.Name, Controller: new(true)}}
	return j
}

// ParseSchedule parses the schedule of a CronJob. The time zone defaults to the host's.
func ParseSchedule(o *batchv1.CronJob) (cron.Schedule, error) {
	text := o.Spec.Schedule
	if zone := o.Spec.TimeZone; zone != nil {
		text = "TZ=" + *zone + " " + text
	}
	return cron.ParseStandard(text)
}

// dueTime returns the most recent scheduled time since the last run, or zero. It also sets c.next.
func (c *cronJob) dueTime() time.Time {
	schedule, err := ParseSchedule(c.o)
	if err != nil {
		return time.Time{} // rejected by validation
	}
	now := c.in.Now.Wall
	created := pod.Latest(c.d.State.FirstSeen, c.d.State.Created.Wall)
	last := pod.Latest(created, c.d.State.Scheduled).In(now.Location()) // a schedule defaults to its argument's zone
	if behind := last.Sub(now); behind > clockTolerance {
		c.warning = fmt.Sprintf("no Job starts until the clock passes %s, when this CronJob was created or last scheduled; "+
			"set the clock, or if it is right, delete the CronJob and apply it again", last.UTC().Format(time.RFC3339))
		c.d.Events = append(c.d.Events, plan.Event{Type: corev1.EventTypeWarning, Reason: "ClockBehind", Message: c.warning})
		c.d.wakeAt(c.in.Now.Add(behind))
	}
	if c.next = schedule.Next(pod.Latest(last, now)); !c.next.IsZero() {
		c.d.wakeAt(c.in.Now.Add(c.next.Sub(now)))
	}
	return mostRecentTime(schedule, last, now)
}

// startDueRun starts the run that is due. If several were missed, only the most recent one starts.
func (c *cronJob) startDueRun() {
	now, at := c.in.Now.Wall, c.dueTime()
	if at.IsZero() || c.o.Spec.Suspend != nil && *c.o.Spec.Suspend {
		return
	}
	if limit := c.o.Spec.StartingDeadlineSeconds; limit != nil && now.Sub(at) > time.Duration(*limit)*time.Second {
		c.d.Events = append(c.d.Events, plan.Event{
			Type: corev1.EventTypeWarning, Reason: "MissSchedule",
			Message: "Missed scheduled time to start a job: " + at.UTC().Format(time.RFC1123Z),
		})
		c.d.State.Scheduled = at
		return
	}
	name := c.o.Name + "-" + strconv.FormatInt(at.Unix()/60, 10)
	if _, found := c.d.State.Runs[name]; found {
		return
	}
	for other, run := range c.d.State.Runs {
		if run.Result != nil {
			continue
		}
		switch c.o.Spec.ConcurrencyPolicy {
		case batchv1.ForbidConcurrent:
			return // starts when the active run has finished
		case batchv1.ReplaceConcurrent:
			delete(c.d.State.Runs, other)
		case batchv1.AllowConcurrent:
		}
	}
	c.d.State.Runs[name] = Run{Spec: c.o.Spec.JobTemplate.Spec, Started: c.in.Now}
	c.d.State.Scheduled = at
	c.d.Events = append(c.d.Events, plan.Event{Type: corev1.EventTypeNormal, Reason: "SuccessfulCreate", Message: "Created job " + name})
}

// mostRecentTime returns the latest scheduled time in (after, until], or zero. It searches backwards with a doubling
// window, because the interval may contain very many times.
func mostRecentTime(schedule cron.Schedule, after, until time.Time) time.Time {
	for window := time.Minute; ; window *= 2 {
		from := until.Add(-window)
		if from.Before(after) {
			from = after
		}
		var found time.Time
		for t := schedule.Next(from); !t.IsZero() && !t.After(until); t = schedule.Next(t) {
			found = t
		}
		if !found.IsZero() || from.Equal(after) {
			return found
		}
	}
}

// pruneHistory drops the oldest finished runs beyond the history limits.
func (c *cronJob) pruneHistory() {
	for _, kind := range []struct {
		complete bool
		limit    *int32
	}{{true, c.o.Spec.SuccessfulJobsHistoryLimit}, {false, c.o.Spec.FailedJobsHistoryLimit}} {
		var ended []string
		for name, run := range c.in.State.Runs {
			if _, found := c.d.State.Runs[name]; found && c.in.StatePersisted && run.Result != nil && run.Result.Complete == kind.complete {
				ended = append(ended, name)
			}
		}
		slices.SortFunc(ended, func(a, b string) int { return c.in.State.Runs[a].Started.Wall.Compare(c.in.State.Runs[b].Started.Wall) })
		for _, name := range ended[:max(0, len(ended)-int(*kind.limit))] {
			delete(c.d.State.Runs, name)
		}
	}
}
