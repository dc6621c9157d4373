package agent

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/checkpoint"
)

// sendVault delivers a chart that has generated a value for its install hook. Only the first version has the kept Secret db.
func (s *testAgent) sendVault(value string) {
	const secret = "{apiVersion: v1, kind: Secret, metadata: {name: %s, annotations: {%s}}, stringData: {k: %s}}\n---\n"
	text := fmt.Sprintf(secret, "key", "helm.sh/hook: pre-install", value) + fmt.Sprintf(secret, "plain", "", value)
	if value == "first" {
		text += fmt.Sprintf(secret, "db", "helm.sh/resource-policy: keep", value)
	}
	s.sendSet(objects.Set{Source: objects.FileSource, Objects: source.Parse("/m/vault.yaml", []byte(text)).Objects})
}

func (s *testAgent) secretValue(name string) string {
	if secret, found := s.a.components.Objects.Secret(pod.ObjectKey{NamespacedName: pod.ParseKey("default/" + name)}); found {
		return string(secret.Data["k"])
	}
	return ""
}

func (s *testAgent) keptPath() string { return filepath.Join(s.cfg.RootDirectory, keptFileName) }

func (s *testAgent) keptContent() []byte {
	s.Helper()
	data, err := os.ReadFile(s.keptPath())
	require.NoError(s, err)
	return data
}

// keptNames returns the objects of the file, and then its Jobs.
func (s *testAgent) keptNames() (names []string) {
	s.Helper()
	b, err := checkpoint.DecodeBackup(s.keptContent())
	require.NoError(s, err)
	for _, o := range b.All() {
		names = append(names, objects.RefOf(o).String())
	}
	for _, job := range b.Jobs {
		names = append(names, job.String())
	}
	return names
}

// restartWithFile restarts the agent with some content in the file, and optionally without its state.
func (s *testAgent) restartWithFile(data []byte, losesState bool) {
	s.Helper()
	s.stop()
	require.NoError(s, os.RemoveAll(s.keptPath()))
	if data != nil {
		require.NoError(s, os.WriteFile(s.keptPath(), data, 0o644)) // as a careless backup tool would
	}
	if losesState {
		require.NoError(s, os.Remove(filepath.Join(s.cfg.RootDirectory, stateFile)))
	}
	s.start()
}
