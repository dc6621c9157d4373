package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestManifestThatComesBackKeepsItsGoodRevision(t *testing.T) {
	needs.Long(t)
	for name, release := range map[string]func(r *rolloutFixture){
		"image":  func(r *rolloutFixture) { r.mainContainer().Image = "app:bad" },
		"values": func(r *rolloutFixture) { r.setConfig("env", "bad") },
		"renamed objects": func(r *rolloutFixture) {
			r.setConfig("other", "bad")
			r.setEnvFrom("other")
		},
		"sidecar": func(r *rolloutFixture) { r.setSidecarSet("logs", coldUpgradeSpec("app:bad")) },
	} {
		for _, arrives := range []string{"before", "after"} {
			t.Run(name+"/"+arrives, func(t *testing.T) {
				withRollouts(t, 2, func(r *rolloutFixture) {
					r.setConfig("env", "a")
					r.setEnvFrom("env")
					r.web.Spec.Template.Labels = map[string]string{"app": "web"}
					r.setSidecarSet("logs", coldUpgradeSpec("log:1"))
					r.applyFor(15 * time.Minute)
					release(r)
					if arrives == "before" {
						r.applyFor(2 * time.Minute)
					}
					r.removeManifestFor(25 * time.Minute)
					r.restart()
					r.removeManifestFor(25 * time.Minute)
					r.applyFor(2 * time.Minute)
					for _, name := range []string{"web-0", "web-1"} {
						require.Equal(r, "log=log:1 main=app:1", r.images(name))
						require.True(r, r.ready(name))
					}
				})
			})
		}
	}
}

func TestRevisionsAreForgottenAfterAnHourOrOnRequest(t *testing.T) {
	for name, forget := range map[string]func(r *rolloutFixture){
		"hour": func(r *rolloutFixture) { r.advance(time.Hour) },
		"request": func(r *rolloutFixture) {
			response, err := r.a.ForgetWorkload(r.Context(), apps.KeyOf(r.web))
			require.NoError(r, err)
			require.True(r, response.Forgotten)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.apply()
				r.removeManifestFor(0)
				forget(r)
				r.applyImage("bad")
				r.advance(time.Minute)
				r.expect(apps.ReasonStarting)
			})
		})
	}
}

func TestHeldManifestKeepsSecretThatAnotherFileDrops(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		r.apply()
		r.setConfig("renamed", "b")
		r.apply()
		r.set.Problems = []objects.Problem{{
			Origin: "/other", Kind: "Deployment", Object: apps.KeyOf(r.web).NamespacedName, Reason: "Invalid", KeptLastGood: true,
		}}
		r.apply()
		r.reboot()
		r.expect(apps.ReasonAvailable, "web-0=1a")
	})
}
