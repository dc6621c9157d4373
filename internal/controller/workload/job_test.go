package workload_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

func job(completions, parallelism int, change ...func(*batchv1.JobSpec)) *batchv1.Job {
	o := &batchv1.Job{Namespace: "shop", Name: "fill", Spec: batchv1.JobSpec{
		Completions: new(int32(completions)), Parallelism: new(int32(parallelism)), BackoffLimit: new(int32(6)), Template: templateOf("a:1"),
	}}
	for _, f := range change {
		f(&o.Spec)
	}
	return o
}

func nodeWithJob(t *testing.T, o *batchv1.Job) *fakeNode {
	t.Helper()
	w := newFakeNode(t, o)
	w.jobDuration = 5 * time.Second
	return w
}

func TestJob(t *testing.T) {
	w := nodeWithJob(t, job(1, 1))
	require.Equal(t, lines("   0  fill-0 starts with a:1", "   5  fill-0 Succeeded", "   5  Completed: Job completed"), w.run(100), "a completed Job does not run again")
	delete(w.pods, "fill-0")
	require.Empty(t, w.run(100), "the Job does not rerun after its pod is removed")
	w.workload = job(1, 1, func(s *batchv1.JobSpec) { s.Template = templateOf("a:2") })
	require.Equal(t, lines(" 200  fill-0 starts with a:2", " 205  fill-0 Succeeded", " 205  Completed: Job completed"), w.run(100), "a changed template starts a new run")
}

func TestJobParallel(t *testing.T) {
	w := nodeWithJob(t, job(5, 2))
	require.Equal(t, lines("   0  fill-0 starts with a:1", "   0  fill-1 starts with a:1", "   5  fill-0 Succeeded", "   5  fill-1 Succeeded",
		"   5  fill-2 starts with a:1", "   5  fill-3 starts with a:1", "  10  fill-2 Succeeded", "  10  fill-3 Succeeded",
		"  10  fill-4 starts with a:1", "  15  fill-4 Succeeded", "  15  Completed: Job completed"), w.run(100))
}

func TestJobIndexed(t *testing.T) {
	indexed := func(s *batchv1.JobSpec) { s.CompletionMode = new(batchv1.IndexedCompletion) }
	w := nodeWithJob(t, job(3, 3, indexed))
	w.fails = func(name string) bool { return name == "fill-1" }
	w.run(60)
	require.Equal(t, "1", w.pods["fill-3"].pod.Annotations[batchv1.JobCompletionIndexAnnotation], "the failed index is retried")
	require.Equal(t, "fill-1", w.pods["fill-3"].pod.Spec.Hostname)
	require.Equal(t, "1", w.pods["fill-3"].pod.Spec.Containers[0].Env[0].Value)
	require.True(t, w.state.Runs["fill"].Result.Complete)
}

// The delay doubles after each failed pod, until the backoff limit is reached.
func TestJobRetries(t *testing.T) {
	w := nodeWithJob(t, job(1, 1, func(s *batchv1.JobSpec) { s.BackoffLimit = new(int32(2)) }))
	w.fails = func(string) bool { return true }
	require.Equal(t, lines("   0  fill-0 starts with a:1", "   5  fill-0 Failed", "  15  fill-1 starts with a:1", "  20  fill-1 Failed",
		"  40  fill-2 starts with a:1", "  45  fill-2 Failed", "  45  BackoffLimitExceeded: Job has reached the specified backoff limit"), w.run(1000))
}

func TestJobDeadline(t *testing.T) {
	w := nodeWithJob(t, job(1, 1, func(s *batchv1.JobSpec) { s.ActiveDeadlineSeconds = new(int64(3)) }))
	require.Equal(t, lines("   0  fill-0 starts with a:1", "   3  DeadlineExceeded: Job was active longer than specified deadline"), w.run(4))
	require.Equal(t, "DeadlineExceeded", w.state.Failure(w.pods["fill-0"].pod).Reason)
}

func TestJobTimeToLive(t *testing.T) {
	w := nodeWithJob(t, job(1, 1, func(s *batchv1.JobSpec) { s.TTLSecondsAfterFinished = new(int32(10)) }))
	require.True(t, strings.HasSuffix(w.run(100), lines("  15  fill-0 ends", "  16  fill-0 is gone")))
}

// A deadline in the past would make the sync loop spin for as long as the disk is full.
func TestExpiredJobWaitsForStorageWithoutDeadline(t *testing.T) {
	w := nodeWithJob(t, job(1, 1, func(s *batchv1.JobSpec) { s.TTLSecondsAfterFinished = new(int32(10)) }))
	w.run(8)
	d := workload.Decide(workload.Input{Workload: w.workload, OwnedPods: w.ownedPods(), State: w.state, StatePersisted: false, Now: w.at(100)})
	require.Len(t, d.Pods, 1)
	require.Zero(t, d.WakeAt)
}

func TestJobSuspended(t *testing.T) {
	suspended := func(s *batchv1.JobSpec) { s.Suspend = new(true) }
	w := nodeWithJob(t, job(1, 1, suspended))
	require.Empty(t, w.run(10))
	w.workload = job(1, 1)
	require.Equal(t, "  10  fill-0 starts with a:1", w.run(3))
	w.workload = job(1, 1, suspended)
	require.Equal(t, lines("  13  fill-0 ends", "  14  fill-0 is gone"), w.run(10))
}

// The agent does not reconcile a suspended Job again until it changes.
func TestJobDeadlineCountsFromResumption(t *testing.T) {
	deadline := func(s *batchv1.JobSpec) { s.ActiveDeadlineSeconds = new(int64(10)) }
	w := nodeWithJob(t, job(1, 1, deadline, func(s *batchv1.JobSpec) { s.Suspend = new(true) }))
	w.run(1)
	w.now, w.workload = time.Hour, job(1, 1, deadline)
	require.Contains(t, w.run(20), "3605  Completed")
}

func TestJobSuccessResetsBackOff(t *testing.T) {
	w := nodeWithJob(t, job(2, 1))
	w.fails = func(name string) bool { return name == "fill-0" || name == "fill-2" }
	require.Contains(t, w.run(100), lines("  25  fill-2 Failed", "  35  fill-3 starts with a:1"))
}

func cronJob(schedule string, change ...func(*batchv1.CronJobSpec)) *batchv1.CronJob {
	o := &batchv1.CronJob{Namespace: "shop", Name: "backup", Spec: batchv1.CronJobSpec{
		Schedule: schedule, JobTemplate: batchv1.JobTemplateSpec{Spec: job(1, 1).Spec}, ConcurrencyPolicy: batchv1.AllowConcurrent,
		SuccessfulJobsHistoryLimit: new(int32(3)), FailedJobsHistoryLimit: new(int32(1)),
	}}
	for _, f := range change {
		f(&o.Spec)
	}
	return o
}

func TestCronJob(t *testing.T) {
	w := newFakeNode(t, cronJob("*/10 * * * *"))
	w.jobDuration = 5 * time.Second
	require.Equal(t, lines(" 600  SuccessfulCreate: Created job backup-29538730", " 600  backup-29538730-0 starts with a:1", " 605  backup-29538730-0 Succeeded", " 605  Completed: Job completed"), w.run(700))
	w.run(3600)
	require.Len(t, w.pods, 3, "the pods of three runs are kept")
}

// After downtime of the node, only one of the missed runs starts.
func TestCronJobMissed(t *testing.T) {
	late := func(s *batchv1.CronJobSpec) { s.StartingDeadlineSeconds = new(int64(120)) }
	for name, c := range map[string]struct {
		o    *batchv1.CronJob
		want string
	}{
		"without a deadline": {cronJob("0 * * * *"), "backup-29539080-0"},
		"too late":           {cronJob("0 * * * *", late), ""},
	} {
		w := newFakeNode(t, c.o)
		w.jobDuration = 5 * time.Second
		w.run(10)
		w.now += 6*time.Hour + 10*time.Minute
		w.run(10)
		var names []string
		for name := range w.pods {
			names = append(names, name)
		}
		require.Equal(t, c.want, strings.Join(names, " "), name)
	}
}

func TestCronJobRecordsOnlyDroppedRunsThatWereDue(t *testing.T) {
	late := func(s *batchv1.CronJobSpec) { s.StartingDeadlineSeconds = new(int64(120)) }
	suspended := func(s *batchv1.CronJobSpec) { s.Suspend = new(true) }
	for name, c := range map[string]struct {
		before      *batchv1.CronJob
		wantDropped bool
	}{
		"unchanged": {cronJob("0 */4 * * *", late), true},
		"resumed":   {cronJob("0 */4 * * *", late, suspended), false},
	} {
		w := newFakeNode(t, c.before)
		w.run(10)
		w.now, w.workload = w.now+4*time.Hour+10*time.Minute, cronJob("0 */4 * * *", late)
		require.Contains(t, w.run(10), "MissSchedule", name)
		require.Equal(t, c.wantDropped, !w.state.Missed.Dropped.IsZero(), name)
	}
}

func TestCronJobConcurrency(t *testing.T) {
	for policy, want := range map[batchv1.ConcurrencyPolicy]string{
		batchv1.AllowConcurrent:   lines("  60  backup-29538721-0 starts with a:1", " 120  backup-29538722-0 starts with a:1", " 150  backup-29538721-0 Succeeded"),
		batchv1.ForbidConcurrent:  lines("  60  backup-29538721-0 starts with a:1", " 150  backup-29538721-0 Succeeded", " 151  backup-29538722-0 starts with a:1"),
		batchv1.ReplaceConcurrent: lines("  60  backup-29538721-0 starts with a:1", " 120  backup-29538722-0 starts with a:1", " 120  backup-29538721-0 ends", " 121  backup-29538721-0 is gone"),
	} {
		w := newFakeNode(t, cronJob("* * * * *", func(s *batchv1.CronJobSpec) { s.ConcurrencyPolicy = policy }))
		w.jobDuration = 90 * time.Second
		w.run(155)
		var podLines []string
		for _, line := range w.lines {
			if !strings.Contains(line, "Created") && !strings.Contains(line, "Completed") {
				podLines = append(podLines, line)
			}
		}
		require.Equal(t, want, strings.Join(podLines, "\n"), policy)
	}
}

// The times of "@every" are multiples of its interval, whenever the controller decides and whenever the runs start or end.
func TestIntervalScheduleCountsFromLastScheduledTime(t *testing.T) {
	forbid := func(s *batchv1.CronJobSpec) { s.ConcurrencyPolicy = batchv1.ForbidConcurrent }
	late := func(s *batchv1.CronJobSpec) { s.StartingDeadlineSeconds = new(int64(20)) }
	for name, c := range map[string]struct {
		o                     *batchv1.CronJob
		jobDuration, downtime time.Duration
		// want has the scheduled time and the start of each run, in seconds since the creation.
		want [][2]int
	}{
		"on time":                {cronJob("@every 90s"), time.Minute, 0, [][2]int{{90, 90}, {180, 180}, {270, 270}, {360, 360}}},
		"Forbid delays runs":     {cronJob("@every 90s", forbid), 130 * time.Second, 0, [][2]int{{90, 90}, {180, 221}, {270, 352}}},
		"one run is caught up":   {cronJob("@every 150s"), time.Minute, 1000 * time.Second, [][2]int{{900, 1001}, {1050, 1050}, {1200, 1200}, {1350, 1350}}},
		"a deadline drops a run": {cronJob("@every 150s", late), time.Minute, 1000 * time.Second, [][2]int{{1050, 1050}, {1200, 1200}, {1350, 1350}}},
		"a year of downtime":     {cronJob("@every 7h"), time.Minute, 8760 * time.Hour, [][2]int{{8757 * 3600, 8760*3600 + 1}}},
		"a run after a late run": {cronJob("@every 100s"), time.Minute, 195 * time.Second, [][2]int{{100, 196}, {200, 200}, {300, 300}, {400, 400}, {500, 500}}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeNode(t, c.o)
			w.jobDuration = c.jobDuration
			w.run(1)
			w.now += c.downtime
			var runs [][2]int
			for range 400 {
				now := w.now
				if strings.Contains(w.run(1), "SuccessfulCreate") {
					runs = append(runs, [2]int{int(w.status.LastScheduleTime.Sub(epoch).Seconds()), int(now.Seconds())})
				}
			}
			require.Equal(t, c.want, runs)
		})
	}
}

// The agent decides only when it is woken, so the announced time must not depend on the time of the decision.
func TestIntervalScheduleKeepsItsNextTime(t *testing.T) {
	o := cronJob("@every 90s")
	state := workload.Decide(workload.Input{Workload: o, Now: pod.Timestamp{Wall: epoch.Add(time.Second / 2), BootID: "a"}}).State
	for now, want := range map[time.Time]time.Time{
		epoch.Add(63 * time.Second):  epoch.Add(90 * time.Second),
		epoch.Add(100 * time.Second): epoch.Add(180 * time.Second),
		epoch.Add(-time.Hour):        epoch.Add(90 * time.Second),
		epoch.AddDate(400, 0, 0):     epoch.AddDate(400, 0, 0).Add(90 * time.Second),
	} {
		d := workload.Decide(workload.Input{Workload: o, State: state, Now: pod.Timestamp{Wall: now, BootID: "b"}, RunsAsOrphan: noOrphan})
		require.Equal(t, want, d.Status.NextScheduleTime, now)
	}
}

// A schedule uses the host's time zone unless it names one, including across daylight saving changes.
func TestCronJobTimeZones(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	for zone, want := range map[string]string{"": "2026-03-29T04:30:00+02:00", "UTC": "2026-03-29T06:30:00+02:00"} {
		o := &batchv1.CronJob{Spec: batchv1.CronJobSpec{
			Schedule: "30 4 * * *", SuccessfulJobsHistoryLimit: new(int32(3)), FailedJobsHistoryLimit: new(int32(1)),
		}}
		if zone != "" {
			o.Spec.TimeZone = &zone
		}
		now := time.Date(2026, 3, 28, 20, 0, 0, 0, berlin)
		d := workload.Decide(workload.Input{Workload: o, Now: pod.Timestamp{Wall: now}, LoadZone: func(string) *time.Location { return time.UTC }})
		require.Equal(t, want, d.Status.NextScheduleTime.In(berlin).Format(time.RFC3339))
	}
}

// The first decision is at 00:00, the second at 05:00, and the third at 05:30. A run for 04:00 is due only if that time was in
// the schedule by then.
func TestEditedScheduleStartsNoEarlierRun(t *testing.T) {
	const four, noon = "0 4 * * *", "0 12 * * *"
	suspended := func(s *batchv1.CronJobSpec) { s.Suspend = new(true) }
	late := func(s *batchv1.CronJobSpec) { s.StartingDeadlineSeconds = new(int64(120)) }
	inLima := func(s *batchv1.CronJobSpec) { s.TimeZone = new("America/Lima") }
	otherImage := func(s *batchv1.CronJobSpec) { s.JobTemplate.Spec.Template = templateOf("a:2") }
	for name, c := range map[string]struct {
		first, second  *batchv1.CronJob
		upgraded, runs bool
	}{
		"schedule":                 {first: cronJob(noon), second: cronJob(four)},
		"schedule with a deadline": {first: cronJob(noon, late), second: cronJob(four, late)},
		"time zone":                {first: cronJob(four, inLima), second: cronJob(four)},
		"while suspended":          {first: cronJob(noon, suspended), second: cronJob(four, suspended)},
		"with the resumption":      {first: cronJob(noon, suspended), second: cronJob(four)},
		"with an upgrade":          {first: cronJob(noon), second: cronJob(four), upgraded: true},
		"only the template":        {first: cronJob(four, otherImage), second: cronJob(four), runs: true},
		"only a resumption":        {first: cronJob(four, suspended), second: cronJob(four), runs: true},
		"only an upgrade":          {first: cronJob(four, suspended), second: cronJob(four), upgraded: true, runs: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeNode(t, c.first)
			w.run(1)
			if c.upgraded {
				w.state.Schedule = ""
			}
			w.now, w.workload = 5*time.Hour, c.second
			log := w.run(1)
			w.now, w.workload = w.now+30*time.Minute, cronJob(four)
			log += w.run(1)
			require.Equal(t, c.runs, log != "", log)
			require.Zero(t, w.state.Missed.Dropped)
			w.now += 24 * time.Hour
			require.Contains(t, w.run(1), "SuccessfulCreate", "a run that is missed after the edit is caught up")
		})
	}
}

func TestEditedJobWaitsForOldPods(t *testing.T) {
	w := newFakeNode(t, job(1, 1))
	w.stopDelay = 30 * time.Second
	w.run(2)
	w.workload = job(1, 1, func(s *batchv1.JobSpec) { s.Template, s.ActiveDeadlineSeconds = templateOf("a:2"), new(int64(10)) })
	require.Equal(t, "   2  fill-0 ends", w.run(20))
	require.Contains(t, w.status.Message, "previous run")
	require.Equal(t, lines("  32  fill-0 is gone", "  32  fill-1 starts with a:2",
		"  42  DeadlineExceeded: Job was active longer than specified deadline"), w.run(30))
}

func TestForbidWaitsForPodsOfDeletedRun(t *testing.T) {
	for _, next := range []string{"manual", "backup-29538722"} {
		o := cronJob("* * * * *", func(s *batchv1.CronJobSpec) { s.ConcurrencyPolicy = batchv1.ForbidConcurrent })
		w := newFakeNode(t, o)
		w.stopDelay = 30 * time.Second
		w.run(110)
		w.state.DeleteRun("backup-29538721")
		if next == "manual" {
			w.state.StartRun(o, next, w.at(w.now))
		}
		require.Equal(t, " 110  backup-29538721-0 ends", w.run(30))
		require.Contains(t, w.run(1), " 140  "+next+"-0 starts")
	}
}

// The reason must not hide a pod that has failed by its own fault.
func TestFailureBesideInterruptionExceedsBackoffLimit(t *testing.T) {
	w := nodeWithJob(t, job(2, 2, func(s *batchv1.JobSpec) { s.BackoffLimit = new(int32(0)) }))
	w.run(2)
	for otherIsInterrupted, want := range map[bool]string{true: "Interrupted", false: "BackoffLimitExceeded"} {
		pods := w.ownedPods()
		for name, p := range pods {
			p.Phase, p.HasBegun, p.Interrupted = "Failed", true, name == "fill-0" || otherIsInterrupted
			pods[name] = p
		}
		d := workload.Decide(workload.Input{Workload: w.workload, OwnedPods: pods, State: w.state, Now: w.at(3)})
		require.Equal(t, want, d.Status.Reason)
		require.Len(t, d.Pods, 2, "the pods stay for their logs")
	}
}
