package arch

import (
	"cmp"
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

// TestInvariants checks that each cited invariant is defined, and that each definition names existing checks or tests.
func TestInvariants(t *testing.T) {
	page, err := os.ReadFile("../../INVARIANTS.md")
	require.NoError(t, err)
	enforcedBy := map[string]string{}
	for _, row := range regexp.MustCompile(`(?m)^\| (INV-\d+) \|[^|]*\|(.*)`).FindAllStringSubmatch(string(page), -1) {
		enforcedBy[row[1]] = row[2]
	}
	require.NotEmpty(t, enforcedBy)

	citation := regexp.MustCompile(`INV-\d+`)
	function := regexp.MustCompile(`(?m)^func (?:\(\w+ \*?(\w+)\) )?(\w+)\(`)
	declared := map[string]bool{} // receiver.method or directory.Function
	eachGoFile(t, func(path, text string) {
		for _, name := range citation.FindAllString(text, -1) {
			if _, defined := enforcedBy[name]; !defined {
				t.Errorf("%s cites %s, which internal/INVARIANTS.md does not define", path, name)
			}
		}
		if strings.HasSuffix(path, "_test.go") {
			for _, m := range function.FindAllStringSubmatch(text, -1) {
				declared[cmp.Or(m[1], filepath.Base(filepath.Dir(path)))+"."+m[2]] = true
			}
		}
	})
	for invariant, cell := range enforcedBy {
		names := regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1)
		if len(names) == 0 {
			t.Errorf("%s names no check or test", invariant)
		}
		for _, name := range names {
			if !declared[name[1]] {
				t.Errorf("%s names %s, which no test file declares", invariant, name[1])
			}
		}
	}
}
