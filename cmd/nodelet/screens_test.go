package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/testscript"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/test/clitest"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// TestScreens runs the scripts in testdata/screens against an agent. They have the file shop.yaml, and the commands
//
//	screen CODE ARG...   run nodelet on a pseudo-terminal, and require that exit code
//	compare              require that the screens of the script NAME equal the file golden/NAME-WIDTH.txt
func TestScreens(t *testing.T) {
	unshare.Require(t)
	t.Parallel()
	for _, width := range []int{80, 120} {
		t.Run(strconv.Itoa(width), func(t *testing.T) {
			if width != 80 {
				needs.Long(t)
			}
			t.Parallel()
			params := scriptParams(t, "screens")
			setup := params.Setup
			params.Setup = func(e *testscript.Env) error {
				e.Setenv("NO_COLOR", "1")
				e.Values[screensKey{}] = &screens{width: width}
				shop, err := os.ReadFile(filepath.Join("testdata", "screens", "shop.yaml"))
				return errors.Join(err, setup(e), os.WriteFile(filepath.Join(e.WorkDir, "shop.yaml"), shop, 0o600))
			}
			params.Cmds["screen"], params.Cmds["compare"] = recordScreen, compareScreens
			testscript.Run(t, params)
		})
	}
}

type screensKey struct{}

// screens has the lines that the commands of a script have shown.
type screens struct {
	width int
	lines []string
}

func screensOf(ts *testscript.TestScript) *screens {
	s, _ := ts.Value(screensKey{}).(*screens) // set for every script
	return s
}

// variableTexts have replacements for what differs between two runs. The columns of a table move with its widest age.
var variableTexts = [][2]string{
	{`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ \(\w+ ago\)`, "2030-01-02T12:00:00Z (9s ago)"},
	{`\d\d:\d\d:\d\d UTC`, "12:00:00 UTC"},
	{`/tmp/ns\d+/m/`, "/etc/nodelet/manifests/"},
	{`(?s)\nNAMESPACE .*`, "\n(the table of pods)\n"},
}

func recordScreen(ts *testscript.TestScript, neg bool, args []string) {
	s := screensOf(ts)
	testenv.ExitsWith(ts, neg, slices.Concat([]string{args[0], "terminal", strconv.Itoa(s.width), "nodelet"}, args[1:]))
	text := ts.ReadFile("stdout")
	for line := range strings.Lines(text) {
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > s.width {
			ts.Fatalf("this line is too wide: %s", line)
		}
	}
	for _, variable := range variableTexts {
		text = regexp.MustCompile(variable[0]).ReplaceAllString(text, variable[1])
	}
	s.lines = append(s.lines, "$ nodelet "+strings.Join(args[1:], " ")+"\n")
	s.lines = slices.AppendSeq(s.lines, strings.Lines(text))
}

func compareScreens(ts *testscript.TestScript, _ bool, _ []string) {
	s := screensOf(ts)
	path := filepath.Join("testdata", "screens", "golden", fmt.Sprintf("%s-%d.txt", ts.Name(), s.width))
	if *rewrite {
		ts.Check(os.WriteFile(path, []byte(strings.Join(s.lines, "")), 0o600))
	}
	golden, err := os.ReadFile(path)
	ts.Check(err)
	if want := slices.Collect(strings.Lines(string(golden))); !slices.Equal(withoutPassingStates(want), withoutPassingStates(s.lines)) {
		ts.Fatalf("the screens differ from %s:\n%s", path, strings.Join(s.lines, ""))
	}
}

// passingState matches the first line of a report on a state that a poll can miss, or that two rollouts reach in any order.
var passingState = regexp.MustCompile(
	`^(Waiting: |pod/|job/migrate Running|deployment/cache successfully|deployment/\w+(: | WaitingForHook))`)

// withoutPassingStates removes such reports. The tests of package rolloutwatch check them with a scripted agent.
func withoutPassingStates(lines []string) (out []string) {
	isPassing := false
	for _, line := range lines {
		if isPassing = passingState.MatchString(line) || isPassing && strings.HasPrefix(line, " "); !isPassing {
			out = append(out, line)
		}
	}
	return out
}

// terminalMain is the command `terminal WIDTH PROGRAM ARG...` of scripts. It prints what the program shows on a pseudo-terminal, and
// exits with the program's code.
func terminalMain() {
	width, _ := strconv.ParseUint(os.Args[1], 10, 16)
	master, terminal, err := clitest.OpenTerminal(uint16(width))
	cmd := exec.CommandContext(context.Background(), os.Args[2], os.Args[3:]...)
	cmd.Stdout, cmd.Stderr = terminal, terminal
	if err == nil {
		err = errors.Join(cmd.Start(), terminal.Close())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(cli.ExitUnavailable)
	}
	text, _ := io.ReadAll(master) // a closed terminal reports EIO instead of EOF
	fmt.Print(strings.ReplaceAll(string(text), "\r\n", "\n"))
	_ = cmd.Wait()
	os.Exit(cmd.ProcessState.ExitCode())
}
