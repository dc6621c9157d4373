package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestReleaseCompletesAfterItsDependencyIsBack(t *testing.T) {
	needs.Long(t)
	var up atomic.Bool
	programs := map[string]fakecri.Program{"app:2": serveIf(func(*fakecri.Process) bool { return up.Load() })}
	for _, outage := range []time.Duration{30 * time.Second, 9 * time.Minute} {
		forEachStrategyWith(t, programs, func(r *rolloutFixture) {
			up.Store(false)
			r.apply()
			r.mainContainer().Image = "app:2"
			r.applyFor(outage)
			require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
			require.Equal(r, "main=app:1", r.images("web-0"))
			up.Store(true)
			r.advance(4 * time.Minute)
			require.Nil(r, r.rollout("web").Failure)
			r.expectPod(apps.ReasonAvailable, "main=app:2")
		})
	}
}

// The phase decides the exit status of apply --wait.
func TestFailureLastsUntilRetryIsAvailable(t *testing.T) {
	const failed = `nodelet_revision_failed{kind="Deployment",name="web",namespace="shop"}`
	var up atomic.Bool
	withRecreatedPod(t, map[string]fakecri.Program{"app:2": serveIf(func(*fakecri.Process) bool { return up.Load() })}, func(r *rolloutFixture) {
		r.web.Spec.MinReadySeconds = 20
		r.applyFor(time.Minute)
		r.applyImage("2")
		up.Store(true)
		r.advance(85 * time.Second)
		require.Equal(r, "main=app:2", r.images("web-0"))
		require.Contains(r, r.rollout("web").Message, "retry 1 of 2 is running")
		require.Equal(r, apps.RolloutFailed, r.rollout("web").Phase)
		require.InDelta(r, 1, r.scrape()[failed], 0)

		r.advance(25 * time.Second)
		require.Equal(r, apps.RolloutComplete, r.rollout("web").Phase)
		require.Contains(r, r.scrape(), failed)
		require.Zero(r, r.scrape()[failed])
	})
}

func TestEveryKindHasTheDeadline(t *testing.T) {
	for kind, ofKind := range map[string]func(*appsv1.Deployment) apps.Object{
		"StatefulSet": func(d *appsv1.Deployment) apps.Object {
			return &appsv1.StatefulSet{ObjectMeta: d.ObjectMeta, Spec: appsv1.StatefulSetSpec{Selector: d.Spec.Selector, Template: d.Spec.Template}}
		},
		"DaemonSet": func(d *appsv1.Deployment) apps.Object {
			return &appsv1.DaemonSet{ObjectMeta: d.ObjectMeta, Spec: appsv1.DaemonSetSpec{Selector: d.Spec.Selector, Template: d.Spec.Template}}
		},
	} {
		t.Run(kind, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				applyFor := func(wait time.Duration) {
					r.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload(ofKind(r.web.DeepCopy()))}})
					r.advance(wait)
				}
				applyFor(time.Minute)
				r.mainContainer().Image = "app:2"
				r.mainContainer().ReadinessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"false"}}}
				applyFor(9 * time.Minute)
				require.Equal(r, "main=app:2", r.images("web-0"))
				r.advance(2 * time.Minute)
				require.Equal(r, "main=app:1", r.images("web-0"))
				require.Contains(r, r.rollout("web").Message, "progress deadline of 10m0s")
			})
		})
	}
}

// The restored pod gets today's Secret, and so runs what the manifests declare.
func TestFailureEndsWhenRestoredPodWorksWithTheNewSecret(t *testing.T) {
	var accepted atomic.Value
	programs := map[string]fakecri.Program{"app:1": serveIf(func(p *fakecri.Process) bool { return p.Env["VALUE"] == accepted.Load() })}
	accepted.Store("old")
	withRecreatedPod(t, programs, func(r *rolloutFixture) {
		r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		r.readSecretKey("VALUE", "password")
		for _, password := range []string{"old", "new"} {
			r.setOnlySecretKey("password", password)
			r.applyFor(20 * time.Second)
		}
		require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
		accepted.Store("new")
		r.advance(40 * time.Second)
		require.Equal(r, apps.ReasonAvailable, r.rollout("web").Reason, "sooner than a retry")
	})
}

func TestWorkerThatExitsByDesignKeepsItsRelease(t *testing.T) {
	worker := func(_ context.Context, p *fakecri.Process) int { p.Sleep(15 * time.Second); return 0 }
	withRecreatedPod(t, map[string]fakecri.Program{"app:2": worker}, func(r *rolloutFixture) {
		r.apply()
		r.applyImage("2")
		r.advance(15 * time.Minute)
		require.Empty(r, r.eventsWithReason("web", apps.ReasonRolledBack))
	})
}

func TestWrongLivenessProbeIsRolledBack(t *testing.T) {
	needs.Long(t)
	forEachStrategyWith(t, nil, func(r *rolloutFixture) {
		r.apply()
		r.mainContainer().LivenessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"false"}}}
		r.applyImage("2")
		r.advance(15 * time.Minute)
		r.expectPod(apps.ReasonRolledBack, "main=app:1")
	})
}

func TestOnlyAStartingNeighbourOfTheSameFileExcusesCrashes(t *testing.T) {
	needs.Long(t)
	healthy := &corev1.ExecAction{Command: []string{"sh", "-c", "test ! -f /unhealthy"}}
	never := &corev1.ExecAction{Command: []string{"false"}}
	for name, c := range map[string]struct {
		probe        *corev1.ExecAction
		origin, want string
	}{
		"same file":      {probe: never, want: "exits cause no rollback while pod shop/db-0 is starting"},
		"another file":   {probe: never, origin: "/other", want: "pods start from the last good revision"},
		"has been ready": {probe: healthy, want: "pods start from the last good revision"},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.setNeighbour("log:1", func(db *corev1.Container) {
					db.ReadinessProbe = &corev1.Probe{PeriodSeconds: 1, Exec: c.probe}
				})
				if c.origin != "" {
					r.set.Workloads[0].GetAnnotations()[pod.OriginAnnotation] = c.origin
				}
				r.apply()
				r.touch("db-0", "main", "/unhealthy")
				r.advance(5 * time.Second)
				r.applyImage("bad")
				require.Contains(r, r.rollout("web").Message, c.want)
			})
		})
	}
}

func TestPodsThatCrashTogetherDoNotExcuseOneAnother(t *testing.T) {
	// The old pod of web needs 7 s to stop, so this is still starting at the first two crashes of the new one.
	crashesLater := func(_ context.Context, p *fakecri.Process) int { p.Sleep(12 * time.Second); return 1 }
	withRecreatedPod(t, map[string]fakecri.Program{"log:2": crashesLater}, func(r *rolloutFixture) {
		r.setNeighbour("log:1", nil)
		r.apply()
		r.setNeighbour("log:2", func(db *corev1.Container) {
			never := &corev1.ExecAction{Command: []string{"false"}}
			db.ReadinessProbe = &corev1.Probe{Exec: never}
		})
		r.mainContainer().Image = "app:bad"
		r.applyFor(25 * time.Second)
		require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
		require.Equal(r, "main=app:1", r.images("web-0"))
	})
}

func TestHeldSurgePodDoesNotBlockSidecarUpdates(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		r.setSidecarSet("logs", coldUpgradeSpec("log:1"))
		r.apply()
		r.applyImage("bad")
		r.setSidecarSet("logs", coldUpgradeSpec("log:2"))
		r.applyFor(12 * time.Minute)
		require.Equal(r, []string{"log:2", "app:bad"}, r.declaredImages()["web-surge"])
		r.expectPod(apps.ReasonRolledBack, "log=log:2 main=app:1")
		require.Equal(r, apps.RolloutComplete, r.rollout("logs").Phase)
	})
}

func TestNewSidecarSetGetsOnlyTwoRetries(t *testing.T) {
	needs.Long(t)
	var starts atomic.Int32
	programs := map[string]fakecri.Program{"log:2": serveIf(func(*fakecri.Process) bool { starts.Add(1); return false })}
	withRecreatedPod(t, programs, func(r *rolloutFixture) {
		r.apply()
		r.setSidecarSet("logs", coldUpgradeSpec("log:2"), injectExisting)
		r.applyFor(20 * time.Minute)
		require.Contains(r, r.rollout("web").Message, "no retry is left")
		require.LessOrEqual(r, starts.Load(), int32(7), "three in the trial, and at most two in each retry")
		r.expectPod(apps.ReasonRolledBack, "main=app:1")
	})
}

func TestRetryReplacesPodForSetThatOnlyNewPodsGet(t *testing.T) {
	needs.Long(t)
	var up atomic.Bool
	programs := map[string]fakecri.Program{"log:2": serveIf(func(*fakecri.Process) bool { return up.Load() })}
	withRecreatedPod(t, programs, func(r *rolloutFixture) {
		r.apply()
		r.setSidecarSet("logs", coldUpgradeSpec("log:2"))
		r.apply()
		require.NoError(r, r.a.DeletePod(r.Context(), pod.KeyOf(r.getPod("web-0")), false))
		r.advance(5 * time.Minute)
		require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
		require.Equal(r, "main=app:1", r.images("web-0"))
		up.Store(true)
		r.advance(10 * time.Minute)
		r.expectPod(apps.ReasonAvailable, "log=log:2 main=app:1")
	})
}
