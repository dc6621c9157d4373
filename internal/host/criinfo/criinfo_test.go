package criinfo

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The keys are those of containerd 1.6 and 1.7, which lack the RuntimeConfig call.
func TestConfiguredDriver(t *testing.T) {
	configWith := func(options string) string {
		return `{"containerd":{"defaultRuntimeName":"runc","runtimes":{"other":{"options":{"SystemdCgroup":true}},"runc":{"options":` + options + `}}}}`
	}
	for config, want := range map[string]string{
		"": "", "{}": "", configWith(`{"SystemdCgroup":true}`): "systemd", configWith(`{"SystemdCgroup":false}`): "cgroupfs", configWith(`null`): "cgroupfs", configWith(`{}`): "cgroupfs",
	} {
		require.Equal(t, want, Parse(map[string]string{"config": config}).CgroupDriver(), config)
	}
}
