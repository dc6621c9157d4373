package runtime_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestNetworkSettingsCanChange(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		require.NoError(f, f.SetPodCIDRs(f.Context(), []string{"192.0.2.0/24"}))
		require.Equal(f, 1, f.count("UpdateRuntimeConfig"))

		f.SetHostIPs([]string{"192.0.2.1"})
		hostIP := &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.hostIP"}}
		paths, err := f.SubPaths(newPod("a", corev1.Container{
			Name: "main", Env: []corev1.EnvVar{{Name: "IP", ValueFrom: hostIP}}, VolumeMounts: []corev1.VolumeMount{{SubPathExpr: "$(IP)"}},
		}), "main", nil)
		require.NoError(f, err)
		require.Equal(f, []string{"192.0.2.1"}, paths)
	})
}
