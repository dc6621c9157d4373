package packaging_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// laterBuilds returns the package versions of a history with tags, uncommitted edits and a new release, in order. The first is
// the highest that a build from before the numbered versions can have.
func laterBuilds(t *testing.T) []string {
	t.Helper()
	script, err := filepath.Abs("version.sh")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", `
		export GIT_CONFIG_GLOBAL=/dev/null
		commit() { git add .; git -c user.name=test -c user.email=test@example.invalid commit -q --allow-empty -m next; "$0"; }
		mkdir -p cmd/nodelet; cp "$(dirname "$0")/../version.go" cmd/nodelet
		echo v0.0.0+ffffffff.dirty
		"$0" # as in an archive of the sources
		git init -q
		for _ in $(seq 11); do commit; done
		git tag v0.1.0; commit
		echo >>cmd/nodelet/version.go; "$0"
		commit; git tag v0.0.1; commit
		sed -i 's/^const release = .*/const release = "99.0.0"/' cmd/nodelet/version.go; commit`, script)
	cmd.Dir, cmd.Stderr = t.TempDir(), t.Output()
	out, err := cmd.Output()
	require.NoError(t, err)
	versions := strings.Fields(strings.ReplaceAll(string(out), "v", ""))
	require.Len(t, versions, 18)
	return versions
}

func TestLaterBuildsAreNewerForDpkg(t *testing.T) {
	needs.Program(t, "git", "git")
	needs.Program(t, "dpkg", "dpkg")
	versions := laterBuilds(t)
	for i, later := range versions[1:] {
		command(t, "dpkg", "--compare-versions", versions[i], "lt", later)
	}
}

func checkOrderForRPM(t *testing.T) {
	t.Helper()
	versions := laterBuilds(t)
	for i, later := range versions[1:] {
		require.Equal(t, "-1\n", command(t, "rpm", "--eval", fmt.Sprintf("%%{lua:print(rpm.vercmp(%q, %q))}", versions[i], later)), later)
	}
}
