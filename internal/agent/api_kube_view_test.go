package agent

import (
	"maps"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestKubeAPIDoesNotReportRolloutCompleteEarly(t *testing.T) {
	needs.Long(t)
	template := func(image string) corev1.PodTemplateSpec { return *apis.TemplateOf(deploymentOf(1, image)) }
	const prefix = "/apis/apps/v1/namespaces/shop/"
	// The conditions are those of kubectl rollout status.
	deployment := func(s *testAgent, api http.Handler) bool {
		o := apiGet[appsv1.Deployment](s, api, prefix+"deployments/web")
		st := o.Status
		return st.UpdatedReplicas >= *o.Spec.Replicas && st.Replicas <= st.UpdatedReplicas && st.AvailableReplicas >= st.UpdatedReplicas
	}
	daemonSet := func(s *testAgent, api http.Handler) bool {
		st := apiGet[appsv1.DaemonSet](s, api, prefix+"daemonsets/web").Status
		return st.UpdatedNumberScheduled >= st.DesiredNumberScheduled && st.NumberAvailable >= st.DesiredNumberScheduled
	}
	for name, c := range map[string]struct {
		object   func(image string) apps.Object
		complete func(*testAgent, http.Handler) bool
	}{
		"Deployment with a surge pod": {func(image string) apps.Object { return deploymentOf(1, image) }, deployment},
		"Deployment in place":         {func(image string) apps.Object { return deploymentOf(4, image) }, deployment},
		"DaemonSet with a surge pod": {func(image string) apps.Object {
			rolling := &appsv1.RollingUpdateDaemonSet{MaxSurge: new(intstr.FromInt32(1)), MaxUnavailable: new(intstr.FromInt32(0))}
			return &appsv1.DaemonSet{ObjectMeta: metaOf("web"), Spec: appsv1.DaemonSetSpec{
				Template: template(image), UpdateStrategy: appsv1.DaemonSetUpdateStrategy{RollingUpdate: rolling},
			}}
		}, daemonSet},
		"StatefulSet": {func(image string) apps.Object {
			return &appsv1.StatefulSet{ObjectMeta: metaOf("web"), Spec: appsv1.StatefulSetSpec{Template: template(image)}}
		}, func(s *testAgent, api http.Handler) bool {
			st := apiGet[appsv1.StatefulSet](s, api, prefix+"statefulsets/web").Status
			return st.ReadyReplicas >= 1 && st.UpdatedReplicas >= 1
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				api := r.a.newKubeAPI(r.Context())
				for _, version := range []string{"1", "2"} {
					// The old container stays ready during the pull.
					r.cri.Inject(fakecri.Fault{RPC: "PullImage", Mode: fakecri.Slow, Delay: 5 * time.Second})
					r.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload(c.object("app:" + version))}})
					for start := time.Now(); !c.complete(r.testAgent, api); r.advance(100 * time.Millisecond) {
						require.Less(r, time.Since(start), time.Minute)
					}
					r.mu.Lock()
					serving := maps.Clone(r.serving)
					r.mu.Unlock()
					require.Contains(r, serving, "web-0")
					for pod, serves := range serving {
						require.Equal(r, version, serves, pod)
					}
					r.advance(time.Minute)
				}
			})
		})
	}
}

func TestKubeAPIReportsMissedProgressDeadline(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		api := r.a.newKubeAPI(r.Context())
		get := func() appsv1.Deployment {
			return apiGet[appsv1.Deployment](r.testAgent, api, "/apis/apps/v1/namespaces/shop/deployments/web")
		}
		r.web.Spec.ProgressDeadlineSeconds = new(int32(20))
		r.apply()
		before := get()
		r.apply()
		require.Equal(r, before, get(), "the same manifest changes nothing")
		r.mainContainer().Image = "app:bad"
		r.apply()
		after := get()
		require.Equal(r, []any{before.UID, before.CreationTimestamp, int64(2)}, []any{after.UID, after.CreationTimestamp, after.Generation})
		require.Equal(r, before.Status.Conditions[0], after.Status.Conditions[0], "the old pod stays available")
		require.Equal(r, "ProgressDeadlineExceeded", after.Status.Conditions[1].Reason)

		r.restart()
		api = r.a.newKubeAPI(r.Context())
		go func() { time.Sleep(2 * time.Second); r.apply() }()
		require.Equal(r, before.UID, get().UID, "a read blocks until the restarted agent has loaded its manifests")
		r.advance(time.Minute)
	})
}

func TestKubeAPIShowsRunsOfCronJobAsJobs(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		api := s.a.newKubeAPI(s.Context())
		s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload(&batchv1.CronJob{
			ObjectMeta: metaOf("tick"),
			Spec:       batchv1.CronJobSpec{Schedule: "* * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: jobOf("", "app:1").(*batchv1.Job).Spec}},
		})}})
		s.advance(130 * time.Second)
		cron := apiGet[batchv1.CronJob](s, api, "/apis/batch/v1/namespaces/shop/cronjobs/tick")
		jobs := apiGet[batchv1.JobList](s, api, "/apis/batch/v1/jobs").Items
		require.Len(s, jobs, 2)
		require.Equal(s, jobs[1].Status.CompletionTime, cron.Status.LastSuccessfulTime)
		for _, job := range jobs {
			require.True(s, metav1.IsControlledBy(&job, &cron))
			require.Equal(s, []any{int32(1), batchv1.JobComplete}, []any{job.Status.Succeeded, job.Status.Conditions[0].Type})
			pods := apiGet[corev1.PodList](s, api, "/api/v1/pods?labelSelector="+metav1.FormatLabelSelector(job.Spec.Selector)).Items
			require.Len(s, pods, 1)
			require.True(s, metav1.IsControlledBy(&pods[0], &job))
		}
	})
}

func TestKubeAPIShowsJobConditions(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		api := s.a.newKubeAPI(s.Context())
		failing, suspended, running := jobOf("a", "app:1").(*batchv1.Job), jobOf("b", "app:1").(*batchv1.Job), jobOf("c", "app:1").(*batchv1.Job)
		failing.Spec.BackoffLimit, failing.Spec.Template.Spec.Containers[0].Command = new(int32(0)), []string{"false"}
		suspended.Spec.Suspend, running.Spec.Template.Spec.Containers[0].Command = new(true), nil
		s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{failing, suspended, running}})
		s.advance(time.Minute)
		jobs := apiGet[batchv1.JobList](s, api, "/apis/batch/v1/jobs").Items
		require.Equal(s, []any{batchv1.JobFailed, int32(1)}, []any{jobs[0].Status.Conditions[0].Type, jobs[0].Status.Failed})
		require.Equal(s, batchv1.JobSuspended, jobs[1].Status.Conditions[0].Type)
		require.Equal(s, batchv1.JobStatus{StartTime: jobs[2].Status.StartTime, Active: 1, Ready: new(int32(1))}, jobs[2].Status)
	})
}

func TestKubeAPIEndpointsFollowReadiness(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		api := s.a.newKubeAPI(s.Context())
		ready, unready := newPod("ready"), newPod("unready")
		ready.Labels, unready.Labels = map[string]string{"app": "web"}, map[string]string{"app": "web"}
		unready.Spec.Containers[0].ReadinessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"false"}}}
		s.sendSet(objects.Set{Source: "file", Pods: []*corev1.Pod{ready, unready}, Objects: []objects.Object{&corev1.Service{
			ObjectMeta: metaOf("web"), Spec: corev1.ServiceSpec{Selector: ready.Labels, Ports: []corev1.ServicePort{{Port: 80}}},
		}}})
		s.advance(time.Minute)
		got := map[string]bool{}
		for _, e := range apiGet[discoveryv1.EndpointSliceList](s, api, "/apis/discovery.k8s.io/v1/endpointslices").Items[0].Endpoints {
			got[e.TargetRef.Name] = *e.Conditions.Ready
		}
		require.Equal(s, map[string]bool{"ready": true, "unready": false}, got)
	})
}

func TestIdleAgentDoesNotWakeWatches(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{deploymentOf(1, "app:1")}})
		s.advance(time.Minute)
		wakes := 0
		for range 600 {
			next := s.a.Snapshot().Outdated
			s.advance(time.Second)
			select {
			case <-next:
				wakes++
			default:
			}
		}
		require.LessOrEqual(s, wakes, int(10*time.Minute/syncPeriod)+1)
	})
}
