package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// maxReruns is the largest number of failures that are treated as flakes.
const maxReruns = 8

// fatal also matches indented text, because tests log the output of their child processes.
var fatal = regexp.MustCompile(`WARNING: DATA RACE|fatal error: concurrent map|^panic: `)

// event is one line of `go test -json`.
type event struct{ Action, Package, Test, Output string }

// rerunnable returns the innermost failed tests of a failed run, or the reason why the failure is final.
func rerunnable(log []byte) ([]event, error) {
	var tests []event
	finished := map[string]bool{} // by package: all tests ran, and some failed
	for line := range bytes.Lines(log) {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, fmt.Errorf("cannot read the log: %w", err)
		}
		switch {
		case fatal.MatchString(e.Output):
			return nil, fmt.Errorf("%s %s: %s", e.Package, e.Test, strings.TrimSpace(e.Output))
		case e.Test == "" && e.Output == "FAIL\n":
			finished[e.Package] = true
		case e.Action != "fail":
		case e.Test == "":
			if !finished[e.Package] || !hasTest(tests, e.Package, "") {
				return nil, fmt.Errorf("%s did not build, crashed, or failed outside a test", e.Package)
			}
		case !hasTest(tests, e.Package, e.Test+"/"): // subtests end before their parent
			tests = append(tests, e)
		}
	}
	if len(tests) == 0 {
		return nil, errors.New("the log names no failed test")
	}
	if len(tests) > maxReruns {
		return nil, fmt.Errorf("%d tests failed, and the limit is %d", len(tests), maxReruns)
	}
	return tests, nil
}

func hasTest(tests []event, pkg, prefix string) bool {
	return slices.ContainsFunc(tests, func(t event) bool { return t.Package == pkg && strings.HasPrefix(t.Test, prefix) })
}
