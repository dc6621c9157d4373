package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

func (c chartFixture) history() (out []string) {
	list, err := c.a.Releases(c.Context())
	require.NoError(c, err)
	for _, r := range list.Items[0].Releases {
		out = append(out, strings.TrimSpace(fmt.Sprint(r.Number, " ", r.Images, r.Changed, " ", r.Result, " ", r.Cause)))
	}
	return out
}

func TestHooksRunFirstByWeight(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("a", "pre-install,pre-upgrade", 10, "last")
		c.setHook("c", "pre-install", -1, "second")
		c.setHook("b", "pre-install", -1, "first")
		require.Empty(c, c.apply())
		c.expect(apps.ReasonWaitingForHook)
		require.Equal(c, "waiting for the Helm hook shop/job/b", c.rollout("web").Message)
		c.restart()
		require.Equal(c, "first second last +web-0=1", c.applyFor(5*time.Minute))
		c.expect(apps.ReasonAvailable, "web-0=1")
	})
}

func TestPostInstallHookDelaysOnlyUpgrades(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("migrate", "post-install,pre-upgrade", 0, "m1")
		require.Equal(c, "+web-0=1 m1", c.applyFor(2*time.Minute))
		c.setHook("migrate", "post-install,pre-upgrade", 0, "m2")
		c.mainContainer().Image = "app:2"
		require.Equal(c, "m2 -web-0 +web-0=2", c.applyFor(2*time.Minute))
	})
}

func TestFailedHookStopsRelease(t *testing.T) {
	needs.Long(t)
	for name, change := range map[string]func(c chartFixture){
		"image":  func(c chartFixture) { c.mainContainer().Image = "app:2" },
		"values": func(c chartFixture) { c.setValue("b") },
		"label":  func(c chartFixture) { c.web.Spec.Template.Labels = map[string]string{"version": "2"} },
	} {
		t.Run(name, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				c.setValue("a")
				c.release("1", "m1")
				c.setHook("migrate", "pre-upgrade", 0, "bad")
				change(c)
				require.Regexp(c, "^bad.$", c.applyFor(20*time.Minute))
				c.expect(apps.ReasonHookFailed, "web-0=1a")
				require.Equal(c, apps.RolloutFailed, c.rollout("web").Phase)

				c.restart()
				require.Empty(c, c.applyFor(2*time.Minute), "the hook does not run again")
				c.reboot()
				c.expect(apps.ReasonHookFailed, "web-0=1a")
				c.sendSet(objects.Set{Source: "file"})
				c.advance(time.Minute)
				c.web.Spec.Replicas = new(int32(2))
				require.NotContains(c, c.applyFor(2*time.Minute), "bad")
				c.expect(apps.ReasonHookFailed, "web-0=1a", "web-1=1a")

				c.setHook("migrate", "pre-upgrade", 0, "m2")
				require.Regexp(c, "^m2", c.applyFor(3*time.Minute))
				require.Equal(c, apps.RolloutComplete, c.rollout("web").Phase)
			})
		})
	}
}

func TestFailedHookRunsAgainWithCorrectedRelease(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setConfig("env", "a")
		c.setEnvFrom("env")
		c.release("1", "m1")
		c.setConfig("env", "bad")
		require.Equal(c, "m2bad", c.release("2", "m2"))
		_, err := c.a.RestartWorkload(c.Context(), "Deployment", "shop", "web")
		require.NoError(c, err)
		require.Equal(c, "m2bad", c.applyFor(2*time.Minute), "on request")
		c.setConfig("env", "b")
		require.Equal(c, "m2b -web-0 +web-0=2b", c.release("2", "m2"))
	})
}

func TestHookDelaysNoUndoAndNoRollback(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.release("1", "m1")
		require.Equal(c, "m2 -web-0 +web-0=1", c.release("bad", "m2"))
		c.expect(apps.ReasonRolledBack, "web-0=1")
		require.Equal(c, "bad", c.release("2", "bad"))
		c.release("2", "m3")
		c.advance(time.Hour)
		require.Equal(c, "-web-0 +web-0=1", c.release("1", "m1"), "an old migration may fail on the new schema")
		c.expect(apps.ReasonAvailable, "web-0=1")
	})
}

func TestRemovedHookReleasesWorkloads(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.release("1", "m1")
		c.release("2", "bad")
		c.set.Workloads = nil
		c.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload(c.web)}})
		c.advance(time.Minute)
		c.expect(apps.ReasonAvailable, "web-0=2")
	})
}

func TestJobsAndCronJobsWaitForHook(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		setTasks := func(version string) {
			c.put(&batchv1.Job{ObjectMeta: metaOf("once"), Spec: c.taskSpec("once" + version)})
			c.put(&batchv1.CronJob{ObjectMeta: metaOf("hourly"), Spec: batchv1.CronJobSpec{
				Schedule: "30 * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec("hourly" + version)},
			}})
		}
		setTasks("1")
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m1")
		require.Equal(c, "m1 +web-0=1 once1 hourly1", c.applyFor(time.Hour))
		setTasks("2")
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "bad")
		require.Equal(c, "bad hourly1", c.applyFor(time.Hour))
		require.Equal(c, apps.ReasonHookFailed, c.rollout("once").Reason)
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m2")
		require.Equal(c, "m2 once2 hourly2", c.applyFor(time.Hour))
	})
}

func TestRemovalsAndServicesWaitForHook(t *testing.T) {
	withChart(t, func(c chartFixture) {
		setPort := func(port int32) {
			service := &corev1.Service{ObjectMeta: metaOf("web"), Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: port}}}}
			c.set.Objects = []objects.Object{service}
		}
		expect := func(port int32, running string) {
			require.Equal(t, []string{running}, c.running())
			require.Equal(t, port, c.a.components.Objects.LocalServices()[0].Spec.Ports[0].Port)
		}
		setPort(1)
		c.release("1", "m1")
		setPort(2)
		c.web.Name = "renamed"
		c.release("2", "bad")
		expect(1, "web-0 main")
		c.reboot()
		expect(1, "web-0 main")

		service := c.set.Objects
		c.sendSet(objects.Set{Source: "file", Workloads: c.sent.Workloads})
		require.Empty(t, c.a.components.Objects.LocalServices(), "a removal alone is no release")

		c.set.Objects = service
		c.release("2", "m2")
		expect(2, "renamed-0 main")
	})
}

func TestHookExcusesNoCrashOfAnotherApplication(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.apply()
		c.setHook("migrate", "pre-install", 0, "m1")
		c.set.Workloads[0].GetAnnotations()[pod.OriginAnnotation] = "/other"
		c.applyImage("bad")
		c.expect(apps.ReasonRolledBack, "web-0=1")
	})
}

func TestHooksRunForEachUpgrade(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.setValue("a")
		c.setHook("backup", "pre-upgrade", 0, "backup-")
		c.setHook("migrate", "pre-install,pre-upgrade", 1, "migrate-")
		c.setHook("announce", "post-upgrade", 0, "announce-")
		apply := func() string { return c.applyFor(5 * time.Minute) }
		require.Equal(c, "migrate-a +web-0=1a", apply())
		c.mainContainer().Image = "app:2"
		require.Equal(c, "backup-a migrate-a -web-0 +web-0=2a announce-a", apply())
		c.setValue("b")
		c.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		require.Equal(c, "backup-b migrate-b -web-0 +web-0=2b announce-b", apply())
		c.setValue("c")
		require.Equal(c, "backup-c migrate-c -web-0 +web-0=2c announce-c", apply(), "values alone")

		require.Empty(c, apply(), "an unchanged file")
		c.restart()
		require.Empty(c, apply(), "a restart of the agent")
		c.sendSet(objects.Set{Source: "file"})
		require.Equal(c, "-web-0 +web-0=2c", apply(), "a file that comes back")
		c.web.Spec.Replicas = new(int32(2))
		require.Equal(c, "+web-1=2c", apply(), "replicas")
		c.web.Spec.Replicas = new(int32(1))
		apply()
		c.setValue("b")
		require.Equal(c, "-web-0 +web-0=2b", apply(), "a return")
		c.mainContainer().Image = "app:bad"
		require.Equal(c, 1, strings.Count(c.applyFor(time.Hour), "backup"), "a rollback and its retries")
	})
}

func TestRenamedHookMustSucceedToo(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("backup-1", "pre-upgrade", 0, "bad")
		require.Equal(c, "+web-0=1", c.apply())
		c.mainContainer().Image = "app:2"
		for _, name := range []string{"backup-2", "backup-3"} {
			c.set.UpgradeHooks = nil
			c.setHook(name, "pre-upgrade", 0, "bad")
			require.Equal(c, "bad", c.applyFor(5*time.Minute))
			c.expect(apps.ReasonHookFailed, "web-0=1")
		}
		c.mainContainer().Image = "app:1"
		require.Equal(c, "bad", c.applyFor(5*time.Minute), "the hook has never succeeded")
		c.expect(apps.ReasonAvailable, "web-0=1")

		c.set.UpgradeHooks = nil
		c.setHook("backup-1", "pre-upgrade", 0, "bad")
		require.Empty(c, c.applyFor(5*time.Minute))
		c.expect(apps.ReasonAvailable, "web-0=1")
		require.Equal(c, apps.RolloutComplete, c.rollout("web").Phase, "the undo has not failed")
	})
}

func TestCorrectedUpgradeRepeatsAllHooksButRestartOnlyTheFailedOne(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("backup", "pre-upgrade", -1, "backup")
		c.release("1", "m1")
		require.Equal(c, "backup bad", c.release("2", "bad")+c.applyFor(time.Minute))
		_, err := c.a.RestartWorkload(c.Context(), "Deployment", "shop", "web")
		require.NoError(c, err)
		require.Equal(c, "bad", c.applyFor(5*time.Minute))
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m2")
		require.Equal(c, "backup m2 -web-0 +web-0=2", c.applyFor(5*time.Minute))
	})
}

func TestLaterReleaseLetsRunningHookFinish(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.release("1", "m")
		require.Empty(c, c.applyImage("bad"))
		c.mainContainer().Image = "app:2"
		require.Equal(c, "m m -web-0 +web-0=2", c.applyFor(5*time.Minute)) //nolint:dupword // the hook runs twice
		require.Empty(c, c.calls("StopContainer", "migrate-1"))
	})
}

func TestHookOfAnotherKindStartsInItsTurn(t *testing.T) {
	withChart(t, func(c chartFixture) {
		db := deploymentOf(1, "app:2")
		db.SetName("db")
		db.GetAnnotations()["helm.sh/hook"] = "pre-install"
		c.put(db)
		c.setHook("first", "pre-install", -1, "first")
		c.setHook("check", "pre-install", 0, "check")
		require.Equal(c, "first +db-0=2 check +web-0=1", c.applyFor(5*time.Minute))
	})
}

func TestPodHookMustComplete(t *testing.T) {
	withChart(t, func(c chartFixture) {
		release := func(tag, task string) string {
			p := &corev1.Pod{ObjectMeta: metaOf("migrate"), Spec: c.taskSpec(task).Template.Spec}
			p.Annotations["helm.sh/hook"], p.Annotations[pod.OriginAnnotation] = "pre-install,pre-upgrade", pod.Origin(c.web)
			c.set.Pods, c.mainContainer().Image = []*corev1.Pod{p}, "app:"+tag
			return c.applyFor(5 * time.Minute)
		}
		require.Equal(c, "m +web-0=1", release("1", "m"))
		require.Equal(c, "m -web-0 +web-0=2", release("2", "m"))
		c.restart()
		require.Empty(c, release("2", "m"))
		require.Equal(c, "bad", release("bad", "bad"))
		c.expect(apps.ReasonHookFailed, "web-0=2")
	})
}

func TestInstallHookCanBeCorrectedUntilItSucceeds(t *testing.T) {
	withChart(t, func(c chartFixture) {
		for _, step := range [][2]string{{"bad", "bad"}, {"seed", "seed +web-0=1"}, {"other", ""}} {
			c.setHook("seed", "pre-install", 0, step[0])
			require.Equal(c, step[1], c.applyFor(5*time.Minute))
		}
	})
}

func TestStatusSuggestsPostInstall(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "bad")
		c.apply()
		require.NotContains(c, c.rollout("web").Message, "post-install")
		c.applyFor(time.Minute)
		require.Contains(c, c.rollout("web").Message, "post-install")
		c.setHook("migrate", "post-install,pre-upgrade", 0, "bad")
		require.Equal(c, "+web-0=1 bad", c.applyFor(5*time.Minute), "the hook gets another run")
	})
}

func TestNewBuildWaitsForHooks(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.web.Annotations[pod.FollowTagsAnnotation] = rarely
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m")
		apis.TemplateOf(c.set.Workloads[0]).Spec.InitContainers = []corev1.Container{{Name: "schema", Image: "app:1", Env: []corev1.EnvVar{{Name: "VALUE", Value: "done"}}}}
		c.applyFor(5 * time.Minute)
		c.findBuild(apps.ParseKey("shop/deployment/web"))
		require.Equal(c, "m -web-0 +web-0=new", c.applyFor(5*time.Minute))
		require.Equal(c, newBuild, c.getPod("migrate-1").Spec.InitContainers[0].Image)
		c.restart()
		require.Empty(c, c.applyFor(5*time.Minute))
		require.Equal(c, []string{"1 [app:1 task:1] [] Complete", "2 [" + newBuild + "] [] Complete"}, c.history())
	})
}

func TestHistorySurvivesReboot(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.release("1", "m")
		c.release("bad", "m")
		c.release("2", "bad")
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m")
		c.apply()
		c.release("1", "m")
		c.reboot()
		require.Equal(c, []string{
			"1 [app:1 task:1] [] Complete",
			"2 [app:bad] [shop/deployment/web] RolledBack shop/deployment/web: container main of pod web-0 exited 3 times, last with code 1 (Error)",
			"3 [app:2] [shop/deployment/web shop/job/migrate] Failed shop/job/migrate: Job has reached the specified backoff limit",
			"4 [] [shop/job/migrate] Superseded",
			"5 [app:1] [shop/deployment/web] Complete",
		}, c.history())
	})
}

// The agent stops between two hooks, so the outcome of the release has not changed since the first hook succeeded. The next release
// arrives with the start and replaces that hook's run at once, which leaves only the application's record of the success.
func TestSuccessOfPostUpgradeHookSurvivesARestart(t *testing.T) {
	withChart(t, func(c chartFixture) {
		declareUpgrade := func() {
			c.setHook("first", "post-upgrade", 0, "first")
			c.setHook("second", "post-upgrade", 1, "second")
			c.mainContainer().Image = "app:2"
		}
		c.apply()
		declareUpgrade()
		require.Equal(c, "-web-0 +web-0=2 first", c.applyFor(110*time.Second))
		require.Equal(c, apps.RolloutProgressing, c.latestRelease().Result)

		c.restart()
		c.setHook("first", "pre-upgrade", 0, "other")
		c.remove("second")
		c.mainContainer().Image = "app:3"
		require.Contains(c, c.applyFor(5*time.Minute), "other")

		declareUpgrade()
		require.Equal(c, "+web-0=2 second", c.applyFor(5*time.Minute), "the return runs only the hook that has not succeeded")
	})
}
