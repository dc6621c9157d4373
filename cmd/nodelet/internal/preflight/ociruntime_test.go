package preflight

import (
	"fmt"
	"testing"

	"github.com/pelletier/go-toml/v2"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/criinfo"
)

func TestRuntimeSwitchKeepsOptions(t *testing.T) {
	s := RuntimeSwitch{To: "/bin/crun", runtime: runtimeInfo{config: criinfo.Parse(map[string]string{
		"config": `{"containerd":{"defaultRuntimeName":"mine","runtimes":{"mine":{"options":{"SystemdCgroup":true,"IoUid":100000000}}}}}`,
	})}}
	trial, final := s.Changes()
	for version, plugin := range map[int]string{2: criPlugin, 3: "io.containerd.cri.v1.runtime", 4: "io.containerd.cri.v1.runtime"} {
		options := func(c Change, handler string) any {
			text, err := c.Edit(fmt.Sprintf(
				"version = %d\n[plugins.%q.containerd.runtimes.mine.options]\nSystemdCgroup = true\nIoUid = 100000000\n", version, plugin))
			require.NoError(t, err)
			var parsed map[string]any
			require.NoError(t, toml.Unmarshal([]byte(text), &parsed))
			return lookUp(parsed, []string{"plugins", plugin, "containerd", "runtimes", handler, "options"})
		}
		want := map[string]any{"SystemdCgroup": true, "IoUid": int64(100000000)}
		require.Equal(t, want, options(trial, "mine"), "pods must not use an untested binary")
		want["BinaryName"] = "/bin/crun"
		require.Equal(t, want, options(trial, trialName))
		require.Equal(t, want, options(final, "mine"))
		require.Nil(t, options(final, trialName))
	}
}
