// Command rerun gives the failed tests of a `go test -json` log one more run, if the CI policy allows it. CI uses it only
// for the real tests, whose timing depends on the kernel and the runtime.
//
//	rerun LOG [GO TEST FLAG...]
//
// gotestsum's --rerun-fails is not enough: it reports success after a crash that left tests
// unrun, a failure in TestMain, or a data race in a child process.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("usage: rerun LOG [GO TEST FLAG...]")
	}
	log, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	tests, err := rerunnable(log)
	if err != nil {
		return fmt.Errorf("no test is rerun: %w", err)
	}
	for _, t := range tests {
		fmt.Println("RERUN", t.Package, t.Test)
		goArgs := slices.Concat([]string{"test", t.Package}, args[1:], []string{"-count=1", "-v", "-run", exactly(t.Test)})
		out, err := exec.CommandContext(ctx, "go", goArgs...).CombinedOutput()
		// go test also succeeds when the test is skipped or the pattern matches nothing.
		if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Test+" (")) {
			return fmt.Errorf("%s%s %s did not pass its rerun", out, t.Package, t.Test)
		}
		fmt.Println("FLAKY", t.Package, t.Test)
	}
	return nil
}

// exactly returns the -run pattern that selects one test or subtest.
func exactly(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
