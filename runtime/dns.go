package runtime

import (
	"context"
	"encoding/json"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/runtime/convert"
)

// SandboxDNS returns the DNS configuration that a sandbox should have now. podIPs are empty while they are unknown.
func (c *Client) SandboxDNS(r SandboxRequest, podIPs []string) (*runtimeapi.DNSConfig, error) {
	config, _, err := convert.DNS(r.Pod, c.sandboxNode(r, podIPs))
	return config, err
}

// SandboxResolvConf returns the host path of the file that the runtime mounts at /etc/resolv.conf in a sandbox's
// containers, and the configuration that the sandbox was created with. The path is empty if the runtime does not report it.
func (c *Client) SandboxResolvConf(ctx context.Context, id string) (path string, created *runtimeapi.DNSConfig, err error) {
	response, err := c.cri.PodSandboxStatus(ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: id, Verbose: true})
	if err != nil {
		return "", nil, wrapError(err, "", "inspect sandbox %s", id)
	}
	var info struct {
		Config struct {
			DNS *runtimeapi.DNSConfig `json:"dns_config"`
		}
		RuntimeSpec struct {
			Mounts []struct{ Destination, Source string }
		}
	}
	_ = json.Unmarshal([]byte(response.GetInfo()["info"]), &info) // an unknown format has no path
	for _, m := range info.RuntimeSpec.Mounts {
		// A file outside the sandbox's directory could be the host's resolv.conf.
		if m.Destination == "/etc/resolv.conf" && filepath.Base(filepath.Dir(m.Source)) == id {
			path = m.Source
		}
	}
	return path, info.Config.DNS, nil
}

// sandboxNode returns the node settings with the resolvers that a pod can reach.
func (c *Client) sandboxNode(r SandboxRequest, podIPs []string) convert.Node {
	node := c.node()
	if r.ClusterDNS != "" {
		node.ClusterDNS = []string{r.ClusterDNS}
	}
	node.ResolvConf = inheritedResolvConf(hostnet.ReadResolvConf(c.options.ResolvConf), r, podIPs)
	return node
}

// inheritedResolvConf adapts the host's resolv.conf to a pod's network namespace, from which the host's loopback addresses
// and link-local IPv6 addresses are unreachable.
func inheritedResolvConf(conf hostnet.ResolvConf, r SandboxRequest, podIPs []string) string {
	switch {
	case conf.Path == "":
		return convert.NoResolvConf
	case r.Pod.Spec.HostNetwork:
		return conf.Text
	}
	var routable, sameFamily []string
	for _, server := range convert.ParseResolvConf(conf.SystemdUpstreams + "\n" + conf.Text).GetServers() {
		ip, err := netip.ParseAddr(server)
		if err != nil || ip.IsLoopback() || ip.IsUnspecified() || ip.Is6() && ip.IsLinkLocalUnicast() {
			continue
		}
		routable = append(routable, server)
		if len(podIPs) == 0 || slices.ContainsFunc(podIPs, func(podIP string) bool { return strings.Contains(podIP, ":") == ip.Is6() }) {
			sameFamily = append(sameFamily, server)
		}
	}
	config := convert.ParseResolvConf(conf.Text)
	switch {
	case len(sameFamily) > 0:
		config.Servers = sameFamily
	case r.Forwarder != "":
		config.Servers = []string{r.Forwarder}
	default:
		config.Servers = routable // a secondary interface may reach them
	}
	if conf.SystemdUpstreams != "" {
		// The options of systemd-resolved's stub file include trust-ad, which is unsafe with a remote server.
		config.Options = slices.DeleteFunc(config.Options, func(o string) bool { return o == "trust-ad" })
	}
	return convert.FormatResolvConf(config)
}
