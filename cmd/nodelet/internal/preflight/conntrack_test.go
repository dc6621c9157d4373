package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/network/reach"
)

func TestConnectionTableIsComparedWithItsLimit(t *testing.T) {
	for name, c := range map[string]struct {
		count, limit string
		want         Status
		newLimit     string
	}{
		"not loaded":    {},
		"no limit":      {count: "5000", limit: "0"},
		"room":          {"899", "1000", OK, ""},
		"nearly full":   {"900", "1000", Warn, "2000"},
		"lowered limit": {"3000", "1000", Warn, "6000"},
	} {
		t.Run(name, func(t *testing.T) {
			m := healthyHost().with(files{
				"/proc/sys/net/netfilter/nf_conntrack_count": c.count, "/proc/sys/net/netfilter/nf_conntrack_max": c.limit,
			}).machine(t)
			var got Result
			for _, r := range Run(t.Context(), m, nil) {
				if r.Name == checkConntrack {
					got = r
					require.Contains(t, r.Message, "has "+c.count+" of "+c.limit+" entries")
				}
			}
			require.Equal(t, c.want, got.Status)

			lost := explainBlocked(reach.Report{Blocked: []reach.Path{reach.DNS}}, readConnectionTable(m),
				func() firewalls { return firewalls{bridge: "cni0", firewalld: true} })
			require.Equal(t, Fail, lost.Status)
			if c.want != Warn {
				require.Contains(t, lost.Message, "firewalld blocks")
				return
			}
			require.Contains(t, got.Fix, "sysctl -w net.netfilter.nf_conntrack_max="+c.newLimit+" #")
			require.Equal(t, got.Fix, lost.Fix)
			require.NotContains(t, lost.Message, "firewall")
			require.Empty(t, lost.Changes)
		})
	}
}
