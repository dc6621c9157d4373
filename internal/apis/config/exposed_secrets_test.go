package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

// A world-readable file with secrets causes exactly one warning.
func TestExposedSecrets(t *testing.T) {
	const head = "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"
	const token = "staticPodURL: https://u:pass@example.com/pods\nstaticPodURLHeader: {Authorization: [Bearer x]}\n"
	file := filepath.Join(t.TempDir(), "config.yaml")
	for _, tc := range []struct {
		text string
		mode os.FileMode
		want []string
	}{
		{head + token, 0o644, []string{file + ":3: every user can read the secret in staticPodURL: chmod 640 " + file}},
		{head + token, 0o640, nil},
		{head + "staticPodURL: https://example.com/pods\nmaxPods: 7\n", 0o644, nil},
	} {
		require.NoError(t, os.WriteFile(file, []byte(tc.text), 0o600))
		require.NoError(t, os.Chmod(file, tc.mode))
		l, err := config.Load(config.Sources{File: file, FileRequired: true})
		require.NoError(t, err)
		require.Equal(t, tc.want, l.Warnings)
	}
}
