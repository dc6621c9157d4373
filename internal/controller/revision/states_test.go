package revision

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func allStates() []State { return []State{Settled, Trial, NoRollback, Restored, Retry, Postponed} }

// The guide's table may name several states in one row, or "any".
func TestGuideHasTheTransitionsOfTheCode(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/rollback-rules.md")
	require.NoError(t, err)
	_, table, found := strings.Cut(string(guide), "| in the state | when | the next state is |\n|---|---|---|\n")
	require.True(t, found)
	table, _, _ = strings.Cut(table, "\n\n")
	var documented, implemented []string
	for row := range strings.Lines(table) {
		cells := strings.Split(strings.Trim(row, "| \n"), " | ")
		require.Len(t, cells, 3, row)
		for _, state := range allStates() {
			if cells[0] == "any" || strings.Contains(cells[0], "`"+state.String()+"`") {
				documented = append(documented, fmt.Sprintf("%s, when %s: %s", state, cells[1], strings.Trim(cells[2], "`")))
			}
		}
	}
	for from, t := range transitions() {
		implemented = append(implemented, fmt.Sprintf("%s, when %s: %s", from.state, from.event, t.next))
	}
	require.ElementsMatch(t, implemented, documented)
}

// nodelet 0.1.0 knows five states by these names, and must be able to take over after a downgrade.
func TestStatesAreStoredUnderTheirReleasedNames(t *testing.T) {
	stored := map[State]string{Settled: "", Trial: "Trial", NoRollback: "Held", Restored: "Restored", Retry: "Retry", Postponed: "Restored"}
	for _, state := range allStates() {
		h := History{State: state}
		if state != Settled {
			h.Failure = &Failure{Waiting: state == Postponed}
		}
		text, err := json.Marshal(h)
		require.NoError(t, err)
		var plain struct{ State string }
		require.NoError(t, json.Unmarshal(text, &plain))
		require.Equal(t, stored[state], plain.State)
		var read History
		require.NoError(t, json.Unmarshal(text, &read))
		require.Equal(t, h, read)
	}
}
