package network

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExpectedRules(t *testing.T) {
	const both = `{"type":"bridge","ipMasq":true},{"type":"portmap","capabilities":{"portMappings":true}}`
	for _, c := range []struct {
		plugins, mappings, address string
		hostPort, masquerade       bool
	}{
		{both, `{}`, "10.0.0.2/24", true, true},
		{both, ``, "10.0.0.2/24", false, true},
		{both, `{"HostIP":"::"}`, "10.0.0.2/24", false, true},
		{both, `{}`, "fd00::2/64", false, false},
		{`{"type":"bridge"},{"type":"portmap"}`, `{}`, "10.0.0.2/24", false, false},
		{`{"type":"ptp","ipMasq":true,"ipMasqBackend":"nftables"}`, `{}`, "10.0.0.2/24", false, false},
	} {
		text := fmt.Appendf(nil, `{"containerId":"s","config":%q,"capabilityArgs":{"portMappings":[%s]},"result":{"ips":[{"address":%q}]}}`,
			base64.StdEncoding.EncodeToString([]byte(`{"plugins":[`+c.plugins+`]}`)), c.mappings, c.address)
		a := parseAttachment(text)
		require.Equal(t, "s", a.sandbox)
		require.Equal(t, c.hostPort, len(a.hostPorts) > 0, "%v", c)
		require.Equal(t, c.masquerade, a.masquerade, "%v", c)
	}
}

func FuzzRules(f *testing.F) {
	f.Add("-P FORWARD DROP\n-N X\n-A X \n-A")
	f.Fuzz(func(t *testing.T, text string) {
		require.True(t, parseRules(text+"\n-A X --comment id -j Y\n-A Y -j ACCEPT\n").hasJump("X", "id"))
	})
}
