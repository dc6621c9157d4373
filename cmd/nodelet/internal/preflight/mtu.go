package preflight

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
)

// defaultMTU is the MTU of pods whose network configuration sets none.
const defaultMTU = 1500

// uplink returns the interface with the smallest MTU among those with a default route, or zero values if there is none. A backup
// link counts, because pods keep their MTU when it takes over.
func uplink(m Machine) (device string, smallest int) {
	for _, r := range routes(m) {
		if !r.isDefault() {
			continue
		}
		if mtu := linkMTU(m, r.device); mtu > 0 && (device == "" || mtu < smallest) {
			device, smallest = r.device, mtu
		}
	}
	return device, smallest
}

// linkMTU returns the MTU of an interface, or 0. It reads /sys only for an alternate root, because /sys shows the network
// namespace that mounted it, which need not be the namespace of the routes.
func linkMTU(m Machine, device string) int {
	if m.Root != "" {
		mtu, _ := strconv.Atoi(m.readFile("/sys/class/net/" + device + "/mtu")) // 0 if it is missing
		return mtu
	}
	link, err := net.InterfaceByName(device)
	if err != nil {
		return 0
	}
	return link.MTU
}

// mtuSetting returns the line that gives a new bridge the MTU of a small uplink, or "". A larger MTU is not passed on, because
// the path beyond the local network rarely has it.
func mtuSetting(m Machine) string {
	if _, mtu := uplink(m); mtu > 0 && mtu < defaultMTU {
		return fmt.Sprintf("\n      \"mtu\": %d,", mtu)
	}
	return ""
}

// checkMTU warns if pods ask for larger packets than the uplink carries. Many links drop those without an ICMP error. Plugins
// other than bridge and ptp detect the MTU themselves.
func checkMTU(m Machine, network cniNetwork) []Result {
	device, limit := uplink(m)
	for _, p := range append([]cniPlugin{network.cniPlugin}, network.Plugins...) {
		configured, _ := strconv.Atoi(string(p.MTU)) // 0 if it is not set
		mtu, isFixed := cmp.Or(configured, defaultMTU), p.Type == "bridge" || p.Type == "ptp"
		if isFixed && limit > 0 && mtu > limit {
			fix := fmt.Sprintf(`set "mtu": %d for the %s plugin in %s; then reboot, because running pods keep their MTU`,
				limit, p.Type, network.file)
			return []Result{warn("mtu", fix, "pods have an MTU of %d, but %s has only %d: their downloads can hang", mtu, device, limit)}
		}
	}
	return nil
}
