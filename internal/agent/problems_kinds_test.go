package agent

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestServiceWithoutListenerIsAProblem(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		var reads atomic.Int32
		r.listeners = func(context.Context, string) ([]netip.AddrPort, error) {
			reads.Add(1)
			return []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:3000"), netip.MustParseAddrPort("127.0.0.1:8080")}, nil
		}
		r.restart()
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		serve := func(targetPort int32, ignored string, wait time.Duration) {
			service := &corev1.Service{ObjectMeta: metaOf("web"), Spec: corev1.ServiceSpec{
				Type: corev1.ServiceTypeClusterIP, Selector: r.web.Spec.Template.Labels,
				Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(targetPort)}},
			}}
			service.Annotations[apps.IgnoreProblemsAnnotation] = ignored
			r.set.Objects = []objects.Object{service}
			r.applyFor(wait)
		}
		serve(8080, "", 4*time.Minute+30*time.Second)
		require.Empty(r, r.problems())
		r.advance(time.Minute)
		require.Equal(r, "NotListening shop/service/web", r.problems())
		require.Equal(r, "it refuses every connection, because no ready pod accepts any on target port 8080; "+
			"its pods listen on 0.0.0.0:3000, 127.0.0.1:8080", r.cause(agentapi.ProblemNotListening))

		serve(8080, "NotListening", time.Minute)
		require.Empty(r, r.problems())

		serve(3000, "", time.Minute)
		require.Empty(r, r.problems())
		reads.Store(0)
		r.advance(10 * time.Minute)
		require.Zero(r, reads.Load(), "an idle node reads no socket table")
		r.applyImage("2")
		require.NotZero(r, reads.Load(), "a new container is checked")
	})
}

func TestDroppedRunIsAProblemUntilASuccess(t *testing.T) {
	withChart(t, func(c chartFixture) {
		for name, schedule := range map[string]string{"daily": "0 1 * * *", "hourly": "0 * * * *"} {
			c.put(&batchv1.CronJob{ObjectMeta: metaOf(name), Spec: batchv1.CronJobSpec{
				Schedule: schedule, TimeZone: new("UTC"), StartingDeadlineSeconds: new(int64(60)),
				JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec("ok")},
			}})
		}
		c.apply()
		c.stop()
		time.Sleep(70 * time.Minute)
		c.start()
		c.apply()
		require.Equal(c, "JobMissed shop/cronjob/daily", c.problems())
		require.Contains(c, c.cause(agentapi.ProblemJobMissed), "its run of 2000-01-01 01:00 UTC was dropped")
		c.restart()
		c.apply()
		require.Equal(c, "JobMissed shop/cronjob/daily", c.problems())

		c.stop()
		time.Sleep(23*time.Hour + 40*time.Minute)
		c.start()
		c.apply()
		require.Equal(c, "JobMissed shop/cronjob/daily", c.problems(), "the next run is only due")
		c.advance(15 * time.Minute)
		require.Empty(c, c.problems())
	})
}

func TestCronJobThatHangsIsAProblemAfter25Hours(t *testing.T) {
	for _, policy := range []batchv1.ConcurrencyPolicy{batchv1.ForbidConcurrent, batchv1.ReplaceConcurrent} {
		withChart(t, func(c chartFixture) {
			backup := &batchv1.CronJob{ObjectMeta: metaOf("backup"), Spec: batchv1.CronJobSpec{
				Schedule: "1 0 * * *", TimeZone: new("UTC"), ConcurrencyPolicy: policy, JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec("")},
			}}
			backup.Spec.JobTemplate.Spec.Template.Spec.Containers[0].Image = "app:1" // it never ends
			c.put(backup)
			c.applyFor(2 * time.Minute)
			c.stop()
			time.Sleep(24*time.Hour + 50*time.Minute)
			c.start()
			c.applyFor(5 * time.Minute)
			require.Empty(c, c.problems())
			c.advance(5 * time.Minute)
			require.Equal(c, "no run has succeeded since 2000-01-01 00:00 UTC, and a run was still active when the next run was due",
				c.cause(agentapi.ProblemJobMissed))
		})
	}
}

func TestThreeMemoryKillsWithinAnHourAreAProblem(t *testing.T) {
	needs.Long(t)
	leak := func(period time.Duration) fakecri.Program {
		return func(ctx context.Context, p *fakecri.Process) int {
			select {
			case <-time.After(period):
				p.OutOfMemory()
			case <-p.Terminated():
			case <-ctx.Done():
			}
			return 137
		}
	}
	programs := map[string]fakecri.Program{"leak:25": leak(25 * time.Minute), "leak:35": leak(35 * time.Minute)}
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		const problem = "OutOfMemory shop/deployment/web"
		setLimit := func(limit string) {
			r.mainContainer().Resources.Limits = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse(limit)}
		}
		setLimit("64Mi")
		r.mainContainer().Image = "leak:35"
		r.apply()
		require.Equal(r, []string{""}, r.announcements(110*time.Minute))

		r.mainContainer().Image = "leak:25"
		r.applyFor(70 * time.Minute)
		require.Equal(r, []string{"", problem}, r.announcements(time.Hour), "it does not end between two kills")
		r.restart()
		r.apply()
		require.Equal(r, []string{problem}, r.announcements(10*time.Minute))

		setLimit("128Mi")
		r.apply()
		require.Empty(r, r.problems())
	})
}

func TestAnnotationIgnoresOnlyTheListedProblems(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		worker := func(name, ignored string) *corev1.Pod {
			return editedPod(newPod(name), func(p *corev1.Pod) {
				p.Spec.Containers[0].Image = "app:bad"
				metav1.SetMetaDataAnnotation(&p.ObjectMeta, apps.IgnoreProblemsAnnotation, ignored)
			})
		}
		r.set.Pods = []*corev1.Pod{worker("quiet", "OutOfMemory, Unavailable"), worker("loud", "OutOfMemory")}
		r.mainContainer().Image = "app:bad"
		r.applyFor(10 * time.Minute)
		require.Equal(r, "Unavailable shop/deployment/web, Unavailable shop/pod/loud", r.problems())

		r.web.Annotations[apps.IgnoreProblemsAnnotation] = "Unavailable"
		r.apply()
		require.Equal(r, "Unavailable shop/pod/loud", r.problems())
		require.Equal(r, []string{"Unavailable"}, r.a.Status(r.Context()).Workloads[0].IgnoredProblems)
	})
}
