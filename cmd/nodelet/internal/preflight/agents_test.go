package preflight

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestAbbreviate(t *testing.T) {
	require.Equal(t, "a, b, c", abbreviate([]string{"a", "b", "c"}))
	require.Equal(t, "a, b, c and 2 more", abbreviate([]string{"a", "b", "c", "d", "e"}))
}

// A kubelet with an unknown endpoint is a failure if the runtime has foreign pods.
func TestForeignPodsOfKubelet(t *testing.T) {
	m := healthyHost().with(files{"/proc/900/comm": "kubelet\n", "/proc/900/cmdline": "kubelet\x00"}).machine(t)
	f := newRuntime()
	f.sandboxes = []*runtimeapi.PodSandbox{sandbox("kube-system", "proxy", false)}
	m.Runtime = func(string, string) (Runtime, error) { return f, nil }
	require.Equal(t, []string{"fail other agents: a kubelet (pid 900) uses the same runtime: it will kill nodelet's pods | stop it: systemctl disable --now kubelet"},
		problems(Run(t.Context(), m, defaultConfig())))

	require.NoError(t, os.Symlink("/usr/bin/nodelet", m.path("/proc/900/exe")))
	require.Equal(t, []string{"warn other agents: nodelet runs as the kubelet (pid 900), with another configuration than the one checked here | nothing, but leave nodelet.service stopped"},
		problems(Run(t.Context(), m, defaultConfig())))
}
