package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// TestUpdateUsesLeastDisruptiveAction covers the table in `nodelet help updates`. Each updated pod must also equal a newly created one.
func TestUpdateUsesLeastDisruptiveAction(t *testing.T) {
	needs.Long(t)
	unshare.Require(t)
	const image, label, raiseLimit, lowerLimit = "image main 2", "label tier v2", "limit main memory 256Mi", "limit main memory 64Mi"
	for _, c := range []struct{ name, setup, edit, action, reason string }{
		{"image", "env main tier, env helper config, mount main config, mount helper disk, label logs v2", image, "start main", ""},
		{"image of a native sidecar", "mount proxy disk", "image proxy 2", "start proxy", ""},
		{"image of an init container", "image init 1", "image init 2", "replace", "spec.initContainers[0].image changed"},
		{"exclusive emptyDir", "mount main disk, mount main memory", image, "start main", ""},
		{"subPath of an exclusive emptyDir", "mount main disk/sub", image, "start main", ""},
		{"shared emptyDir", "mount main disk, mount helper disk ro", image, "replace", "can write emptyDir disk"},
		{"emptyDir of an init container", "mount main disk, mount init disk", image, "replace", "can write emptyDir disk"},
		{"emptyDir of an injected sidecar", "mount main disk, sidecar disk, label logs v2", image, "replace", "can write emptyDir disk"},
		{"read-only emptyDir", "mount main disk ro, mount helper disk", image, "start main", ""},
		{"read-only emptyDir of an init container", "mount main disk ro, mount init disk", image, "replace", "runs only in a new pod"},
		{"label in a volume", "mount main downward, mount helper downward/limit", label, "", ""},
		{"label in a variable", "env main tier, mount main disk", label, "start main", ""},
		{"label in a subPath", "mount main downward/tier", label, "start main", ""},
		{"label in an init container", "mount init downward, mount init disk", label, "replace", "container init reads"},
		{"label in an injected sidecar", "sidecar label, label logs v2", label, "replace", "container log reads"},
		{"label selects a SidecarSet", "", "label logs v2", "replace", "is injected now"},
		{"label deselects a SidecarSet", "label logs v2", "label logs v1", "replace", "no longer injected"},
		{"lower CPU limit", "env main limits.memory", "limit main cpu 100m", "resize main", ""},
		{"limit in a volume", "mount main downward", raiseLimit, "resize main", ""},
		{"limit in a variable", "env helper limits.memory main", raiseLimit, "resize main, start helper", ""},
		{"limit in a subPath", "mount helper downward/limit", raiseLimit, "resize main, start helper", ""},
		{"limit in an init container", "env init limits.memory main", raiseLimit, "replace", "container init reads"},
		{"limit in an injected sidecar", "sidecar limit, label logs v2", raiseLimit, "replace", "container log reads"},
		{"larger memory emptyDir", "mount main memory", raiseLimit, "resize main", ""},
		{"smaller memory emptyDir", "mount main memory", lowerLimit, "replace", "gets smaller"},
		{"lower memory limit", "", lowerLimit, "start main", ""},
		{"lower memory limit of an init container", "image init 1", "limit init memory 64Mi", "replace", "lower memory limit"},
		{"changed ConfigMap in the updated container", "env main config", "value b, " + image, "start main", ""},
		{"changed ConfigMap that another container mounts", "mount helper config", "value b, " + image, "start helper, start main", ""},
		{"outdated ConfigMap", "mount helper config/value", "value b, " + image, "replace", "helper has outdated values"},
		{"outdated Secret", "env init secret", "value b, " + image, "replace", "init has outdated values"},
	} {
		t.Run(c.name, func(t *testing.T) {
			requireAction(t, newWebApp("StatefulSet").edit(c.setup), func(*webFixture) {}, c.edit, c.action, c.reason)
		})
	}
}

// Changing a referenced object restarts no pod, but the next template edit must apply that change too.
func TestEditAppliesChangedReferencedObjects(t *testing.T) {
	needs.Long(t)
	for reason, change := range map[string]func(r *webFixture){
		"PriorityClass":   func(r *webFixture) { r.app.priority = 5 },
		"RuntimeClass":    func(r *webFixture) { r.app.overhead = "20m"; r.configureRuntimeClass() },
		"outdated values": func(r *webFixture) { r.app.value = "b" },
		"another revision of SidecarSet": func(r *webFixture) {
			r.app.sidecarSet = strings.Replace(r.app.sidecarSet, "log:1", "log:2", 1) + "\nupdateStrategy: {type: NotUpdate}"
		},
	} {
		t.Run(reason, func(t *testing.T) {
			app := newWebApp("Deployment").edit("label logs v2, env helper config")
			app.Spec.RuntimeClassName = new("vm")
			requireAction(t, app, func(r *webFixture) { change(r); require.Empty(r, r.actions("")) }, "image main 2", "replace", reason)
		})
	}
}

// The second edit arrives while container main is stopping and its replacement is already created.
func TestEditDuringInPlaceUpdate(t *testing.T) {
	needs.Long(t)
	for edit, action := range map[string]string{
		"image main 1": "start main", "image main 3": "start main", "label tier v2": "start main", "label release r2": "start main",
		"value b, image main 3": "start main", "value b, label release r2": "replace",
	} {
		t.Run(edit, func(t *testing.T) {
			app := newWebApp("StatefulSet").edit("env main config, env main tier, mount main disk")
			requireAction(t, app, func(r *webFixture) { r.startRollout("image main 2") }, edit, action, "main has outdated values")
		})
	}
}

func TestInPlaceUpdateKeepsEmptyDirs(t *testing.T) {
	needs.Long(t)
	const setup = "mount main disk-main, mount main disk, mount helper disk"
	for name, app := range map[string]*webApp{
		"annotation": newWebApp("Deployment").edit(setup + ", annotate " + pod.KeepEmptyDirsAnnotation + " true"),
		"bare Pod":   newWebApp("Pod").edit(setup),
	} {
		t.Run(name, func(t *testing.T) {
			withWebApp(t, app, func(r *webFixture) {
				require.Equal(r, "start main", r.actions("image main 2")["web-0"])
				require.Contains(r, r.observedState()["web-0 main /disk-main"], "main=main:1")
				require.Contains(r, r.observedState()["web-0 main /disk"], "main=main:1")
			})
		})
	}
	t.Run("SidecarSet update", func(t *testing.T) {
		withWebApp(t, newWebApp("Deployment").edit("sidecar disk, label logs v2"), func(r *webFixture) {
			r.app.sidecarSet = strings.Replace(r.app.sidecarSet, "log:1", "log:2", 1)
			require.Equal(r, map[string]string{"web-0": "start log"}, r.actions(""))
			require.Contains(r, r.observedState()["web-0 log /disk"], "log=log:1")
		})
	})
}

func TestRestartKeepsEmptyDirs(t *testing.T) {
	withWebApp(t, newWebApp("StatefulSet").edit("mount main disk, env main tier, regular proxy"), func(r *webFixture) {
		r.apply("image main 2")
		r.touch("web-0", "main", "/disk/cache")
		r.crash("web-0")
		_, err := r.a.RestartWorkload(r.Context(), "StatefulSet", "shop", "web")
		require.NoError(r, err)
		require.Contains(r, r.actions("")["web-0"], "start main")
		require.Equal(r, "start main", r.actions("limit main memory 64Mi")["web-0"])
		require.Contains(r, r.observedState()["web-0 main /disk"], "cache=x")
	})
}

func TestBarePodIsNotRestartedForDownwardAPIEnv(t *testing.T) {
	withWebApp(t, newWebApp("Pod").edit("env main tier, env main limits.memory"), func(r *webFixture) {
		require.Equal(r, "resize main", r.actions("label tier v2, label logs v2, limit main memory 64Mi")["web-0"])
	})
}

func TestLowerMemoryLimitIsVerifiedOnFirstPod(t *testing.T) {
	needs.Long(t)
	for kind, want := range map[string]map[string]string{
		"StatefulSet": {"web-2": "start main", "web-1": "resize main", "web-0": "resize main"},
		"Deployment":  {"web-surge": "replace", "web-2": "resize main", "web-1": "resize main", "web-0": "resize main"},
	} {
		t.Run(kind, func(t *testing.T) {
			app := newWebApp(kind)
			app.replicas = 3
			withWebApp(t, app, func(r *webFixture) {
				require.Equal(r, want, r.actions("limit main memory 64Mi"))
				require.Len(r, r.actions("limit main memory 20Mi"), 1, "the program can run with this limit, but not start")
				require.Regexp(r, `memory_limit_in_bytes: ?67108864`, r.observedState()["web-1 main resources"])
			})
		})
	}
}

func TestInPlaceUpdatesFollowLaunchPriority(t *testing.T) {
	needs.Long(t)
	const setup = "set helper KRUISE_CONTAINER_PRIORITY 10"
	probed := newWebApp("Pod").edit(setup + ", annotate nodelet.dev/swap-order serial")
	probed.container("helper").ReadinessProbe = &corev1.Probe{
		InitialDelaySeconds: 2, PeriodSeconds: 1, Exec: &corev1.ExecAction{Command: []string{"true"}},
	}
	for name, app := range map[string]*webApp{"serial with a probe": probed, "workload": newWebApp("StatefulSet").edit(setup)} {
		t.Run(name, func(t *testing.T) {
			withWebApp(t, app, func(r *webFixture) {
				require.Equal(r, "start helper, start main", r.actions("image main 2, image helper 2")["web-0"])
				start, stop := r.calls("StartContainer", "web-0")[3], r.calls("StopContainer", "web-0")[1]
				require.Equal(r, []string{"helper", "main"}, []string{start.Container, stop.Container})
				require.GreaterOrEqual(r, stop.Began.Sub(start.Began), time.Second)

				id := r.containerID("web-0", "main")
				require.Contains(r, r.actions("image main 3, image helper bad")["web-0"], "start helper")
				r.restart()
				r.apply("")
				require.Equal(r, id, r.containerID("web-0", "main"))
				r.apply("image helper 3")
				require.Equal(r, "helper=helper:3 main=main:3 proxy=proxy:1", r.images("web-0"))
			})
		})
	}
}

// Upgrading nodelet restarts no workload (INV-21).
func TestUpgradeRestartsNoWorkload(t *testing.T) {
	needs.Long(t)
	for _, kind := range []string{"Deployment", "StatefulSet", "DaemonSet"} {
		t.Run(kind, func(t *testing.T) {
			requireAction(t, newWebApp(kind).edit("image init 1, env main tier, mount main disk"), func(r *webFixture) {
				r.restartFromEarlierRelease()
				r.apply("")
				require.Len(r, r.calls("CreateContainer", ""), 4)
				require.Empty(r, r.calls("StopContainer", ""))
				require.Equal(r, apps.ReasonAvailable, r.a.Status(r.Context()).Workloads[0].Status.Reason)
			}, "label tier v2", "replace", "container main reads") // the old hash cannot trigger an in-place update
		})
	}
}

func TestUpgradeRemembersRollback(t *testing.T) {
	needs.Long(t)
	app := newWebApp("Deployment")
	app.Spec.HostNetwork = true // no surge pod
	withWebApp(t, app, func(r *webFixture) {
		r.apply("image main bad")
		r.advance(11 * time.Minute)
		id := r.containerID("web-0", "main")
		r.restartFromEarlierRelease()
		r.apply("")
		require.Equal(r, id, r.containerID("web-0", "main"))
		require.Equal(r, apps.ReasonRolledBack, r.a.Status(r.Context()).Workloads[0].Status.Reason)
	})
}

func TestClusterPodKeepsEmptyDirs(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{pod.ClusterSource}, func(s *testAgent) {
		p := editedPod(newPod("web"), func(p *corev1.Pod) {
			p.Annotations = map[string]string{pod.WorkloadAnnotation: "Deployment/web"} // ignored on cluster pods
			p.Spec.Volumes = []corev1.Volume{{Name: "disk"}}
			p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "disk", MountPath: "/disk"}}
		})
		s.send(pod.ClusterSource, p)
		s.touch("web", "main", "/disk/cache")
		p.Spec.Containers[0].Image = "app:2"
		s.send(pod.ClusterSource, p)
		s.advance(time.Minute)
		require.Equal(s, "main=app:2", s.images("web"))
		updated := s.calls("CreateContainer", "web")[1].Request.(*runtimeapi.CreateContainerRequest).GetConfig()
		require.Equal(s, "{cache=x}", contentOf(updated.GetMounts()[0].GetHostPath()))
	})
}
