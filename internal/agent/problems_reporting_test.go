package agent

import (
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestFailedReleaseIsAnnouncedOnce(t *testing.T) {
	needs.Long(t)
	const failed = "ReleaseFailed shop/deployment/web"
	withChart(t, func(c chartFixture) {
		c.apply()
		c.mainContainer().Image = "app:bad"
		c.applyFor(0)
		require.Equal(c, []string{"", failed}, c.announcements(30*time.Minute), "through both retries")
		require.Equal(c, failed, c.problems())
		c.reboot()
		require.Equal(c, []string{failed}, c.announcements(10*time.Minute))

		c.applyImage("2")
		require.Empty(c, c.problems())
		c.restart()
		c.apply()
		require.Equal(c, []string{failed}, c.announcements(4*time.Minute))
		require.Equal(c, []string{failed, ""}, c.announcements(time.Minute))
	})
}

func TestOrdinaryEventsAreNoProblems(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		for name, event := range map[string]func(){
			"rollout": func() { c.release("1", "m1"); c.release("2", "m2") },
			"reboot":  func() { c.release("1", "m1"); c.reboot() },
			"stop": func() {
				c.release("1", "m1")
				c.handle(podmanager.Stop{Key: pod.KeyOf(c.getPod("web-0"))})
			},
			"pause": func() { c.web.Spec.Paused = true; c.applyImage("bad"); c.web.Spec.Paused = false },
		} {
			event()
			require.Equal(c, []string{""}, c.announcements(20*time.Minute), name)
		}
	})
}

func TestUpdateThatWaitsIsAProblem(t *testing.T) {
	needs.Long(t)
	for awaited, edit := range map[string]func(r *rolloutFixture){
		"image typo:1":          func(r *rolloutFixture) { r.mainContainer().Image = "typo:1" },
		"ConfigMap shop/absent": func(r *rolloutFixture) { r.setEnvFrom("absent") },
		"Secret shop/absent": func(r *rolloutFixture) {
			secret := corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "absent"}}
			r.web.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: secret}}
			r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "v", MountPath: "/v"}}
		},
		"room on the node": func(r *rolloutFixture) {
			r.mainContainer().Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("5000")}
		},
	} {
		for _, maxUnavailable := range []int32{0, 1} {
			t.Run(awaited, func(t *testing.T) {
				withRollouts(t, 1, func(r *rolloutFixture) {
					r.cri.SetImage(fakecri.Image{Ref: "typo:1", PullError: status.Error(codes.NotFound, "no such tag")})
					r.setMaxUnavailable(maxUnavailable)
					r.apply()
					good := r.web.DeepCopy()
					edit(r)
					r.applyFor(4*time.Minute + 30*time.Second)
					require.Empty(r, r.problems())
					require.Equal(r, []string{"", "UpdateWaiting shop/deployment/web"}, r.announcements(90*time.Second))
					require.Regexp(r, `^the application is serving \(1 of 1 pods are ready\); its update waits for `+awaited+` \(\w+\)$`,
						r.cause(apps.ProblemUpdateWaiting))
					rollout := r.a.RolloutsOf(r.Context(), r.a.Snapshot())[0]
					require.Equal(r, awaited == "image typo:1", rollout.Pod.ImageNotFound)
					require.Len(r, r.announcements(30*time.Minute), 1)
					r.web = good
					r.apply()
					require.Empty(r, r.problems())
				})
			})
		}
	}
}

func TestBarePodThatServesIsNotUnavailableWhileItsUpdateWaits(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.cri.SetImage(fakecri.Image{Ref: "typo:1", PullError: status.Error(codes.NotFound, "no such tag")})
		for _, image := range []string{"app:1", "typo:1"} {
			r.set.Pods = []*corev1.Pod{editedPod(newPod("bare"), func(p *corev1.Pod) {
				p.Spec.Containers[0].Image, p.Spec.Containers[0].Env = image, []corev1.EnvVar{{Name: "IMAGE", Value: image}}
			})}
			r.applyFor(10 * time.Minute)
		}
		require.Equal(r, "UpdateWaiting shop/pod/bare", r.problems())
	})
}

func TestSidecarUpdateThatWaitsIsAProblem(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.cri.SetImage(fakecri.Image{Ref: "typo:1", PullError: status.Error(codes.NotFound, "no such tag")})
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		for _, image := range []string{"side:1", "typo:1"} {
			r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", coldUpgradeSpec(image))}
			r.applyFor(time.Minute)
		}
		require.Equal(r, []string{"", "UpdateWaiting sidecarset/logs"}, r.announcements(30*time.Minute))
		require.Equal(r, "its update waits for image typo:1", r.cause(apps.ProblemUpdateWaiting))
	})
}

func TestFailedJobsAreProblems(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		run := func(task string) {
			c.put(&batchv1.Job{ObjectMeta: metaOf("once"), Spec: c.taskSpec(task)})
			c.put(&batchv1.CronJob{ObjectMeta: metaOf("backup"), Spec: batchv1.CronJobSpec{
				Schedule: "30 * * * *", FailedJobsHistoryLimit: new(int32(0)), JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec(task)},
			}})
			c.applyFor(time.Hour)
		}
		run("bad")
		require.Equal(c, "JobFailed shop/cronjob/backup, JobFailed shop/job/once", c.problems())
		require.Equal(c, "the last run has failed (BackoffLimitExceeded)", c.rollout("backup").Message)
		run("good")
		require.Empty(c, c.problems())
		c.release("2", "bad")
		require.Equal(c, []string{"", "ReleaseFailed shop/job/migrate"}, c.announcements(30*time.Minute))
		require.Equal(c, "the previous version is serving (1 of 1 pods are ready); release 3 has failed: "+
			"the Helm hook shop/job/migrate (image task:1) has ended with BackoffLimitExceeded; "+
			"the change is not applied",
			c.cause(apps.ProblemReleaseFailed))
		require.Equal(c, c.cause(apps.ProblemReleaseFailed)+"; correct the release, or retry with `nodelet restart shop/job/migrate`",
			c.rollout("web").Message)
	})
}

func TestJobThatCannotStartIsAProblem(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.cri.SetImage(fakecri.Image{Ref: "typo:1", PullError: status.Error(codes.NotFound, "no such tag")})
		for name, image := range map[string]string{"stuck": "typo:1", "long": "app:1"} {
			job := &batchv1.Job{ObjectMeta: metaOf(name), Spec: c.taskSpec("")}
			job.Spec.Template.Spec.Containers[0].Image = image
			c.put(job)
		}
		c.applyFor(9 * time.Minute)
		require.Equal(c, []string{"", "JobFailed shop/job/stuck"}, c.announcements(30*time.Minute))
	})
}

func TestStartupProbeAllowsASlowStart(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.set.Pods = []*corev1.Pod{editedPod(newPod("slow"), func(p *corev1.Pod) {
			p.Spec.Containers[0].StartupProbe = &corev1.Probe{
				Exec:          &corev1.ExecAction{Command: []string{"false"}},
				PeriodSeconds: 30, FailureThreshold: 30, TimeoutSeconds: 1, SuccessThreshold: 1,
			}
		})}
		r.applyFor(14 * time.Minute)
		require.Equal(r, []string{"", "Unavailable shop/pod/slow"}, r.announcements(30*time.Minute))
		require.Regexp(r, `^the application is down .*; startup probe has (not passed yet|failed) \(exec\)$`, r.cause(apps.ProblemUnavailable))
	})
}

func TestSlowHookIsAProblem(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("migrate", "pre-install", 0, "m")
		apis.TemplateOf(c.set.Workloads[0]).Spec.Containers[0].Image = "app:1" // it never ends
		c.apply()
		require.Equal(c, []string{""}, c.announcements(9*time.Minute))
		require.Equal(c, []string{"", "UpdateWaiting shop/deployment/web"}, c.announcements(2*time.Minute))
	})
}

func TestHookThatCannotStartNamesItsImageAfterFiveMinutes(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.cri.SetImage(fakecri.Image{Ref: "typo:1", PullError: status.Error(codes.NotFound, "no such tag")})
		c.release("1", "m1")
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m2")
		apis.TemplateOf(c.set.Workloads[0]).Spec.Containers[0].Image = "typo:1"
		c.mainContainer().Image = "typo:1"
		c.applyFor(6 * time.Minute)
		require.Contains(c, c.cause(apps.ProblemUpdateWaiting), "the Helm hook shop/job/migrate, which waits for image typo:1 (")
	})
}

func TestHookThatWaitsForARolloutIsNoProblem(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("after", "post-upgrade", 0, "a")
		c.apply()
		c.mainContainer().Image = "app:bad"
		c.applyFor(30 * time.Minute)
		require.Equal(c, "ReleaseFailed shop/deployment/web", c.problems())
	})
}

func TestUnavailableNamesTheFailingProbe(t *testing.T) {
	probe := &corev1.Probe{
		Exec:          &corev1.ExecAction{Command: []string{"sh", "-c", "echo hunter2; false"}},
		PeriodSeconds: 10, FailureThreshold: 3, TimeoutSeconds: 1, SuccessThreshold: 1,
	}
	for want, edit := range map[string]func(c *corev1.Container){
		"readiness probe is not passing (exec)": func(c *corev1.Container) { c.ReadinessProbe = probe },
		"liveness probe has failed (exec)":      func(c *corev1.Container) { c.LivenessProbe = probe },
	} {
		withRollouts(t, 1, func(r *rolloutFixture) {
			edit(r.mainContainer())
			r.applyFor(20 * time.Minute)
			for r.problems() == "" {
				r.advance(monitorPeriod)
			}
			require.Regexp(r, `^the application is down \(0 of 1 pods are ready\); pod web-0 is \w+; `+regexp.QuoteMeta(want)+"$",
				r.cause(apps.ProblemUnavailable))
		})
	}
}

func TestUnavailablePodsAreProblems(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.applyFor(time.Hour)
		r.set.Pods = []*corev1.Pod{editedPod(newPod("bare"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:bad" })}
		r.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", UID: string(r.uid("web-0")), Times: -1, Err: status.Error(codes.Unknown, "no address is left")})
		r.reboot()
		r.advance(4 * time.Minute)
		require.Empty(r, r.problems())
		r.advance(time.Minute)
		require.Equal(r, "Unavailable shop/deployment/web, Unavailable shop/pod/bare", r.problems())
	})
}

func TestOldValuesAreAProblemUntilARestart(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		r.applyFor(time.Hour)
		r.setConfig("env", "b")
		r.applyFor(4 * time.Minute)
		require.Empty(r, r.problems())
		r.advance(2 * time.Minute)
		require.Equal(r, "OutdatedValues shop/deployment/web", r.problems())
		_, err := r.a.RestartWorkload(r.Context(), "Deployment", "shop", "web")
		require.NoError(r, err)
		r.advance(time.Minute)
		require.Empty(r, r.problems())
	})
}

func TestRuntimeOutageIsAProblem(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		r.cri.Crash()
		r.advance(time.Minute)
		require.Equal(r, "RuntimeDown node", r.problems())
		require.NoError(r, r.cri.Resume())
		r.advance(time.Minute)
		require.Empty(r, r.problems())
	})
}
