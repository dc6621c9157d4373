package node

import (
	"bytes"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/clitest"
)

// runKubeconfig runs the command against a fake agent.
func runKubeconfig(t *testing.T, out io.Writer, args ...string) (stderr string, err error) {
	t.Helper()
	dir := t.TempDir()
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"current-context": "edge"}`) })
	var warnings bytes.Buffer
	cmd := kubeconfigCommand()
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetOut(out)
	cmd.SetErr(&warnings)
	cmd.SetArgs(append(args, "--run-dir", dir))
	err = cmd.ExecuteContext(t.Context())
	return warnings.String(), err
}

// requireModeAfter gives a file a mode, redirects the command to it, and checks its mode then.
func requireModeAfter(t *testing.T, file *os.File, before, after fs.FileMode, args ...string) {
	t.Helper()
	defer func() { require.NoError(t, file.Close()) }()
	require.NoError(t, file.Chmod(before))
	stderr, err := runKubeconfig(t, file, args...)
	require.NoError(t, err)
	require.Empty(t, stderr)
	info, err := file.Stat()
	require.NoError(t, err)
	require.Equal(t, after, info.Mode().Perm(), "%v from %o", args, before)
}

func TestKubeconfigMakesItsFilePrivate(t *testing.T) {
	create := func() *os.File {
		file, err := os.Create(filepath.Join(t.TempDir(), "config"))
		require.NoError(t, err)
		return file
	}
	for before, after := range map[fs.FileMode]fs.FileMode{0o644: 0o600, 0o640: 0o600, 0o604: 0o600, 0o666: 0o600, 0o400: 0o400} {
		requireModeAfter(t, create(), before, after)
		requireModeAfter(t, create(), before, after, "--view")
	}
	requireModeAfter(t, create(), 0o644, 0o644, "--disable")
}

func TestKubeconfigLeavesPipesAndTerminalsAlone(t *testing.T) {
	reader, pipe, err := os.Pipe()
	require.NoError(t, err)
	defer func() { require.NoError(t, reader.Close()) }()
	requireModeAfter(t, pipe, 0o644, 0o644)

	master, terminal, err := clitest.OpenTerminal(80)
	require.NoError(t, err)
	defer func() { require.NoError(t, master.Close()) }()
	requireModeAfter(t, terminal, 0o644, 0o644)
}

// fixedModeFile is a file whose Chmod only returns err.
type fixedModeFile struct {
	*os.File
	err error
}

func (f fixedModeFile) Chmod(fs.FileMode) error { return f.err }

func TestKubeconfigWarnsIfItCannotChangeTheMode(t *testing.T) {
	for reason, chmodErr := range map[string]error{"permission denied": fs.ErrPermission, "ignores modes": nil} {
		file, err := os.Create(filepath.Join(t.TempDir(), "config"))
		require.NoError(t, err)
		require.NoError(t, file.Chmod(0o644))
		stderr, err := runKubeconfig(t, fixedModeFile{file, chmodErr})
		require.NoError(t, err)
		require.Regexp(t, "^Warning: other users .*"+reason, stderr)
		require.NoError(t, file.Close())
		written, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		require.Contains(t, string(written), "current-context: edge")
	}
}
