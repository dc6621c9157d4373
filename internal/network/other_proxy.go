package network

import (
	"net"

	"github.com/google/nftables"
)

// OtherProxy is a Service proxy that has rules on the host, whether or not it still runs. The zero value means that there is none.
type OtherProxy struct {
	Name string
	// Cleanup is a shell command that removes the rules of the stopped proxy, or "" if that takes a reboot.
	Cleanup string
}

// Exists reports whether the host has another proxy.
func (p OtherProxy) Exists() bool { return p.Name != "" }

// Cause says why nodelet serves no Service. Two proxies would compete for the same addresses.
func (p OtherProxy) Cause() string {
	return "nodelet serves no Services while the machine has the rules of " + p.Name
}

// Remedy says how the Services of local manifests work again. A node of a cluster needs the cluster's proxy.
func (p OtherProxy) Remedy(joinsCluster bool) string {
	switch {
	case joinsCluster:
		return "create the local Services in the cluster with kubectl, and remove them from the local manifests; see nodelet help clusters"
	case p.Cleanup == "":
		return "make sure that " + p.Name + " no longer starts on this machine, and reboot"
	}
	return "make sure that " + p.Name + " no longer runs on this machine, and run " + p.Cleanup
}

// FindOtherProxy looks for another proxy in the host's links, and in the IPv4 chains of nftables.
func FindOtherProxy(chains []*nftables.Chain) OtherProxy {
	// IPVS and eBPF proxies are not visible in nftables.
	if _, err := net.InterfaceByName("cilium_host"); err == nil {
		return OtherProxy{Name: "Cilium"}
	}
	if _, err := net.InterfaceByName("kube-ipvs0"); err == nil {
		return OtherProxy{Name: "kube-proxy"}
	}
	for _, c := range chains {
		switch {
		case c.Table.Name == "kube-proxy":
			return OtherProxy{Name: "kube-proxy", Cleanup: "nft delete table ip kube-proxy"}
		case c.Table.Name == "nat" && c.Name == "KUBE-SERVICES":
			return OtherProxy{Name: "kube-proxy", Cleanup: "iptables-save | grep -v KUBE- | iptables-restore"}
		}
	}
	return OtherProxy{}
}

// IPv4Chains lists the chains of all nftables tables of the family ip.
func IPv4Chains() ([]*nftables.Chain, error) {
	return new(nftables.Conn).ListChainsOfTableFamily(nftables.TableFamilyIPv4)
}
