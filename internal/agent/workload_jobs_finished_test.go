package agent

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestFailedJobKeepsItsLogs(t *testing.T) {
	needs.Long(t)
	const deadline, backoff = "DeadlineExceeded", "BackoffLimitExceeded"
	kinds := map[string]string{"Job": "%s", "CronJob": `{schedule: "1 0 * * *", timeZone: UTC, jobTemplate: {spec: %s}}`}
	for name, c := range map[string]struct{ limit, policy, script, reason string }{
		"crash loop":           {"backoffLimit: 2", "OnFailure", "exit 1", backoff},
		"deadline":             {"activeDeadlineSeconds: 20", "Never", "sleep 9999", deadline},
		"deadline in back-off": {"activeDeadlineSeconds: 20", "OnFailure", "exit 1", deadline},
		"exit 0 on SIGTERM":    {"activeDeadlineSeconds: 20", "OnFailure", "trap 'exit 0' TERM; sleep 9999 & wait", deadline},
	} {
		for kind, wrap := range kinds {
			t.Run(kind+" "+name, func(t *testing.T) {
				set := jobSet(t, kind, fmt.Sprintf(wrap, fmt.Sprintf(`{%s, template: {spec: {restartPolicy: %s,
  containers: [{name: main, image: "app:1", command: [sh, -c, "echo why; %s"]}]}}}`, c.limit, c.policy, c.script)))
				withAgent(t, fakecri.Options{LogFiles: true, Latency: map[string]time.Duration{"StartContainer": 2 * time.Second}}, fileSource, func(s *testAgent) {
					s.sendSet(set)
					s.advance(3 * time.Minute)
					starts := s.calls("StartContainer", "")
					name := starts[0].Pod
					for _, disturb := range []func(){func() {}, s.restart, s.powerCycle} {
						disturb()
						s.sendSet(set)
						s.advance(6 * time.Minute) // beyond the longest back-off
						require.Empty(s, s.running())
						require.Len(s, s.calls("StartContainer", ""), len(starts))
						require.Equal(s, corev1.PodFailed, s.getPod(name).Status.Phase)
						require.Equal(s, c.reason, s.getPod(name).Status.Reason)
						log, err := s.log(logRequest(name))
						require.NoError(s, err)
						require.Equal(s, "why\n", log)
						if len(starts) > 1 {
							log, err = s.log(logRequest(name, previous))
							require.NoError(s, err)
							require.Equal(s, "why\n", log)
						}
					}
					s.send("file")
					s.advance(time.Minute)
					require.Empty(s, s.cri.Snapshot().Containers)
				})
			})
		}
	}
}

// The program takes 30 seconds to stop.
func TestNextRunWaitsUntilOldPodsHaveStopped(t *testing.T) {
	needs.Long(t)
	const job = `{activeDeadlineSeconds: 60, template: {spec: {restartPolicy: Never, terminationGracePeriodSeconds: 40,
  containers: [{name: main, image: "app:%d"}]}}}`
	const cronJob = `{schedule: "* * * * *", concurrencyPolicy: Forbid, jobTemplate: {spec: ` + job + `}`
	for name, c := range map[string]struct{ kind, spec string }{
		"edited Job":             {"Job", job},
		"Forbid":                 {"CronJob", cronJob + "}"},
		"Forbid without history": {"CronJob", cronJob + ", failedJobsHistoryLimit: 0}"},
	} {
		t.Run(name, func(t *testing.T) {
			var running, overlaps atomic.Int32
			program := func(ctx context.Context, p *fakecri.Process) int {
				overlaps.Add(running.Add(1) - 1)
				defer running.Add(-1)
				select {
				case <-ctx.Done():
				case <-p.Terminated():
					p.Sleep(30 * time.Second)
				}
				return 1
			}
			withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"app": program}}, fileSource, func(s *testAgent) {
				s.sendSet(jobSet(t, c.kind, fmt.Sprintf(c.spec, 1)))
				s.advance(10 * time.Second)
				for _, wait := range []time.Duration{10 * time.Second, 110 * time.Second, 40 * time.Second} { // restarts during the stop
					s.restart()
					s.sendSet(jobSet(t, c.kind, fmt.Sprintf(c.spec, 2)))
					s.advance(wait)
				}
				require.Len(s, s.calls("StartContainer", ""), 2)
				require.Zero(s, overlaps.Load())
			})
		})
	}
}

func TestFinishedJobIsRememberedForSevenDays(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		const day = 24 * time.Hour
		job := jobOf("fill", "app:1")
		applyAndCountRuns := func() int {
			s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{job}})
			s.advance(time.Minute)
			return len(s.calls("CreateContainer", ""))
		}
		removeManifestFor := func(d time.Duration) {
			s.send("file")
			s.stop()
			s.advance(d)
			s.start()
			s.send("file")
		}
		forget := func() agentapi.ForgottenWorkload {
			response, err := s.a.ForgetWorkload(s.Context(), apps.KeyOf(job))
			require.NoError(s, err)
			return response
		}
		require.Equal(s, 1, applyAndCountRuns())
		s.send("file") // removes the Job for half a second
		require.Equal(s, 1, applyAndCountRuns())
		for range 2 { // each absence is timed separately
			removeManifestFor(7*day - time.Hour)
			require.Equal(s, 1, applyAndCountRuns())
		}
		removeManifestFor(7 * day)
		require.Equal(s, 2, applyAndCountRuns())

		require.Equal(s, agentapi.ForgottenWorkload{Declared: true}, forget())
		require.Equal(s, 2, applyAndCountRuns())
		s.send("file")
		require.Equal(s, agentapi.ForgottenWorkload{Forgotten: true}, forget())
		require.Equal(s, 3, applyAndCountRuns())

		s.stop()
		forgotten, err := ForgetStoredWorkload(s.cfg.RootDirectory, apps.KeyOf(job))
		require.NoError(s, err)
		require.True(s, forgotten)
		s.start()
		require.Equal(s, 4, applyAndCountRuns())
	})
}
