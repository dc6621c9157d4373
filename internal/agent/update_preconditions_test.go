package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func (r *rolloutFixture) updatePending(name string) string {
	for _, c := range r.getPod(name).Status.Conditions {
		if c.Type == pod.ConditionUpdatePending {
			return c.Reason
		}
	}
	return ""
}

// A running pod is not stopped until its replacement can start (INV-38).
func TestUpdateWaitsUntilReplacementCanStart(t *testing.T) {
	needs.Long(t)
	unreachable := func(r *rolloutFixture, present bool) (fix func()) {
		r.cri.SetImage(fakecri.Image{Ref: "app:2", Present: present, PullError: status.Error(codes.Unavailable, "no route")})
		r.setEnvValue("x")
		return func() { r.cri.SetImage(fakecri.Image{Ref: "app:2"}); r.advance(6 * time.Minute) }
	}
	removeBarePods := func(r *rolloutFixture) func() { return func() { r.set.Pods = nil } }
	for name, c := range map[string]struct {
		reason string
		edit   func(r *rolloutFixture) (fix func())
	}{
		"CPU for a replacement": {"OutOfcpu", func(r *rolloutFixture) func() {
			requestCPU(r.mainContainer(), "1500m")
			r.setEnvValue("x")
			return removeBarePods(r)
		}},
		"CPU for an in-place update": {"ResizeDeferred", func(r *rolloutFixture) func() { requestCPU(r.mainContainer(), "1500m"); return removeBarePods(r) }},
		"host port": {"NodePorts", func(r *rolloutFixture) func() {
			r.mainContainer().Ports = r.set.Pods[0].Spec.Containers[0].Ports
			return removeBarePods(r)
		}},
		"ConfigMap": {"CreateContainerConfigError", func(r *rolloutFixture) func() { r.setEnvFrom("late"); return func() { r.setConfig("late", "x") } }},
		"claim": {"FailedMount", func(r *rolloutFixture) func() {
			r.mountClaim("data")
			r.set.Objects = nil
			return func() { r.mountClaim("data") }
		}},
		"host path": {"FailedMount", func(r *rolloutFixture) func() {
			disk := &corev1.HostPathVolumeSource{Path: filepath.Join(r.TempDir(), "disk"), Type: new(corev1.HostPathDirectory)}
			r.mountClaim("data")
			r.web.Spec.Template.Spec.Volumes[0].VolumeSource = corev1.VolumeSource{HostPath: disk}
			return func() { require.NoError(r, os.Mkdir(disk.Path, 0o700)) }
		}},
		"local volume": {"FailedMount", func(r *rolloutFixture) func() {
			disk := &corev1.PersistentVolume{ObjectMeta: metaOf("disk")}
			disk.Namespace, disk.Spec.Local = "", &corev1.LocalVolumeSource{Path: filepath.Join(r.TempDir(), "disk")}
			r.mountClaim("data")
			r.set.Objects = []objects.Object{disk, &corev1.PersistentVolumeClaim{ObjectMeta: metaOf("data")}}
			return func() { require.NoError(r, os.Mkdir(disk.Spec.Local.Path, 0o700)) }
		}},
		"image": {"ErrImagePull", func(r *rolloutFixture) func() { return unreachable(r, false) }},
		"policy Always": {"ErrImagePull", func(r *rolloutFixture) func() {
			r.mainContainer().ImagePullPolicy = corev1.PullAlways
			return unreachable(r, true)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.withCPUs("2")
				r.setMaxUnavailable(1)
				requestCPU(r.mainContainer(), "500m")
				r.addBarePod("other", "1").Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: 18081}}
				r.apply()
				fix := c.edit(r)
				require.Empty(r, r.applyImage("2"))
				require.Equal(r, c.reason, r.updatePending("web-0"))
				r.reboot()
				r.expect(apps.ReasonUpdating, "web-0=1")
				progress := r.a.Status(r.Context()).Workloads[0].Status
				require.Equal(r, []int{0, 1}, []int{progress.Updated, progress.Available})

				fix()
				require.Contains(r, r.apply(), "-web-0 +web-0=2")
				require.Empty(r, r.updatePending("web-0"))
			})
		})
	}
}

func TestRecreateNeedsResourcesForAllReplicas(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.withCPUs("2")
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		requestCPU(r.mainContainer(), "500m")
		r.apply()
		requestCPU(r.mainContainer(), "1200m")
		require.Empty(r, r.applyImage("2"))
		requestCPU(r.mainContainer(), "1")
		r.apply()
		r.expect(apps.ReasonAvailable, "web-0=2", "web-1=2")
	})
}

func TestReplacementKeepsReservedResources(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.withCPUs("2")
		r.setMaxUnavailable(1)
		requestCPU(r.mainContainer(), "500m")
		r.apply()
		requestCPU(r.mainContainer(), "1500m")
		r.setEnvValue("x")
		r.addBarePod("newcomer", "1") // it fits while web-0 takes 7 s to stop
		require.Equal(r, "-web-0 +web-0=1x", r.apply())
		require.Equal(r, "OutOfcpu", r.getPod("newcomer").Status.Reason)
	})
}

// A runtime outage does not count toward minReadySeconds (INV-32).
func TestRuntimeOutageDoesNotCountAsReadyTime(t *testing.T) {
	delayedCrash := func(_ context.Context, p *fakecri.Process) int { p.Sleep(8 * time.Second); return 1 }
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"app:bad": delayedCrash}}, fileSource, func(s *testAgent) {
		apply := func(image string) {
			web := deploymentOf(1, image).(*appsv1.Deployment)
			web.Spec.MinReadySeconds = 12
			s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{web}})
		}
		apply("app:1")
		s.advance(time.Minute)
		apply("app:bad")
		s.advance(2 * time.Second)
		require.Contains(s, s.running(), "web-surge main")
		s.cri.Crash()
		s.advance(time.Minute)
		require.NoError(s, s.cri.Resume())
		s.advance(time.Minute)
		require.Zero(s, s.eventCounts("web-0")["InPlaceUpdate"])
		require.Empty(s, s.calls("StopContainer", "web-0"))
	})
}

func TestFailedRevisionStaysBlockedAfterScaleDown(t *testing.T) {
	withRollouts(t, 3, func(r *rolloutFixture) {
		r.onFailure(apps.OnFailureHold)
		r.setMaxUnavailable(1)
		r.apply()
		require.Equal(r, "-web-2", r.applyImage("bad"))
		r.web.Spec.Replicas = new(int32(2))
		require.Empty(r, r.apply())
		r.reboot()
		r.expect(apps.ReasonRolledBack, "web-0=1", "web-1=1")
		for _, n := range []int32{0, 1} {
			r.web.Spec.Replicas = &n
			r.apply()
		}
		r.expect(apps.ReasonRolledBack, "web-0=1")
		require.Equal(r, "-web-0 +web-0=2", r.applyImage("2"))
	})
}

func TestProgressCountsSurgePod(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		r.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{deploymentOf(1, "app:2")}})
		for range 100 {
			progress := r.a.Status(r.Context()).Workloads[0].Status
			require.Equal(r, 1, progress.Available, progress.Message)
			require.NotEqual(r, apps.ReasonStarting, progress.Reason)
			r.advance(250 * time.Millisecond)
		}
		r.expect(apps.ReasonAvailable, "web-0=2")
	})
}

func TestRevertRestartsEvictedPod(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.apply()
		r.applyImage("2")
		evicted := r.getPod("web-0")
		require.NoError(r, r.a.loop.Do(r.Context(), func(*podmanager.Manager) (podmanager.Event, error) {
			why := podmanager.Eviction{UID: evicted.UID, Signal: eviction.EmptyDirLimit, At: r.a.loop.Now(), Message: "too big"}
			return podmanager.Evict{Key: pod.KeyOf(evicted), Eviction: why}, nil
		}))
		r.advance(time.Second)
		require.Equal(r, "-web-0 +web-0=1", r.applyImage("1"))
	})
}

// An outdated state file must not start a second pod with the same name (INV-4).
func TestOldStateFileStartsNoSecondInstance(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.apply()
		r.stop()
		path := filepath.Join(r.cfg.RootDirectory, stateFile)
		old, err := os.ReadFile(path)
		require.NoError(r, err)
		r.start()
		r.setEnvValue("x")
		require.Equal(r, "-web-0 +web-0=1x", r.apply())
		uid := r.uid("web-0")

		r.stop()
		require.NoError(r, os.WriteFile(path, old, 0o600))
		r.cri.Inject(fakecri.Fault{RPC: "ContainerStatus", UID: string(uid), Mode: fakecri.Slow, Delay: 10 * time.Second, Times: 2})
		r.start()
		r.advance(time.Minute)
		require.Empty(r, r.apply())
		require.Equal(r, uid, r.uid("web-0"), "the running pod is adopted")
		r.expect(apps.ReasonAvailable, "web-0=1x")
	})
}

func TestOldStateFileRevertsNoImage(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.apply()
		r.stop()
		path := filepath.Join(r.cfg.RootDirectory, stateFile)
		old, err := os.ReadFile(path)
		require.NoError(r, err)
		r.start()
		r.web.Spec.Replicas = new(int32(3))
		r.applyImage("2")
		r.stop()
		require.NoError(r, os.WriteFile(path, old, 0o600))
		r.start()
		r.advance(time.Minute)
		require.Empty(r, r.apply())
		r.expect(apps.ReasonAvailable, "web-0=2", "web-1=2", "web-2=2")
	})
}

func TestAbandonedPullNeitherUpdatesNorDelays(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.apply()
		r.cri.SetImage(fakecri.Image{Ref: "app:bad", PullLatency: 100 * time.Second})
		require.Empty(r, r.applyImage("bad"))
		r.setEnvFrom("late")
		require.Empty(r, r.applyImage("2"))
		r.advance(5 * time.Minute)
		require.Empty(r, r.apply())

		r.mainContainer().EnvFrom = nil
		require.Empty(r, r.applyImage("bad"))
		require.Equal(r, "-web-0 +web-0=2", r.applyImage("2"))
	})
}

func TestSlowPullDelaysNoOtherUpdate(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.addBarePod("other", "1m")
		r.apply()
		r.cri.SetImage(fakecri.Image{Ref: "a-large:1", PullLatency: time.Hour})
		r.set.Pods = nil
		c := r.addBarePod("other", "1m")
		c.Image, c.WorkingDir = "a-large:1", "/new"
		r.apply()
		require.Equal(r, "-web-0 +web-0=2", r.applyImage("2"))
		require.Equal(r, "Pulling", r.updatePending("other"))
	})
}

func TestImportEndsBackOffOfUpdate(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.apply()
		image := fakecri.Image{Ref: "app:2", PullError: status.Error(codes.Unavailable, "no route")}
		r.cri.SetImage(image)
		require.Empty(r, r.applyImage("2"))
		r.advance(5 * time.Minute)
		image.Present = true
		r.cri.SetImage(image)
		r.advance(20 * time.Second)
		r.expect(apps.ReasonAvailable, "web-0=2")
	})
}

func TestResizeThatDoesNotFitKeepsOldRevision(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.withCPUs("2")
		requestCPU(r.mainContainer(), "500m")
		r.addBarePod("other", "1")
		r.apply()
		requestCPU(r.mainContainer(), "1500m")
		require.Empty(r, r.apply())
		require.Equal(r, "ResizeDeferred", r.updatePending("web-0"))
		requestCPU(r.mainContainer(), "500m")
		require.Empty(r, r.applyImage("bad"))
	})
}

func TestSurgePodYieldsItsResources(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.withCPUs("2")
		r.web.Spec.MinReadySeconds = 45
		requestCPU(r.mainContainer(), "500m")
		r.apply()
		r.advance(time.Minute)
		requestCPU(r.mainContainer(), "1")
		require.Equal(r, "+web-surge=2", r.applyImage("2"))
		r.addBarePod("newcomer", "500m")
		r.apply()
		r.advance(2 * time.Minute)
		r.expect(apps.ReasonAvailable, "web-0=2")
	})
}

func TestRollbackAfterSecondBadEdit(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Spec.HostNetwork = true
		r.apply()
		r.mainContainer().Image = "app:bad"
		require.Equal(r, "-web-0", r.applyFor(10*time.Second))
		r.setEnvValue("x")
		r.apply()
		r.expect(apps.ReasonRolledBack, "web-0=1")
	})
}

func TestCrashingSidecarFailsBeforeItsDeadline(t *testing.T) {
	crash := func(context.Context, *fakecri.Process) int { return 1 }
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"log:bad": crash}}, fileSource, func(s *testAgent) {
		apply := func(image string, pods ...*corev1.Pod) {
			s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec(image))}, pods...)
			s.advance(30 * time.Second)
		}
		apply("log:1", selectedPod("a"), selectedPod("b"))
		apply("log:bad", selectedPod("a"), selectedPod("b"))
		require.Equal(s, "log=log:1 main=app:1", s.images("a"))
		apply("log:bad", selectedPod("b"), selectedPod("c"))
		require.Equal(s, "log=log:1 main=app:1", s.images("b"))
		require.Equal(s, "log=log:1 main=app:1", s.images("c"))
	})
}

func TestSidecarUpdateWaitsUntilReplacementCanStart(t *testing.T) {
	needs.Long(t)
	for why, next := range map[string]string{
		"no route": `image: "log:late"`,
		"Secret":   `image: "log:2", envFrom: [{secretRef: {name: late}}]`,
	} {
		t.Run(why, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.setMaxUnavailable(1)
				r.web.Spec.Template.Labels = map[string]string{"app": "web"}
				r.cri.SetImage(fakecri.Image{Ref: "log:late", PullError: status.Error(codes.Unavailable, "no route")})
				for _, fields := range []string{`image: "log:1"`, next} {
					spec := "selector: {matchLabels: {app: web}}\ncontainers: [{name: log, " + fields + "}]"
					r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", spec, "nodelet.dev/update-scope: Container")}
					r.apply()
				}
				r.reboot()
				require.Equal(r, "log=log:1 main=app:1", r.images("web-0"))
				require.Contains(r, r.testAgent.sidecarSetState("logs").Pods[0].Error, why)
				r.advance(10 * time.Minute)
				rollouts, err := r.a.Rollouts(r.Context(), false)
				require.NoError(r, err)
				require.True(r, slices.ContainsFunc(rollouts.Items, func(o agentapi.Rollout) bool { return o.Phase == apps.RolloutFailed }))

				r.cri.SetImage(fakecri.Image{Ref: "log:late", Present: true})
				r.setConfig("late", "x")
				r.apply()
				require.Equal(r, "1/1/1/1", podCounts(r.testAgent.sidecarSetState("logs").Status))
			})
		})
	}
}

func TestDeletedPodReturnsAtOldVersionWhileUpdateWaits(t *testing.T) {
	needs.Long(t)
	for _, strategy := range []appsv1.DeploymentStrategyType{"RollingUpdate", "Recreate"} {
		t.Run(string(strategy), func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.setMaxUnavailable(1)
				r.web.Spec.Strategy.Type = strategy
				r.apply()
				r.cri.SetImage(fakecri.Image{Ref: "app:2", PullError: status.Error(codes.Unavailable, "no route")})
				r.applyImage("2")
				r.handle(podmanager.DeletePod{Key: pod.KeyOf(r.getPod("web-0"))})
				require.Equal(r, "-web-0 +web-0=1", r.apply())
				r.web.Spec.Replicas = new(int32(2))
				require.Equal(r, "+web-1=1", r.apply())
				r.cri.SetImage(fakecri.Image{Ref: "app:2", Present: true})
				r.apply()
				r.expect(apps.ReasonAvailable, "web-0=2", "web-1=2")
			})
		})
	}
}
