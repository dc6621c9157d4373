package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

const simulatorPackage = "./internal/test/sim"

// A failed run prints a line with its seed. The next line is the violation, or a panic.
var failedRun = regexp.MustCompile(`: seed \d+ fails:`)

// simulator builds and runs the simulator's test binary in a temporary directory.
type simulator struct{ dir string }

func (s simulator) binary() string { return filepath.Join(s.dir, "sim.test") }

func (s simulator) build(ctx context.Context, flags ...string) error {
	args := append([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", s.binary()}, flags...)
	out, err := exec.CommandContext(ctx, "go", append(args, simulatorPackage)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot build the simulator: %w\n%s", err, out)
	}
	return nil
}

// buildWithOverlay builds the simulator with source in place of a file.
func (s simulator) buildWithOverlay(ctx context.Context, file, source string) error {
	replacement := filepath.Join(s.dir, "fault.go")
	if err := os.WriteFile(replacement, []byte(source), 0o600); err != nil {
		return err
	}
	text, err := json.Marshal(map[string]map[string]string{"Replace": {file: replacement}})
	if err != nil {
		return err
	}
	overlay := filepath.Join(s.dir, "overlay.json")
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		return err
	}
	return s.build(ctx, "-overlay", overlay)
}

// firstViolation runs a test of the last build with its default seeds. It returns the first violation, or "" if the test
// passes. Any other failure, such as a panic, is an error: it shows that the fault is too crude to test a check.
func (s simulator) firstViolation(ctx context.Context, test string) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.binary(), "-test.v", "-test.timeout=10m", "-test.run=^"+test+"$")
	cmd.Dir = simulatorPackage
	cmd.Env = append(os.Environ(), "TMPDIR="+s.dir) // a killed run leaves files behind
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	if violation := scanForViolation(out); violation != "" {
		cancel()
		_ = cmd.Wait() // it was killed
		return violation, nil
	}
	if err := cmd.Wait(); err != nil {
		return "", fmt.Errorf("%s fails without a violation: %w", test, err)
	}
	return "", nil
}

func scanForViolation(out io.Reader) string {
	afterFailedRun := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := strings.TrimSpace(lines.Text())
		if afterFailedRun && !strings.HasPrefix(line, "panic:") {
			return line
		}
		afterFailedRun = failedRun.MatchString(line)
	}
	return ""
}
