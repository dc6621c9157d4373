package sim

import (
	"bufio"
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"
)

var runMutations = flag.Bool("sim.faults", false, "rebuild the simulator with each fault of testdata/faults.yaml, and require a violation")

// mutation is a deliberate bug in production code, for mutation testing. See testdata/faults.yaml.
type mutation struct {
	Name string `json:"name"`
	File string `json:"file"`
	Old  string `json:"old"`
	New  string `json:"new"`
	Test string `json:"test"`
}

// TestPlantedFaults is a mutation test. It checks that each mutation still applies and, with -sim.faults, that the
// simulator detects it.
func TestPlantedFaults(t *testing.T) {
	table, err := os.ReadFile("testdata/faults.yaml")
	require.NoError(t, err)
	var mutations []mutation
	require.NoError(t, yaml.UnmarshalStrict(table, &mutations))
	require.NotEmpty(t, mutations)
	for _, f := range mutations {
		t.Run(f.Name, func(t *testing.T) {
			path, err := filepath.Abs(filepath.Join("../../..", f.File))
			require.NoError(t, err)
			source, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, 1, strings.Count(string(source), f.Old), "%s must contain %q once; update testdata/faults.yaml", f.File, f.Old)
			if !*runMutations {
				return
			}
			require.Empty(t, firstViolation(t, os.Args[0], f.Test), "%s fails without the mutation", f.Test)
			faulty := buildWithOverlay(t, path, strings.Replace(string(source), f.Old, f.New, 1))
			found := firstViolation(t, faulty, f.Test)
			require.NotEmpty(t, found, "%s does not detect the mutation", f.Test)
			t.Log(found)
		})
	}
}

// buildWithOverlay builds the simulator with one file replaced, and returns the test binary.
func buildWithOverlay(t *testing.T, path, source string) string {
	t.Helper()
	dir := t.TempDir()
	replacement, overlay, binary := filepath.Join(dir, "fault.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "sim.test")
	require.NoError(t, os.WriteFile(replacement, []byte(source), 0o600))
	require.NoError(t, os.WriteFile(overlay, encode(map[string]map[string]string{"Replace": {path: replacement}}), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", binary).CombinedOutput()
	require.NoError(t, err, "the mutation does not compile:\n%s", out)
	return binary
}

// firstViolation runs a test with its default seeds, and returns the first invariant violation, or "" if it passes. Any
// other failure, such as a panic, fails t.
func firstViolation(t *testing.T, binary, test string) string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, "-test.v", "-test.timeout=10m", "-test.run=^"+test+"$")
	cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+t.TempDir()), t.Output() // a killed run leaves files behind
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	violated := regexp.MustCompile(`^\s+INV-\d+: `)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if violated.MatchString(lines.Text()) {
			cancel()
			_ = cmd.Wait() // it was killed
			return strings.TrimSpace(lines.Text())
		}
	}
	require.NoError(t, cmd.Wait(), "%s fails, but violates no invariant", test)
	return ""
}
