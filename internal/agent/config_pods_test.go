package agent

import (
	goruntime "runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLabelsMatchTheKubelets(t *testing.T) {
	require.Equal(t, map[string]string{
		"kubernetes.io/hostname": "edge", "disk": "ssd",
		"kubernetes.io/os": "linux", "beta.kubernetes.io/os": "linux",
		"kubernetes.io/arch": goruntime.GOARCH, "beta.kubernetes.io/arch": goruntime.GOARCH,
	}, nodeLabels(map[string]string{"disk": "ssd"}, "edge"))
}
