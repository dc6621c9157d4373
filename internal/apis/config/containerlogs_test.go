package config_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

// The log rotation fields have the same meaning as in the kubelet.
func TestContainerLogs(t *testing.T) {
	for name, tc := range map[string]struct {
		text    string
		bytes   int64
		rotated bool
		message string
	}{
		"the default":            {"", 10 << 20, true, ""},
		"kubelet settings":       {"containerLogMaxSize: 50Mi\ncontainerLogMaxFiles: 3\n", 50 << 20, true, ""},
		"zeros mean the default": {"containerLogMaxSize: \"\"\ncontainerLogMaxFiles: 0\ncontainerLogMonitorInterval: 0s\n", 10 << 20, true, ""},
		"rotation disabled":      {"containerLogMaxSize: \"-1\"\n", -1, false, ""},
		"invalid size":           {"containerLogMaxSize: big\n", 0, false, `containerLogMaxSize: "big" is not a size, such as 10Mi, or a negative one for no rotation`},
		"too few files":          {"containerLogMaxFiles: 1\n", 0, false, "containerLogMaxFiles: 1 is less than two"},
		"negative workers":       {"containerLogMaxWorkers: -1\n", 0, false, "containerLogMaxWorkers: -1 is less than one"},
		"interval too short":     {"containerLogMonitorInterval: 10ms\n", 0, false, "containerLogMonitorInterval: 10ms is less than 1s"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, map[string]string{"config.yaml": kubeletHead + tc.text})
			l, err := config.Load(config.Sources{File: filepath.Join(dir, "config.yaml"), FileRequired: true})
			if tc.message != "" {
				require.ErrorContains(t, err, tc.message)
				return
			}
			require.NoError(t, err)
			bytes, rotated := l.Config.ContainerLogMaxBytes()
			require.Equal(t, tc.bytes, bytes)
			require.Equal(t, tc.rotated, rotated)
		})
	}
}
