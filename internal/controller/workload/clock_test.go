package workload_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

// clockReading is a boot ID, the uptime and wall clock in hours, and the event reason that is expected at that time.
type clockReading struct {
	boot         string
	uptime, wall int
	want         string
}

func TestWrongClock(t *testing.T) {
	const run, behind, expired = "SuccessfulCreate", "ClockBehind", batchv1.JobReasonDeadlineExceeded
	unset := -int(epoch.Unix() / 3600) // 1970
	daily := cronJob("0 3 * * *")
	limited := job(1, 1, func(s *batchv1.JobSpec) { s.ActiveDeadlineSeconds = new(int64(5 * 3600)) })
	for name, c := range map[string]struct {
		object   apps.Object
		readings []clockReading
	}{
		"correction triggers no early run":   {daily, []clockReading{{"a", 0, 8, ""}, {"b", 0, -64, behind}, {"b", 1, 9, ""}, {"b", 19, 27, run}}},
		"correction repeats no run":          {daily, []clockReading{{"a", 0, 2, ""}, {"a", 1, 3, run}, {"b", 0, unset, behind}, {"b", 3, unset + 3, behind}, {"b", 4, 9, ""}}},
		"missed run starts after correction": {daily, []clockReading{{"a", 0, 8, ""}, {"b", 0, unset, behind}, {"b", 1, 80, run}, {"b", 2, 81, ""}}},
		"boot with a stale saved clock":      {daily, []clockReading{{"a", 0, 8, ""}, {"b", 0, 9, ""}, {"b", 1, 80, run}}},
		"created while the clock is unset":   {daily, []clockReading{{"a", 0, unset, ""}, {"a", 1, 9, ""}, {"b", 0, 10, ""}, {"b", 17, 27, run}}},
		"run became due before correction":   {daily, []clockReading{{"a", 0, unset, ""}, {"a", 2, 4, run}}},
		"clock set back after a run":         {daily, []clockReading{{"a", 0, 2, ""}, {"a", 1, 3, run}, {"a", 1, 2, behind}, {"a", 2, 3, ""}}},
		"clock is never set":                 {daily, []clockReading{{"a", 0, unset, ""}, {"a", 3, unset + 3, run}}},
		"clock is briefly ahead":             {daily, []clockReading{{"a", 0, 8, ""}, {"a", 1, 9009, ""}, {"a", 2, 10, ""}, {"b", 0, 27, run}}},
		"created while the clock is ahead":   {daily, []clockReading{{"a", 0, 9000, ""}, {"a", 1, 3, behind}}},

		"Job started while the clock is unset": {limited, []clockReading{{"a", 0, unset, ""}, {"a", 1, 1, ""}, {"b", 0, 4, ""}, {"b", 1, 5, expired}}},
		"Job deadline with an unset clock":     {limited, []clockReading{{"a", 0, 0, ""}, {"b", 4, unset + 4, ""}, {"b", 5, unset + 5, expired}}},
	} {
		t.Run(name, func(t *testing.T) {
			stored := []byte("{}")
			for _, r := range c.readings {
				var state workload.State
				require.NoError(t, json.Unmarshal(stored, &state))
				now := pod.Timestamp{BootID: r.boot, Boot: time.Duration(r.uptime) * time.Hour, Wall: epoch.Add(time.Duration(r.wall) * time.Hour)}
				d := workload.Decide(workload.Input{Workload: c.object, State: state, StatePersisted: true, Now: now})
				if r.want == "" {
					require.Empty(t, d.Events, r)
				} else {
					require.Len(t, d.Events, 1, r)
					require.Equal(t, r.want, d.Events[0].Reason, r)
				}
				if r.want == behind {
					require.Contains(t, d.Status.Message, "set the clock")
					require.True(t, d.Status.NextScheduleTime.After(state.FirstSeen), r)
				}
				require.False(t, d.State.FirstSeen.Before(state.FirstSeen) || d.State.Scheduled.Before(state.Scheduled), r)
				if _, isCronJob := c.object.(*batchv1.CronJob); isCronJob {
					d.State.Runs = nil // a pruned release state must not allow a repeat
				}
				var err error
				stored, err = json.Marshal(d.State)
				require.NoError(t, err)
			}
		})
	}
}
