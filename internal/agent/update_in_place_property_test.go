package agent

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

var (
	equalSeed = flag.Uint64("equal.seed", 1, "first seed of TestUpdatedPodEqualsNewPod")
	equalN    = flag.Uint64("equal.n", 12, "number of seeds of TestUpdatedPodEqualsNewPod")
)

// editGenerator generates random edits in the notation of webApp.edit.
type editGenerator struct {
	*rand.Rand
	serial int
	// hasInit is rarely set, because an init container turns every swap into a replacement.
	hasInit bool
}

func (g *editGenerator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

// setup picks the containers' variables and mounts. Those that force a replacement are rare, because they hide other
// bugs.
func (g *editGenerator) setup() string {
	var edits []string
	if g.hasInit {
		edits = append(edits, "image init 1")
	}
	for _, c := range []string{"init", "proxy", "main", "helper"} {
		for _, feature := range []struct {
			percent int
			edit    string
		}{
			{30, "env @ tier"},
			{20, "env @ limits.memory"},
			{10, "env @ limits.cpu main"},
			{10, "env @ requests.cpu"},
			{10, "env @ requests.memory"},
			{20, "env @ " + g.pick("config", "secret")},
			{20, "mount @ downward"},
			{15, "mount @ downward/" + g.pick("tier", "limit")},
			{15, "mount @ " + g.pick("config", "config/value")},
			{50, "mount @ disk-@" + g.pick("", "", "/sub")},
			{15, "mount @ memory-@"},
			{25, "mount @ " + g.pick("disk", "disk", "disk ro", "memory")},
		} {
			if g.IntN(100) < feature.percent && (c != "init" || g.hasInit) {
				edits = append(edits, strings.ReplaceAll(feature.edit, "@", c))
			}
		}
	}
	edits = append(edits, "sidecar "+g.pick("plain", "label", "transfer", "limit", "disk"), "label logs "+g.pick("v1", "v1", "v2"))
	if g.IntN(5) == 0 {
		edits = append(edits, g.pick("set helper KRUISE_CONTAINER_PRIORITY 1", "annotate nodelet.dev/swap-order serial"))
	}
	return strings.Join(edits, ", ")
}

// edit picks from few values, so that an edit often reverts an earlier one.
func (g *editGenerator) edit() string {
	c := g.pick("main", "main", "main", "main", "main", "helper", "helper", "proxy", "proxy", "init")
	if c == "init" && !g.hasInit {
		c = "main"
	}
	g.serial++
	switch n := g.IntN(100); {
	case n < 30:
		return "image " + c + " " + g.pick("1", "2", "3")
	case n < 50:
		return "label " + g.pick("tier", "tier", "tier", "unread", "logs") + " " + g.pick("v1", "v2", "v3")
	case n < 70:
		return "limit " + c + " memory " + g.pick("64Mi", "128Mi", "192Mi", "256Mi")
	case n < 78:
		return "limit " + c + " cpu " + g.pick("100m", "200m", "300m")
	case n < 88:
		return "request " + c + " " + g.pick("cpu 5m", "cpu 20m", "memory 8Mi", "memory 32Mi")
	case n < 98: // changing only the ConfigMap and Secret starts no rollout
		return fmt.Sprintf("value %s, label release r%d", g.pick("a", "b", "c"), g.serial)
	}
	return fmt.Sprintf("set %s V%d x", c, g.serial)
}

// change applies one or two edits that alter the template.
func (g *editGenerator) change(app *webApp) string {
	for before := app.String(); ; {
		edits := g.edit()
		if g.IntN(3) == 0 {
			edits += ", " + g.edit()
		}
		if app.edit(edits).String() != before {
			return edits
		}
	}
}

// TestUpdatedPodEqualsNewPod applies random edits, and compares the pods after each rollout with those of a new agent (INV-37).
func TestUpdatedPodEqualsNewPod(t *testing.T) {
	needs.Long(t)
	unshare.Require(t)
	var rollouts, inPlace int
	seeds := *equalN
	if testing.Short() {
		seeds = max(1, seeds/10)
	}
	for seed := *equalSeed; seed < *equalSeed+seeds; seed++ {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			for _, result := range randomRollouts(t, seed) {
				requireEqualToNew(t, result.app, result.state, result.editLog)
				rollouts++
				if result.inPlace {
					inPlace++
				}
			}
		})
	}
	if rollouts >= 40 { // a small sample may contain only pod replacements
		require.Greater(t, 2*inPlace, rollouts, "only %d of %d rollouts were in place", inPlace, rollouts)
	}
}

type rolloutResult struct {
	app     *webApp
	state   map[string]string
	editLog string
	inPlace bool
}

func randomRollouts(t *testing.T, seed uint64) (results []rolloutResult) {
	t.Helper()
	g := &editGenerator{Rand: rand.New(rand.NewPCG(seed, 0)), hasInit: seed%5 == 0}
	setup := g.setup()
	app := newWebApp(g.pick("Deployment", "StatefulSet", "DaemonSet")).edit(setup)
	app.replicas += g.Int32N(2)
	editLog := []string{fmt.Sprintf("repeat with -equal.seed=%d -equal.n=1\n%s of %d: %s", seed, app.kind, app.replicas, setup)}
	withWebApp(t, app, func(r *webFixture) {
		for range 4 {
			uid := r.uid("web-0")
			editLog = append(editLog, "> "+g.change(app))
			for g.IntN(5) < 2 {
				r.startRollout("")
				pause := time.Duration(g.IntN(3)*g.IntN(8)) * 600 * time.Millisecond
				r.advance(pause)
				editLog = append(editLog, "  interrupted after "+pause.String())
				restart := g.IntN(3) == 0
				if restart {
					r.restart()
					editLog = append(editLog, "  agent restart")
				}
				if !restart || g.IntN(2) == 0 {
					editLog = append(editLog, "  "+g.change(app))
				}
			}
			r.apply("")
			results = append(results, rolloutResult{app.clone(), r.observedState(), strings.Join(editLog, "\n"), uid == r.uid("web-0")})
		}
	})
	return results
}
