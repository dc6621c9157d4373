package source

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestPlacementWarnsOnlyIfPodsBreakARule(t *testing.T) {
	workload := func(name, spec, podSpec string) string {
		return document("apps/v1", "Deployment", name, fmt.Sprintf("%sselector: {matchLabels: {app: %s}}, "+
			"template: {metadata: {labels: {app: %[2]s}}, spec: {%s containers: [{name: c, image: i}]}}", spec, name, podSpec))
	}
	term := func(field, app, more string) string {
		return fmt.Sprintf("affinity: {%s: {requiredDuringSchedulingIgnoredDuringExecution: "+
			"[{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: %s}}%s}]}},", field, app, more)
	}
	const anti = "podAntiAffinity"
	db := workload("db", "", "")
	for name, tt := range map[string]struct{ text, other, alone, together string }{
		"one replica":      {workload("a", "", term(anti, "a", "")), db, "", ""},
		"two replicas":     {workload("a", "replicas: 2, ", term(anti, "a", "")), db, "all its pods", "all its pods"},
		"avoids another":   {workload("a", "replicas: 2, ", term(anti, "db", "")), db, "", "Deployment default/db runs"},
		"other is stopped": {workload("a", "", term(anti, "db", "")), workload("db", "replicas: 0, ", ""), "", ""},
		"other namespace":  {workload("a", "", term(anti, "db", ", namespaces: [shop]")), db, "", ""},
		"needs another":    {workload("a", "", term("podAffinity", "db", "")), db, "selects no pod", ""},
		"needs itself":     {workload("a", "replicas: 2, ", term("podAffinity", "a", "")), db, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			expect := func(s objects.Set, want string) {
				require.Empty(t, s.IncompleteOrigins, messages(s.Problems))
				warnings := slices.DeleteFunc(s.Problems, func(p objects.Problem) bool { return !p.Warning() })
				require.Len(t, warnings, min(len(want), 1))
				require.Contains(t, messages(warnings), want)
			}
			expect(loadManifest(h, "/m", tt.text), tt.alone)
			expect(loadManifest(h, "/other", tt.other), tt.together)
			h.forget("/other")
			expect(h.buildSet(), tt.alone)
		})
	}
}
