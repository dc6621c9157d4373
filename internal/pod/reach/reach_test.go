package reach_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/reach"
)

// Only variables with literal values in the pod spec are expanded.
func TestCommand(t *testing.T) {
	env := []corev1.EnvVar{
		{Name: "PORT", Value: "80"},
		{Name: "URL", Value: "http://localhost:$(PORT)"},
		{Name: "NODE", ValueFrom: &corev1.EnvVarSource{}},
	}
	require.Equal(t, []string{"get", "http://localhost:80/x", "$(NODE)", "$(NOBODY)", "$(PORT)"},
		reach.Command([]string{"get", "$(URL)/x", "$(NODE)", "$(NOBODY)", "$$(PORT)"}, env))
}

func TestAddress(t *testing.T) {
	c := &corev1.Container{Name: "web", Ports: []corev1.ContainerPort{{Name: "http", ContainerPort: 8080}}}
	for _, tc := range []struct {
		ip, host string
		port     intstr.IntOrString
		want     string
		err      string
	}{
		{ip: "10.0.0.1", port: intstr.FromInt32(80), want: "10.0.0.1:80"},
		{ip: "10.0.0.1", host: "db", port: intstr.FromString("http"), want: "db:8080"},
		{ip: "fd00::1", port: intstr.FromString("81"), want: "[fd00::1]:81"},
		{port: intstr.FromInt32(80), err: "the pod has no IP address"},
		{ip: "10.0.0.1", port: intstr.FromString("grpc"), err: `container web has no port named "grpc"`},
		{ip: "10.0.0.1", port: intstr.FromInt32(70000), err: "invalid port 70000: must be between 1 and 65535"},
		{ip: "10.0.0.1", port: intstr.FromInt32(-1), err: "invalid port -1: must be between 1 and 65535"},
	} {
		got, err := reach.Address(c, tc.ip, tc.host, tc.port)
		if tc.err != "" {
			require.ErrorContains(t, err, tc.err)
			require.Equal(t, pod.ClassInvalid, pod.ClassOf(err))
			continue
		}
		require.NoError(t, err)
		require.Equal(t, tc.want, got)
	}
}
