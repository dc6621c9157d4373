package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestGoodRevisionKeepsRenamedSecretKey(t *testing.T) {
	needs.Long(t)
	for name, before := range map[string]func(r *rolloutFixture){
		"together":       func(*rolloutFixture) {},
		"agent stopped":  func(r *rolloutFixture) { r.restart() },
		"Secret first":   func(r *rolloutFixture) { r.setOnlySecretKey("new", "bad"); r.apply() },
		"Secret removed": func(r *rolloutFixture) { r.set.Objects = nil; r.apply() },
		"restart on change": func(r *rolloutFixture) {
			r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
			r.apply()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				release := func(key, value string) {
					r.setOnlySecretKey(key, value)
					r.readSecretKey("VALUE", key)
					r.applyFor(time.Minute)
				}
				r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
				release("old", "a")
				before(r)
				for _, key := range []string{"new", "newer"} {
					release(key, "bad")
					r.expect(apps.ReasonRolledBack, "web-0=1a")
					r.reboot()
					r.expect(apps.ReasonRolledBack, "web-0=1a")
				}

				r.setOnlySecretKey("old", "rotated")
				r.apply()
				release("new", "bad")
				r.reboot()
				r.expect(apps.ReasonRolledBack, "web-0=1rotated")

				release("new", "b")
				r.expect(apps.ReasonAvailable, "web-0=1b")
				r.advance(11 * time.Minute) // the trial
				left, err := r.a.store.LoadEntries("RetiredObject")
				require.NoError(r, err)
				require.Empty(r, left)
			})
		})
	}
}

func TestRemovedSecretKeyStaysRevoked(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setOnlySecretKey("VALUE", "a")
		r.readSecretKey("OTHER", "VALUE")
		r.setEnvFrom("login")
		r.mainContainer().EnvFrom = r.mainContainer().EnvFrom[1:]
		r.apply()
		r.expect(apps.ReasonAvailable, "web-0=1a")

		r.setOnlySecretKey("new", "b")
		r.apply()
		r.reboot()
		require.Empty(r, r.applyFor(time.Minute))
		require.Equal(r, "CreateContainerConfigError", r.getPod("web-0").Status.ContainerStatuses[0].State.Waiting.Reason)

		r.readSecretKey("OTHER", "new")
		r.applyImage("bad")
		r.advance(time.Minute)
		r.expect(apps.ReasonRolledBack, "web-0=1") // envFrom does not import the key
	})
}
