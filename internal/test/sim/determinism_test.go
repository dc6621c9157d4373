package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// Replaying a failure requires that a seed always produces the same simulation run.
func TestSimulationIsDeterministic(t *testing.T) {
	needs.Long(t)
	t.Parallel()
	for name, with := range map[string]func(*simulation, uint64){
		"pods": nil, "injections": withInjections, "rollouts": withRollouts, "workloads": withWorkloads, "updates": withUpdates(t),
		"claims": withClaims(t), "csi": withCSI, "commands": withCommands, "cluster": withCluster, "releases": withReleases(t),
		"data rollbacks": withDataRollbacks(t), "data checks": withDataChecks(t),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for i := range uint64(max(1, *seedCount)) {
				s := max(firstSeed, *seedFirst) + i
				_, first := simulate(s, with)
				_, second := simulate(s, with)
				require.Equal(t, first.lines, second.lines, "seed %d", s)
				require.Equal(t, first.hash, second.hash, "seed %d differs earlier; raise -sim.lines to see where", s)
				require.Equal(t, first.steps, second.steps, "seed %d", s)
			}
		})
	}
}

func TestParseRunScript(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]runScript{
		"5s:3":         {after: mustDuration("5s"), code: 3, stopDelay: mustDuration("20ms"), stopCode: 143},
		"forever":      {forever: true, stopDelay: mustDuration("20ms"), stopCode: 143},
		"forever!":     {forever: true, ignoresStop: true, stopDelay: mustDuration("20ms"), stopCode: 143},
		"forever~1s=0": {forever: true, stopDelay: mustDuration("1s")},
		"2s:0~3s":      {after: mustDuration("2s"), stopDelay: mustDuration("3s"), stopCode: 143},
	} {
		require.Equal(t, want, parseRunScript(text), text)
	}
}
