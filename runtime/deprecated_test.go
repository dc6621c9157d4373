package runtime_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestDeprecatedPullHooks(t *testing.T) {
	var calls []string
	o := runtime.Options{
		Arriving: func(context.Context) bool { calls = append(calls, "import"); return false }, // now WaitForImport
		Flying: func(image string, _ func()) func() { // now PullStarted
			calls = append(calls, image)
			return func() { calls = append(calls, "done") }
		},
	}
	withFake(t, fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1"}}}, o, func(f fake) {
		_, err := f.PullAhead(f.Context(), "example/a:1", nil, false) // now PrePullImage
		require.NoError(f, err)
		require.Equal(f, []string{"import", "example/a:1", "done"}, calls)
	})
}

func TestDeprecatedNetwork(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		network := runtime.NewNetwork(f.Client)
		require.NoError(f, network.SetPodCIDRs(f.Context(), []string{"192.0.2.0/24"}))
		require.Equal(f, 1, f.count("UpdateRuntimeConfig"))

		network.SetHostIPs([]string{"192.0.2.1"})
		hostIP := &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.hostIP"}}
		paths, err := f.SubPaths(newPod("a", corev1.Container{
			Name: "main", Env: []corev1.EnvVar{{Name: "IP", ValueFrom: hostIP}}, VolumeMounts: []corev1.VolumeMount{{SubPathExpr: "$(IP)"}},
		}), "main", nil)
		require.NoError(f, err)
		require.Equal(f, []string{"192.0.2.1"}, paths)
	})
}
