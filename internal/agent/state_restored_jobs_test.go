package agent

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

// backupFixture is a chart whose Job seed must not run twice on the same data.
type backupFixture struct{ chartFixture }

var seedKey = apps.Key{Kind: "Job", Namespace: "shop", Name: "seed"}

// setSeed declares seed as an ordinary "Job", as a "Pod" that is an install hook, or as a Job with the given hook events.
func (b backupFixture) setSeed(form, task string) {
	switch form {
	case "Job":
		b.put(&batchv1.Job{ObjectMeta: metaOf("seed"), Spec: b.taskSpec(task)})
	case "Pod":
		p := &corev1.Pod{ObjectMeta: metaOf("seed"), Spec: b.taskSpec(task).Template.Spec}
		p.Annotations["helm.sh/hook"], p.Annotations[pod.OriginAnnotation] = "post-install", pod.Origin(b.web)
		b.set.Pods = []*corev1.Pod{p}
	default:
		b.setHook("seed", form, 0, task)
	}
}

// tasks delivers the manifest, and returns the tasks that have ended within five minutes.
func (b backupFixture) tasks() (ended []string) {
	for event := range strings.FieldsSeq(b.applyFor(5 * time.Minute)) {
		if strings.HasPrefix(event, "task") {
			ended = append(ended, event)
		}
	}
	return ended
}

// restoreOnNewMachine starts an agent that has nothing but a copy of the kept file.
func (b backupFixture) restoreOnNewMachine(backup []byte) {
	b.send(objects.FileSource)
	b.advance(time.Minute)
	require.Empty(b, b.running())
	b.restartWithFile(backup, true)
}

func (b backupFixture) restartSeed() error {
	_, err := b.a.RestartWorkload(b.Context(), seedKey.Kind, seedKey.Namespace, seedKey.Name)
	return err
}

// withSeeds runs a test for each form of seed, after its first run has succeeded.
func withSeeds(t *testing.T, test func(b backupFixture, form string)) {
	t.Helper()
	for _, form := range []string{"Job", "Pod", "pre-install", "post-install"} {
		t.Run(form, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				b := backupFixture{c}
				b.setSeed(form, "task1")
				require.Equal(b, []string{"task1"}, b.tasks())
				require.Equal(b, []string{"shop/job/seed"}, b.keptNames())
				test(b, form)
			})
		})
	}
}

func TestRestoredJobRunsOnlyOnRequest(t *testing.T) {
	needs.Long(t)
	withSeeds(t, func(b backupFixture, _ string) {
		require.ErrorContains(b, b.restartSeed(), "cannot be restarted")
		backup := b.keptContent()
		b.restoreOnNewMachine(backup)
		b.send(objects.FileSource) // the manifest arrives late
		b.restart()
		require.Equal(b, string(backup), string(b.keptContent()), "the next backup has the Job too")
		require.Empty(b, b.tasks())
		b.restart()
		require.Empty(b, b.tasks())
		require.True(b, b.ready("web-0"))
		require.Empty(b, b.a.Problems())
		require.Equal(b, map[string]int{"NotRunAgain": 1}, b.eventCounts("seed"))
		require.Contains(b, b.events("seed")[0], "run nodelet restart shop/job/seed")

		web := b.containerID("web-0", b.mainContainer().Name)
		require.NoError(b, b.restartSeed())
		b.settle()
		require.NoFileExists(b, b.keptPath(), "the new run has not succeeded")
		b.restart()
		require.Equal(b, []string{"task1"}, b.tasks())
		require.Equal(b, web, b.containerID("web-0", b.mainContainer().Name))
		require.Equal(b, string(backup), string(b.keptContent()))
		require.ErrorContains(b, b.restartSeed(), "cannot be restarted")
	})
}

func TestNewTemplateAfterRestoreRunsOnlyAnOrdinaryJob(t *testing.T) {
	needs.Long(t)
	withSeeds(t, func(b backupFixture, form string) {
		b.restoreOnNewMachine(b.keptContent())
		b.setSeed(form, "task2")
		if form == "Job" {
			require.Equal(b, []string{"task2"}, b.tasks())
			require.Empty(b, b.eventsWithReason("seed", "NotRunAgain"))
		} else {
			require.Empty(b, b.tasks())
		}
	})
}

func TestRestoreRunsFailedJobsAndUpgradeHooksAgain(t *testing.T) {
	withChart(t, func(c chartFixture) {
		b := backupFixture{c}
		b.setSeed("Job", "task1")
		b.put(&batchv1.Job{ObjectMeta: metaOf("failed"), Spec: b.taskSpec("task-bad")})
		b.setHook("failed-hook", "post-install", 0, "task-bad-hook")
		b.setHook("migrate", "pre-install,pre-upgrade", 0, "task-migrate")
		require.Len(b, b.tasks(), 4)
		require.Equal(b, []string{"shop/job/seed"}, b.keptNames())
		b.restoreOnNewMachine(b.keptContent())
		require.ElementsMatch(b, []string{"task-bad", "task-bad-hook", "task-migrate"}, b.tasks())
	})
}

// The restored manifest is a first install, although Helm's rules have kept some of its install hooks from ever running.
func TestRestoreRunsNoInstallHookThatAnUpgradeHasBrought(t *testing.T) {
	needs.Long(t)
	for name, upgrade := range map[string]func(b backupFixture){
		"renamed": func(b backupFixture) { b.remove("seed"); b.setHook("seed-2", "post-install", 0, "task2") },
		"added":   func(b backupFixture) { b.setHook("other", "pre-install", 0, "task2") },
		"replaced by an upgrade hook": func(b backupFixture) {
			installHook := b.set.Workloads
			b.setSeed("pre-upgrade", "upgrade")
			b.set.Workloads = installHook
		},
	} {
		t.Run(name, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				b := backupFixture{c}
				b.setSeed("post-install", "task1")
				require.Len(b, b.tasks(), 1)
				upgrade(b)
				b.mainContainer().Image = "app:2"
				require.Empty(b, b.tasks())
				b.restart() // the source has not synced when the backup is made
				b.restoreOnNewMachine(b.keptContent())
				require.Empty(b, b.tasks())
				require.True(b, b.ready("web-0"))
			})
		})
	}
}

func TestDeletedJobLeavesTheKeptFile(t *testing.T) {
	needs.Long(t)
	forget := map[string]func(b backupFixture){
		"running agent": func(b backupFixture) {
			b.send(objects.FileSource)
			_, err := b.a.ForgetWorkload(b.Context(), seedKey)
			require.NoError(b, err)
			require.NoFileExists(b, b.keptPath())
		},
		"stopped agent": func(b backupFixture) {
			b.stop()
			_, err := ForgetStoredWorkload(b.cfg.RootDirectory, seedKey)
			require.NoError(b, err)
			require.NoFileExists(b, b.keptPath())
			b.start()
		},
	}
	for name, forgetSeed := range forget {
		t.Run(name, func(t *testing.T) {
			withSeeds(t, func(b backupFixture, _ string) {
				b.restoreOnNewMachine(b.keptContent())
				forgetSeed(b)
				require.Equal(b, []string{"task1"}, b.tasks())
			})
		})
	}
}

func TestDeletionWithoutAnAgentRemovesOnlyItsOwnJobs(t *testing.T) {
	needs.Long(t)
	withSeeds(t, func(b backupFixture, _ string) {
		b.setHook("ignored", "post-install", 0, "task2")
		require.Empty(b, b.tasks())
		b.stop()
		deleteFile := func(origin string) {
			_, err := DeleteStoredKept(b.cfg.RootDirectory, agentapi.DeleteKeptRequest{Deletions: []apps.Deletion{{Origin: origin}}})
			require.NoError(b, err)
		}
		deleteFile("/other.yaml")
		require.Equal(b, []string{"shop/job/ignored", "shop/job/seed"}, b.keptNames())
		deleteFile(pod.Origin(b.web))
		require.NoFileExists(b, b.keptPath())
		b.start()
	})
}

func TestDeletionWithoutAnAgentLeavesRestoredJobsForTheAgent(t *testing.T) {
	needs.Long(t)
	withSeeds(t, func(b backupFixture, _ string) {
		backup := b.keptContent()
		b.restoreOnNewMachine(nil)
		b.stop()
		require.NoError(b, os.WriteFile(b.keptPath(), backup, 0o600))
		_, err := DeleteStoredKept(b.cfg.RootDirectory, agentapi.DeleteKeptRequest{Deletions: []apps.Deletion{{Origin: "/other.yaml"}}})
		require.NoError(b, err)
		b.start()
		require.Empty(b, b.tasks())
	})
}

func TestRestoreOnTheSameMachineReplacesOnlyTheRunOfARemovedJob(t *testing.T) {
	for _, isRemoved := range []bool{false, true} {
		withChart(t, func(c chartFixture) {
			b := backupFixture{c}
			b.setSeed("Job", "task1")
			require.Len(b, b.tasks(), 1)
			backup := b.keptContent()
			b.setSeed("Job", "task2")
			require.Len(b, b.tasks(), 1)
			if isRemoved { // the old manifest comes back with the old data
				b.send(objects.FileSource)
				b.advance(time.Minute)
				b.setSeed("Job", "task1")
			}
			b.restartWithFile(backup, false)
			require.Empty(b, b.tasks())
			require.Empty(b, b.a.Problems())
		})
	}
}

func TestUpgradeRecordsTheJobsThatHaveSucceeded(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.1.0-2", "workloads", func(s *testAgent, _ objects.Set) {
		s.settle()
		require.Equal(s, []string{"shop/job/completed"}, s.keptNames(), "without the running Job and the runs of the CronJob")
	})
}
