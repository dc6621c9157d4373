package runtime

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/runtime/convert"
)

// SetPodCIDRs passes the node's pod address ranges to the runtime, which may generate its CNI configuration from them.
func (c *Client) SetPodCIDRs(ctx context.Context, cidrs []string) error {
	list := strings.Join(cidrs, ",")
	_, err := c.cri.UpdateRuntimeConfig(ctx, &runtimeapi.UpdateRuntimeConfigRequest{
		RuntimeConfig: &runtimeapi.RuntimeConfig{NetworkConfig: &runtimeapi.NetworkConfig{PodCidr: list}},
	})
	return wrapError(err, "", "pass the pod CIDR %s to the container runtime", list)
}

// SetHostIPs replaces Options.Node.HostIPs for containers that are created from now on.
func (c *Client) SetHostIPs(ips []string) { c.hostIPs.Store(new(slices.Clone(ips))) }

// SetSeccompDefault sets whether new containers without a seccomp profile get RuntimeDefault.
func (c *Client) SetSeccompDefault(on bool) { c.seccompDefault.Store(on) }

// SetNodeDefaults supplies the Name, HostIPs, Allocatable and MinOOMScoreAdj that Options.Node leaves unset.
// podworkers.Open calls it with the host's values.
func (c *Client) SetNodeDefaults(defaults convert.Node) { c.nodeDefaults.Store(&defaults) }

// Node returns the current node settings. It rereads resolv.conf, which counts as empty if it cannot be read.
func (c *Client) Node() convert.Node {
	node := c.node()
	node.ResolvConf = convert.NoResolvConf
	if c.options.ResolvConf != "" {
		node.ResolvConf = hostnet.ReadResolvConf(c.options.ResolvConf).Text
	}
	return node
}

// Objects returns the ConfigMaps and Secrets of Options.Objects as containers get them, with stringData merged into data.
// It is never nil.
func (c *Client) Objects() convert.Objects { return c.options.Objects }

// node returns the settings without resolv.conf, which only sandboxes need.
func (c *Client) node() convert.Node {
	node := c.options.Node
	node.SeccompDefault = c.seccompDefault.Load()
	if d := c.nodeDefaults.Load(); d != nil {
		node.Name, node.MinOOMScoreAdj = cmp.Or(node.Name, d.Name), cmp.Or(node.MinOOMScoreAdj, d.MinOOMScoreAdj)
		if node.HostIPs == nil {
			node.HostIPs = d.HostIPs
		}
		if node.Allocatable == nil {
			node.Allocatable = d.Allocatable
		}
	}
	if ips := c.hostIPs.Load(); ips != nil {
		node.HostIPs = *ips
	}
	return node
}

// thermalThrottleMaskedPaths returns the CPUs' thermal throttle directories. They are masked because they leak the node's activity.
func thermalThrottleMaskedPaths() []string {
	paths, _ := filepath.Glob("/sys/devices/system/cpu/cpu[0-9]*/thermal_throttle") // the pattern is a constant and valid
	slices.Sort(paths)
	return paths
}
