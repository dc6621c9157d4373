package agent

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestStoppedDeploymentStartsWithTheVersionInForce(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		stoppedAfter time.Duration
		edit         func(r *rolloutFixture)
		version      string
	}{
		"during the rollout": {stoppedAfter: 7 * time.Second, version: "1"},
		"during the trial":   {stoppedAfter: time.Minute, version: "1"},
		"after the trial":    {stoppedAfter: 11 * time.Minute, version: "1"},
		"one pod at a time":  {time.Minute, func(r *rolloutFixture) { r.setMaxUnavailable(1) }, "1"},
		"with new pods":      {time.Minute, func(r *rolloutFixture) { r.web.Spec.Template.Spec.Hostname = "web" }, "1"},
		"paused":             {time.Minute, func(r *rolloutFixture) { r.web.Spec.Paused = true }, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 2, func(r *rolloutFixture) {
				r.apply()
				r.mainContainer().Image = "app:2"
				r.applyFor(c.stoppedAfter)
				started := r.whileStopped(func() {
					if c.edit != nil {
						c.edit(r)
					}
					r.applyImage("1")
				})
				require.ElementsMatch(r, []string{"web-0=" + c.version, "web-1=" + c.version}, started)
			})
		})
	}
}

func TestStoppedPodWaitsForTheImageInForce(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		r.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "app:2", Times: 1, Err: errors.New("unreachable")})
		r.mainContainer().Image = "app:2"
		require.Equal(r, []string{"web-0=2"}, r.whileStopped(func() { r.applyFor(time.Second) }))
	})
}

// The user may have converted the data while all pods were stopped.
func TestBadReleaseStaysOnlyIfAllPodsWereStopped(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		release func(r *rolloutFixture)
		stays   bool
	}{
		"stop before the release": {func(r *rolloutFixture) { r.whileStopped(func() { r.applyImage("bad"); r.advance(11 * time.Minute) }) }, true},
		"stop during the trial": {func(r *rolloutFixture) {
			r.mainContainer().Image = "app:bad"
			r.applyFor(3 * time.Second)
			r.whileStopped(func() {})
		}, true},
		"on-failure Rollback": {func(r *rolloutFixture) {
			metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.OnFailureAnnotation, apps.OnFailureRollback)
			r.whileStopped(func() { r.applyImage("bad") })
		}, false},
		"stop of one pod": {func(r *rolloutFixture) {
			require.NoError(r, r.a.StopPod(r.Context(), r.web.Namespace, "web-0", nil))
			r.mainContainer().Image = "app:bad"
			r.applyFor(3 * time.Second)
			require.NoError(r, r.a.StartPod(r.Context(), r.web.Namespace, "web-0"))
		}, false},
		"drain": {func(r *rolloutFixture) {
			require.NoError(r, r.a.Drain(r.Context()))
			r.applyImage("bad")
			require.NoError(r, r.a.Undrain(r.Context()))
		}, false},
		"replicas 0": {func(r *rolloutFixture) {
			r.web.Spec.Replicas = new(int32(0))
			r.applyImage("bad")
			r.web.Spec.Replicas = new(int32(2))
			r.applyFor(0)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 2, func(r *rolloutFixture) {
				r.setMaxUnavailable(1)
				r.apply()
				c.release(r)
				r.awaitVerdict("web")
				if c.stays {
					require.Equal(r, isHeld, r.rollout("web").Reason)
					require.Contains(r, r.rollout("web").Message, "not rolled back, because the pods were stopped")
					require.Equal(r, "app:bad", r.getPod("web-1").Spec.Containers[0].Image)
				} else {
					r.expect(apps.ReasonRolledBack, "web-0=1", "web-1=1")
				}
			})
		})
	}
}

func TestWithdrawnVersionDoesNotReturnWhenTheRestoredVersionFails(t *testing.T) {
	needs.Long(t)
	var outage atomic.Bool
	programs := map[string]fakecri.Program{"app:1": serveIf(func(*fakecri.Process) bool { return !outage.Load() })}
	for _, served := range []time.Duration{time.Minute, 11 * time.Minute} {
		withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
			r.apply()
			r.mainContainer().Image = "app:2"
			r.applyFor(served)
			outage.Store(true)
			require.Empty(r, r.whileStopped(func() { r.applyImage("1") }), "app:2 does not start")
			require.Contains(r, r.rollout("web").Message, "not rolled back, because the pods were stopped")
			outage.Store(false)
			require.Empty(r, r.applyFor(15*time.Minute))
			r.expectPod(apps.ReasonAvailable, "main=app:1")
		})
	}
}

func TestStoppedStatefulSetStartsWithTheVersionInForce(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(s *appsv1.StatefulSetSpec)
		want []string
	}{
		"rolling update": {func(*appsv1.StatefulSetSpec) {}, []string{"web-0=2", "web-1=2"}},
		"scaled down":    {func(s *appsv1.StatefulSetSpec) { s.Replicas = new(int32(1)) }, []string{"web-0=2"}},
		"OnDelete":       {func(s *appsv1.StatefulSetSpec) { s.UpdateStrategy.Type = "OnDelete" }, []string{"web-0=2", "web-1=2"}},
		"partition": {func(s *appsv1.StatefulSetSpec) {
			s.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(1))}
		}, []string{"web-0=1", "web-1=2"}},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 2, func(r *rolloutFixture) {
				spec := appsv1.StatefulSetSpec{Replicas: r.web.Spec.Replicas, Selector: r.web.Spec.Selector, Template: r.web.Spec.Template}
				apply := func() {
					web := apis.DefaultWorkload[apps.Object](&appsv1.StatefulSet{ObjectMeta: r.web.ObjectMeta, Spec: spec})
					r.sendSet(objects.Set{Source: objects.FileSource, Workloads: []apps.Object{web}})
					r.advance(30 * time.Second)
				}
				apply()
				spec.Template.Spec.Containers[0].Image = "app:2"
				c.edit(&spec)
				require.ElementsMatch(r, c.want, r.whileStopped(apply))
			})
		})
	}
}

func TestStoppedPodsStartWithTheSidecarInForce(t *testing.T) {
	needs.Long(t)
	for name, spec := range map[string]func(string) string{"cold": coldUpgradeSpec, "hot": hotUpgradeSpec} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 2, func(r *rolloutFixture) {
				applySidecar := func(image string) {
					r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", spec(image))}
					r.applyFor(time.Minute)
				}
				r.mainContainer().Image, r.web.Spec.Template.Labels = "other:1", map[string]string{"app": "web"}
				applySidecar("app:1")
				require.ElementsMatch(r, []string{"web-0=2", "web-1=2"}, r.whileStopped(func() { applySidecar("app:2") }))
				r.whileStopped(func() { applySidecar("app:bad") })
				r.advance(3 * time.Minute)
				r.expect(apps.ReasonAvailable, "web-0=2", "web-1=2")
			})
		})
	}
}
