package testenv

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"
)

// ExitsWith is the testscript command "exits CODE PROGRAM ARG...".
func ExitsWith(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM ARG...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		code = exit.ExitCode()
	}
	if code != want {
		ts.Fatalf("exit code %d instead of %d", code, want)
	}
}

// PrivateBusAddress returns a system bus address that exists only if the test creates it, so that an agent under test cannot change
// the host's shutdown delay.
func PrivateBusAddress(dir string) string { return "unix:path=" + filepath.Join(dir, "bus") }
