package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// unequalSwaps has the edits after which a swap of the container main differs from a new pod, each with the reason in the event.
var unequalSwaps = map[string]string{
	"image init 1": "runs only in a new pod", "probe helper": "must pass again", "netadmin main": "the pod's network",
}

func TestReleaseReplacesPodIfSwapDiffers(t *testing.T) {
	needs.Long(t)
	for template, reason := range unequalSwaps {
		for name, c := range map[string]struct{ setup, edit, action string }{
			"image":              {"", "image main 2", "replace"},
			"label that is read": {"env main tier", "label tier v2", "replace"},
			"restart on change":  {"env main config, annotate nodelet.dev/restart-on-change true", "value b", "replace"},
			"lower memory limit": {"", "limit main memory 64Mi", "replace"},
			"resize policy":      {"resizerestart main cpu", "limit main cpu 300m", "replace"},
			"resize":             {"", "limit main cpu 300m", "resize main"},
			"label":              {"", "label tier v2", ""},
			"own annotation":     {"env main config", "annotate nodelet.dev/restart-on-change true", ""},
			"keep-empty-dirs":    {"annotate nodelet.dev/keep-empty-dirs true", "image main 2", "start main"},
		} {
			t.Run(template+" "+name, func(t *testing.T) {
				requireAction(t, newWebApp("StatefulSet").edit(template).edit(c.setup), func(*webFixture) {}, c.edit, c.action, reason)
			})
		}
	}
}

func TestSwapRuleSparesUpgradesAndSidecarSets(t *testing.T) {
	const setup = "image init 1, probe helper, netadmin main, label logs v2, env main config, annotate nodelet.dev/restart-on-change true"
	withWebApp(t, newWebApp("Deployment").edit(setup), func(r *webFixture) {
		require.Empty(r, r.actionsOf(func() { r.restartFromEarlierRelease(); r.apply("") }))
		r.app.sidecarSet = strings.Replace(r.app.sidecarSet, "log:1", "log:2", 1)
		require.Equal(r, map[string]string{"web-0": "start log"}, r.actions(""))
	})
}

// The bad value changes no template, so only the pins restart the container.
func TestRollbackAndRetryReplacePodIfSwapDiffers(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.mainContainer().SecurityContext = withNetAdmin()
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		r.apply()
		r.setConfig("env", "bad")
		r.apply()
		require.NoError(r, r.cri.ExitNamed(fakecri.ContainerKey{UID: string(r.uid("web-0")), Name: "main"}, 1, "Error"))
		r.advance(40 * time.Second)
		r.expect(apps.ReasonRolledBack, "web-0=1a")
		require.Len(r, r.calls("RunPodSandbox", "web-0"), 3, "the first crash with the bad value also gets a new sandbox")

		r.advance(2 * time.Hour)
		r.expect(apps.ReasonRolledBack, "web-0=1a")
		retries := strings.Count(r.apply(), "+web-0=1a") - 1
		require.Positive(r, retries)
		require.Len(r, r.calls("RunPodSandbox", "web-0"), 3+2*retries)
	})
}

func (r *webFixture) requestRestart() {
	_, err := r.a.RestartWorkload(r.Context(), r.app.kind, "shop", "web")
	require.NoError(r, err)
}

func TestWhichRestartsGetANewSandbox(t *testing.T) {
	needs.Long(t)
	for setup, sandboxes := range map[string]int{
		"netadmin main, regular proxy": 2, "netadmin proxy, image init 1, probe helper": 2, "netadmin init, regular proxy": 2,
		"probe helper, regular proxy": 1, "probe helper": 2, "mount init disk ro": 2,
		"image init 1, regular proxy": 2, "netadmin main, annotate " + pod.KeepEmptyDirsAnnotation + " true": 1,
	} {
		for name, disturb := range map[string]func(r *webFixture){
			"undisturbed":   func(*webFixture) {},
			"agent restart": func(r *webFixture) { r.advance(time.Second); r.restart() },
		} {
			t.Run(setup+" "+name, func(t *testing.T) {
				withWebApp(t, newWebApp("StatefulSet").edit("mount main disk, env main config, env helper config, "+setup), func(r *webFixture) {
					r.touch("web-0", "main", "/disk/cache")
					r.apply("value b")
					r.requestRestart()
					disturb(r)
					r.apply("")
					require.Len(r, r.calls("RunPodSandbox", "web-0"), sandboxes)
					require.Contains(r, r.observedState()["web-0 main /disk"], "cache=x")
					for _, c := range r.getPod("web-0").Status.ContainerStatuses {
						require.EqualValues(r, 1, c.RestartCount, c.Name)
					}
					require.Equal(r, apps.RolloutComplete, r.rollout("web").Phase)
				})
			})
		}
	}
}

func TestRestartKeepsSandboxUntilImagesArePresent(t *testing.T) {
	app := newWebApp("StatefulSet").edit("netadmin main, image init 1")
	app.container("init").ImagePullPolicy = corev1.PullAlways
	withWebApp(t, app, func(r *webFixture) {
		r.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "init:1", Times: 2, Err: errors.New("denied")})
		r.requestRestart()
		r.advance(5 * time.Second)
		require.Empty(r, r.calls("StopContainer", "web-0"))
		require.Equal(r, 1, r.a.Status(r.Context()).Workloads[0].Status.Ready)
		require.Equal(r, "replace", r.actions("")["web-0"])
	})
}

func TestRestartEndsWithTheProbedContainer(t *testing.T) {
	for _, probed := range []string{"main", "helper"} {
		withWebApp(t, newWebApp("StatefulSet").edit("regular proxy, probe "+probed), func(r *webFixture) {
			r.actionsOf(r.restartWorkload)
			stops := r.calls("StopContainer", "web-0")
			require.Len(r, stops, 3)
			require.Equal(r, probed, stops[2].Container)
		})
	}
}

func TestRestartStopsNativeSidecarsAfterTheProgram(t *testing.T) {
	needs.Long(t)
	restartPod := func(containers ...string) func(*webFixture) {
		return func(r *webFixture) {
			_, err := r.a.Restart(r.Context(), "shop", "web-0", containers)
			require.NoError(r, err)
		}
	}
	for name, c := range map[string]struct {
		setup, sidecar string
		restart        func(*webFixture)
		keepsPod       bool
	}{
		"workload":            {"", "proxy", (*webFixture).requestRestart, true},
		"pod":                 {"", "proxy", restartPod(), true},
		"injected":            {"regular proxy, label logs v2", "log", (*webFixture).requestRestart, true},
		"init fills emptyDir": {"mount init disk", "proxy", (*webFixture).requestRestart, false},
	} {
		t.Run(name, func(t *testing.T) {
			app := newWebApp("StatefulSet").edit(c.setup)
			app.sidecarSet = "selector: {matchLabels: {logs: v2}}\ninitContainers: [{name: log, image: 'log:1', restartPolicy: Always}]" +
				"\nupdateStrategy: {type: NotUpdate}"
			withWebApp(t, app, func(r *webFixture) {
				uid := r.uid("web-0")
				c.restart(r)
				r.advance(time.Second) // each program needs two seconds to stop
				require.NotEmpty(r, r.calls("StopContainer", "web-0"))
				for _, stop := range r.calls("StopContainer", "web-0") {
					require.NotEqual(r, c.sidecar, stop.Container)
				}
				r.apply("")
				stops := r.calls("StopContainer", "web-0")
				require.Equal(r, c.sidecar, stops[len(stops)-1].Container)
				require.Equal(r, c.keepsPod, uid == r.uid("web-0"))
				require.Equal(r, apps.RolloutComplete, r.rollout("web").Phase)
			})
		})
	}
	withWebApp(t, newWebApp("StatefulSet"), func(r *webFixture) {
		restartPod("proxy", "main")(r)
		r.apply("")
		require.Len(r, r.calls("RunPodSandbox", "web-0"), 1, "a restart of some containers stays in place")
	})
}

func TestRestartOfAPodKeepsItsVersion(t *testing.T) {
	needs.Long(t)
	for name, withhold := range map[string]func(o apps.Object){
		"StatefulSet OnDelete": func(o apps.Object) {
			o.(*appsv1.StatefulSet).Spec.UpdateStrategy = appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType}
		},
		"DaemonSet OnDelete": func(o apps.Object) {
			o.(*appsv1.DaemonSet).Spec.UpdateStrategy = appsv1.DaemonSetUpdateStrategy{Type: appsv1.OnDeleteDaemonSetStrategyType}
		},
		"StatefulSet partition": func(o apps.Object) {
			o.(*appsv1.StatefulSet).Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(1))}
		},
		"Deployment paused": func(o apps.Object) { o.(*appsv1.Deployment).Spec.Paused = true },
	} {
		for setup, sandboxes := range map[string]int{"regular proxy": 1, "": 2, "mount init disk": 1, "mount init disk, netadmin main": 2} {
			t.Run(name+"/"+setup, func(t *testing.T) {
				withWebApp(t, newWebApp(strings.Fields(name)[0]).edit(setup), func(r *webFixture) {
					uid, pending := r.uid("web-0"), r.app.edit("image main 2").manifests(r.testAgent)
					withhold(pending.Workloads[0])
					r.sendSet(pending)
					r.advance(time.Minute)
					_, err := r.a.Restart(r.Context(), "shop", "web-0", nil)
					require.NoError(r, err)
					r.advance(2 * time.Minute)
					state, err := r.a.RestartState(pod.ParseKey("shop/web-0"))
					require.NoError(r, err)
					require.True(r, state.Succeeded, state.Steps)
					require.Equal(r, uid, r.uid("web-0"))
					require.Equal(r, "main:1", r.getPod("web-0").Spec.Containers[0].Image)
					require.Len(r, r.calls("RunPodSandbox", "web-0"), sandboxes)
				})
			})
		}
	}
}

func TestNativeSidecarIsNotSwappedTogetherWithItsProgram(t *testing.T) {
	requireAction(t, newWebApp("StatefulSet"), func(*webFixture) {}, "image main 2, image proxy 2", "replace", "must stop after")
}

func TestRestartRunsInitContainersAgain(t *testing.T) {
	const keep = ", annotate " + pod.KeepEmptyDirsAnnotation + " true"
	for setup, want := range map[string]struct{ runsAgain, keepsPod bool }{
		"image init 1, env main config": {true, true}, "env init config": {true, true}, "env init secret": {true, true},
		"mount init config": {true, true}, "mount init disk": {true, false}, "netadmin main, mount init disk": {true, false},
		"env init config" + keep: {false, true}, "mount init disk" + keep: {false, true},
	} {
		withWebApp(t, newWebApp("StatefulSet").edit("regular proxy, "+setup), func(r *webFixture) {
			for _, edit := range []string{"", "value b"} {
				require.Empty(r, r.actions(edit), setup)
				uid, id := r.uid("web-0"), r.getPod("web-0").Status.InitContainerStatuses[0].ContainerID
				r.actionsOf(r.restartWorkload)
				require.Equal(r, want.runsAgain, id != r.getPod("web-0").Status.InitContainerStatuses[0].ContainerID, setup)
				require.Equal(r, want.keepsPod, uid == r.uid("web-0"), setup)
			}
		})
	}
}
