package agent

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// After each release, the pod crashes and the node reboots. It must then serve as before, and accept a correction.
func TestGoodRevisionServesAfterBadRelease(t *testing.T) {
	needs.Long(t)
	recreate := func(r *rolloutFixture) {
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	}
	for name, c := range map[string]struct {
		prepare, release func(r *rolloutFixture)
		reason           string
	}{
		"value without a rollout": {
			release: func(r *rolloutFixture) { r.setConfig("env", "bad") }, reason: apps.ReasonRolledBack,
		},
		"value with an image": {
			release: func(r *rolloutFixture) { r.setConfig("env", "bad"); r.mainContainer().Image = "app:2" }, reason: apps.ReasonRolledBack,
		},
		"value while the agent is stopped": {
			release: func(r *rolloutFixture) { r.restart(); r.setConfig("env", "bad") }, reason: apps.ReasonRolledBack,
		},
		"value that an init container has read": {
			prepare: func(r *rolloutFixture) {
				r.web.Spec.Template.Spec.InitContainers = []corev1.Container{{
					Name: "render", Image: "tool:1", Command: succeedSoon(), EnvFrom: r.mainContainer().EnvFrom,
				}}
			},
			release: func(r *rolloutFixture) { r.setConfig("env", "bad"); r.apply(); r.reboot() }, reason: apps.ReasonRolledBack,
		},
		"value with a missing image": {
			release: func(r *rolloutFixture) {
				r.setConfig("env", "bad")
				r.mainContainer().Image, r.mainContainer().ImagePullPolicy = "app:missing", corev1.PullNever
			},
			prepare: recreate, reason: apps.ReasonUpdating,
		},
		"removed Secret with an image": {
			release: func(r *rolloutFixture) { r.set.Objects = r.set.Objects[:1]; r.mainContainer().Image = "app:2" }, reason: apps.ReasonUpdating,
		},
		"removed ConfigMap": {
			release: func(r *rolloutFixture) { r.set.Objects = r.set.Objects[1:] }, reason: apps.ReasonUpdating,
		},
		"container that cannot be created": {
			release: func(r *rolloutFixture) {
				r.mainContainer().SecurityContext = &corev1.SecurityContext{RunAsNonRoot: new(true)}
			},
			prepare: recreate, reason: apps.ReasonRolledBack,
		},
		"readiness gate that nothing sets": {
			release: func(r *rolloutFixture) {
				r.web.Spec.Template.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: "example.com/registered"}}
				r.web.Spec.ProgressDeadlineSeconds = new(int32(10))
			},
			prepare: recreate, reason: apps.ReasonRolledBack,
		},
		"registry outage after a crashing image": {
			prepare: func(r *rolloutFixture) { recreate(r); r.mainContainer().ImagePullPolicy = corev1.PullAlways },
			release: func(r *rolloutFixture) {
				r.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "app:1", Times: -1, Err: errors.New("unreachable")})
				r.mainContainer().Image = "app:bad"
			},
			reason: apps.ReasonRolledBack,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.setConfig("env", "a")
				r.setEnvFrom("env")
				if c.prepare != nil {
					c.prepare(r)
				}
				r.apply()
				good := r.web.DeepCopy()
				c.release(r)
				r.apply()
				require.NoError(r, r.cri.ExitNamed(fakecri.ContainerKey{UID: string(r.uid("web-0")), Name: "main"}, 1, "Error"))
				r.advance(40 * time.Second)
				r.expect(c.reason, "web-0=1a")
				r.advance(time.Minute)
				r.reboot()
				r.expect(c.reason, "web-0=1a")

				r.web = good
				r.setConfig("env", "b")
				r.applyImage("2")
				r.expect(apps.ReasonAvailable, "web-0=2b")
				if r.web.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType {
					require.Equal(r, pod.Directives{NeedsCheck: true}, pod.DirectivesOf(r.getPod("web-0")), "until the trial is over")
					r.advance(10 * time.Minute)
				}
				require.NotContains(r, r.getPod("web-0").Annotations, pod.DirectivesAnnotation)
			})
		})
	}
}

func TestEditedValueBecomesGoodAtNextStart(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		r.apply()
		r.setConfig("env", "b")
		require.Empty(r, r.apply(), "an edit restarts nothing")
		r.reboot()
		r.setConfig("env", "bad")
		r.apply()
		r.reboot()
		r.expect(apps.ReasonRolledBack, "web-0=1b")
		require.Equal(r, []string{"ConfigMap env"}, r.a.Status(r.Context()).Workloads[0].Status.Failure.Changes)
	})
}

func TestWorkloadAndSidecarSetShareOneBudget(t *testing.T) {
	needs.Long(t)
	for _, image := range []string{"app:1", "app:2"} {
		withRollouts(t, 3, func(r *rolloutFixture) {
			setSidecar := func(image string) {
				r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs",
					coldUpgradeSpec(image)+"\nupdateStrategy: {maxUnavailable: 3}", "nodelet.dev/on-failure: Hold")}
			}
			r.web.Spec.Template.Labels = map[string]string{"app": "web"}
			r.setMaxUnavailable(1)
			setSidecar("log:1")
			r.apply()
			setSidecar("app:bad")
			r.mainContainer().Image = image
			r.applyFor(time.Minute)
			all := r.images("web-0") + r.images("web-1") + r.images("web-2")
			require.Equal(r, 2, strings.Count(all, "log=log:1 main=app:1"), all)
			require.Nil(r, r.a.Status(r.Context()).Workloads[0].Status.Failure, "a bad sidecar does not fail the application")
		})
	}
}

func TestSidecarAnswersOnlyForPodsThatItBreaks(t *testing.T) {
	for brokenBefore, want := range map[bool]string{false: "log=log:1 main=app:1", true: "log=log:2 main=app:1"} {
		withRollouts(t, 1, func(r *rolloutFixture) {
			applySidecar := func(image string) {
				r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs", coldUpgradeSpec(image), `nodelet.dev/progress-deadline-seconds: "40"`)}
				r.apply()
			}
			healthy := &corev1.ExecAction{Command: []string{"sh", "-c", "test ! -f /unhealthy"}}
			r.mainContainer().ReadinessProbe = &corev1.Probe{PeriodSeconds: 1, Exec: healthy}
			r.web.Spec.Template.Labels = map[string]string{"app": "web"}
			applySidecar("log:1")
			if brokenBefore {
				r.touch("web-0", "main", "/unhealthy")
				r.advance(10 * time.Second)
			}
			applySidecar("log:2")
			r.touch("web-0", "main", "/unhealthy")
			r.advance(time.Minute)
			require.Equal(r, want, r.images("web-0"))
		})
	}
}

func TestRecreateWaitsForSlowOldPod(t *testing.T) {
	slow := func(_ context.Context, p *fakecri.Process) int {
		<-p.Terminated()
		if p.Pod == "web-0" {
			p.Sleep(25 * time.Second)
		}
		return 0
	}
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"app:1": slow}}, fileSource, func(s *testAgent) {
		for _, image := range []string{"app:1", "app:2"} {
			web := deploymentOf(2, image).(*appsv1.Deployment)
			web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
			web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(30))
			s.sendSet(objects.Set{Source: objects.FileSource, Workloads: []apps.Object{web}})
			s.advance(40 * time.Second)
		}
		require.Empty(s, s.eventsWithReason("web", "RolloutPostponed"))
		require.Equal(s, "main=app:2", s.images("web-1"))
	})
}

func TestPodThatBecomesAvailableIsProgress(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.MinReadySeconds, r.web.Spec.ProgressDeadlineSeconds = 30, new(int32(35))
		r.applyFor(time.Minute)
		r.applyImage("2")
		for range 60 {
			r.advance(time.Second)
			require.NotEqual(r, apps.ReasonProgressDeadlineExceeded, r.rollout("web").Reason)
		}
		r.expect(apps.ReasonAvailable, "web-0=2")
	})
}

// Earlier nodelet versions stored a manifest's pins, which the sources now drop.
func TestDroppingDeclaredPinsRestartsNothing(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		for _, annotations := range []map[string]string{{pod.DirectivesAnnotation: "mine"}, {}} {
			bare, job := newPod("bare"), jobOf("once", "tool:1")
			bare.Annotations, apis.TemplateOf(job).Annotations, r.web.Spec.Template.Annotations = annotations, annotations, annotations
			r.set = objects.Set{Pods: []*corev1.Pod{bare}, Workloads: []apps.Object{job}}
			r.applyFor(time.Minute)
			r.restart()
		}
		for _, name := range []string{"bare", "web-0", "once-0"} {
			require.Len(r, r.calls("StartContainer", name), 1, name)
		}
	})
}
