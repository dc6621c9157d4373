package preflight

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"strings"
)

// NetworkFile is the name of the CNI configuration that setup writes.
const NetworkFile = "10-nodelet.conflist"

// bridgeName is the bridge of the network that setup creates.
const bridgeName = "nodelet0"

// bridgeNetwork is the CNI configuration template; its arguments are the MTU setting and the subnet. Hairpin mode
// lets a pod reach its own host port. Old plugins support this cniVersion too.
const bridgeNetwork = `{
  "cniVersion": "0.4.0",
  "name": "nodelet",
  "plugins": [
    {
      "type": "bridge",
      "bridge": "` + bridgeName + `",
      "isGateway": true,
      "ipMasq": true,
      "hairpinMode": true,%s
      "ipam": {
        "type": "host-local",
        "ranges": [[{"subnet": "%s"}]],
        "routes": [{"dst": "0.0.0.0/0"}]
      }
    },
    {
      "type": "portmap",
      "capabilities": {"portMappings": true},
      "snat": true
    }
  ]
}
`

// newNetwork attaches a change that creates a bridge network to the result for a missing CNI configuration.
func newNetwork(m Machine, dir string, result Result) (Result, cniNetwork) {
	subnet, free := podSubnet(m)
	if !free {
		result.Fix = fmt.Sprintf("write one by hand: the machine has routes to all subnets that nodelet setup tries; %s", result.Fix)
		return result, cniNetwork{}
	}
	text := fmt.Sprintf(bridgeNetwork, mtuSetting(m), subnet)
	var network cniNetwork
	if err := json.Unmarshal([]byte(text), &network); err != nil {
		return result, cniNetwork{}
	}
	result = result.withChanges(Change{File: dir + "/" + NetworkFile, Edit: replaceWith(text)})
	if m.exists("/sys/class/net/docker0") && m.hasSystemd() {
		result = withForwardUnit(m, result)
	}
	return result, network
}

// withForwardUnit adds the unit without waiting for a trial to lose packets: Docker sets the FORWARD policy to DROP whenever it is
// the first program to turn forwarding on, which may happen only at the next boot.
func withForwardUnit(m Machine, result Result) Result {
	unit := fmt.Sprintf(forwardUnitText, forwardCommands("iptables", bridgeName))
	result.Changes = append(result.Changes, Change{File: forwardUnit, Edit: replaceWith(unit)})
	if m.exists("/etc/ufw") {
		result.SideEffect = ufwBypassNote
	}
	return result
}

type route struct {
	device string
	to     netip.Prefix
}

// isDefault includes the split default routes (0.0.0.0/1 and 128.0.0.0/1) of VPNs.
func (r route) isDefault() bool {
	const minPrefixLength = 3
	return r.to.Bits() < minPrefixLength
}

// routes returns the main routing table.
func routes(m Machine) []route {
	var list []route
	for line := range strings.Lines(m.readFile("/proc/net/route")) {
		// Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
		f := strings.Fields(line)
		if len(f) < 8 {
			continue
		}
		to, err := hex.DecodeString(f[1])
		mask, maskErr := hex.DecodeString(f[7])
		if err != nil || maskErr != nil || len(to) != 4 || len(mask) != 4 {
			continue // the header line
		}
		slices.Reverse(to)
		length := bits.OnesCount32(binary.BigEndian.Uint32(mask))
		list = append(list, route{f[0], netip.PrefixFrom(netip.AddrFrom4([4]byte(to)), length)})
	}
	return list
}

// podSubnet returns a private subnet that overlaps no route. An existing bridge keeps its subnet, because the bridge
// plugin refuses to change it.
func podSubnet(m Machine) (subnet netip.Prefix, free bool) {
	taken := slices.DeleteFunc(routes(m), route.isDefault)
	for _, r := range taken {
		if r.device == bridgeName {
			return r.to, true
		}
	}
	var candidates []netip.Addr
	for i := range byte(100) {
		candidates = append(candidates, netip.AddrFrom4([4]byte{10, 87 + i, 0, 0}))
	}
	for i := range byte(100) {
		candidates = append(candidates, netip.AddrFrom4([4]byte{172, 31, 87 + i, 0}), netip.AddrFrom4([4]byte{192, 168, 87 + i, 0}))
	}
	for _, first := range candidates {
		subnet = netip.PrefixFrom(first, 24)
		if !slices.ContainsFunc(taken, func(r route) bool { return r.to.Overlaps(subnet) }) {
			return subnet, true
		}
	}
	return netip.Prefix{}, false
}
