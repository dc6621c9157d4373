package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// BuildExample builds an example of package podworkers as a program outside the module, where it cannot import
// internal packages. root is the repository, and function the example in the file. It returns the program's path.
func BuildExample(t *testing.T, root, file, function string) string {
	t.Helper()
	needs.Build(t)
	dir := t.TempDir()
	text, err := os.ReadFile(filepath.Join(root, "podworkers", file))
	require.NoError(t, err)
	program := strings.NewReplacer("package podworkers_test", "package main", "func "+function+"()", "func main()").Replace(string(text))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600))
	// Building from the repository reuses the packages that go test has compiled.
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", root, "-ldflags=-s -w", "-o", dir+"/agent", dir+"/main.go")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(dir, "agent")
}
