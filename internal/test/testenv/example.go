package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// BuildExample builds an example of package podworkers as a program in another module, which cannot import internal
// packages. root is the repository, and function the example in the file. It returns the program's path.
func BuildExample(t *testing.T, root, file, function string) string {
	t.Helper()
	needs.Build(t)
	dir := t.TempDir()
	root, err := filepath.Abs(root)
	require.NoError(t, err)
	copyFile := func(from, to string, replacements ...string) {
		text, err := os.ReadFile(filepath.Join(root, from))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, to), []byte(strings.NewReplacer(replacements...).Replace(string(text))), 0o600))
	}
	copyFile("podworkers/"+file, "main.go", "package podworkers_test", "package main", "func "+function+"()", "func main()")
	copyFile("go.sum", "go.sum")
	copyFile("go.mod", "go.mod", "module nodelet.dev/nodelet\n",
		fmt.Sprintf("module example.com/agent\nrequire nodelet.dev/nodelet v0.0.0\nreplace nodelet.dev/nodelet => %q\n", root))
	out, err := exec.CommandContext(t.Context(), "go", "build", "-C", dir, "-ldflags=-s -w", "-o", "agent").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(dir, "agent")
}
