package applycheck

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// machine is the state before an apply. No agent runs.
type machine struct {
	// installed has the content of each file.
	installed []string
	// claimFiles has the content of files below the directory of claims, by path.
	claimFiles map[string]string
}

func (m machine) plan(t *testing.T, documents ...string) (*manifests.Plan, error) {
	t.Helper()
	c := config.Default()
	c.NodeName, c.StaticPodPath, c.RootDirectory, c.RunDirectory = "edge", t.TempDir(), t.TempDir(), t.TempDir()
	for i, document := range m.installed {
		require.NoError(t, os.WriteFile(filepath.Join(c.StaticPodPath, strconv.Itoa(i)+".yaml"), []byte(document), 0o600))
	}
	for name, content := range m.claimFiles {
		path := filepath.Join(c.RootDirectory, "claims", name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	}
	dir, err := manifests.Open(c.StaticPodPath)
	require.NoError(t, err)
	input, err := manifests.Load("input.yaml", []byte(strings.Join(documents, "\n---\n")), "")
	require.NoError(t, err)
	return New(t.Context(), client.New(c.RunDirectory), &c).Plan(t.Context(), dir, []*manifests.Manifest{input}, Options{})
}

func (m machine) warnings(t *testing.T, documents ...string) string {
	t.Helper()
	plan, err := m.plan(t, documents...)
	require.NoError(t, err)
	return strings.Join(plan.Warnings, "\n")
}
