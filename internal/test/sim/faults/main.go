// Command faults is a mutation test of the simulator. It plants each fault of testdata/faults.yaml in production code,
// and fails unless the simulator detects it. `make sim-faults` runs it in the root of the repository.
//
// It is not a Go test, because the faults quote production code: a rename must not fail the ordinary tests.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
)

func main() {
	pattern := flag.String("run", "", "plant only the faults whose name matches this regular expression")
	flag.Parse()
	if err := run(*pattern); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(pattern string) error {
	selected, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	faults, err := readFaults()
	if err != nil {
		return err
	}
	// The builds take minutes, so all stale quotes are reported first.
	if err := checkQuotes(faults); err != nil {
		return err
	}
	faults = slices.DeleteFunc(faults, func(f fault) bool { return !selected.MatchString(f.Name) })
	if len(faults) == 0 {
		return fmt.Errorf("no fault in %s matches %q", faultsFile, pattern)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, err := os.MkdirTemp("", "sim-faults")
	if err != nil {
		return err
	}
	return errors.Join(plantAll(ctx, simulator{dir}, faults), os.RemoveAll(dir))
}

// plantAll prints the result of each fault, and returns an error unless all are detected.
func plantAll(ctx context.Context, s simulator, faults []fault) error {
	if err := checkBaseline(ctx, s, faults); err != nil {
		return err
	}
	var failed []string
	for _, f := range faults {
		violation, err := plant(ctx, s, f)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			fmt.Printf("FAIL %s: %v\n", f.Name, err)
			failed = append(failed, f.Name)
		default:
			fmt.Printf("ok   %s: %s\n", f.Name, violation)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%d of %d faults are not detected: %v", len(failed), len(faults), failed)
	}
	return nil
}

// checkBaseline checks that the tests pass without a fault. Otherwise their violations would prove nothing.
func checkBaseline(ctx context.Context, s simulator, faults []fault) error {
	if err := s.build(ctx); err != nil {
		return err
	}
	passed := map[string]bool{}
	for _, f := range faults {
		if passed[f.Test] {
			continue
		}
		violation, err := s.firstViolation(ctx, f.Test)
		if err != nil {
			return err
		}
		if violation != "" {
			return fmt.Errorf("%s fails without a fault: %s", f.Test, violation)
		}
		passed[f.Test] = true
	}
	return nil
}

// plant returns the violation by which the simulator detects a fault.
func plant(ctx context.Context, s simulator, f fault) (violation string, err error) {
	source, err := f.apply()
	if err != nil {
		return "", err
	}
	if err := s.buildWithOverlay(ctx, f.File, source); err != nil {
		return "", err
	}
	violation, err = s.firstViolation(ctx, f.Test)
	if err == nil && violation == "" {
		return "", fmt.Errorf("%s passes", f.Test)
	}
	return violation, err
}
