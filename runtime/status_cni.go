package runtime

import (
	"encoding/json"
	"path/filepath"
	"slices"
)

// cniPlugin is an entry of a CNI network configuration.
type cniPlugin struct {
	Type                        string
	IsGateway, IsDefaultGateway bool
	IPAM                        struct{ Type, DataDir string }
}

// bypassesHost reports whether the plug-in attaches pods directly to an outside network.
func (p cniPlugin) bypassesHost() bool {
	return slices.Contains([]string{"macvlan", "ipvlan", "vlan", "host-device"}, p.Type) ||
		p.Type == "bridge" && !p.IsGateway && !p.IsDefaultGateway
}

// setNetworks reads the CNI configuration in containerd's verbose status. An unknown format sets nothing.
func (s *Status) setNetworks(config string) {
	var parsed struct {
		Networks []struct{ Config struct{ Name, Source string } }
	}
	if json.Unmarshal([]byte(config), &parsed) != nil {
		return
	}
	var attached []cniPlugin
	for _, n := range parsed.Networks {
		s.Networks = append(s.Networks, n.Config.Name)
		var source struct{ Plugins []cniPlugin }
		if json.Unmarshal([]byte(n.Config.Source), &source) != nil {
			continue
		}
		for i, p := range source.Plugins {
			if p.IPAM.Type == "host-local" && filepath.IsAbs(p.IPAM.DataDir) {
				s.AddressDirs = append(s.AddressDirs, filepath.Join(p.IPAM.DataDir, n.Config.Name))
			}
			if i == 0 && p.Type != "loopback" {
				attached = append(attached, p)
			}
		}
	}
	s.PodsBypassHost = len(attached) > 0 && attached[0].bypassesHost() // further networks are secondary interfaces
}
