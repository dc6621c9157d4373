package runtime

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPodsBypassHost(t *testing.T) {
	for plugins, want := range map[string]bool{
		`{"type": "macvlan"}, {"type": "tuning"}`:                    true,
		`{"type": "bridge"}`:                                         true,
		`{"type": "bridge", "isGateway": true}, {"type": "portmap"}`: false,
		`{"type": "bridge", "isDefaultGateway": true}`:               false,
		`{"type": "ptp"}`:                                            false,
		`{`:                                                          false,
	} {
		var s Status
		s.setNetworks(fmt.Sprintf(`{"Networks": [{"Config": {"Source": %q}}, {"Config": {"Source": %q}}]}`,
			`{"plugins": [{"type": "loopback"}]}`, `{"plugins": [`+plugins+`]}`))
		require.Equal(t, want, s.PodsBypassHost, plugins)
	}
}
