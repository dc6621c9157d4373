package injection_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
)

// A pod that matches both a canary and its base gets only the canary.
func TestCanary(t *testing.T) {
	base, other := sourceSet(t, "f", "base", "web", "x", "1"), sourceSet(t, "f", "other", "web", "z", "1")
	canary := sourceSet(t, "f", "canary", "web", "x", "2", "base")
	type sets = []*kruise.SidecarSet
	require.Equal(t, sets{other, canary}, injection.PreferCanaries(sets{base, other, canary}))
	require.Equal(t, sets{base, other}, injection.PreferCanaries(sets{base, other}))
	require.Equal(t, sets{canary}, injection.PreferCanaries(sets{canary}))
	require.Empty(t, injection.Conflicts(canary, base))
	require.Empty(t, injection.Conflicts(base, canary))
	canary.Annotations[kruise.CanaryAnnotation] = "false"
	require.Equal(t, sets{base, canary}, injection.PreferCanaries(sets{base, canary}))
	require.NotEmpty(t, injection.Conflicts(base, canary))
}

// New pods and running pods get the base, unless its canary is injected instead.
func TestCanaryDisplacesBaseOnlyWhereItIsInjected(t *testing.T) {
	web := &corev1.Pod{Labels: map[string]string{"app": "web"}}
	for name, c := range map[string]struct {
		edit      func(canary *kruise.SidecarSet)
		displaces bool
	}{
		"active":           {func(*kruise.SidecarSet) {}, true},
		"injection paused": {func(s *kruise.SidecarSet) { s.Spec.InjectionStrategy.Paused = true }, false},
		"updates paused":   {func(s *kruise.SidecarSet) { s.Spec.UpdateStrategy.Paused = true }, true},
		"for other pods":   {func(s *kruise.SidecarSet) { s.Spec.Selector.MatchLabels["app"] = "db" }, false},
	} {
		t.Run(name, func(t *testing.T) {
			base, canary := sourceSet(t, "f", "base", "web", "x", "1"), sourceSet(t, "f", "canary", "web", "x", "2", "base")
			c.edit(canary)
			active := []*kruise.SidecarSet{base, canary}
			want := "base=1"
			if c.displaces {
				want = "canary=2"
			}
			require.Equal(t, want, versions(injection.ForNewPod(active, web, nil)))
			require.Equal(t, c.displaces, injection.ReplacedByCanary(base, active, web, nil))
			require.False(t, injection.ReplacedByCanary(canary, active, web, nil))
		})
	}
}

func TestValidateCanary(t *testing.T) {
	const path = "metadata.annotations[apps.kruise.io/sidecarset-"
	for name, c := range map[string]struct {
		canary, base string
		strategy     kruise.UpdateType
		want         string
	}{
		"a canary":                  {"true", "base", kruise.NotUpdate, ""},
		"no annotations":            {"", "", kruise.RollingUpdate, ""},
		"explicitly not a canary":   {"false", "mesh", kruise.RollingUpdate, ""},
		"invalid canary annotation": {"yes", "base", kruise.NotUpdate, path + `canary]: Unsupported value: "yes": supported values: "true", "false"`},
		"without a base":            {"true", "", kruise.NotUpdate, path + "base]: Required value: must name the canary's base SidecarSet"},
		"its own base":              {"true", "mesh", kruise.NotUpdate, path + `base]: Invalid value: "mesh": a set cannot be its own canary`},
		"with a rolling update":     {"true", "base", kruise.RollingUpdate, `spec.updateStrategy.type: Invalid value: "RollingUpdate": a canary is injected and never updates pods that run: use NotUpdate`},
	} {
		t.Run(name, func(t *testing.T) {
			s := defaulted(t, "mesh", webSelector+"containers: [{name: c, image: x}]")
			s.Spec.UpdateStrategy.Type = c.strategy
			s.Annotations = map[string]string{kruise.BaseAnnotation: c.base}
			if c.canary != "" {
				s.Annotations[kruise.CanaryAnnotation] = c.canary
			}
			require.Equal(t, c.want, errorLines(kruise.Validate(s)))
		})
	}
}
