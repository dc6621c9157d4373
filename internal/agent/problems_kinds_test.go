package agent

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
	"nodelet.dev/nodelet/internal/pod"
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
			service.Annotations[pod.IgnoreProblemsAnnotation] = ignored
			r.set.Objects = []objects.Object{service}
			r.applyFor(wait)
		}
		serve(8080, "", 4*time.Minute+30*time.Second)
		require.Empty(r, r.problems())
		r.advance(time.Minute)
		require.Equal(r, "NotListening shop/service/web", r.problems())
		require.Equal(r, "it refuses every connection, because no ready pod accepts any on target port 8080; "+
			"its pods listen on 0.0.0.0:3000, 127.0.0.1:8080", r.cause(apps.ProblemNotListening))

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
		require.Contains(c, c.cause(apps.ProblemJobMissed), "its run of 2000-01-01 01:00 UTC was dropped")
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
				c.cause(apps.ProblemJobMissed))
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
				metav1.SetMetaDataAnnotation(&p.ObjectMeta, pod.IgnoreProblemsAnnotation, ignored)
			})
		}
		r.set.Pods = []*corev1.Pod{worker("quiet", "OutOfMemory, Unavailable"), worker("loud", "OutOfMemory")}
		r.mainContainer().Image = "app:bad"
		r.applyFor(10 * time.Minute)
		require.Equal(r, "Unavailable shop/deployment/web, Unavailable shop/pod/loud", r.problems())

		r.web.Annotations[pod.IgnoreProblemsAnnotation] = "Unavailable"
		r.apply()
		require.Equal(r, "Unavailable shop/pod/loud", r.problems())
		require.Equal(r, []string{"Unavailable"}, r.a.Status(r.Context()).Workloads[0].IgnoredProblems)
	})
}

func TestRunsDoNotPileUpWhileADiskIsMissing(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		disk := filepath.Join(c.TempDir(), "disk")
		backup := &batchv1.CronJob{ObjectMeta: metaOf("backup"), Spec: batchv1.CronJobSpec{
			Schedule: "*/5 * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: c.taskSpec("ok")},
		}}
		spec := &backup.Spec.JobTemplate.Spec.Template.Spec
		spec.Volumes = []corev1.Volume{{
			Name:     "disk",
			HostPath: &corev1.HostPathVolumeSource{Path: disk, Type: new(corev1.HostPathDirectory)},
		}}
		spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "disk", MountPath: "/disk"}}
		expectRuns := func(after time.Duration, active, succeeded int) {
			c.put(backup)
			c.applyFor(after)
			all := c.a.Status(c.Context()).Workloads
			status := all[slices.IndexFunc(all, func(w agentapi.WorkloadState) bool { return w.Name == "backup" })].Status
			require.Equal(c, [2]int{active, succeeded}, [2]int{status.Active, status.Succeeded})
		}
		expectRuns(18*time.Minute, 1, 0)
		require.Equal(c, "JobFailed shop/cronjob/backup", c.problems())

		c.stop()
		c.cri.Reboot()
		require.NoError(c, c.cri.Resume())
		time.Sleep(2 * time.Minute)
		c.start()
		expectRuns(time.Minute, 1, 0)

		spec.Containers[0].Env = append(spec.Containers[0].Env, corev1.EnvVar{Name: "CORRECTED"})
		expectRuns(9*time.Minute+30*time.Second, 2, 0)

		require.NoError(c, os.Mkdir(disk, 0o700))
		expectRuns(4*time.Minute, 0, 2)
	})
}

func TestMissingObjectIsAProblemBeforeTheNextStart(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setEnvFrom("db")
		r.applyFor(time.Minute)
		require.Empty(r, r.problems(), "a first install waits for its objects")
		r.setConfig("db", "")
		r.apply()
		cron := &batchv1.CronJob{ObjectMeta: metaOf("report"), Spec: batchv1.CronJobSpec{Schedule: "0 0 1 6 *"}}
		cron.Spec.JobTemplate.Spec.Template.Spec = corev1.PodSpec{RestartPolicy: corev1.RestartPolicyNever, Containers: r.web.Spec.Template.Spec.Containers}
		r.set.Workloads = []apps.Object{apis.DefaultWorkload(cron)}
		both := r.set.Objects
		for kind, left := range map[string][]objects.Object{"secret": both[:1], "configmap": both[1:]} {
			r.set.Objects = left
			r.apply()
			require.Equal(r, "MissingObject shop/cronjob/report, MissingObject shop/deployment/web", r.problems())
			require.Contains(r, r.a.Problems()[0].Cause, "no manifest has "+kind+"/db")
			r.set.Objects = both
			r.apply()
			require.Empty(r, r.problems())
		}

		r.set.Objects, r.set.Workloads = nil, nil
		r.web.Annotations[references.AllowAnnotation] = "true"
		r.apply()
		require.Empty(r, r.problems())
	})
}

func TestRetainedObjectOfTheGoodRevisionIsNotMissing(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setEnvFrom("old")
		r.setConfig("old", "")
		r.apply()
		r.setEnvFrom("new")
		r.setConfig("new", "bad")
		r.applyFor(time.Minute)
		require.Equal(r, "ReleaseFailed shop/deployment/web", r.problems())
	})
}
