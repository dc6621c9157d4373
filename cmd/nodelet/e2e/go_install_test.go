package e2e

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

var goInstall = flag.Bool("go-install", false, "run TestGoInstall, which unpacks every dependency into a new module cache")

// shellOutput runs a script that must succeed, with extra environment variables, and returns its standard output.
func shellOutput(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	require.NoError(t, err, "%s\n%s", script, out)
	return strings.TrimSpace(string(out))
}

// commitWorkingTree creates a git repository whose only commit is the working tree, with its uncommitted edits.
func commitWorkingTree(t *testing.T, repository string) {
	t.Helper()
	shellOutput(t, repoRoot, `
		source=$PWD; git init -q "$REPOSITORY"; cd "$REPOSITORY"
		git --work-tree "$source" add -A
		git -c user.name=test -c user.email=test@example.invalid commit -qm release`, "REPOSITORY="+repository, "GIT_CONFIG_GLOBAL=/dev/null")
}

func TestModuleNeedsNoWorkspace(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(repoRoot, "go.mod"))
	require.NoError(t, err)
	require.NotRegexp(t, `(?m)^(replace|exclude)\b`, string(text), "go install PATH@VERSION rejects these directives")
	staging := shellOutput(t, repoRoot, `awk '$2 == "v0.0.0" { print $1 }' "$(go list -m -f '{{.GoMod}}' k8s.io/kubernetes)"`)
	version := shellOutput(t, repoRoot, "go list -m -f '{{.Version}}' k8s.io/api")
	require.NotEmpty(t, staging)
	for module := range strings.FieldsSeq(staging) {
		require.True(t, strings.Contains(string(text), "\t"+module+" "+version), "go list -m all needs %s %s in go.mod", module, version)
	}
}

// TestGoInstall tags the working tree in a new git repository and installs that tag. No server resolves the module path,
// so the tag is exported to a module proxy in a directory. Dependencies come from the local module cache.
func TestGoInstall(t *testing.T) {
	needs.Isolation(t)
	if !*goInstall {
		t.Skip("run it with make test-packages")
	}
	source, err := filepath.Abs(repoRoot)
	require.NoError(t, err)
	dir, cache := t.TempDir(), shellOutput(t, repoRoot, "go mod download; go env GOMODCACHE")
	env := []string{
		"SOURCE=" + source, "MODULE=nodelet.dev/nodelet", "TAG=v0.99.0", "GIT_CONFIG_GLOBAL=/dev/null",
		"GOPROXY=file://" + dir + "/proxy,file://" + cache + "/cache/download", "GONOPROXY=none", "GOSUMDB=off",
		"GOMODCACHE=" + dir + "/modules", "GOBIN=" + dir, "GOFLAGS=-modcacherw -trimpath",
	}
	commitWorkingTree(t, filepath.Join(dir, "repository"))
	shellOutput(t, dir, `
		at=$PWD/proxy/$MODULE/@v; mkdir -p "$at"
		cd repository
		git tag $TAG
		git tag > "$at/list"
		git show $TAG:go.mod > "$at/$TAG.mod"
		git archive --prefix $MODULE@$TAG/ -o "$at/$TAG.zip" $TAG
		printf '{"Version":"%s"}' $TAG > "$at/$TAG.info"`, env...)

	t.Run("the binary runs a pod", func(t *testing.T) {
		require.Contains(t, shellOutput(t, dir, "go install $MODULE/cmd/nodelet@$TAG; ./nodelet version", env...), "nodelet version v0.99.0 ")
		n := newNode(t, filepath.Join(dir, "nodelet"), testenv.ForTest(t, testenv.Debian).Endpoint())
		n.start()
		n.apply("job", jobPod)
		n.awaitOutputLines("job", "prepare", "main")
	})
	t.Run("another module uses fakecri", func(t *testing.T) {
		require.Contains(t, shellOutput(t, t.TempDir(), `
			cp "$SOURCE/runtime/fakecri/example_test.go" .
			go mod init example.invalid/user
			go get $MODULE/runtime/fakecri@$TAG
			go test -v`, env...), "--- PASS: Example")
	})
	t.Run("another module requires no version that does not exist", func(t *testing.T) {
		// -e, because this proxy has no metadata of the modules that no build needs.
		modules := shellOutput(t, t.TempDir(), "go mod init example.invalid/user; go get $MODULE/podworkers@$TAG; go list -m -e all", env...)
		require.Contains(t, modules, "k8s.io/kubernetes v1.")
		require.NotContains(t, modules+"\n", " v0.0.0\n")
	})
}
