// Package arch checks the architecture rules of internal/README.md.
package arch

import (
	"os"
	"path/filepath"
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

// The Makefile selects the real tests by their names, and nothing else may run them.
func TestIsolationIsRequiredByEveryRealTest(t *testing.T) {
	opening := regexp.MustCompile(`(?m)^func (Test\w*)\(.*\n(.*)`)
	selected := regexp.MustCompile(`^Test(Real|Interop|GoInstall$)`)
	smoke := 0
	eachGoFile(t, func(path, text string) {
		for _, m := range opening.FindAllStringSubmatch(text, -1) {
			if selected.MatchString(m[1]) != (m[2] == "\tneeds.Isolation(t)") {
				t.Errorf("%s: %s must begin with needs.Isolation(t) if and only if its name matches %s", path, m[1], selected)
			}
			if strings.HasPrefix(m[1], "TestRealSmoke") {
				require.Equal(t, root+"cmd/nodelet/e2e", filepath.Dir(path), "make test would not run %s", m[1])
				smoke++
			}
		}
	})
	require.Equal(t, 4, smoke, "make test promises a start, an in-place swap, a hot upgrade and a rollback")
}
