package runtime

import (
	"context"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Network updates the network settings of a node. It is safe for concurrent use.
type Network struct{ client *Client }

// NewNetwork returns the Network of a client's runtime.
func NewNetwork(c *Client) Network { return Network{c} }

// SetPodCIDRs passes the node's pod address ranges to the runtime, which may generate its CNI configuration from them.
func (n Network) SetPodCIDRs(ctx context.Context, cidrs []string) error {
	list := strings.Join(cidrs, ",")
	_, err := n.client.cri.UpdateRuntimeConfig(ctx, &runtimeapi.UpdateRuntimeConfigRequest{
		RuntimeConfig: &runtimeapi.RuntimeConfig{NetworkConfig: &runtimeapi.NetworkConfig{PodCidr: list}},
	})
	return failed(err, "", "pass the pod CIDR %s to the container runtime", list)
}

// SetHostIPs replaces Options.Node.HostIPs for containers that are created from now on.
func (n Network) SetHostIPs(ips []string) { n.client.hostIPs.Store(new(slices.Clone(ips))) }
