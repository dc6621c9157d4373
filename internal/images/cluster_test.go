package images

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/runtime"
)

func TestClusterNodeSubstitutesNoImage(t *testing.T) {
	cfg := config.Default()
	cfg.Kubeconfig = "/etc/kubernetes/kubelet.conf"
	m := &Manager{PullHooks: &PullHooks{Config: config.NewCurrent(cfg)}}
	failure := errors.New(`failed to pull image "pause:1"`)
	_, err := m.CreateSandbox(t.Context(), func() (string, error) { return "", failure })
	require.Equal(t, failure, err)

	p, c := &corev1.Pod{}, &corev1.Container{Image: "app:1", ImagePullPolicy: corev1.PullAlways}
	_, err = m.fallBackToLastRun(t.Context(), runtime.ImageRequest{Pod: p, Container: c, FallbackLocal: true}, failure)
	require.Equal(t, failure, err)
	require.Empty(t, m.alwaysPulled(p, c))
}
