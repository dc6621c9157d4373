package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/robfig/cron/v3"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// decideCronJob returns the pods of all runs of a CronJob, and starts the next run when it is due.
func decideCronJob(in Input, object *batchv1.CronJob) Decision {
	out := Decision{State: in.State}
	out.State.Runs = maps.Clone(in.State.Runs)
	if out.State.Runs == nil {
		out.State.Runs = map[string]Run{}
	}
	out.State.trackSchedule(object, in.Now)
	if !out.awaitsHook(&in, false) {
		out.State.JobTemplate = &object.Spec.JobTemplate
	}
	c := cronJob{in: &in, out: &out, object: object}
	c.startDueRun()
	c.pruneHistory()
	for _, name := range slices.Sorted(maps.Keys(out.State.Runs)) {
		run := out.State.Runs[name]
		j := newJob(&in, &out, jobOf(object, name, run.Spec), run)
		j.awaitOldPods(c.awaitsOldPods()) // for a manual run
		j.decide()
		out.State.Runs[name] = j.run
		if run.Result == nil && j.run.Result != nil {
			out.State.LastFailure = ""
			if j.run.hasFailed() {
				out.State.LastFailure = j.run.Result.Reason
			} else {
				out.State.Missed.recordSuccess(in.Now)
			}
			// Decide again once the result is stored, to prune the history and to start a run that the policy Forbid has delayed.
			out.wakeAt(in.Now)
		}
	}
	out.Status = c.status()
	return out
}

// trackSchedule records since when a CronJob has had its schedule. No run starts for an earlier time.
func (s *State) trackSchedule(object *batchv1.CronJob, now pod.Timestamp) {
	previous := cmp.Or(s.Schedule, s.Missed.Schedule) // an earlier nodelet version stored only Missed.Schedule
	s.Schedule = object.Spec.Schedule + " " + ptr.Deref(object.Spec.TimeZone, "")
	switch since := &s.ScheduleSince; {
	case s.FirstSeen.IsZero():
		s.FirstSeen, *since = now.Wall, now
	case previous != "" && previous != s.Schedule:
		*since = now
	case !since.IsZero() && since.Stepped(now).Abs() > pod.MinClockStep:
		// If the clock jumps forward, the time moves with it. If the clock jumps back again, that correction is undone.
		since.Wall = pod.Latest(s.FirstSeen, since.Wall.Add(since.Stepped(now)))
	}
}

// clockTolerance is how far the clock may be behind a CronJob's stored times without a warning.
const clockTolerance = time.Minute

// cronJob holds the state for reconciling a CronJob.
type cronJob struct {
	in     *Input
	out    *Decision
	object *batchv1.CronJob
	// next is the next scheduled time, or zero.
	next time.Time
	// warning says why no run can start: the clock is behind, or the time zone cannot be read. It is "" otherwise.
	warning string
}

func (c *cronJob) suspended() bool { return isTrue(c.object.Spec.Suspend) }

// awaitsOldPods reports whether the policy Forbid delays the next run, because a failed or deleted run is still stopping.
func (c *cronJob) awaitsOldPods() bool {
	return c.object.Spec.ConcurrencyPolicy == batchv1.ForbidConcurrent && c.in.hasOldPods(c.out.State.Runs)
}

// jobOf returns the Job that Kubernetes would create for a run.
func jobOf(object *batchv1.CronJob, name string, spec batchv1.JobSpec) *batchv1.Job {
	j := &batchv1.Job{Spec: spec}
	j.Namespace = object.Namespace
	j.Name = name
	j.Annotations = object.Annotations
	j.OwnerReferences = []metav1.OwnerReference{{Kind: apps.KindOf(object), Name: object.Name, Controller: new(true)}}
	return j
}

// dueTime returns the most recent scheduled time since the last run, or zero. It also sets c.next, and schedules a reconcile for
// c.next.
func (c *cronJob) dueTime() time.Time {
	schedule, err := cron.ParseStandard(c.object.Spec.Schedule)
	if err != nil {
		return time.Time{} // rejected by validation
	}
	now := c.in.Now.Wall
	if name := c.object.Spec.TimeZone; name != nil {
		zone := c.in.LoadZone(*name)
		if zone == nil {
			c.warning = fmt.Sprintf("no Job starts until the time zone %s can be read", *name)
			c.out.wakeAt(c.in.Now.Add(time.Second))
			return time.Time{}
		}
		now = now.In(zone)
	}
	since := pod.Latest(c.out.State.FirstSeen, c.out.State.ScheduleSince.Wall)
	last := pod.Latest(since, c.out.State.Scheduled).In(now.Location()) // a schedule defaults to its argument's zone
	if every, is := schedule.(cron.ConstantDelaySchedule); is {
		schedule = intervalSchedule{start: last, interval: every.Delay}
	}
	if behind := last.Sub(now); behind > clockTolerance {
		c.warning = fmt.Sprintf("no Job starts until the clock passes %s, when this CronJob was created, edited or last scheduled; "+
			"set the clock, or if it is right, delete the CronJob and apply it again", last.UTC().Format(time.RFC3339))
		c.out.recordEvent(corev1.EventTypeWarning, "ClockBehind", c.warning)
		c.out.wakeAt(c.in.Now.Add(behind))
	}
	if c.next = schedule.Next(pod.Latest(last, now)); !c.next.IsZero() {
		c.out.wakeAt(c.in.Now.Add(c.next.Sub(now)))
	}
	return mostRecentTime(schedule, last, now)
}

// intervalSchedule is an "@every" schedule that counts from a fixed start, as Kubernetes counts from the last scheduled time. The
// library's schedule counts from the argument of Next, so each decision would move its times.
type intervalSchedule struct {
	start    time.Time
	interval time.Duration // whole seconds
}

// Next implements cron.Schedule. It calculates in seconds, because a wrong clock can be further from the start than a Duration holds.
func (s intervalSchedule) Next(after time.Time) time.Time {
	start, interval := s.start.Unix(), int64(s.interval/time.Second)
	passed := max(after.Unix()-start, 0) / interval
	return time.Unix(start+(passed+1)*interval, 0).In(after.Location())
}

// startDueRun starts the run that is due. If several were missed, only the most recent one starts.
func (c *cronJob) startDueRun() {
	at, wasDue := c.dueTime(), c.watchSchedule()
	if at.IsZero() || c.suspended() || c.out.State.JobTemplate == nil {
		return
	}
	if limit := c.object.Spec.StartingDeadlineSeconds; limit != nil && c.in.Now.Wall.Sub(at) > time.Duration(*limit)*time.Second {
		c.out.recordEvent(corev1.EventTypeWarning, "MissSchedule", "Missed scheduled time to start a job: "+at.UTC().Format(time.RFC1123Z))
		c.out.State.Scheduled = at
		if wasDue {
			c.recordDropped(at)
		}
		return
	}
	// As in Kubernetes, the name contains the scheduled minute, so that each time starts at most one Job.
	name := c.object.Name + "-" + strconv.FormatInt(at.Unix()/60, 10)
	if _, found := c.out.State.Runs[name]; found {
		return
	}
	if policy := c.object.Spec.ConcurrencyPolicy; policy != batchv1.AllowConcurrent && len(c.out.State.activeRuns()) > 0 {
		c.out.State.Missed.Overlapped = true
		if policy == batchv1.ForbidConcurrent {
			return // starts when the active run has finished
		}
	}
	if c.awaitsOldPods() || c.runWithPod(func(p *OwnedPod) bool { return p.VolumesUntried }) != "" {
		return
	}
	if waiting := c.runWithPod(func(p *OwnedPod) bool { return p.AwaitsVolume }); waiting != "" {
		// The due run would wait too, and hold its resources meanwhile. If it were only delayed, both runs would start at once when the
		// volume returns.
		c.out.State.Scheduled, c.out.State.Missed.Overlapped = at, true
		c.out.recordEvent(corev1.EventTypeWarning, "MissSchedule", "Not starting a job, because job "+waiting+" still waits for a volume")
		return
	}
	c.out.State.StartRun(c.object, name, c.in.Now)
	c.out.State.Scheduled = at
	c.out.recordEvent(corev1.EventTypeNormal, "SuccessfulCreate", "Created job "+name)
}

// runWithPod names an active run of the present template that has an unfinished pod which matches, or returns "". With the policy
// Replace there is no such run, because the next run removes it.
func (c *cronJob) runWithPod(matches func(*OwnedPod) bool) string {
	if c.object.Spec.ConcurrencyPolicy == batchv1.ReplaceConcurrent {
		return ""
	}
	waiting := sets.New[string]()
	for _, owned := range c.in.OwnedPods {
		if matches(&owned) && !owned.finished() {
			waiting.Insert(nameOfJob(owned.Pod))
		}
	}
	for _, name := range c.out.State.activeRuns() {
		if run := c.out.State.Runs[name]; waiting.Has(name) && run.hasTemplate(&c.out.State.JobTemplate.Spec.Template) {
			return name
		}
	}
	return ""
}

// activeRunsMax is the number of active runs at which a CronJob rejects a request for a manual run.
const activeRunsMax = 100

// CheckManualRun returns an error if a run of a CronJob cannot start outside its schedule. As with kubectl, suspend and
// startingDeadlineSeconds concern only the schedule.
func (s *State) CheckManualRun(object *batchv1.CronJob) error {
	switch active, policy := s.activeRuns(), object.Spec.ConcurrencyPolicy; {
	case s.JobTemplate == nil:
		return fmt.Errorf("CronJob %q waits for a Helm hook; see nodelet status", object.Name)
	case len(active) > 0 && policy == batchv1.ForbidConcurrent:
		return fmt.Errorf("job/%s is still active, and the concurrencyPolicy of CronJob %q is Forbid", active[0], object.Name)
	case len(active) >= activeRunsMax && policy != batchv1.ReplaceConcurrent:
		return fmt.Errorf("CronJob %q has %d active Jobs; the limit for starting another is %d", object.Name, len(active), activeRunsMax)
	}
	return nil
}

// StartRun adds a run of a CronJob. The run gets the template in the manifest or, while that template waits for a Helm hook, the
// previous template. With the concurrencyPolicy Replace, StartRun removes the active runs.
func (s *State) StartRun(object *batchv1.CronJob, name string, now pod.Timestamp) {
	runs := map[string]Run{name: {Spec: s.JobTemplate.Spec, Started: now}}
	for other, run := range s.Runs {
		if run.Result != nil || object.Spec.ConcurrencyPolicy != batchv1.ReplaceConcurrent {
			runs[other] = run
		}
	}
	s.Runs = runs
}

// StartManualRun is [State.StartRun] for a run outside the schedule.
func (s *State) StartManualRun(object *batchv1.CronJob, name string, now pod.Timestamp) {
	s.StartRun(object, name, now)
	run := s.Runs[name]
	run.IsManual = true
	s.Runs[name] = run
	s.Pruned = slices.DeleteFunc(slices.Clone(s.Pruned), func(earlier apps.JobState) bool { return earlier.Name == name })
}

// ManualJobs returns the states of a CronJob's manual runs, including the pruned ones. The result is never nil.
func (s *State) ManualJobs() []apps.JobState {
	jobs := append([]apps.JobState{}, s.Pruned...)
	for _, name := range slices.Sorted(maps.Keys(s.Runs)) {
		if run := s.Runs[name]; run.IsManual {
			jobs = append(jobs, run.jobState(name))
		}
	}
	return jobs
}

func (r *Run) jobState(name string) apps.JobState {
	switch {
	case r.Result != nil:
		return apps.JobState{Name: name, Reason: r.Result.Reason, Message: r.Result.Message}
	case isTrue(r.Spec.Suspend):
		return apps.JobState{Name: name, Reason: apps.ReasonSuspended}
	}
	return apps.JobState{Name: name, Reason: apps.ReasonRunning}
}

// DeleteRun removes a run of a CronJob. No new run starts for the scheduled time of the removed run.
func (s *State) DeleteRun(name string) {
	s.Runs = maps.Clone(s.Runs)
	delete(s.Runs, name)
}

// activeRuns returns the sorted names of the runs without a result.
func (s *State) activeRuns() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.Runs)), func(name string) bool { return s.Runs[name].Result != nil })
}

// mostRecentTime returns the latest scheduled time in (after, until], or zero. It searches backwards with a doubling
// window, because the interval may contain very many times.
func mostRecentTime(schedule cron.Schedule, after, until time.Time) time.Time {
	for window := time.Minute; ; window *= 2 {
		from := pod.Latest(after, until.Add(-window))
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
	if !c.in.StatePersisted {
		return // a run's pods are deleted only once its result is stored
	}
	var succeeded, failed []string
	for name, run := range c.in.State.Runs {
		switch {
		case run.Result == nil:
		case run.Result.Complete:
			succeeded = append(succeeded, name)
		default:
			failed = append(failed, name)
		}
	}
	c.dropOldest(succeeded, int(*c.object.Spec.SuccessfulJobsHistoryLimit))
	c.dropOldest(failed, int(*c.object.Spec.FailedJobsHistoryLimit))
}

// dropOldest drops the oldest of the named runs, so that at most limit of them remain.
func (c *cronJob) dropOldest(names []string, limit int) {
	runs := c.in.State.Runs
	slices.SortFunc(names, func(a, b string) int { return runs[a].Started.Wall.Compare(runs[b].Started.Wall) })
	for _, name := range names[:max(0, len(names)-limit)] {
		delete(c.out.State.Runs, name)
		if run := runs[name]; run.IsManual {
			pruned := append(slices.Clone(c.out.State.Pruned), run.jobState(name))
			c.out.State.Pruned = pruned[max(0, len(pruned)-prunedMax):]
		}
	}
}

// prunedMax limits [State.Pruned]. A waiting client reads its result within a second, so few entries are needed.
const prunedMax = 20
