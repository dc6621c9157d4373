package release

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnfinishedInstallCorrectsOnlyUnusedSecrets(t *testing.T) {
	reading := strings.NewReplacer("image:", "envFrom: [{secretRef: {name: key}}], image:").Replace
	seed := hook("Job", "seed", "post-install")
	for name, c := range map[string]struct {
		chart, other, want string
		isWorking          bool
	}{
		"only the failed hook reads it": {chart: web("a") + reading(seed), want: "b"},
		"the hook is still working":     {chart: web("a") + reading(seed), isWorking: true, want: "a"},
		"a running workload reads it":   {chart: reading(web("a") + seed), want: "a"},
		"another file reads it":         {chart: reading(seed), other: reading(web("a")), want: "a"},
		"no template names it":          {chart: web("a") + seed, want: "a"},
	} {
		n := newNode()
		for _, value := range []string{"a", "b"} {
			n.deliver(map[string]string{"/m": c.chart + secret("key", preInstall, value), "/other": c.other})
			n.failing, n.working = true, c.isWorking
		}
		require.Equal(t, "/m:key="+c.want, n.secrets(), name)
	}
}
