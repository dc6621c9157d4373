package sim

import (
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// A limit is a rare case in which an invariant does not hold. internal/INVARIANTS.md describes each one under this name.
type limit string

const (
	limitRecoveryBeforeStop     limit = "recovery before a stop"
	limitBlamedSidecar          limit = "blamed sidecar"
	limitRollbackUnderNotUpdate limit = "rollback under NotUpdate"
	limitRecoveryDuringPull     limit = "recovery during a pull"
	limitEndlessReturn          limit = "endless return"
	limitReleaseWhileDown       limit = "release while down"
	limitWithdrawnStop          limit = "withdrawn stop"
	limitInterruptedRetry       limit = "interrupted retry"
	limitLongBackoff            limit = "long back-off"
	limitStalledTrial           limit = "stalled trial"
	limitLateRelease            limit = "late release"
	limitUnstartedFile          limit = "unstarted file"
	limitPostponedStart         limit = "postponed start"
	limitClockBackAndForth      limit = "clock set back and forth"
)

// exempts reports whether a check must tolerate a limit, and records that use. applies is whether the run is in the limit's case.
func (w *simulation) exempts(l limit, applies bool) bool {
	if !applies || l == w.enforcedLimit {
		return false
	}
	w.usedLimits[l] = true
	return true
}

// A limitCase runs a simulation that reaches a limit, and returns its failure or "".
type limitCase func(enforced limit) (failure string, w *simulation)

func limitCases(t *testing.T) map[limit]limitCase {
	t.Helper()
	return map[limit]limitCase{
		limitRecoveryBeforeStop:     scriptedCase((*scriptedScenario).recoveryBeforeStop),
		limitBlamedSidecar:          scriptedCase((*scriptedScenario).blamedSidecar),
		limitRollbackUnderNotUpdate: scriptedCase((*scriptedScenario).rollbackUnderNotUpdate),
		limitRecoveryDuringPull:     scriptedCase((*scriptedScenario).recoveryDuringPull),
		limitEndlessReturn:          scriptedCase((*scriptedScenario).endlessReturn),
		limitReleaseWhileDown:       updateCase(t, (*updates).releaseWhileDown),
		limitWithdrawnStop:          scriptedCase((*scriptedScenario).removalAfterWithdrawnStop),
		limitInterruptedRetry:       releaseCase(t, (*releases).interruptedRetry),
		limitLongBackoff:            releaseCase(t, (*releases).longBackoff),
		limitStalledTrial:           releaseCase(t, (*releases).stalledTrial),
		limitLateRelease:            releaseCase(t, (*releases).lateRelease),
		limitUnstartedFile:          releaseCase(t, (*releases).unstartedFile),
		limitPostponedStart:         releaseCase(t, (*releases).postponedStart),
		limitClockBackAndForth:      releaseCase(t, func(r *releases) { r.changeBetweenClockSteps(-time.Hour, time.Hour) }),
	}
}

// TestLimits checks that each exemption is still needed: its case must use it, and must fail without it. If a change removes the
// limit, delete the exemption.
func TestLimits(t *testing.T) {
	needs.Long(t)
	t.Parallel()
	cases := limitCases(t)
	for _, l := range sortedKeys(cases) {
		t.Run(string(l), func(t *testing.T) {
			failure, w := cases[l]("")
			require.Empty(t, failure, w.logTail())
			require.True(t, w.usedLimits[l], "the case does not reach the limit\n%s", w.logTail())

			failure, w = cases[l](l)
			require.NotEmpty(t, failure, "the case passes without the exemption\n%s", w.logTail())
			require.NotRegexp(t, "^panic", failure)
			t.Log("without the exemption:", failure)
		})
	}
}

func TestEveryDocumentedLimitHasACase(t *testing.T) {
	page, err := os.ReadFile("../../INVARIANTS.md")
	require.NoError(t, err)
	var documented []limit
	for _, row := range regexp.MustCompile("(?m)^\\| ([a-z][^|]*) \\|.*` \\|$").FindAllSubmatch(page, -1) {
		documented = append(documented, limit(row[1]))
	}
	require.ElementsMatch(t, documented, sortedKeys(limitCases(t)))
}

// directedCase is a run without random faults. Its seed is fixed, because the latencies decide whether a race reaches its limit.
func directedCase(scenario func(*simulation)) limitCase {
	return func(enforced limit) (string, *simulation) {
		w := newSimulation(firstSeed)
		w.enforcedLimit = enforced
		return w.failureOf(func() { scenario(w) }), w
	}
}

func scriptedCase(script func(*scriptedScenario)) limitCase {
	return directedCase(func(w *simulation) { w.runScript(script) })
}

func updateCase(t *testing.T, script func(*updates)) limitCase {
	t.Helper()
	return directedCase(func(w *simulation) {
		withUpdates(t)(w, firstSeed)
		defer w.objectNode.close()
		script(w.updates)
	})
}

func releaseCase(t *testing.T, script func(*releases)) limitCase {
	t.Helper()
	return directedCase(func(w *simulation) {
		withReleases(t)(w, firstSeed)
		defer w.objectNode.close()
		script(w.releases)
	})
}
