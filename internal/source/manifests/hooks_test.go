package manifests

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestApplicationUsesTheRegularObjectAndNotItsHookCopy(t *testing.T) {
	for _, events := range []string{"pre-install", "pre-upgrade", "'pre-install,pre-upgrade'"} {
		path := t.TempDir()
		apply := func(texts ...string) *Plan {
			var inputs []*Manifest
			for _, text := range texts {
				m, err := LoadApp("chart", []byte(text), "")
				require.NoError(t, err)
				inputs = append(inputs, m)
			}
			plan, err := open(t, path).Apply(inputs, ApplyOptions{App: "shop", PruneApp: true})
			require.NoError(t, err)
			require.NoError(t, plan.Commit(t.Context()))
			return plan
		}
		hook := "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: key, annotations: {helm.sh/hook: " + events + "}}}\n"
		regular := func(value string) string { return configMap("key") + "data: {k: " + value + "}\n" + configMap("other") }

		apply(hook + regular("one"))
		require.Equal(t, "unchanged", apply(regular("one") + hook).Changes[0].Result)
		require.Len(t, apply(hook, regular("one")).Notes, 1, "in two inputs")
		plan := apply(hook + regular("two"))
		require.Equal(t, "configured", plan.Changes[0].Result)
		require.Equal(t, "two", objects.OfType[*corev1.ConfigMap](plan.Inputs)[0].Data["k"])
		require.Empty(t, plan.Notes)
		apply(configMap("other"))
		require.Equal(t, []string{"other"}, installed(t, path))
	}
}
