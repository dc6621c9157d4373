package revision_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/controller/revision"
)

// TestTranscripts runs the scenarios in testdata. Run it with -rewrite to update the expected output, and review the diff.
//
// A block has one command on each line. "settled" and "install" begin a scenario, and [scenario.commands] has the other commands.
// The output of a block begins with the clock and the states that the release has passed through. The other lines appear only if the
// block has changed them; see [scenario.view].
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Helper()
		var s *scenario
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			first := []string{d.Cmd}
			for _, arg := range d.CmdArgs {
				first = append(first, arg.String())
			}
			for line := range strings.Lines(strings.Join(first, " ") + "\n" + d.Input) {
				c := parseCommand(t, d.Pos, line)
				if c.name == "settled" || c.name == "install" {
					s = newScenario(c)
				} else {
					s.run(c)
				}
				require.Empty(t, c.args, "%s: unknown arguments", c.where)
			}
			return s.flush()
		})
	})
}

// scenario is a fakeNode that a transcript drives.
type scenario struct {
	*fakeNode
	// hasVolume means that the main containers can write to the claim "data".
	hasVolume bool
	// idleIsUnknown means that the agent does not recognize the template "idle" as a repair.
	idleIsUnknown bool
	// setEdits counts the edits of each SidecarSet.
	setEdits map[string]int

	// states and answers are what the current block has to print, and shown is the view after the previous block.
	states, answers []string
	shown           []field
}

// newScenario returns a node whose pods have just started from v1 ("install"), or have served v1 for an hour ("settled").
//
//	pods=1     only pod a, instead of a and b
//	volume     the pods can write to a lasting volume
//	exclusive  the workload is a StatefulSet, or has the strategy Recreate
//	sets=NAME  the pods have this SidecarSet, or "none"; by default their sets are unknown
func newScenario(c *command) *scenario {
	s := &scenario{fakeNode: firstInstall(c.t), setEdits: map[string]int{}}
	s.Pods = s.Pods[:c.number(c.option("pods", "2"))]
	s.hasVolume, s.IsExclusive = c.flag("volume"), c.flag("exclusive")
	s.RepairSince = s.repairSince
	s.SetVersion = func(name string) string { return strconv.Itoa(s.setEdits[name]) }
	set := c.option("sets", "")
	for i := range s.Pods {
		p := &s.Pods[i]
		p.Containers[0].HasData = s.hasVolume
		if set == "none" {
			p.Sets = []string{}
		} else if set != "" {
			s.addSidecar(p, set, s.hasVolume)
		}
	}
	if c.name == "settled" {
		for i := range s.Pods {
			s.servePod(&s.Pods[i])
		}
		s.wait(time.Hour)
		s.shown = s.view()
	}
	s.afterJudge = s.recordState
	s.recordState()
	return s
}

func (s *scenario) run(c *command) {
	s.t = c.t
	action, found := s.commands()[c.name]
	require.True(s.t, found, "%s: unknown command", c.where)
	action(c)
	if len(s.state.Good) > 0 {
		from := s.state.ActionFor("new", "", revision.Pending).From
		require.Equal(s.t, revision.UseGood, from, "%s: a pod that the rollout has not reached is protected", c.where)
	}
}

// command is a line of a transcript. Its methods consume the arguments, so that a misspelled argument is left over and fails the test.
type command struct {
	t           *testing.T
	where, name string
	args        []string
}

func parseCommand(t *testing.T, position, line string) *command {
	t.Helper()
	words := strings.Fields(line)
	return &command{t: t, where: position + ": " + strings.TrimSpace(line), name: words[0], args: words[1:]}
}

// take removes and returns the first argument that matches, or returns "".
func (c *command) take(matches func(string) bool) string {
	i := slices.IndexFunc(c.args, matches)
	if i < 0 {
		return ""
	}
	arg := c.args[i]
	c.args = slices.Delete(c.args, i, i+1)
	return arg
}

func (c *command) flag(name string) bool {
	return c.take(func(arg string) bool { return arg == name }) != ""
}

// option returns the value of the argument name=value.
func (c *command) option(name, fallback string) string {
	if arg := c.take(func(arg string) bool { return strings.HasPrefix(arg, name+"=") }); arg != "" {
		return strings.TrimPrefix(arg, name+"=")
	}
	return fallback
}

// word returns the next argument that is not an option. It is required if fallback is "".
func (c *command) word(fallback string) string {
	if arg := c.take(func(arg string) bool { return !strings.Contains(arg, "=") }); arg != "" {
		return arg
	}
	require.NotEmpty(c.t, fallback, "%s: an argument is missing", c.where)
	return fallback
}

// text returns all remaining arguments.
func (c *command) text() string {
	text := strings.Join(c.args, " ")
	c.args = nil
	return text
}

func (c *command) number(text string) int {
	n, err := strconv.Atoi(text)
	require.NoError(c.t, err, c.where)
	return n
}

func (c *command) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	require.NoError(c.t, err, c.where)
	return d
}

// choose returns the value that an argument names.
func choose[T any](c *command, name string, values map[string]T) T {
	value, found := values[name]
	require.True(c.t, found, "%s: unknown value %q", c.where, name)
	return value
}
