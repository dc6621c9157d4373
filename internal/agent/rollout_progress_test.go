package agent

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A stuck rollout keeps the old revision running across a reboot (INV-32).
func TestStuckRolloutSurvivesReboot(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.onFailure(apps.OnFailureHold)
		r.setMaxUnavailable(1)
		r.apply()
		require.Equal(r, "-web-1", r.applyImage("bad"))
		r.reboot()
		r.advance(11 * time.Minute)
		r.expect(apps.ReasonProgressDeadlineExceeded, "web-0=1")
		require.Equal(r, "+web-1=1", r.applyImage("1"), "a revert does not wait for the back-off")
		r.expect(apps.ReasonAvailable, "web-0=1", "web-1=1")
	})
}

// Without a probe, a crashing program is ready for a moment. That must not end `apply --wait`.
func TestCrashingFirstRevisionNeverCompletes(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.ProgressDeadlineSeconds, r.mainContainer().Image = new(int32(20)), "app:bad"
		r.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{r.web}})
		for range 100 {
			list, err := r.a.Rollouts(r.Context(), false)
			require.NoError(r, err)
			require.NotEqual(r, apps.RolloutComplete, list.Items[0].Phase)
			r.advance(250 * time.Millisecond)
		}
		r.expect(apps.ReasonProgressDeadlineExceeded)
	})
}

// An overloaded runtime shows a dead container as running for seconds.
func TestSlowRuntimeExtendsStabilization(t *testing.T) {
	slow := fakecri.Options{
		Latency:  map[string]time.Duration{"StartContainer": 3 * time.Second},
		Programs: map[string]fakecri.Program{"app:bad": func(_ context.Context, p *fakecri.Process) int { p.Sleep(5 * time.Second); return 1 }},
	}
	withAgent(t, slow, fileSource, func(s *testAgent) {
		for _, image := range []string{"app:1", "app:bad"} {
			s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{deploymentOf(1, image)}})
			s.advance(time.Minute)
		}
		require.NotEmpty(s, s.calls("StartContainer", "web-surge"))
		require.Empty(s, s.calls("StopContainer", "web-0"))
	})
}

func TestSurge(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		uid := r.uid("web-0")
		require.Equal(r, "+web-surge=2 -web-0 +web-0=2 -web-surge", r.applyImage("2"))
		require.Equal(r, uid, r.uid("web-0"), "updated in place")
		require.Empty(r, r.applyImage("bad"))
		r.reboot()
		r.expect(apps.ReasonRolledBack, "web-0=2")
		require.Empty(r, r.applyImage("2"))
		r.expect(apps.ReasonAvailable, "web-0=2")
		require.Len(r, r.a.Pods(r.Context()).Items, 1)
	})
}

func TestRollbackWithoutSurge(t *testing.T) {
	needs.Long(t)
	mount := func(r *rolloutFixture, from corev1.VolumeSource) {
		r.web.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: from}}
		r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
	}
	for why, prepare := range map[string]func(r *rolloutFixture){
		"host network": func(r *rolloutFixture) { r.web.Spec.Template.Spec.HostNetwork = true },
		"host port": func(r *rolloutFixture) {
			r.mainContainer().Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: 18080}}
		},
		"writable hostPath": func(r *rolloutFixture) {
			mount(r, corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: r.TempDir()}})
		},
		"writable claim": func(r *rolloutFixture) {
			r.set.Objects = []objects.Object{&corev1.PersistentVolumeClaim{ObjectMeta: metaOf("data")}}
			mount(r, corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}})
		},
		"does not fit": func(r *rolloutFixture) {
			r.allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
			r.restart()
			r.mainContainer().Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("600m")}
		},
	} {
		t.Run(why, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				prepare(r)
				r.apply()
				r.mainContainer().Image = "app:bad"
				require.Equal(r, "-web-0", r.applyFor(10*time.Second))
				require.Contains(r, r.eventsWithReason("web", "SurgeSkipped")[0], why)
				r.restart()
				require.Equal(r, "+web-0=1", r.apply())
				r.reboot()
				r.expect(apps.ReasonRolledBack, "web-0=1")
				require.Equal(r, "-web-0 +web-0=2", r.applyImage("2"))
				r.expect(apps.ReasonAvailable, "web-0=2")
			})
		})
	}
}

func TestTemplateAnnotationReplacesPods(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Spec.InitContainers = []corev1.Container{{Name: "init", Image: "tool:1", Command: succeedSoon()}}
		r.setEnvFrom("env")
		for _, value := range []string{"a", "b"} {
			r.setConfig("env", value)
			r.web.Spec.Template.Annotations = map[string]string{"checksum/config": value}
			r.apply()
			r.expect(apps.ReasonAvailable, "web-0=1"+value)
		}
		require.Len(r, r.calls("CreateContainer", "web-0"), 4, "the init container ran again")

		const restart = "+web-surge=1b -web-0 +web-0=1b -web-surge"
		_, err := r.a.RestartWorkload(r.Context(), "Deployment", "shop", "web")
		require.NoError(r, err)
		require.Equal(r, restart, r.apply())
		r.web.Spec.Template.Annotations["kubectl.kubernetes.io/restartedAt"] = "now"
		require.Equal(r, restart, r.apply())

		r.web.Spec.Template.Labels = map[string]string{"tier": "front"}
		r.web.Annotations[pod.OriginAnnotation] = "/file/moved"
		require.Empty(r, r.apply(), "labels and the file name need no restart")
		require.Equal(r, "front", r.getPod("web-0").Labels["tier"])
		r.expect(apps.ReasonAvailable, "web-0=1b")
	})
}

func TestRestartOnChangeRespectsMaxUnavailable(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 3, func(r *rolloutFixture) {
		r.onFailure(apps.OnFailureHold)
		value := func(v string) string { r.setConfig("env", v); return r.apply() }
		r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		r.setEnvFrom("env")
		value("a")
		require.Empty(r, value("bad"))
		require.Equal(r, "+web-surge=1b -web-2 +web-2=1b -web-1 +web-1=1b -web-0 +web-0=1b -web-surge", value("b"))
		r.setMaxUnavailable(1)
		for range 2 {
			require.Equal(r, "-web-2", value("bad"))
			r.advance(3 * time.Minute)
			r.restart()
			require.Equal(r, "+web-2=1b", value("b"))
			r.expect(apps.ReasonAvailable, "web-0=1b", "web-1=1b", "web-2=1b")
		}
	})
}

func TestRestartOnChangeCorrectsUnreadyContainer(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		r.mainContainer().ReadinessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"false"}}}
		r.setEnvFrom("env")
		for _, value := range []string{"a", "b", "c"} {
			r.setConfig("env", value)
			require.Contains(r, r.apply(), "+web-0=1"+value)
		}
	})
}

func TestOldRevisionKeepsItsObjects(t *testing.T) {
	needs.Long(t)
	for _, order := range []string{"together", "objects first", "agent stopped"} {
		t.Run(order, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.setConfig("env-a", "a")
				r.setEnvFrom("env-a")
				r.apply()
				r.setConfig("env-b", "bad")
				switch order {
				case "objects first":
					r.apply()
					_, served := r.a.components.Objects.Secret(pod.RefKey(r.getPod("web-0"), "env-a"))
					require.False(r, served, "removing an object that the template names takes effect")
				case "agent stopped":
					r.restart()
				}
				r.setEnvFrom("env-b")
				r.apply()
				r.reboot()
				r.expect(apps.ReasonRolledBack, "web-0=1a")

				r.setConfig("env-c", "c")
				r.setEnvFrom("env-c")
				r.apply()
				r.expect(apps.ReasonAvailable, "web-0=1c")
				r.advance(11 * time.Minute) // the trial
				for _, kind := range []string{"RetiredObject", "ConfigMapVersion"} {
					left, err := r.a.store.LoadEntries(kind)
					require.NoError(r, err)
					require.Empty(r, left)
				}
			})
		})
	}
}

func TestRecreateStopsAllPodsFirst(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		r.apply()
		r.mainContainer().ImagePullPolicy = corev1.PullNever
		require.Empty(r, r.applyImage("2"), "nothing stops for a missing image")
		r.mainContainer().ImagePullPolicy = ""
		require.Empty(r, r.applyImage("1"))
		r.expect(apps.ReasonAvailable, "web-0=1", "web-1=1")
		r.web.Spec.Replicas = new(int32(3))
		require.Equal(r, []string{"-web-1", "-web-0"}, strings.Fields(r.applyImage("2"))[:2])
		r.expect(apps.ReasonAvailable, "web-0=2", "web-1=2", "web-2=2")
	})
}

func TestJobAndDeploymentShareName(t *testing.T) {
	job := []apps.Object{jobOf("web", "tool:1")}
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.set.Workloads = job
		r.apply()
		r.expect(apps.ReasonAvailable, "web-0=1")
		require.Equal(r, corev1.PodSucceeded, r.getPod("web-job-0").Status.Phase)
	})
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.sendSet(objects.Set{Source: "file", Workloads: job})
		r.set.Workloads = job
		require.Equal(r, "+web-deployment-0=1", r.apply())
		require.Equal(r, corev1.PodSucceeded, r.getPod("web-0").Status.Phase)
		r.set.Workloads = nil
		r.restart()
		require.Empty(r, r.apply(), "existing pods keep their names")
	})
}

func TestRolloutOfStoppedWorkloadIsHeld(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		r.web.Spec.Template.Annotations = map[string]string{pod.StoppedAnnotation: pod.StoppedTrue}
		r.applyImage("2")
		r.expect(apps.ReasonStopped)
		require.Equal(r, apps.RolloutPaused, r.rollout("web").Phase)
	})
}

func TestSlowStopDoesNotCountAgainstTheDeadline(t *testing.T) {
	needs.Long(t)
	programs := map[string]fakecri.Program{"app:1": func(ctx context.Context, p *fakecri.Process) int {
		select {
		case <-ctx.Done():
		case <-p.Terminated():
			p.Sleep(100 * time.Second)
		}
		return 0
	}}
	for name, edit := range map[string]func(spec *appsv1.DeploymentSpec){
		"swap":                       func(*appsv1.DeploymentSpec) {},
		"swap beside a quick change": func(spec *appsv1.DeploymentSpec) { spec.Template.Spec.Containers[1].Image = "other:2" },
		"new pod":                    func(spec *appsv1.DeploymentSpec) { spec.Template.Spec.Hostname = "web" },
		"Recreate":                   func(spec *appsv1.DeploymentSpec) { spec.Strategy = appsv1.DeploymentStrategy{Type: "Recreate"} },
	} {
		t.Run(name, func(t *testing.T) {
			withRolloutsOf(t, 2, programs, func(r *rolloutFixture) {
				spec := &r.web.Spec.Template.Spec
				r.web.Spec.ProgressDeadlineSeconds, spec.TerminationGracePeriodSeconds = new(int32(60)), new(int64(200))
				spec.Containers = append(spec.Containers, corev1.Container{Name: "other", Image: "app:2"})
				r.apply()
				edit(&r.web.Spec)
				r.applyImage("2")
				healthy := []string{apps.ReasonUpdating, apps.ReasonStarting, apps.ReasonAvailable}
				for range 45 {
					require.Contains(r, healthy, r.rollout("web").Reason, r.rollout("web").Message)
					r.advance(5 * time.Second)
				}
				require.Equal(r, apps.ReasonAvailable, r.rollout("web").Reason)
			})
		})
	}
}
