package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/test/needs"
)

// releaseTools replace make, which takes minutes, and gh, which needs GitHub. The release exists if $EXISTS is true.
const releaseTools = `
make() { [ "$*" = packages ]; mkdir -p bin/packages; echo deb >bin/packages/nodelet_1.deb; echo rpm >bin/packages/nodelet-1.rpm; }
gh() { if [ "$2" = view ]; then "$EXISTS"; else echo "gh $*"; fi; }
`

// runReleaseJob runs the shell steps of a job of the release workflow until one fails, and returns their output.
func runReleaseJob(t *testing.T, job, dir string, env ...string) (string, error) {
	t.Helper()
	text, err := os.ReadFile("../../../.github/workflows/release.yaml")
	require.NoError(t, err)
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Run string } }
	}
	require.NoError(t, yaml.Unmarshal(text, &workflow))
	var output strings.Builder
	for _, step := range workflow.Jobs[job].Steps {
		require.NotContains(t, step.Run, "${{", "a tag's name would be run as code; pass it in the environment")
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", releaseTools+step.Run)
		cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &output, &output
		cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, env...)
		if err = cmd.Run(); err != nil {
			break
		}
	}
	return output.String(), err
}

func TestReleaseWorkflowAttachesThePackagesOfItsTag(t *testing.T) {
	needs.Program(t, "git", "git")
	script, err := os.ReadFile("version.sh")
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, fstest.MapFS{
		"cmd/nodelet/packaging/version.sh": {Data: script, Mode: 0o755},
		"cmd/nodelet/version.go":           {Data: []byte("const release = \"1.2.30\"\n")},
		"go.mod":                           {Data: []byte("module example\n\ngo 1.26.6\n")},
	}))
	t.Setenv("GIT_CONFIG_GLOBAL", "/dev/null")
	command(t, "git", "init", "-q", dir)
	command(t, "git", "-C", dir, "-c", "user.name=test", "-c", "user.email=test@example.invalid", "commit", "-qm", "first", "--allow-empty")
	artifact := filepath.Join(dir, "bin", "packages")
	outputs := filepath.Join(t.TempDir(), "outputs")

	out, err := runReleaseJob(t, "build", dir, "TAG=v1.2.3", "GITHUB_OUTPUT=/dev/null")
	require.Error(t, err)
	require.Contains(t, out, "The tag is v1.2.3, but the code is v1.2.30+1.g")
	require.NoDirExists(t, artifact)

	out, err = runReleaseJob(t, "build", dir, "TAG=v1.2.30", "GITHUB_OUTPUT="+outputs)
	require.NoError(t, err, out)
	selected, err := os.ReadFile(outputs)
	require.NoError(t, err)
	require.Equal(t, "version=~1.26.6\n", string(selected), "setup-go must get a range that allows later patches")
	for exists, verb := range map[string]string{"true": "upload", "false": "create"} {
		out, err = runReleaseJob(t, "publish", artifact, "TAG=v1.2.30", "EXISTS="+exists)
		require.NoError(t, err, out)
		require.Regexp(t, `^nodelet-1.rpm: OK\nnodelet_1.deb: OK\ngh release `+verb+` v1.2.30 .* nodelet-1.rpm nodelet_1.deb SHA256SUMS\n$`, out)
	}

	require.NoError(t, os.WriteFile(filepath.Join(artifact, "nodelet_1.deb"), []byte("damaged"), 0o600))
	out, err = runReleaseJob(t, "publish", artifact, "TAG=v1.2.30", "EXISTS=true")
	require.Error(t, err)
	require.NotContains(t, out, "gh release")
}
