package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestMessagesOfABadReleaseABadFixAndAGoodFix(t *testing.T) {
	needs.Long(t)
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:worse": crashAfter(time.Second, 7)}, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		chat := r.openInbox()
		message := func(release, image, code string) string {
			return "edge: shop/deployment/web has a problem\n" +
				"- shop/deployment/web: the previous version is serving (1 of 1 pods are ready); " +
				"release " + release + " (image " + image + ") has failed: container main of pod web-0 exited 3 times, last with code " + code +
				" (Error); pods start from the last good revision instead of the manifests; the next try comes at TIME UTC. " +
				"Next: correct or revert the release; nodelet status shop/deployment/web shows the log"
		}

		r.mainContainer().Image = "app:bad"
		r.applyFor(time.Minute)
		require.Equal(r, "ReleaseFailed shop/deployment/web", r.problems())
		require.Empty(r, chat.take("chat"), "the problem has not lasted a minute")
		r.advance(30 * time.Minute)
		require.Equal(r, []string{message("2", "app:bad", "1")}, chat.take("chat"), "through both retries")

		r.mainContainer().Image = "app:worse"
		r.applyFor(30 * time.Minute)
		require.Equal(r, []string{message("3", "app:worse", "7")}, chat.take("chat"))

		r.mainContainer().Image = "app:2"
		r.applyFor(4 * time.Minute)
		require.Empty(r, chat.take("chat"))
		r.advance(30 * time.Minute)
		require.Equal(r, []string{"edge has no problems"}, chat.take("chat"))
	})
}

func TestFixThatIsNeverReadyBringsNoGoodNews(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		chat := r.openInbox()
		r.mainContainer().Image = "app:bad"
		r.applyFor(30 * time.Minute)
		require.Len(r, chat.take("chat"), 1)

		r.mainContainer().Image = "app:2"
		r.mainContainer().ReadinessProbe = readyAfter(9999)
		r.applyFor(time.Hour)
		texts := strings.Join(chat.take("chat"), "\n")
		require.Contains(r, texts, "release 3 (image app:2, the spec of container main) has failed")
		require.NotRegexp(r, "no problems|recovered|ReleaseFailed (is|seems to be) over", texts)
	})
}

func TestReleaseThatIsReadyInItsRetriesIsOneMessage(t *testing.T) {
	needs.Long(t)
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:slow": crashAfter(100*time.Second, 1)}, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		chat := r.openInbox()
		r.mainContainer().Image = "app:slow"
		r.applyFor(time.Hour)
		require.Equal(r, []string{"edge: shop/deployment/web has a problem"}, headlines(chat.take("chat")))
	})
}

func TestDrainEndsNoProblem(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		chat := r.openInbox()
		r.mainContainer().Image = "app:bad"
		r.applyFor(30 * time.Minute)
		require.Len(r, chat.take("chat"), 1)

		require.NoError(r, r.a.Drain(r.Context()))
		r.restart()
		r.advance(time.Hour)
		require.NoError(r, r.a.Undrain(r.Context()))
		r.advance(time.Hour)
		texts := strings.Join(chat.take("chat"), "\n")
		require.Contains(r, texts, "node: Drained is over")
		require.NotRegexp(r, "no problems|recovered|ReleaseFailed (is|seems to be) over", texts)
	})
}

func TestRebootAfterARecoveryReportsNoOutage(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.mainContainer().ReadinessProbe = readyAfter(30)
		r.mainContainer().Image = "app:bad"
		chat := r.openInbox()
		r.advance(time.Hour)
		require.NotEmpty(r, chat.take("chat"))
		r.mainContainer().Image = "app:2"
		r.applyFor(2 * time.Minute)

		r.reboot()
		r.advance(time.Hour)
		require.Equal(r, []string{"edge seems to have recovered", "edge has no problems"}, headlines(chat.take("chat")))
	})
}

func TestSlowStartsRaiseNoProblem(t *testing.T) {
	needs.Long(t)
	probe := corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"true"}}}
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:init": crashAfter(7*time.Minute, 0)}, func(r *rolloutFixture) {
		ordered := &appsv1.StatefulSet{ObjectMeta: metaOf("ordered"), Spec: appsv1.StatefulSetSpec{
			Replicas: new(int32(4)), Selector: r.web.Spec.Selector, Template: *r.web.Spec.Template.DeepCopy(),
		}}
		ordered.Spec.Template.Spec.Containers[0].ReadinessProbe = readyAfter(130)
		r.set.Workloads = append(r.set.Workloads, apis.DefaultWorkload(ordered))
		r.web.Spec.Template.Spec.InitContainers = []corev1.Container{{Name: "init", Image: "app:init"}}
		r.mainContainer().StartupProbe = &corev1.Probe{ProbeHandler: probe, PeriodSeconds: 10, FailureThreshold: 60}
		chat := r.openInbox()
		r.advance(5*time.Minute + 50*time.Second)
		require.False(r, podutil.IsPodReady(r.getPod("ordered-3")) || podutil.IsPodReady(r.getPod("web-0")))
		r.advance(30 * time.Minute)
		require.True(r, podutil.IsPodReady(r.getPod("ordered-3")) && podutil.IsPodReady(r.getPod("web-0")))
		require.Empty(r, chat.take("chat"))
	})
}

func TestRetriesOfASlowApplicationSendNoMessage(t *testing.T) {
	needs.Long(t)
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:slow": crashAfter(45*time.Second, 1)}, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.mainContainer().ReadinessProbe = readyAfter(46)
		chat := r.openInbox()
		r.advance(time.Minute)
		r.mainContainer().Image = "app:slow"
		r.applyFor(time.Hour)
		require.Contains(r, r.rollout("web").Message, "no retry is left")
		texts := chat.take("chat")
		require.Len(r, texts, 1)
		require.Contains(r, texts[0], "the previous version is serving")
	})
}

func TestMessageSaysThatAHeldReleaseIsDown(t *testing.T) {
	needs.Long(t)
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:migrates": crashAfter(12*time.Second, 1)}, func(r *rolloutFixture) {
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		r.web.Spec.Template.Spec.Volumes = []corev1.Volume{{
			Name:     "data",
			HostPath: &corev1.HostPathVolumeSource{Path: r.TempDir()},
		}}
		r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
		r.mainContainer().ReadinessProbe = readyAfter(15)
		chat := r.openInbox()
		r.mainContainer().Image = "app:migrates"
		r.applyFor(10 * time.Second)
		r.dataChecker.changeFile()
		r.advance(230 * time.Second)

		const description = "the application is down (0 of 1 pods are ready); release 2 (image app:migrates) has failed: " +
			"container main of pod web-0 exited 3 times, last with code 1 (Error); " +
			"not rolled back, because it may have migrated data: a file in volume data has changed; " +
			"go back only if the previous version can read that data: revert the manifests, or set nodelet.dev/on-failure: Rollback"
		require.Equal(r, []string{"edge: shop/deployment/web is down\n- shop/deployment/web: " + description +
			". Next: correct the release; nodelet status shop/deployment/web shows the log"}, chat.take("chat"))

		require.Equal(r, description, r.a.Status(r.Context()).Workloads[0].Status.Message)
		require.Equal(r, description, r.rollout("web").Message)
		histories, err := r.a.Releases(r.Context())
		require.NoError(r, err)
		want := apps.Outcome{Result: apps.RolloutFailed, Object: apps.KeyOf(r.web), Cause: "shop/deployment/web: " + description}
		require.Equal(r, want, histories.Items[0].Releases[1].Outcome)

		r.advance(30 * time.Minute)
		require.Equal(r, "ReleaseFailed shop/deployment/web, Unavailable shop/deployment/web", r.problems())
		require.Empty(r, chat.take("chat"), "both problems are one outage")
	})
}

func TestPreviousVersionIsNotServingIfItsServiceHasMovedOn(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		for _, release := range []struct{ image, label string }{{"app:1", "web"}, {"app:bad", "shop"}} {
			r.mainContainer().Image, r.web.Spec.Template.Labels = release.image, map[string]string{"app": release.label}
			r.set.Objects = []objects.Object{&corev1.Service{ObjectMeta: metaOf("front"), Spec: corev1.ServiceSpec{
				Selector: r.web.Spec.Template.Labels, Ports: []corev1.ServicePort{{Port: 80}},
			}}}
			r.applyFor(3 * time.Minute)
		}
		require.Regexp(r, `^the application is down \(shop/service/front selects none of its ready pods\); release 2 `,
			r.cause(apps.ProblemReleaseFailed))
		require.True(r, r.a.Problems()[0].Down)
	})
}

func TestFailedSidecarSetSaysWhatIsServing(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		for _, image := range []string{"side:1", "app:bad"} {
			r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", coldUpgradeSpec(image))}
			r.applyFor(20 * time.Minute)
		}
		cause := r.cause(apps.ProblemReleaseFailed)
		require.Regexp(r, `^the previous version is serving \(1 of 1 pods are ready\); release 2 \(image app:bad\) has failed: .*no retry is left`, cause)
		require.True(r, strings.HasPrefix(r.sidecarSetState("logs").Rollout.Message, cause))
	})
}

func TestMessagesWhenARolledBackApplicationGoesDownAndReturns(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		chat := r.openInbox()
		r.mainContainer().Image = "app:bad"
		r.setMaxUnavailable(1)
		r.applyFor(30 * time.Minute)
		require.Len(r, chat.take("chat"), 1)

		r.cri.Inject(fakecri.Fault{RPC: "CreateContainer", Times: 14, Err: status.Error(codes.Unknown, "no space left on device")})
		r.crash("web-0")
		r.advance(30 * time.Second)
		require.Equal(r, []string{"edge: shop/deployment/web is down"}, headlines(chat.take("chat")))
		r.advance(30 * time.Minute)
		texts := chat.take("chat")
		require.Contains(r, texts[len(texts)-1], "shop/deployment/web: the previous version is serving")
	})
}

func TestMessagesOfARebootDuringACrashLoop(t *testing.T) {
	needs.Long(t)
	withRolloutsOf(t, 1, map[string]fakecri.Program{"app:flaky": crashAfter(12*time.Second, 1)}, func(r *rolloutFixture) {
		r.mainContainer().Image = "app:flaky"
		chat := r.openInbox()
		const outage = "edge: shop/deployment/web is down\n- shop/deployment/web: the application is down (0 of 1 pods are ready); " +
			"pod web-0 is CrashLoopBackOff; container main last exited with code 1 (Error). " +
			"Next: see nodelet status shop/deployment/web and nodelet logs shop/deployment/web"
		r.advance(time.Hour)
		require.Equal(r, []string{outage}, chat.take("chat"))

		r.reboot()
		r.advance(time.Hour)
		require.Equal(r, []string{outage}, chat.take("chat"), "the agent's first message, and no good news")
	})
}

func TestDayWithoutAFaultSendsNoMessage(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.put(&batchv1.CronJob{ObjectMeta: metaOf("backup"), Spec: batchv1.CronJobSpec{
			Schedule: "0 */6 * * *", ConcurrencyPolicy: batchv1.ForbidConcurrent, StartingDeadlineSeconds: new(int64(60)),
			JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec("ok")},
		}})
		chat := c.openInbox()
		c.release("1", "m1")
		c.release("2", "m2")
		c.crash("web-0")
		c.advance(26 * time.Hour)
		require.Empty(c, chat.take("chat"))
		require.Empty(c, c.problems())
	})
}

func TestHeartbeatReportsRefusedNotifications(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		receivers := r.openInbox()
		r.reloadWith(func(c *config.Configuration) {
			c.NotificationURL, c.HeartbeatURL = "http://gone/TOKEN", "http://monitor/TOKEN"
		})
		r.advance(time.Minute)
		require.Empty(r, r.problems(), "two refusals")
		r.advance(5 * time.Minute)
		require.Equal(r, "NotificationsFailing notificationURL", r.problems())
		require.Contains(r, r.a.Status(r.Context()).Warnings[0], "404 Not Found")
		require.Equal(r, []string{"edge has no problems", "edge has 1 problem\n- notificationURL: its receiver refuses every request, " +
			"so no notification arrives. Next: check the receiver, the URL and its headers; nodelet status shows the error"}, receivers.take("monitor"))
		require.NotContains(r, strings.Join(receivers.take("gone"), ""), "notificationURL")

		r.reloadWith(func(c *config.Configuration) { c.NotificationURL = "http://chat/TOKEN" })
		r.advance(10 * time.Minute)
		require.Equal(r, []string{"edge has no problems"}, receivers.take("chat"))
		require.Empty(r, r.problems())
	})
}
