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

// The table may name several states in one row, or "any".
func TestReadmeHasTheTransitionsOfTheCode(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	_, table, found := strings.Cut(string(readme), "| in the state | when | the next state is |\n|---|---|---|\n")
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

func TestStoredStatesAreRead(t *testing.T) {
	earlierNames := map[State]string{Settled: "", Trial: "Trial", NoRollback: "Held", Restored: "Restored", Retry: "Retry", Postponed: "Restored"}
	for _, state := range allStates() {
		want := ReleaseState{State: state}
		if state != Settled {
			want.Failure = &Failure{Waiting: state == Postponed}
		}
		for _, name := range []State{state, State(earlierNames[state])} {
			text, err := json.Marshal(ReleaseState{State: name, Failure: want.Failure})
			require.NoError(t, err)
			var read ReleaseState
			require.NoError(t, json.Unmarshal(text, &read))
			require.Equal(t, want, read, "stored as %q", string(name))
		}
	}
}
