package git

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/needs"
)

const testTimeout = time.Minute

func TestMain(m *testing.M) {
	for name, value := range map[string]string{
		"GIT_CONFIG_GLOBAL": os.DevNull, "GIT_CONFIG_NOSYSTEM": "1", "no_proxy": "*",
		"GIT_AUTHOR_NAME": "test", "GIT_COMMITTER_NAME": "test", "EMAIL": "test@example.com",
	} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m)
}

// machine is a follower with its repository. A test makes each attempt itself.
type machine struct {
	*Follower

	t        *testing.T
	repo     string
	settings config.Git
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	needs.Program(t, "git", "git")
	dir := t.TempDir()
	m := &machine{t: t, repo: filepath.Join(dir, "repo")}
	m.settings.URL = "file://" + m.repo
	m.Follower = &Follower{
		Settings: func() config.Git { return m.settings }, Cache: filepath.Join(dir, "cache"), ManifestDir: filepath.Join(dir, "manifests"),
		NodeName: "edge",
	}
	require.NoError(t, os.Mkdir(m.repo, 0o700))
	m.shell("git init -q -b main; mkdir $M")
	return m
}

// shell runs a script in the repository. $M is the manifest directory, and "pod NAME IMAGE" prints a manifest.
func (m *machine) shell(script string) string {
	m.t.Helper()
	const pod = `pod() { echo "{apiVersion: v1, kind: Pod, metadata: {name: $1}, spec: {containers: [{name: c, image: '$2'}]}}"; }; `
	cmd := exec.CommandContext(m.t.Context(), "sh", "-ec", pod+script)
	cmd.Dir, cmd.Env = m.repo, append(os.Environ(), "M="+m.ManifestDir)
	out, err := cmd.CombinedOutput()
	require.NoError(m.t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

// commit runs a script, and returns the ID of the commit with its changes.
func (m *machine) commit(script string) string {
	m.t.Helper()
	return m.shell(script + "; git add -A; git commit -q --allow-empty -m release; git rev-parse HEAD")
}

// poll makes one attempt, and returns its problems.
func (m *machine) poll() string {
	m.attempt(m.t.Context(), m.settings)
	var lines []string
	for _, p := range m.Problems() {
		lines = append(lines, p.Reason+": "+p.Message)
	}
	return strings.Join(lines, "\n")
}

// mustDeliver makes one attempt, after which a new agent must read the given state.
func (m *machine) mustDeliver(want string) {
	m.t.Helper()
	require.Empty(m.t, m.poll())
	require.Equal(m.t, want, m.state())
}

// state returns the summary of what a new agent reads.
func (m *machine) state() string {
	out, stop := m.watch()
	defer stop()
	return summary(m.next(out))
}

// watch runs a file source.
func (m *machine) watch() (out chan objects.Set, stop func()) {
	out = make(chan objects.Set)
	return out, background(m.t, func(ctx context.Context) error { return (&source.File{Path: m.ManifestDir}).Run(ctx, out) })
}

func (m *machine) next(out <-chan objects.Set) objects.Set {
	m.t.Helper()
	select {
	case s := <-out:
		return s
	case <-time.After(testTimeout):
		require.FailNow(m.t, "no set has arrived")
		return objects.Set{}
	}
}

func background(t *testing.T, run func(context.Context) error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-done)
	})
	t.Cleanup(stop)
	return stop
}

// summary has "name=image" for each pod, and "!Reason" for each problem.
func summary(s objects.Set) string {
	var words []string
	for _, p := range s.Pods {
		words = append(words, fmt.Sprintf("%s=%s", p.Name, p.Spec.Containers[0].Image))
	}
	for _, p := range s.Problems {
		words = append(words, "!"+p.Reason)
	}
	return strings.Join(words, " ")
}
