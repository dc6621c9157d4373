package preflight

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

func TestGitIsNeededOnlyWithItsSetting(t *testing.T) {
	m, settings := Machine{Root: t.TempDir()}, config.Git{URL: "git@host:site.git"}
	require.Empty(t, checkGit(m, config.Git{}))
	require.Equal(t, []Result{fail("git", "install git", "git is not installed: no release arrives from git@host:site.git")}, checkGit(m, settings))
	require.NoError(t, os.MkdirAll(m.path("/usr/bin"), 0o700))
	require.NoError(t, os.WriteFile(m.path("/usr/bin/git"), nil, 0o600))
	require.Equal(t, OK, checkGit(m, settings)[0].Status)
}
