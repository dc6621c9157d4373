package dns

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/hostnet"
)

func TestResolversTrackResolvConf(t *testing.T) {
	conf := hostnet.ResolvConf{Path: "/etc/resolv.conf", Problem: "missing"}
	r := NewResolvers(func() hostnet.ResolvConf { return conf }, self)
	require.Contains(t, r.Upstream().Problem, "cannot read resolvConf")
	for _, step := range []struct{ text, servers, fallback, problem string }{
		{"nameserver 10.96.0.10\nnameserver nonsense", "[]", "invalid IP", "no nameserver other than nodelet's own"},
		{"nameserver 127.0.0.1\nnameserver fe80::1%eth0", "[127.0.0.1 fe80::1%eth0]", "invalid IP", "while nodelet is stopped"},
		{"nameserver 127.0.0.53", "[127.0.0.53]", "192.0.2.9", "^$"},
		{"nameserver ::1\nnameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3", "[::1 192.0.2.1 192.0.2.2]", "192.0.2.1", "^$"},
	} {
		conf = hostnet.ResolvConf{Path: conf.Path, Text: step.text}
		if strings.Contains(step.text, "127.0.0.53") {
			conf.SystemdUpstreams = "nameserver 2001:db8::1\nnameserver 192.0.2.9\n"
		}
		require.Equal(t, step.servers, fmt.Sprint(r.current()))
		require.Equal(t, step.fallback, r.Upstream().Fallback.String())
		require.Regexp(t, step.problem, r.Upstream().Problem)
	}
	r.prefer(r.current()[2])
	conf = hostnet.ResolvConf{Path: conf.Path, Problem: "missing"}
	require.Equal(t, "192.0.2.2", r.Upstream().Fallback.String(), "the last working resolver is kept when the file is missing")
}

func fixedResolvers(text string) *Resolvers {
	return NewResolvers(func() hostnet.ResolvConf { return hostnet.ResolvConf{Path: "/etc/resolv.conf", Text: text} }, self)
}
