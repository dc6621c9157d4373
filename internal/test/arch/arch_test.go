// Package arch checks the architecture rules of internal/README.md.
package arch

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLintersAreEnabled finds linters that are configured and never run.
func TestLintersAreEnabled(t *testing.T) {
	text, err := os.ReadFile("../../../.golangci.yml")
	require.NoError(t, err)
	_, settings, ok := strings.Cut(string(text), "\n  settings:\n")
	require.True(t, ok)
	settings, _, _ = strings.Cut(settings, "\n  exclusions:")
	enabled := string(text[:strings.Index(string(text), "\n  settings:")])
	for _, m := range regexp.MustCompile(`(?m)^    ([a-z]+):`).FindAllStringSubmatch(settings, -1) {
		if !strings.Contains(enabled, "\n    - "+m[1]) {
			t.Errorf("%s has settings in .golangci.yml and is not enabled", m[1])
		}
	}
}

// TestDocumentedPathsExist checks that the paths in the READMEs and the contributor guide exist.
func TestDocumentedPathsExist(t *testing.T) {
	path := regexp.MustCompile("[`(]((?:cmd|internal|runtime|pleg|podworkers|testdata)/[A-Za-z0-9_./-]+)[`)]")
	for _, file := range []string{"../../README.md", "../../../README.md", "../../../.github/CONTRIBUTING.md"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, m := range path.FindAllStringSubmatch(string(text), -1) {
			_, err := os.Stat("../../../" + m[1])
			require.NoError(t, err, "%s names %s", file, m[1])
		}
	}
}

// After a rename, make test would silently run no test for a feature, or CI would run a long test again.
func TestListedTestsExist(t *testing.T) {
	grep := exec.CommandContext(t.Context(), "grep", "-rh", "--include=*_test.go", "--exclude-dir=bin", "^func Test", "../../..")
	tests, err := grep.Output()
	require.NoError(t, err)
	for file, prefix := range map[string]string{"scenarios.txt": "TestReal", "long.txt": "Test"} {
		list, err := os.ReadFile("../" + file)
		require.NoError(t, err)
		names := regexp.MustCompile(`(?m)^\w+`).FindAllString(string(list), -1)
		require.NotEmpty(t, names, file)
		for _, name := range names {
			require.True(t, strings.HasPrefix(name, prefix), "%s lists %s, which does not begin with %s", file, name, prefix)
			require.True(t, strings.Contains(string(tests), "func "+name+"("), "%s lists %s, which does not exist", file, name)
		}
	}
}
