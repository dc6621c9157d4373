package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// apply --wait selects the rollouts from the first status that follows the source update.
func TestEditedConfigMapIsInputOfRolloutsAtOnce(t *testing.T) {
	for restarted, want := range map[string][]string{"main": {"web"}, "log": {"logs"}, "": nil} {
		t.Run("restart-on-change="+restarted, func(t *testing.T) {
			withRollouts(t, 2, func(r *rolloutFixture) {
				r.web.Spec.Template.Labels = map[string]string{"app": "web"}
				if restarted != "" {
					r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: restarted}
				}
				r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("logs",
					"selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: log, envFrom: [{configMapRef: {name: conf}}]}]")}
				r.setEnvFrom("conf")
				r.setConfig("conf", "a")
				r.apply()
				r.expect(apps.ReasonAvailable, "web-0=1a", "web-1=1a")

				r.setConfig("conf", "b")
				r.set.Source, r.set.Workloads = "file", []apps.Object{r.web}
				var rollouts []agentapi.Rollout
				require.NoError(r, r.a.loop.call(r.Context(), func() error {
					r.a.loop.handleConfig(r.set)
					rollouts = r.a.RolloutsOf(r.Context(), r.a.Snapshot())
					return nil
				}))
				var got []string
				for _, s := range rollouts {
					if len(s.Inputs) > 0 {
						require.Contains(r, s.Inputs, agentapi.RolloutInput{Kind: "ConfigMap", Namespace: "shop", Name: "conf"})
						got = append(got, s.Name)
					}
				}
				require.Subset(r, got, want) // a set also counts as updating while a surge pod starts
				require.Equal(r, want == nil, got == nil)
			})
		})
	}
}
