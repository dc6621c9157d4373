package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// buildFixture runs web from the tag shop:dev. The build N reports the version N. As a hook, it records "migrateN" instead.
type buildFixture struct{ chartFixture }

func withBuilds(t *testing.T, test func(b buildFixture)) {
	t.Helper()
	var b buildFixture
	programs := map[string]fakecri.Program{"task:1": func(context.Context, *fakecri.Process) int { return 0 }}
	for _, build := range []string{"1", "2", "3", "bad"} {
		programs["build:"+build] = func(ctx context.Context, p *fakecri.Process) int {
			if p.Env["TASK"] == "" {
				return b.program(build)(ctx, p)
			}
			p.Sleep(20 * time.Second)
			b.mu.Lock()
			defer b.mu.Unlock()
			b.processEvents = append(b.processEvents, p.Env["TASK"]+build)
			return strings.Count(build, "bad")
		}
	}
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		b.rolloutFixture = r
		r.setMaxUnavailable(1)
		r.mainContainer().Image = "shop:dev"
		b.moveTag("1")
		test(b)
	})
}

func buildID(build string) string { return fmt.Sprintf("sha256:%x", strings.Repeat(build, 32)[:32]) }

func (b buildFixture) moveTag(build string) {
	for _, name := range []string{"build:" + build, "shop:dev"} { // the fake runtime keeps no image without a name
		b.cri.SetImage(fakecri.Image{Ref: name, ID: buildID(build), Present: true})
	}
}

func (b buildFixture) setMigration(events, image string) {
	job := &batchv1.Job{ObjectMeta: metaOf("migrate"), Spec: b.taskSpec("migrate")}
	job.Annotations["helm.sh/hook"], job.Spec.Template.Spec.Containers[0].Image = events, image
	b.put(job)
}

func (b buildFixture) install() {
	b.setMigration("pre-install,pre-upgrade", "shop:dev")
	require.Equal(b, "migrate1 +web-0=1", b.applyFor(2*time.Minute))
}

func (b buildFixture) installWithWorker() {
	worker := deploymentOf(1, "shop:dev").(*appsv1.Deployment)
	worker.Name = "worker"
	b.put(worker)
	b.setMigration("pre-install,pre-upgrade", "shop:dev")
	b.applyFor(2 * time.Minute)
}

// restartOf restarts a Deployment, and returns the process events.
func (b buildFixture) restartOf(name string) string {
	_, err := b.a.RestartWorkload(b.Context(), "Deployment", "shop", name)
	require.NoError(b, err)
	b.advance(2 * time.Minute) // the restart must work without a delivery
	return b.applyFor(time.Second)
}

// buildAfterCrash returns the version with which the container of a pod comes back.
func (b buildFixture) buildAfterCrash(name string) string {
	b.crash(name)
	b.applyFor(time.Second)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.serving[name]
}

func (b buildFixture) setEdit(value string) {
	b.mainContainer().Env = []corev1.EnvVar{{Name: "EDIT", Value: value}}
}

func TestWorkloadKeepsItsBuildUntilTheHooksRun(t *testing.T) {
	for _, events := range []string{"pre-install,pre-upgrade", "pre-upgrade", "post-upgrade"} {
		t.Run(events, func(t *testing.T) {
			withBuilds(t, func(b buildFixture) {
				b.setMigration(events, "shop:dev")
				b.applyFor(2 * time.Minute)
				b.moveTag("2")
				require.Equal(b, "1", b.buildAfterCrash("web-0"))
				b.web.Spec.Replicas = new(int32(2))
				require.Equal(b, "+web-1=1", b.apply(), "an added replica")
				b.web.Spec.Replicas = new(int32(0))
				b.apply()
				b.web.Spec.Replicas = new(int32(1))
				require.Equal(b, "+web-0=1", b.apply(), "a new pod")
				b.reboot()
				b.expect(apps.ReasonAvailable, "web-0=1")
				require.NoError(b, b.runCommand("repair"))
				b.expect(apps.ReasonAvailable, "web-0=1", "repair-0=1")
				b.applyFor(time.Second)

				want := "migrate2 -web-0 +web-0=2"
				if events == "post-upgrade" {
					want = "-web-0 +web-0=2 migrate2"
				}
				require.Equal(b, want, b.restartOf("web"))
				require.Equal(b, []string{"shop:dev (sha256:323232323232)"}, b.latestRelease().Images)
				require.True(b, b.latestRelease().RanHooks)
				require.Equal(b, "-web-0 +web-0=2", b.restartOf("web"), "the tag has not moved again")
				b.moveTag("3")
				require.Equal(b, "2", b.buildAfterCrash("web-0"))
			})
		})
	}
}

func TestRestartRightAfterTheInstallRunsTheHooks(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.setMigration("pre-install,pre-upgrade", "shop:dev")
		require.Equal(b, "migrate1 +web-0=1", b.applyFor(23*time.Second))
		b.moveTag("2")
		require.Equal(b, "migrate2 -web-0 +web-0=2", b.restartOf("web"))
	})
}

func TestWorkloadsThatKeepNoBuild(t *testing.T) {
	for name, edit := range map[string]func(b buildFixture){
		"no hook":      func(b buildFixture) { b.remove("migrate") },
		"install hook": func(b buildFixture) { b.setMigration("pre-install", "shop:dev") },
		"Always":       func(b buildFixture) { b.mainContainer().ImagePullPolicy = corev1.PullAlways },
		"followed":     func(b buildFixture) { b.web.Annotations[pod.FollowTagsAnnotation] = rarely },
	} {
		t.Run(name, func(t *testing.T) {
			withBuilds(t, func(b buildFixture) {
				b.setMigration("pre-install,pre-upgrade", "shop:dev")
				edit(b)
				b.applyFor(2 * time.Minute)
				b.moveTag("2")
				require.Equal(b, "-web-0 +web-0=2", b.restartOf("web"))
			})
		})
	}
}

func TestCronJobAndSidecarKeepNoBuild(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.web.Spec.Template.Labels = apps.Merge(b.web.Spec.Template.Labels, map[string]string{"logs": "v2"})
		b.setSidecarSet("log", "selector: {matchLabels: {logs: v2}}\ncontainers: [{name: log, image: 'shop:dev', env: [{name: TASK, value: sidecar}]}]")
		b.put(&batchv1.CronJob{ObjectMeta: metaOf("report"), Spec: batchv1.CronJobSpec{
			Schedule: "* * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: b.taskSpec("report")},
		}})
		apis.TemplateOf(b.set.Workloads[0]).Spec.Containers[0].Image = "shop:dev"
		b.setMigration("pre-upgrade", "shop:dev")
		b.applyFor(time.Minute)
		b.moveTag("2")
		events := b.applyFor(5 * time.Minute)
		require.Contains(b, events, "report2")
		require.Contains(b, events, "sidecar2")
	})
}

func TestFailedHookOfARestartKeepsTheOldBuild(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.install()
		b.moveTag("bad")
		require.Equal(b, "migratebad", b.restartOf("web"))
		b.restart()
		require.Empty(b, b.apply())
		b.expect(apps.ReasonHookFailed, "web-0=1")
		require.Equal(b, "1", b.buildAfterCrash("web-0"))
		b.moveTag("1")
		require.Equal(b, "migrate1 -web-0 +web-0=1", b.restartOf("web"))
		b.moveTag("bad")
		require.Equal(b, "migratebad", b.restartOf("web"), "that build has never passed its hook")
	})
}

func TestOnlyAReleaseWithHooksChangesTheBuild(t *testing.T) {
	for _, hookImage := range []string{"shop:dev", "task:1"} {
		t.Run(hookImage, func(t *testing.T) {
			withBuilds(t, func(b buildFixture) {
				b.setMigration("pre-install,pre-upgrade", hookImage)
				b.setEdit("a")
				b.applyFor(2 * time.Minute)
				b.moveTag("2")
				b.setEdit("b")
				require.Contains(b, b.applyFor(2*time.Minute), "+web-0=2")
				b.moveTag("3")
				b.setEdit("a")
				require.Equal(b, "-web-0 +web-0=2", b.applyFor(2*time.Minute), "a return runs no hook")
				require.Contains(b, b.restartOf("web"), "+web-0=3")
			})
		})
	}
}

func TestHooksRunOnceForTheRestartsOfOneBuild(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.installWithWorker()
		b.moveTag("2")
		require.Equal(b, "migrate2 -web-0 +web-0=2", b.restartOf("web"))
		events := b.restartOf("worker")
		require.Contains(b, events, "+worker-0=2")
		require.NotContains(b, events, "migrate")
	})
}

func TestWorkloadsGetTheBuildThatTheHookHasRun(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.installWithWorker()
		b.moveTag("2")
		b.setEdit("a")
		b.applyFor(10 * time.Second)
		b.moveTag("3")
		require.Equal(b, "migrate2 -web-0 +web-0=2", b.applyFor(2*time.Minute))
		require.Equal(b, "2", b.buildAfterCrash("worker-0"), "the old build must not start on the new schema")
		require.Equal(b, "migrate3 -web-0 +web-0=3", b.restartOf("web"))
		events := b.restartOf("worker")
		require.Contains(b, events, "+worker-0=3")
		require.NotContains(b, events, "migrate")
	})
}

func TestCorrectedBuildOfAFailedReleaseWaitsForTheHooks(t *testing.T) {
	for _, isInit := range []bool{false, true} {
		t.Run(fmt.Sprint("init container ", isInit), func(t *testing.T) {
			withBuilds(t, func(b buildFixture) {
				if isInit {
					b.web.Spec.Template.Spec.InitContainers = []corev1.Container{{Name: "schema", Image: "shop:dev", Env: []corev1.EnvVar{{Name: "TASK", Value: "init"}}}}
				}
				b.setMigration("pre-install,pre-upgrade", "task:1")
				b.applyFor(2 * time.Minute)
				b.moveTag("bad")
				if isInit {
					b.setEdit("a") // in the new pod, no regular container ever starts
				} else {
					b.restartOf("web")
				}
				b.applyFor(4 * time.Minute)
				b.moveTag("2")
				require.NotContains(b, b.applyFor(15*time.Minute), "2", "a retry has the failed build")
				require.Contains(b, b.restartOf("web"), "+web-0=2")
				require.Equal(b, 3, b.latestRelease().Number)
			})
		})
	}
}

func TestRemovedBuildGivesWayToTheTag(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.install()
		b.moveTag("2")
		b.cri.ForgetImage("build:1")
		digest := pod.DirectivesOf(b.getPod("web-0")).Builds["shop:dev"].ImageDigest
		b.cri.SetImage(fakecri.Image{Ref: "shop:dev@" + digest, PullError: errors.New("not found")})
		require.Equal(b, "2", b.buildAfterCrash("web-0"))
		require.NotEmpty(b, b.eventsWithReason("web-0", "PinnedImageMissing"))
	})
}

func TestUpgradeOfNodeletKeepsTheRunningBuild(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.install()
		b.setEdit("a")
		b.applyFor(2 * time.Minute)
		// Like an earlier nodelet version, a follower records no builds.
		b.web.Annotations[pod.FollowTagsAnnotation] = rarely
		b.apply()
		b.moveTag("2")
		require.Equal(b, "2", b.buildAfterCrash("web-0"))
		b.moveTag("3")
		delete(b.web.Annotations, pod.FollowTagsAnnotation)
		b.restart()
		require.Empty(b, b.applyFor(time.Minute))
		require.Equal(b, "2", b.buildAfterCrash("web-0"))
	})
}

func TestKeptBuildOfAFailedReleaseIsInUse(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.setMigration("pre-install,pre-upgrade", "task:1")
		b.applyFor(2 * time.Minute)
		b.moveTag("bad")
		b.restartOf("web")
		b.web.Spec.Replicas = new(int32(0))
		b.applyFor(time.Minute)
		inUse, err := b.a.loop.referencedObjects(b.Context())
		require.NoError(b, err)
		require.Contains(b, inUse.Images, buildID("bad"))
	})
}

func TestSwapKeepsTheBuildThatItHasStarted(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		spec := &b.web.Spec.Template.Spec
		spec.Containers = append(spec.Containers, corev1.Container{Name: "second", Image: "build:1"})
		b.setMigration("pre-install,pre-upgrade", "task:1")
		b.applyFor(2 * time.Minute)
		b.moveTag("2")
		spec.Containers[1].Image = "shop:dev"
		b.applyFor(2 * time.Minute)
		b.moveTag("3")
		require.Equal(b, "2", b.buildAfterCrash("web-0"))
	})
}

func TestTagThatAnotherWorkloadFollowsIsNotKept(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.web.Annotations[pod.FollowTagsAnnotation] = rarely
		worker := deploymentOf(1, "app:1").(*appsv1.Deployment)
		worker.Name = "worker"
		c.put(worker)
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m")
		c.applyFor(5 * time.Minute)
		c.findBuild(apps.KeyOf(c.web))
		c.applyFor(5 * time.Minute)
		require.Empty(c, pod.DirectivesOf(c.getPod("worker-0")).Builds)
	})
}

func TestFailedRestartIsRetriedLikeAFailedEdit(t *testing.T) {
	for name, release := range map[string]func(b buildFixture){
		"edit":    func(b buildFixture) { b.setEdit("a") },
		"restart": func(b buildFixture) { b.restartOf("web") },
	} {
		for _, hasHooks := range []bool{true, false} {
			withBuilds(t, func(b buildFixture) {
				if hasHooks {
					b.setMigration("pre-install,pre-upgrade", "task:1")
				}
				b.applyFor(2 * time.Minute)
				b.moveTag("bad")
				release(b)
				b.applyFor(20 * time.Minute)
				b.expect(apps.ReasonRolledBack, "web-0=1")
				require.Equal(b, 3, b.eventCounts("web")["RolledBack"], "%s: the trial and two retries", name)
			})
		}
	}
}

func TestUndoOfAFailedReleaseKeepsTheGoodBuild(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.setMigration("pre-install,pre-upgrade", "task:1")
		b.setEdit("a")
		b.applyFor(2 * time.Minute)
		b.moveTag("bad")
		b.setEdit("b")
		b.applyFor(time.Hour)
		b.expect(apps.ReasonRolledBack, "web-0=1")
		b.setEdit("a")
		b.apply()
		require.Equal(b, "1", b.buildAfterCrash("web-0"))
		b.expect(apps.ReasonAvailable, "web-0=1")
	})
}

func TestFirstPodGetsTheBuildOfTheInstallHook(t *testing.T) {
	for _, replicas := range []int32{1, 0} {
		withBuilds(t, func(b buildFixture) {
			b.web.Spec.Replicas = &replicas
			b.setMigration("pre-install,pre-upgrade", "shop:dev")
			b.applyFor(10 * time.Second)
			b.moveTag("2")
			b.applyFor(time.Minute)
			b.web.Spec.Replicas = new(int32(1))
			b.apply()
			b.expect(apps.ReasonAvailable, "web-0=1")
			require.Equal(b, "migrate2 -web-0 +web-0=2", b.restartOf("web"))
		})
	}
}

func TestUnreadyPodRestartsBeforeTheHooksThatMayNeedIt(t *testing.T) {
	withBuilds(t, func(b buildFixture) {
		b.mainContainer().ReadinessProbe = fileProbe("/ready")
		b.install()
		b.touch("web-0", "main", "/ready")
		b.applyFor(time.Minute)
		b.testAgent.remove("web-0", "main", "/ready")
		b.applyFor(time.Minute)
		b.moveTag("2")
		require.Equal(b, "-web-0 +web-0=1 migrate2 -web-0 +web-0=2", b.restartOf("web"))
	})
}
