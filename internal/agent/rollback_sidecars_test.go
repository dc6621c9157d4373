package agent

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestRestoredPodGetsTheSidecarSetsThatItHad(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		release   func(r *rolloutFixture)
		corrected string
	}{
		"deleted": {func(r *rolloutFixture) { r.set.SidecarSets = nil }, "main=app:2"},
		"renamed": {func(r *rolloutFixture) { r.setSidecarSet("other", coldUpgradeSpec("log:2")) }, "log=log:2 main=app:2"},
		"other selector": {func(r *rolloutFixture) {
			r.web.Spec.Template.Labels = map[string]string{"app": "next"}
			r.setSidecarSet("logs", "selector: {matchLabels: {app: next}}\ncontainers: [{name: log, image: 'log:2'}]", removeOnDelete)
		}, "log=log:2 main=app:2"},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.setSidecarSet("logs", coldUpgradeSpec("log:1"), removeOnDelete)
				r.apply()
				c.release(r)
				r.applyImage("bad")
				r.expectPod(apps.ReasonRolledBack, "log=log:1 main=app:1")
				r.applyImage("2")
				r.expectPod(apps.ReasonAvailable, c.corrected)
			})
		})
	}
}

func TestNewSidecarSetIsATrialOfTheWorkload(t *testing.T) {
	needs.Long(t)
	const neverReady = "selector: {matchLabels: {app: web}}\n" +
		"containers: [{name: log, image: 'log:1', readinessProbe: {exec: {command: ['false']}}}]"
	for name, c := range map[string]struct{ spec, app string }{
		"crashes in a running pod":       {coldUpgradeSpec("app:bad"), "1"},
		"crashes with a good release":    {coldUpgradeSpec("app:bad"), "2"},
		"stays unready in a running pod": {neverReady, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.apply()
				before := r.containerID("web-0", "main")
				r.setSidecarSet("logs", c.spec, injectExisting, `nodelet.dev/progress-deadline-seconds: "20"`)
				r.applyImage(c.app)
				require.Equal(r, c.app == "1", before == r.containerID("web-0", "main"), "only a release restarts the application")
				r.expectPod(apps.ReasonRolledBack, "main=app:1")
				require.Equal(r, sidecarset.StateRolledBack, r.rollout("logs").Reason)

				r.setSidecarSet("logs", coldUpgradeSpec("log:2"), injectExisting)
				r.apply()
				r.expectPod(apps.ReasonAvailable, "log=log:2 main=app:"+c.app)
			})
		})
	}
}

func TestReleaseAnswersForTheUnchangedSidecarThatItBreaks(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.mainContainer().Image = "log:1"
		r.setSidecarSet("proxy", "selector: {matchLabels: {app: web}}\n"+
			"containers: [{name: proxy, image: 'app:1', transferEnv: [{sourceContainerName: main, envName: VALUE}]}]")
		r.apply()
		r.mainContainer().Env = []corev1.EnvVar{{Name: "VALUE", Value: "bad"}}
		r.applyFor(40 * time.Second)
		r.expectPod(apps.ReasonRolledBack, "main=log:1 proxy=app:1")
	})
}

func TestNewSidecarSetWaitsOutsideRunningPodForItsImage(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.apply()
		r.setSidecarSet("logs", "selector: {matchLabels: {app: web}}\n"+
			"containers: [{name: log, image: 'log:missing', imagePullPolicy: Never}]", injectExisting)
		r.applyFor(5 * time.Second)
		r.expectPod(apps.ReasonAvailable, "main=app:1")
	})
}

func TestPodThatIsHeldForItsDataLosesFailedNewSidecar(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.web.Spec.Template.Spec.Volumes = []corev1.Volume{
			{Name: "data", HostPath: &corev1.HostPathVolumeSource{Path: r.TempDir()}},
		}
		r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
		r.apply()
		r.setSidecarSet("logs", coldUpgradeSpec("app:bad"))
		r.dataChecker.changeFileIn(9 * time.Second) // app:1 needs seven seconds to stop
		require.NotContains(r, r.applyImage("2")+r.apply(), "+web-0=1")
		require.Equal(r, "main=app:2", r.images("web-0"))
		require.True(r, r.ready("web-0"))
	})
}

func TestRenamedSidecarSetIsExchangedPodByPod(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		r.setSidecarSet("a", coldUpgradeSpec("log:1"), injectExisting, removeOnDelete)
		r.apply()
		sidecars := func() []string { return []string{r.containerID("web-0", "log"), r.containerID("web-1", "log")} }
		before := sidecars()

		r.setSidecarSet("b", coldUpgradeSpec("app:bad"), injectExisting, removeOnDelete)
		r.apply()
		require.Equal(r, "log=log:1 main=app:1", r.images("web-1"))
		require.True(r, before[0] == sidecars()[0] || before[1] == sidecars()[1], "one pod keeps its sidecar")
		r.expectPod(apps.ReasonRolledBack, "log=log:1 main=app:1")

		r.setSidecarSet("b", coldUpgradeSpec("log:2"), injectExisting, removeOnDelete)
		r.apply()
		require.Equal(r, "log=log:2 main=app:1", r.images("web-1"))
		r.expectPod(apps.ReasonAvailable, "log=log:2 main=app:1")
	})
}

func TestRenamedSidecarSetIsHeldForItsData(t *testing.T) {
	migrate := func(_ context.Context, p *fakecri.Process) int { p.Sleep(13 * time.Second); return 1 }
	withRecreatedPod(t, map[string]fakecri.Program{"log:2": migrate}, func(r *rolloutFixture) {
		spec := "selector: {matchLabels: {app: web}}\nvolumes: [{name: data, hostPath: {path: " + r.TempDir() + "}}]\n" +
			"containers: [{name: log, image: 'log:%d', volumeMounts: [{name: data, mountPath: /data}]}]"
		r.setSidecarSet("a", fmt.Sprintf(spec, 1))
		r.apply()
		r.setSidecarSet("b", fmt.Sprintf(spec, 2))
		r.applyImage("2")
		r.dataChecker.changeFile()
		r.advance(2 * time.Minute)
		require.NotEmpty(r, r.eventsWithReason("web", "RolloutFailed"))
		require.NotContains(r, r.images("web-0"), "log:1")
	})
}

func TestRemovalOfSidecarIsTriedInOnePod(t *testing.T) {
	for needed, want := range map[bool]string{true: "log=log:1 main=app:1", false: "main=app:1"} {
		withRollouts(t, 2, func(r *rolloutFixture) {
			r.web.Spec.Template.Labels, r.web.Spec.ProgressDeadlineSeconds = map[string]string{"app": "web"}, new(int32(60))
			healthy := &corev1.ExecAction{Command: []string{"sh", "-c", "test ! -f /unhealthy"}}
			r.mainContainer().ReadinessProbe = &corev1.Probe{Exec: healthy}
			r.setSidecarSet("logs", coldUpgradeSpec("log:1"), removeOnDelete)
			r.apply()
			r.set.SidecarSets = nil
			r.applyFor(2 * time.Second)
			require.Equal(r, "main=app:1", r.images("web-1"))
			if needed {
				r.touch("web-1", "main", "/unhealthy")
			}
			r.advance(45 * time.Second)
			require.Equal(r, want, r.images("web-0"))
			r.advance(time.Minute)
			require.Equal(r, want, r.images("web-1"))
		})
	}
}

func TestSetThatIsDeletedDuringItsTrialLeavesNoPodDown(t *testing.T) {
	for _, images := range [][]string{{"app:bad"}, {"log:1", "app:bad"}} {
		withRecreatedPod(t, nil, func(r *rolloutFixture) {
			for _, image := range images {
				r.apply()
				r.setSidecarSet("logs", coldUpgradeSpec(image), injectExisting)
			}
			r.applyFor(2 * time.Second)
			r.set.SidecarSets = nil
			r.apply()
			r.expectPod(apps.ReasonAvailable, "main=app:1")
		})
	}
}

func TestRecreatedPodStartsWithoutNewSetThatCannotBeInjected(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.apply()
		r.setSidecarSet("clash", "selector: {matchLabels: {app: web}}\ncontainers: [{name: main, image: 'log:1'}]")
		for _, replicas := range []int32{0, 1} {
			r.web.Spec.Replicas = &replicas
			r.apply()
		}
		require.Equal(r, "main=app:1", r.images("web-0"))
	})
}

func TestSidecarOfDeletedSetKeepsItsValues(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.mainContainer().Image = "log:1"
		r.setConfig("env", "a")
		r.setSidecarSet("proxy", "selector: {matchLabels: {app: web}}\n"+
			"containers: [{name: proxy, image: 'app:1', envFrom: [{configMapRef: {name: env}}]}]")
		r.apply()
		r.set.SidecarSets = nil
		r.setConfig("env", "bad")
		r.applyFor(15 * time.Minute)
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=1a")
	})
}
