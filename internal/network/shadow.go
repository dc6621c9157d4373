package network

import (
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// hostPortsChain is the chain in which the portmap plugin has a jump for each sandbox.
const hostPortsChain = "CNI-HOSTPORT-DNAT"

// sandboxChain matches the targets of those jumps. The name ends up in a command that the user is asked to run.
var sandboxChain = regexp.MustCompile(`^CNI-DN-[0-9a-f]+$`)

// portMapping is a host port as the runtime passes it to the CNI plugins.
type portMapping struct {
	HostIP, Protocol        string
	HostPort, ContainerPort uint16
}

// shadowingChains returns the chains of other sandboxes that take the traffic of a host port. The plugin appends its jump, so the
// chains of a firewall that was saved with earlier pods come first.
func (r Rules) shadowingChains(a attachment, m portMapping) (chains []string) {
	for _, jump := range r[hostPortsChain] {
		if strings.Contains(jump, a.sandbox) {
			break
		}
		chain := option(jump, "-j")
		i := slices.IndexFunc(r[chain], m.isTranslatedBy)
		if i < 0 || !sandboxChain.MatchString(chain) {
			continue
		}
		leadsToPod := option(r[chain][i], "--to-destination") == netip.AddrPortFrom(a.address, m.ContainerPort).String()
		if leadsToPod && r.hasJump(hostPortsChain, a.sandbox) { // without its own rules, the pod needs a new sandbox and address
			break
		}
		chains = append(chains, chain)
	}
	return chains
}

func (m portMapping) isTranslatedBy(rule string) bool {
	address := strings.TrimSuffix(option(rule, "-d"), "/32")
	sharesAddress := address == "" || slices.Contains([]string{"", "0.0.0.0", address}, m.HostIP)
	isSamePort := strings.EqualFold(option(rule, "-p"), m.Protocol) && option(rule, "--dport") == strconv.Itoa(int(m.HostPort))
	return option(rule, "-j") == "DNAT" && isSamePort && sharesAddress
}

// option returns the value of an option in a rule, or "".
func option(rule, name string) string {
	_, rest, _ := strings.Cut(" "+rule, " "+name+" ")
	value, _, _ := strings.Cut(rest, " ")
	return value
}
