package arch

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// eachGoFile calls f with the text of every Go file of the project.
func eachGoFile(t *testing.T, f func(path, text string)) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == "bin" || d.Name() == ".git") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err == nil {
			f(path, string(text))
		}
		return err
	}))
}

// TestInvariants: each invariant that the code cites is defined, and some test is about each that is
// defined.
func TestInvariants(t *testing.T) {
	page, err := os.ReadFile("../../INVARIANTS.md")
	require.NoError(t, err)
	defined := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\| (INV-\d+) \|`).FindAllStringSubmatch(string(page), -1) {
		defined[m[1]] = true
	}
	require.NotEmpty(t, defined)
	tested := map[string]bool{}
	eachGoFile(t, func(path, text string) {
		for _, name := range regexp.MustCompile(`INV-\d+`).FindAllString(text, -1) {
			if !defined[name] {
				t.Errorf("%s cites %s, which internal/INVARIANTS.md does not define", path, name)
			}
			tested[name] = tested[name] || strings.HasSuffix(path, "_test.go")
		}
	})
	for name := range defined {
		if !tested[name] {
			t.Errorf("no test is about %s", name)
		}
	}
}

// TestNoCodes: comments say their reason in words. The only codes are those of the invariants.
func TestNoCodes(t *testing.T) {
	code := regexp.MustCompile(`//.*\b([A-Z]{1,5}-\d+)\b`)
	known := regexp.MustCompile(`^(INV|UTF|SHA|RFC|ISO|X)-`)
	eachGoFile(t, func(path, text string) {
		for _, m := range code.FindAllStringSubmatch(text, -1) {
			if !known.MatchString(m[1]) {
				t.Errorf("%s: a comment cites %s", path, m[1])
			}
		}
	})
}
