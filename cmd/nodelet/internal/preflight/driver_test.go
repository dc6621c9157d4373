package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// TestConfiguredDriver: what cgroupDriver says against what the runtime does.
func TestConfiguredDriver(t *testing.T) {
	for name, c := range map[string]struct {
		configured string
		silent     bool
		want       []string
	}{
		"the same": {"systemd", false, nil},
		"another one": {
			"cgroupfs", false,
			[]string{"warn cgroup driver: containerd uses systemd (SystemdCgroup = true in /etc/containerd/config.toml), but cgroupDriver is cgroupfs: the runtime's is used | " +
				"remove cgroupDriver from the configuration: it is for runtimes that do not tell"},
		},
		"for one that does not tell": {"systemd", true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			m, f, s := well().machine(t), newRuntime(), settings()
			if c.silent {
				f.driver, f.info["config"] = nil, "{}"
			}
			m.Runtime = func(string, string) (Runtime, error) { return f, nil }
			s.CgroupDriver = c.configured
			results := Run(t.Context(), m, s)
			require.Equal(t, c.want, problems(results))
			if c.silent {
				require.Contains(t, lines(results...), "ok cgroup driver: systemd, as cgroupDriver says; containerd does not tell")
			}
		})
	}
	require.Equal(t, runtimeapi.CgroupDriver_SYSTEMD, *newRuntime().driver)
}
