package preflight

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nodelet.dev/nodelet/internal/network"
)

// Packets to a published port are translated and forwarded, so they never pass ufw's rules for incoming packets.
const ufwBypassNote = "host ports, node ports and LoadBalancer ports will bypass ufw: they are open even if ufw status shows DENY; " +
	"to close one, use ufw route deny; see nodelet help services"

func hasUFW(filter network.Rules) bool { return len(filter["ufw-before-input"]) > 0 }

// publishedPort is a port of the machine that leads to the target port of a pod.
type publishedPort struct {
	protocol, port, target string
	// spareOf is the LoadBalancer Service, as NAMESPACE/NAME, that has this node port in addition to its own port.
	spareOf string
}

// checkUFW assumes that packets from outside reach published ports. table is the agent's nftables table.
func checkUFW(ctx context.Context, table string) []Result {
	filter, _ := network.List(ctx, "iptables", "filter") // ufw needs iptables
	if !hasUFW(filter) {
		return nil
	}
	nat, _ := network.List(ctx, "iptables", "nat")
	return ufwResults(filter, append(hostPorts(nat), servicePorts(output(ctx, "nft", "list", "table", "ip", table))...))
}

// ufwResults warns of the published ports that ufw appears to deny, unless a route rule closes them.
func ufwResults(filter network.Rules, ports []publishedPort) []Result {
	var open, balancers []string
	hasOthers := false
	for _, p := range ports {
		if ufwDenies(filter["ufw-user-input"], p.protocol, p.port, slices.Contains(filter[hookInput], "DROP")) &&
			!ufwDenies(filter["ufw-user-forward"], p.protocol, p.target, false) {
			open = append(open, fmt.Sprintf("%s/%s (pod port %s)", p.port, p.protocol, p.target))
			if p.spareOf != "" {
				balancers = append(balancers, p.spareOf)
			} else {
				hasOthers = true
			}
		}
	}
	if len(open) == 0 {
		return nil
	}
	slices.Sort(open)
	return []Result{warn("ufw", ufwFix(balancers, hasOthers),
		"published ports are open, although ufw appears to deny them: %s", strings.Join(slices.Compact(open), ", "))}
}

// ufwFix advises no route rule for the node port of a LoadBalancer: the rule names the pod's port, so it would close both ports.
func ufwFix(balancers []string, hasOtherPorts bool) string {
	var steps []string
	if len(balancers) > 0 {
		slices.Sort(balancers)
		steps = append(steps, "to close only the node ports of the LoadBalancer "+strings.Join(slices.Compact(balancers), ", ")+
			", set allocateLoadBalancerNodePorts: false and no nodePort in its manifest")
	}
	if hasOtherPorts {
		steps = append(steps, "to close all ports that lead to a pod port, use ufw route deny for the pod port")
	}
	return strings.Join(append(steps, "to confirm an open port, use ufw allow PORT", "see nodelet help services"), "; ")
}

// hostPorts returns the mappings of the portmap plugin, except those on the loopback address.
func hostPorts(nat network.Rules) (ports []publishedPort) {
	for chain, rules := range nat {
		for _, rule := range rules {
			args := strings.Fields(rule)
			_, target, isDNAT := strings.Cut(flagValue(args, "--to-destination"), ":")
			if isDNAT && strings.HasPrefix(chain, "CNI-DN-") && !strings.HasPrefix(flagValue(args, "-d"), "127.") {
				ports = append(ports, publishedPort{protocol: flagValue(args, "-p"), port: flagValue(args, "--dport"), target: target})
			}
		}
	}
	return ports
}

// servicePorts returns the node ports and LoadBalancer ports that have an endpoint, from nft's listing of the agent's table.
func servicePorts(table string) (ports []publishedPort) {
	element := regexp.MustCompile(`[{,]\s+\w+ \. (\d+) : goto (service/([^/]+/[^/]+)/(\w+)/(\d+))`)
	endpoint := regexp.MustCompile(`^[^}]*?dnat [^}]*?\d\.\d+(?::| \. )(\d+)`)
	elements := element.FindAllStringSubmatch(table, -1)
	portsOfChain := map[string]int{} // only a LoadBalancer has two ports of the machine for one port of the Service
	for _, e := range elements {
		portsOfChain[e[2]]++
	}
	for _, e := range elements {
		port, chain, service, protocol, servicePort := e[1], e[2], e[3], e[4], e[5]
		_, rules, _ := strings.Cut(table, "chain "+chain+" {")
		target := endpoint.FindStringSubmatch(rules)
		if target == nil {
			continue
		}
		p := publishedPort{protocol: protocol, port: port, target: target[1]}
		if portsOfChain[chain] > 1 && port != servicePort {
			p.spareOf = service
		}
		ports = append(ports, p)
	}
	return ports
}

// ufwDenies reports whether the rules of a ufw chain deny a port to some clients. An exception for one source or interface
// leaves it denied to the others.
func ufwDenies(rules []string, protocol, port string, byDefault bool) bool {
	for _, rule := range rules {
		args := strings.Fields(rule)
		ports, restricted := flagValue(args, "--dport", "--dports"), flagValue(args, "-s", "-i", "-o") != ""
		applies := ports == "" && !restricted || containsPort(ports, port)
		switch target := flagValue(args, "-j"); {
		case !applies, !slices.Contains([]string{"", protocol}, flagValue(args, "-p")):
		case target == "DROP", target == "REJECT":
			return true
		case !restricted && (target == "ACCEPT" || target == "ufw-user-limit-accept"):
			return false
		}
	}
	return byDefault
}

// containsPort reports whether a list such as 80,8000:8100 contains a port.
func containsPort(list, port string) bool {
	number := func(text string) int {
		n, _ := strconv.Atoi(text) // zero is no port
		return n
	}
	return slices.ContainsFunc(strings.Split(list, ","), func(entry string) bool {
		first, last, _ := strings.Cut(entry, ":")
		return first == port || number(first) <= number(port) && number(port) <= number(last)
	})
}
