package agent

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// setLogs declares the set logs. A level other than "" is an edit that needs a new pod.
func (r *rolloutFixture) setLogs(image, level, strategy string, annotations ...string) {
	spec := coldUpgradeSpec(image) + "\nupdateStrategy: {" + strategy + "}"
	if level != "" {
		spec = strings.Replace(spec, "name: log,", "name: log, env: [{name: LEVEL, value: "+level+"}],", 1)
	}
	r.web.Spec.Template.Labels = map[string]string{"app": "web"}
	r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", spec, annotations...)}
}

func (r *rolloutFixture) rolloutOfLogs() agentapi.Rollout {
	for _, rollout := range r.a.RolloutsOf(r.Context(), r.a.Snapshot()) {
		if rollout.Kind == kruise.Kind {
			return rollout
		}
	}
	require.FailNow(r, "the set has no rollout")
	return agentapi.Rollout{}
}

func TestSidecarEditThatReachesNoPodFailsAndIsAProblem(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.setLogs("side:1", "", "")
		r.apply()
		r.setLogs("side:2", "warn", "")
		r.applyFor(time.Second)
		const remedy = "run nodelet restart shop/deployment/web; with the annotation nodelet.dev/update-scope: Container"
		require.Equal(r, apps.RolloutFailed, r.rolloutOfLogs().Phase)
		require.Contains(r, r.rolloutOfLogs().Message, remedy)
		r.advance(4*time.Minute + 30*time.Second)
		require.Empty(r, r.problems())
		r.advance(time.Minute)
		require.Equal(r, "UpdateWaiting sidecarset/logs", r.problems())
		require.Contains(r, r.a.Problems()[0].Remedy, remedy)

		r.setLogs("side:2", "warn", "", kruise.AnnotationUpdateScope+": Container")
		r.applyFor(2 * time.Minute)
		require.Equal(r, apps.RolloutComplete, r.rolloutOfLogs().Phase)
		require.Empty(r, r.problems())
	})
}

func TestSidecarEditThatComesWithAReleaseOfItsWorkloadNeverFails(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.setLogs("side:1", "", "")
		r.apply()
		r.setLogs("side:2", "warn", "")
		r.mainContainer().Image = "app:2"
		r.applyFor(0)
		for range 600 {
			require.NotEqual(r, apps.RolloutFailed, r.rolloutOfLogs().Phase, r.rolloutOfLogs().Message)
			r.advance(200 * time.Millisecond)
		}
		require.Equal(r, apps.RolloutComplete, r.rolloutOfLogs().Phase)
	})
}

func TestPauseOfASidecarSetIsNoProblem(t *testing.T) {
	needs.Long(t)
	for name, tt := range map[string]struct{ strategy, annotation string }{
		"paused":           {strategy: "paused: true"},
		"partition":        {strategy: "partition: 2"},
		"NotUpdate":        {strategy: "type: NotUpdate"},
		"canary selector":  {strategy: "selector: {matchLabels: {canary: wanted}}"},
		"pre-update gate":  {annotation: kruise.AnnotationPreGate + ": drained=yes"},
		"post-update gate": {annotation: kruise.AnnotationPostGate + ": checked=yes"},
	} {
		for _, level := range []string{"", "warn"} {
			if level != "" && name == "post-update gate" {
				continue // that gate does not keep the first pod from its update
			}
			t.Run(name+" "+level, func(t *testing.T) {
				withRollouts(t, 2, func(r *rolloutFixture) {
					r.setLogs("side:1", "", "")
					r.apply()
					r.setLogs("side:2", level, tt.strategy, cmp.Or(tt.annotation, "team: shop"))
					r.apply()
					require.Equal(r, []string{""}, r.announcements(25*time.Minute))
					require.NotEqual(r, apps.RolloutFailed, r.rolloutOfLogs().Phase)
				})
			})
		}
	}
}

func TestNewSidecarSetThatReachesNoPodSaysSo(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		r.apply()
		r.setLogs("side:1", "", "")
		r.applyFor(6 * time.Minute)
		rollout := r.rolloutOfLogs()
		require.Equal(r, apps.RolloutComplete+" "+apps.ReasonNoPods, rollout.Phase+" "+rollout.Reason)
		require.Contains(r, rollout.Message, "it reaches no running pod; new pods get its sidecars, and `nodelet restart`")
		require.Empty(r, r.problems())

		r.web.Spec.Replicas = new(int32(2))
		r.apply()
		require.Equal(r, apps.ReasonAvailable, r.rolloutOfLogs().Reason)
		require.Contains(r, r.rolloutOfLogs().Message, "1 of 1 pods updated and ready; some matching pods run without the sidecars")
	})
}

func withCompletingImage(t *testing.T, test func(r *rolloutFixture)) {
	t.Helper()
	withRolloutsOf(t, 0, map[string]fakecri.Program{"app:done": func(context.Context, *fakecri.Process) int { return 0 }}, test)
}

func TestJobThatASidecarKeepsRunningSaysSo(t *testing.T) {
	withCompletingImage(t, func(r *rolloutFixture) {
		job := &batchv1.Job{ObjectMeta: metaOf("once")}
		job.Spec.Template.Labels = map[string]string{"app": "web"}
		job.Spec.Template.Spec = corev1.PodSpec{
			RestartPolicy: corev1.RestartPolicyNever, Containers: []corev1.Container{{Name: "main", Image: "app:done"}},
		}
		r.set.Workloads = []apps.Object{apis.DefaultWorkload(job)}
		r.setLogs("side:1", "", "")
		r.apply()
		require.Regexp(r, "the injected sidecar log keeps it running; .*"+pod.JobSidecarEnv+" and "+pod.JobIgnoreExitCodeEnv,
			diagnosis.RowOf(r.getPod("once-0")).Why)

		r.setLogs("side:2", "warn", "")
		r.applyFor(6 * time.Minute)
		require.Equal(r, apps.RolloutPaused, r.rolloutOfLogs().Phase, "the next run gets the edit")
		require.Empty(r, r.problems())
	})
}

// The pod below the partition is down, and so uses up maxUnavailable. No deadline runs, because no pod has the release.
func TestReleaseBehindAPodThatIsDownIsAProblem(t *testing.T) {
	needs.Long(t)
	for partition, want := range map[int32]string{1: "UpdateWaiting shop/statefulset/db", 2: ""} {
		breaksDown := func(ctx context.Context, p *fakecri.Process) int {
			switch {
			case p.Pod != "db-0":
				return runFor(ctx, p, time.Hour)
			case p.Attempt == 0:
				return runFor(ctx, p, time.Minute)
			}
			return 1
		}
		withRolloutsOf(t, 0, map[string]fakecri.Program{"db:1": breaksDown}, func(r *rolloutFixture) {
			db := &appsv1.StatefulSet{ObjectMeta: metaOf("db")}
			db.Spec.Replicas, db.Spec.Template = new(int32(2)), *r.web.Spec.Template.DeepCopy()
			db.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: &partition}
			db.Spec.UpdateStrategy.Type = appsv1.RollingUpdateStatefulSetStrategyType
			db.Spec.Template.Spec.Containers[0].Image, db.Spec.Template.Spec.Containers[0].ReadinessProbe = "db:1", readyAfter(5)
			r.set.Workloads = []apps.Object{apis.DefaultWorkload(db)}
			r.applyFor(2 * time.Minute)
			db.Spec.Template.Spec.Containers[0].Image = "app:2"
			r.set.Workloads = []apps.Object{apis.DefaultWorkload(db)}
			r.applyFor(20 * time.Minute)
			require.Equal(r, want, r.problems())
		})
	}
}

func TestEditOfAPodThatHasEndedIsAProblem(t *testing.T) {
	withCompletingImage(t, func(r *rolloutFixture) {
		for _, tt := range []struct{ image, want string }{{"app:done", ""}, {"app:2", "UpdateWaiting shop/pod/bare"}} {
			r.set.Pods = []*corev1.Pod{editedPod(newPod("bare"), func(p *corev1.Pod) {
				p.Spec.RestartPolicy, p.Spec.Containers[0].Image = corev1.RestartPolicyNever, tt.image
			})}
			r.applyFor(6 * time.Minute)
			require.Equal(r, tt.want, r.problems())
		}
		require.NotContains(r, r.cause("UpdateWaiting"), "down")
	})
}

// A revision does not fail while one pod is available with it, and a StatefulSet has no progress deadline.
func TestReleaseThatKeepsCrashingInItsSecondPodIsAProblem(t *testing.T) {
	needs.Long(t)
	crashesInSecondPod := func(ctx context.Context, p *fakecri.Process) int {
		lifetime := time.Hour
		if p.Pod == "db-1" {
			lifetime = 2 * time.Second
		}
		return runFor(ctx, p, lifetime)
	}
	withRolloutsOf(t, 0, map[string]fakecri.Program{"db:2": crashesInSecondPod}, func(r *rolloutFixture) {
		db := &appsv1.StatefulSet{ObjectMeta: metaOf("db")}
		db.Spec.Replicas, db.Spec.MinReadySeconds, db.Spec.Template = new(int32(3)), 10, *r.web.Spec.Template.DeepCopy()
		for _, image := range []string{"app:1", "db:2"} {
			db.Spec.Template.Spec.Containers[0].Image = image
			r.set.Workloads = []apps.Object{apis.DefaultWorkload(db)}
			r.applyFor(2 * time.Minute)
		}
		require.Equal(r, []string{"", "UpdateWaiting shop/statefulset/db"}, r.announcements(30*time.Minute))
	})
}

// runFor is a program that fails after the given time.
func runFor(ctx context.Context, p *fakecri.Process, lifetime time.Duration) int {
	select {
	case <-ctx.Done():
	case <-p.Terminated():
	case <-time.After(lifetime):
	}
	return 1
}
