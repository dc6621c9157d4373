package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// The cgroupDriver setting applies only if the runtime does not report its driver.
func TestConfiguredDriver(t *testing.T) {
	for name, c := range map[string]struct {
		configured string
		unreported bool
		want       []string
	}{
		"matching driver": {"systemd", false, nil},
		"different driver": {
			"cgroupfs", false,
			[]string{"warn cgroup driver: containerd uses systemd (SystemdCgroup = true in /etc/containerd/config.toml), but cgroupDriver is cgroupfs: the runtime's is used | " +
				"remove cgroupDriver from the configuration: it is only for runtimes that do not report their driver"},
		},
		"runtime reports no driver": {"systemd", true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			m, f, s := healthyHost().machine(t), newRuntime(), defaultConfig()
			if c.unreported {
				f.driver, f.info["config"] = nil, "{}"
			}
			m.Runtime = func(string, string) (Runtime, error) { return f, nil }
			s.CgroupDriver = c.configured
			results := Run(t.Context(), m, s)
			require.Equal(t, c.want, problems(results))
			if c.unreported {
				require.Contains(t, lines(results...), "ok cgroup driver: systemd, from cgroupDriver; containerd does not report its driver")
			}
		})
	}
	require.Equal(t, runtimeapi.CgroupDriver_SYSTEMD, *newRuntime().driver)
}
