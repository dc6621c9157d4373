package agent

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// setNeighbour declares a second Deployment, db, with one pod and in the same file. edit may be nil.
func (r *rolloutFixture) setNeighbour(image string, edit func(*corev1.Container)) {
	db := deploymentOf(1, image).(*appsv1.Deployment)
	db.Name = "db"
	db.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	if edit != nil {
		edit(&db.Spec.Template.Spec.Containers[0])
	}
	r.set.Workloads = []apps.Object{apis.DefaultWorkload(db)}
}

// serveIf returns a program that exits at once unless a condition holds.
func serveIf(works func(*fakecri.Process) bool) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		if !works(p) {
			return 1
		}
		select {
		case <-ctx.Done():
		case <-p.Terminated():
		}
		return 0
	}
}

func TestReleaseIsRetriedWhenItsFailedDependencyIsFixed(t *testing.T) {
	for name, setDependency := range map[string]func(r *rolloutFixture, image string){
		"sidecar": func(r *rolloutFixture, image string) { r.setSidecarSet("logs", coldUpgradeSpec(image)) },
		"backend": func(r *rolloutFixture, image string) { r.setNeighbour(image, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			var fixed atomic.Bool
			programs := map[string]fakecri.Program{"app:2": serveIf(func(*fakecri.Process) bool { return fixed.Load() })}
			withRecreatedPod(t, programs, func(r *rolloutFixture) {
				setDependency(r, "log:1")
				r.apply()
				setDependency(r, "app:bad")
				r.applyImage("2")
				r.advance(time.Minute)
				r.reboot()
				require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)

				fixed.Store(true)
				setDependency(r, "log:2")
				r.applyFor(time.Minute)
				require.Equal(r, apps.ReasonAvailable, r.rollout("web").Reason)
				require.Contains(r, r.images("web-0"), "main=app:2")
			})
		})
	}
}

func TestFixInAnotherFileRetriesNothing(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		setOther := func(image string) {
			r.setNeighbour(image, nil)
			r.set.Workloads[0].SetAnnotations(metaOf("other").Annotations)
		}
		setOther("log:1")
		r.apply()
		setOther("app:bad")
		r.applyImage("bad")
		setOther("log:2")
		require.Empty(r, r.apply())
	})
}

func TestEditOfHealthyNeighbourRetriesNothing(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.setNeighbour("log:1", nil)
		r.setSidecarSet("logs", coldUpgradeSpec("log:1"))
		r.apply()
		r.setNeighbour("log:2", nil)
		r.applyImage("bad")
		r.setNeighbour("log:3", nil)
		r.setSidecarSet("logs", coldUpgradeSpec("log:3"))
		require.Empty(r, r.apply())
	})
}

func TestRestoredRevisionGetsCleanEmptyDirIfItFailsToo(t *testing.T) {
	for name, setImage := range map[string]func(r *rolloutFixture, image string){
		"sidecar": func(r *rolloutFixture, image string) {
			r.setSidecarSet("logs", "selector: {matchLabels: {app: web}}\nvolumes: [{name: run, emptyDir: {}}]\n"+
				"containers: [{name: log, image: '"+image+"', volumeMounts: [{name: run, mountPath: /run}]}]")
		},
		"application, by its sidecar": func(r *rolloutFixture, image string) {
			r.web.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "run"}}
			r.mainContainer().Image, r.mainContainer().VolumeMounts = "cache:1", []corev1.VolumeMount{{Name: "run", MountPath: "/run"}}
			r.setSidecarSet("logs", "selector: {matchLabels: {app: web}}\n"+
				"containers: [{name: log, image: '"+strings.Replace(image, "cache:1", "log:1", 1)+"', shareVolumePolicy: {type: enabled}}]")
		},
		"application": func(r *rolloutFixture, image string) {
			r.web.Spec.Strategy = deploymentOf(1, "").(*appsv1.Deployment).Spec.Strategy
			r.setMaxUnavailable(1)
			r.web.Spec.Template.Annotations = map[string]string{"nodelet.dev/keep-empty-dirs": "true"}
			r.web.Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "run"}}
			r.mainContainer().Image, r.mainContainer().VolumeMounts = image, []corev1.VolumeMount{{Name: "run", MountPath: "/run"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			var damaged sync.Map // by pod UID
			programs := map[string]fakecri.Program{
				"cache:1": serveIf(func(p *fakecri.Process) bool { _, is := damaged.Load(p.UID); return !is }),
				"cache:2": serveIf(func(p *fakecri.Process) bool { damaged.Store(p.UID, true); return false }),
			}
			withRecreatedPod(t, programs, func(r *rolloutFixture) {
				setImage(r, "cache:1")
				r.apply()
				setImage(r, "cache:2")
				r.apply()
				require.True(r, r.ready("web-0"))
				r.reboot()
				require.Contains(r, r.images("web-0"), "cache:1")
				require.True(r, r.ready("web-0"))
			})
		})
	}
}

func TestLaterCrashLoopKeepsEmptyDirThatHasWorkedSinceRollback(t *testing.T) {
	var broken atomic.Bool
	programs := map[string]fakecri.Program{"cache:1": serveIf(func(*fakecri.Process) bool { return !broken.Load() })}
	withRecreatedPod(t, programs, func(r *rolloutFixture) {
		for _, image := range []string{"cache:1", "app:bad"} {
			r.setSidecarSet("logs", selectsWeb+"volumes: [{name: run, emptyDir: {}}]\n"+
				"containers: [{name: log, image: '"+image+"', volumeMounts: [{name: run, mountPath: /run}]}]")
			r.applyFor(15 * time.Minute)
		}
		uid := r.uid("web-0")
		broken.Store(true)
		require.NoError(r, r.cri.ExitNamed(fakecri.ContainerKey{UID: string(uid), Name: "log"}, 1, "Error"))
		r.advance(25 * time.Second)
		require.Equal(r, uid, r.uid("web-0"))
	})
}

func TestRestoredPodTakesBackWhatTheReleaseGaveAway(t *testing.T) {
	cpu := func(amount string) func(*corev1.Container) {
		return func(c *corev1.Container) { requestCPU(c, amount) }
	}
	for name, c := range map[string]struct {
		wanted, other func(*corev1.Container)
		dbBefore      string
	}{
		"port to a new workload": {hostPort(18001), hostPort(18002), ""},
		"exchanged ports":        {hostPort(18001), hostPort(18002), "main=log:1"},
		"CPU to a new workload":  {cpu("2"), cpu("1"), ""},
		"exchanged CPU":          {cpu("2"), cpu("1"), "main=log:1"},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.withCPUs("3")
				c.wanted(r.mainContainer())
				if c.dbBefore != "" {
					r.setNeighbour("log:1", c.other)
				}
				r.applyFor(time.Minute)

				c.other(r.mainContainer())
				r.setNeighbour("log:2", c.wanted)
				r.applyImage("bad")
				r.advance(time.Minute)
				require.Equal(r, c.dbBefore, r.images("db-0"))
				r.expectPod(apps.ReasonRolledBack, "main=app:1")
				require.Equal(r, c.dbBefore, r.images("db-0"))

				r.applyImage("2")
				r.advance(time.Minute)
				r.expectPod(apps.ReasonAvailable, "main=app:2")
				require.Equal(r, "main=log:2", r.images("db-0"))
			})
		})
	}
}

// A bad release frees a CPU, which the neighbour db takes.
func TestRestoredPodPreemptsOnlyWhatCameWithTheRelease(t *testing.T) {
	setDB := func(r *rolloutFixture, replicas int32, cpu string) {
		r.setNeighbour("log:1", func(c *corev1.Container) { requestCPU(c, cpu) })
		r.set.Workloads[0].(*appsv1.Deployment).Spec.Replicas = &replicas
	}
	for name, c := range map[string]struct {
		release func(r *rolloutFixture)
		running []string
	}{
		"scale-up": {func(r *rolloutFixture) { setDB(r, 2, "1") }, []string{"db-0 main", "web-0 main"}},
		"on-failure Hold": {func(r *rolloutFixture) {
			setDB(r, 1, "2")
			r.set.Workloads[0].GetAnnotations()[apps.OnFailureAnnotation] = apps.OnFailureHold
		}, []string{"db-0 main"}},
		"unchanged but recreated, beside a bare Pod": {func(r *rolloutFixture) {
			r.addBarePod("other", "1")
			require.NoError(r, r.a.DeletePod(r.Context(), pod.KeyOf(r.getPod("db-0")), false))
		}, []string{"db-0 main", "web-0 main"}},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.withCPUs("3")
				requestCPU(r.mainContainer(), "2")
				setDB(r, 1, "1")
				r.applyFor(time.Minute)
				requestCPU(r.mainContainer(), "1")
				c.release(r)
				r.applyImage("bad")
				r.advance(15 * time.Second)
				require.Equal(r, c.running, r.running())
				require.Empty(r, r.eventsWithReason("db-0", "Preempting"))
			})
		})
	}
}

func TestStatusNamesTheNeighbourThatExcusesExits(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.apply()
		r.setNeighbour("log:1", func(c *corev1.Container) {
			c.ReadinessProbe = &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"false"}}}}
		})
		r.applyImage("bad")
		require.Contains(r, r.rollout("web").Message, "exits cause no rollback while pod shop/db-0 is starting")
	})
}

func TestUpdateWaitsForPortWhoseHolderCannotMove(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		hostPort(18003)(r.addBarePod("fixed", "1m"))
		r.setNeighbour("log:1", hostPort(18002))
		hostPort(18001)(r.mainContainer())
		r.apply()
		r.setNeighbour("log:1", hostPort(18003))
		hostPort(18002)(r.mainContainer())
		require.Empty(r, r.apply(), "the pod keeps running")
	})
}

func hostPort(n int32) func(*corev1.Container) {
	return func(c *corev1.Container) { c.Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: n}} }
}

func TestFollowerInAnotherFileExcusesNoExits(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.web.Annotations[apps.FollowTagsAnnotation] = "@yearly"
		r.apply()
		r.setNeighbour("log:1", func(c *corev1.Container) {
			c.ReadinessProbe = &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"false"}}}}
		})
		r.set.Workloads[0].SetAnnotations(map[string]string{pod.OriginAnnotation: "/other", apps.FollowTagsAnnotation: "@yearly"})
		r.applyImage("bad")
		require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
	})
}
