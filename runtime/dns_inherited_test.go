package runtime

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/runtime/convert"
)

func TestPodsInheritReachableResolvers(t *testing.T) {
	lines := func(servers string) string {
		return convert.FormatResolvConf(&runtimeapi.DNSConfig{Servers: strings.Fields(servers)})
	}
	for name, c := range map[string]struct {
		host, uplinks, podIPs, forwarder, want string
		hostNetwork                            bool
	}{
		"systemd-resolved":    {host: "127.0.0.53", uplinks: "fe80::1%2 192.0.2.1", forwarder: "10.96.0.10", want: "192.0.2.1"},
		"the host network":    {host: "127.0.0.53", uplinks: "192.0.2.1", hostNetwork: true, want: "127.0.0.53"},
		"loopback resolvers":  {host: "127.0.1.1 ::1 0.0.0.0", forwarder: "10.96.0.10", want: "10.96.0.10"},
		"no forwarder":        {host: "127.0.1.1 nonsense"},
		"link-local IPv4":     {host: "169.254.20.10", want: "169.254.20.10"},
		"an IPv6 pod":         {host: "192.0.2.1 2001:db8::1", podIPs: "fd00::2", want: "2001:db8::1"},
		"a dual-stack pod":    {host: "192.0.2.1 2001:db8::1", podIPs: "fd00::2 10.88.0.2", want: "192.0.2.1 2001:db8::1"},
		"only IPv6 resolvers": {host: "2001:db8::1", podIPs: "10.88.0.2", forwarder: "10.96.0.10", want: "10.96.0.10"},
		"IPv6, no forwarder":  {host: "2001:db8::1", podIPs: "10.88.0.2", want: "2001:db8::1"},
	} {
		conf := hostnet.ResolvConf{Path: "/etc/resolv.conf", Text: lines(c.host), SystemdUpstreams: lines(c.uplinks)}
		r := SandboxRequest{Pod: &corev1.Pod{Spec: corev1.PodSpec{HostNetwork: c.hostNetwork}}, Forwarder: c.forwarder}
		require.Equal(t, lines(c.want), inheritedResolvConf(conf, r, strings.Fields(c.podIPs)), name)
	}
}
