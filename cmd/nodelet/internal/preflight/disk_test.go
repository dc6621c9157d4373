package preflight

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host"
)

func TestHungDirectoryFailsTheCheck(t *testing.T) {
	const share = "/proc" // exists in the fake machine
	for name, move := range map[string]func(*config.Configuration){
		"root":      func(c *config.Configuration) { c.RootDirectory = share },
		"logs":      func(c *config.Configuration) { c.PodLogsDir = share },
		"claims":    func(c *config.Configuration) { c.ClaimsDirectory = share },
		"manifests": func(c *config.Configuration) { c.StaticPodPath = share },
	} {
		t.Run(name, func(t *testing.T) {
			m, _ := trialMachine(t)
			c := defaultConfig()
			move(c)
			synctest.Test(t, func(t *testing.T) {
				m.FileSystem = func(path string) (host.FileSystem, error) {
					if path == share {
						<-t.Context().Done()
					}
					return host.FileSystem{}, nil
				}
				require.Contains(t, lines(Run(t.Context(), m, c)...),
					"fail disk: /proc does not answer within 5s, so the remaining checks were skipped | "+mountFix)
			})
		})
	}
}

func TestDiskCheckFollowsEvictionThresholds(t *testing.T) {
	statusAt := func(c config.Configuration, freeGi uint64) Status {
		m := Machine{Root: t.TempDir(), FileSystem: func(string) (host.FileSystem, error) {
			return host.FileSystem{Mount: "/", Total: 500 << 30, Free: freeGi << 30}, nil
		}}
		return checkDisk(m, &c, "/var/lib/containerd").Status
	}
	custom, cluster := config.Default(), config.Default()
	custom.EvictionHard, cluster.Kubeconfig = map[string]string{"imagefs.available": "20Gi"}, "/kubeconfig"
	for lowGi, c := range map[uint64]config.Configuration{10: config.Default(), 40: custom, 50: cluster} {
		require.Equal(t, OK, statusAt(c, lowGi))
		require.Equal(t, Warn, statusAt(c, lowGi-1))
	}
}
