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

// bridgeName is the bridge of the network that newNetwork makes.
const bridgeName = "nodelet0"

// bridgeNetwork is a network for the pods of one machine, but for its subnet and for more plug-ins. Hairpin mode lets a
// pod reach itself by a port of the host. Its version is one that also old plug-ins know.
const bridgeNetwork = `{
  "cniVersion": "0.4.0",
  "name": "nodelet",
  "plugins": [
    {
      "type": "bridge",
      "bridge": "` + bridgeName + `",
      "isGateway": true,
      "ipMasq": true,
      "hairpinMode": true,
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
    }%s
  ]
}
`

// besideDocker lets packets of pods through: Docker has the kernel forward none but those of its own
// containers.
const besideDocker = `,
    {
      "type": "firewall"
    }`

// newNetwork completes the result for a machine without a network for pods by one that it can have.
func newNetwork(m Machine, dir string, none Result) (Result, cniNetwork) {
	subnet, free := podSubnet(m)
	if !free {
		none.Fix = fmt.Sprintf("write one by hand: the machine has routes to all subnets that nodelet setup tries; %s", none.Fix)
		return none, cniNetwork{}
	}
	more := ""
	if m.exists("/sys/class/net/docker0") {
		more = besideDocker
	}
	text := fmt.Sprintf(bridgeNetwork, subnet, more)
	var network cniNetwork
	if err := json.Unmarshal([]byte(text), &network); err != nil {
		return none, cniNetwork{}
	}
	return none.by(Change{File: dir + "/" + NetworkFile, Edit: holds(text)}), network
}

// route is a destination that the machine has a way to.
type route struct {
	device string
	to     netip.Prefix
}

// routes returns those of the main table, without default ones: a VPN may have split that in two.
func routes(m Machine) []route {
	const shortest = 3
	var list []route
	for line := range strings.Lines(m.text("/proc/net/route")) {
		// Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
		f := strings.Fields(line)
		if len(f) < 8 {
			continue
		}
		to, err := hex.DecodeString(f[1])
		mask, maskErr := hex.DecodeString(f[7])
		if err != nil || maskErr != nil || len(to) != 4 || len(mask) != 4 {
			continue // the heading
		}
		slices.Reverse(to)
		if length := bits.OnesCount32(binary.BigEndian.Uint32(mask)); length >= shortest {
			list = append(list, route{f[0], netip.PrefixFrom(netip.AddrFrom4([4]byte(to)), length)})
		}
	}
	return list
}

// podSubnet finds private addresses to which the machine has no route. A bridge that is there keeps
// those that it has: the plug-in refuses to give it others.
func podSubnet(m Machine) (subnet netip.Prefix, free bool) {
	taken := routes(m)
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
