package agent

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestFailedReleaseNamesWhatHasChanged(t *testing.T) {
	needs.Long(t)
	// setSecrets also edits a Secret that web does not read.
	setSecrets := func(r *rolloutFixture, origin, value string) {
		r.set.Objects = r.set.Objects[:1:1]
		for _, name := range []string{"env", "unread"} {
			secret := &corev1.Secret{ObjectMeta: metaOf(name), Data: map[string][]byte{"VALUE": []byte(value)}}
			secret.Annotations[pod.OriginAnnotation] = origin
			r.set.Objects = append(r.set.Objects, secret)
		}
	}
	for name, tt := range map[string]struct{ origin, secret, image, variable, want string }{
		"Secret":                 {"/file/web", "bad-hunter2", "app:1", "", "Secret env"},
		"Secret in another file": {"/file/secrets", "bad-hunter2", "app:1", "", "Secret env"},
		"Secret and image":       {"/file/web", "bad-hunter2", "app:2", "", "Secret env, image app:2"},
		"image":                  {"/file/web", "a", "app:bad", "", "image app:bad"},
		"variable":               {"/file/web", "a", "app:1", "bad-hunter2", "the spec of container main"},
		"image and variable":     {"/file/web", "a", "app:2", "bad-hunter2", "image app:2, the spec of container main"},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.setConfig("env", "a")
				r.setEnvFrom("env")
				setSecrets(r, tt.origin, "a")
				r.applyFor(time.Minute)

				setSecrets(r, tt.origin, tt.secret)
				r.mainContainer().Image, r.web.Spec.Template.Annotations = tt.image, map[string]string{"checksum/config": "2"}
				if tt.variable != "" {
					r.mainContainer().Env = []corev1.EnvVar{{Name: "VALUE", Value: tt.variable}}
				}
				r.applyFor(time.Minute)
				r.restart()
				r.apply()
				for _, text := range []string{r.cause(apps.ProblemReleaseFailed), r.rollout("web").Message} {
					require.Contains(r, text, "release 2 ("+tt.want+") has failed: container main")
					require.NotContains(r, text, "hunter2")
					require.Equal(r, tt.secret != "a", strings.Contains(text, "no rollback restores a Secret"))
					require.NotContains(r, text, apps.UnknownChange)
				}
			})
		})
	}
}

func TestFailedReleaseNamesItsProbe(t *testing.T) {
	needs.Long(t)
	probe := execProbe("sh", "-c", "echo hunter2; false")
	probe.PeriodSeconds = 5
	for want, edit := range map[string]func(c *corev1.Container){
		"deadline of 1m0s (readiness probe: exec)": func(c *corev1.Container) { c.ReadinessProbe = probe },
		"(stopped after a failed startup probe)":   func(c *corev1.Container) { c.StartupProbe = probe },
	} {
		withRollouts(t, 1, func(r *rolloutFixture) {
			r.web.Spec.ProgressDeadlineSeconds = new(int32(60))
			r.applyFor(time.Minute)
			edit(r.mainContainer())
			r.applyFor(90 * time.Second)
			require.Contains(r, r.cause(apps.ProblemReleaseFailed), want)
			require.NotContains(r, r.cause(apps.ProblemReleaseFailed), "hunter2", "a notification quotes no probe")
			if strings.HasPrefix(want, "deadline") { // the problem has the whole cause already
				require.Equal(r, "the probe's last answer: hunter2", r.a.Problems()[0].Detail)
			}
			r.restart()
			r.applyFor(time.Second)
			rollout := r.rollout("web")
			for _, text := range []string{rollout.Message, rollout.Verdict.ShortCause} {
				require.Contains(r, text, want+"; the probe's last answer: hunter2")
			}
		})
	}
}

func TestCrashIsNotBlamedOnAProbe(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.applyFor(time.Minute)
		r.mainContainer().ReadinessProbe = execProbe("sh", "-c", "echo refused; false")
		r.applyImage("bad")
		require.Equal(r, "exited 3 times, last with code 1", r.rollout("web").Verdict.ShortCause)
	})
}

func TestFailedPlainRestartIsNotAdvisedToRevert(t *testing.T) {
	needs.Long(t)
	restartWorkload := func(r *rolloutFixture) (string, error) {
		return r.a.RestartWorkload(r.Context(), "Deployment", "shop", "web")
	}
	for name, tt := range map[string]struct {
		restart func(r *rolloutFixture) (string, error)
		edit    func(r *rolloutFixture)
		broken  string
		want    string
	}{
		"workload": {restartWorkload, func(*rolloutFixture) {}, "server", "the manifest is unchanged"},
		"SidecarSet": {
			func(r *rolloutFixture) (string, error) { return r.a.RestartSidecarSet(r.Context(), "mesh") },
			func(*rolloutFixture) {}, "proxy", "the manifest is unchanged",
		},
		"with an edit": {
			restartWorkload, func(r *rolloutFixture) { r.web.Spec.Template.Spec.Hostname = "other" }, "server", "correct or revert",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var broken atomic.Value
			programs := map[string]fakecri.Program{}
			for _, image := range []string{"server", "proxy"} {
				programs[image+":1"] = func(ctx context.Context, p *fakecri.Process) int {
					if broken.Load() != image {
						select {
						case <-ctx.Done():
						case <-p.Terminated():
						}
					}
					return 1
				}
			}
			withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
				r.mainContainer().Image, r.web.Spec.Template.Labels = "server:1", map[string]string{"app": "web"}
				r.setSidecarSet("mesh", `{selector: {matchLabels: {app: web}}, containers: [{name: proxy, image: "proxy:1"}]}`)
				r.applyFor(15 * time.Minute)
				broken.Store(tt.broken)
				_, err := tt.restart(r)
				require.NoError(r, err)
				tt.edit(r)
				r.applyFor(40 * time.Second)
				remedy := r.a.Problems()[0].Remedy
				require.Contains(r, remedy, tt.want, r.a.Problems()[0].Cause)
				require.Equal(r, tt.want == "correct or revert", strings.Contains(remedy, "revert"), remedy)
			})
		})
	}
}

func TestVerdictSaysUntilWhenThePodsGoBack(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.applyFor(time.Minute)
		r.mainContainer().Image = "app:bad"
		for r.applyFor(time.Second); r.rollout("web").Verdict == nil; r.advance(100 * time.Millisecond) {
			require.Equal(r, apps.RolloutProgressing, r.rollout("web").Phase)
		}
		require.True(r, r.rollout("web").Verdict.Outlook.GoingBack)
		r.advance(15 * time.Second)
		rollout := r.rollout("web")
		require.False(r, rollout.Verdict.Outlook.GoingBack)
		require.Equal(r, []string{"app:1"}, rollout.Verdict.Serving.Images)
		require.Equal(r, rollout.Message, rollout.Verdict.Line())
	})
}

func TestAdviceForAFailedHookRunsOnlyThatHook(t *testing.T) {
	needs.Long(t)
	for _, event := range []string{"pre-install", "post-install", "pre-upgrade", "post-upgrade"} {
		t.Run(event, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				cache := deploymentOf(1, "app:1")
				cache.SetName("cache")
				c.put(cache)
				c.setHook("backup", event, -1, "backup")
				c.setHook("migrate", event, 0, "bad")
				c.applyFor(5 * time.Minute)
				if event == "pre-upgrade" || event == "post-upgrade" {
					c.mainContainer().Image = "app:2"
					c.applyFor(5 * time.Minute)
				}
				require.Equal(c, "ReleaseFailed shop/job/migrate", c.problems())
				require.Regexp(c, "run nodelet restart shop/job/migrate$", c.a.Problems()[0].Remedy)

				for range 2 {
					_, err := c.a.RestartWorkload(c.Context(), "Job", "shop", "migrate")
					require.NoError(c, err)
					require.Equal(c, "bad", c.applyFor(5*time.Minute))
				}
				_, err := c.a.RestartWorkload(c.Context(), "Job", "shop", "backup")
				require.ErrorContains(c, err, "cannot be restarted", "the hook has succeeded")
			})
		})
	}
}
