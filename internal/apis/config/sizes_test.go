package config_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/pod"
)

func loadWithDropIn(t *testing.T, main, dropIn string) config.Loaded {
	t.Helper()
	dir := writeFiles(t, map[string]string{"config.yaml": head + main, "config.d/site.yaml": head + dropIn})
	l, err := config.Load(config.Find(nil, map[string]string{config.FlagConfig: filepath.Join(dir, "config.yaml")}))
	require.NoError(t, err)
	return l
}

func TestTinySizeWarnsAndDefaultApplies(t *testing.T) {
	for _, setting := range [][2]string{
		{"%s", "keptLogsMaxSize"},
		{"%s", "containerLogMaxSize"},
		{"kubeReserved: {cpu: 500m, %s}", "memory"},
		{"systemReserved: {%s}", "ephemeral-storage"},
		{"mergeDefaultEvictionSettings: true\nevictionHard: {pid.available: '500', %s}", "nodefs.available"},
		{"evictionSoftGracePeriod: {memory.available: 1m}\nevictionSoft: {%s}", "memory.available"},
		{"evictionMinimumReclaim: {%s}", "imagefs.available"},
		{"runtimeClasses: [{name: a, handler: a, overhead: {podFixed: {cpu: 100m, %s}}}]", "memory"},
	} {
		with := func(size string) string { return fmt.Sprintf(setting[0], fmt.Sprintf("%s: %q", setting[1], size)) }
		unset := loadWithDropIn(t, fmt.Sprintf(setting[0], ""), "").Config
		for size, spelling := range map[string]string{"500m": "500Mi", "2000m": "2000Mi", "1.5m": "1.5Mi", "500": "500Mi"} {
			for _, l := range []config.Loaded{loadWithDropIn(t, with(size), ""), loadWithDropIn(t, with("1Gi"), with(size))} {
				require.Equal(t, unset, l.Config, with(size))
				require.Len(t, l.Warnings, 1, with(size))
				require.Regexp(t, `yaml:\d: .*`+setting[1]+".*the default applies; did you mean "+spelling, l.Warnings[0])
			}
		}
		for _, size := range []string{"500M", "1k", "0.1Gi", "107374182400m"} { // Kubernetes prints 0.1Gi in the last form
			l := loadWithDropIn(t, with("500m"), with(size))
			require.Empty(t, l.Warnings, with(size))
			require.NotEqual(t, unset, l.Config, with(size))
		}
	}
}

func TestTinyHardThresholdRestoresOnlyItsOwnDefault(t *testing.T) {
	l := loadWithDropIn(t, "evictionHard: {memory.available: 500m, nodefs.available: 900m, pid.available: 5%}", "")
	require.Equal(t, []config.EvictionThreshold{
		hard("memory.available", quantity(100<<20)), hard("nodefs.available", pod.EvictionAmount{Percent: 5, Max: 5 << 30}),
		hard("pid.available", percent(5)),
	}, l.Config.EvictionThresholds())
}

func TestTinySizeInFlagIsKeptOnlyInCluster(t *testing.T) {
	for kubeconfig, want := range map[string]string{"": "", "/kubeconfig": "500m"} {
		flags := map[string]string{"kube-reserved": "memory=500m", "kubeconfig": kubeconfig}
		l, err := config.Load(config.Sources{Flags: flags, Kubelet: &config.KubeletSources{}})
		require.NoError(t, err)
		require.Equal(t, want, l.Config.KubeReserved["memory"])
		require.Len(t, l.Warnings, 1)
		require.Regexp(t, "^flag --kube-reserved: .*did you mean 500Mi", l.Warnings[0])
	}
}
