package agent

import (
	"os"
	"path/filepath"
	"time"

	"github.com/stretchr/testify/require"
)

// writeClaimFile creates a file below the claims of namespace shop.
func writeClaimFile(s *testAgent, name string) string {
	s.Helper()
	path := filepath.Join(s.cfg.RootDirectory, "claims", "shop", name)
	require.NoError(s, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(s, os.WriteFile(path, nil, 0o600))
	return path
}

// writeToVolume writes a file to a pod's volume and returns its path.
func (s *testAgent) writeToVolume(name string) string {
	s.Helper()
	path := filepath.Join(s.a.components.Volumes.PodDir(s.uid(name)), "volumes/kubernetes.io~empty-dir/scratch/file")
	require.NoError(s, os.WriteFile(path, []byte("x"), 0o600))
	return path
}

// removeAllPods unmounts the volumes, so that the test's directory can be removed.
func (s *testAgent) removeAllPods() {
	for _, name := range s.sourceNames {
		s.send(name)
	}
	s.advance(time.Minute)
}
