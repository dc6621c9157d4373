package testenv

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
)

// bridgePrefix begins the name of every instance's bridge.
const bridgePrefix = "ndl"

// network describes the host network resources of a containerd instance.
type network struct {
	Bridge string `json:"bridge"`
	Subnet string `json:"subnet"`
	// PortmapChains are the machine-wide chains of the portmap plugin that existed before the first instance.
	PortmapChains []string `json:"portmapChains,omitempty"`
}

// pickNetwork picks a bridge name and a /24 that no host interface uses. Both are random, because parallel instances
// belong to uncoordinated processes.
func pickNetwork(ctx context.Context) (network, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return network{}, fmt.Errorf("cannot list the machine's addresses: %w", err)
	}
	for range 100 {
		prefix := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(192 + rand.IntN(60)), byte(rand.IntN(256)), 0}), 24)
		if overlapsAny(prefix, addrs) {
			continue
		}
		n := network{Bridge: fmt.Sprintf(bridgePrefix+"%08x", rand.Uint32()), Subnet: prefix.String()}
		others, err := n.otherBridgesExist()
		if err != nil {
			return network{}, err
		}
		if !others {
			n.PortmapChains = portmapChains(ctx)
		}
		return n, nil
	}
	return network{}, errors.New("cannot find a free subnet in 10.192.0.0 to 10.251.255.0")
}

// otherBridgesExist reports whether another instance has a bridge. A bridge is created before its instance's portmap rules,
// and also removed before them.
func (n network) otherBridgesExist() (bool, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return false, fmt.Errorf("cannot list the machine's network interfaces: %w", err)
	}
	return slices.ContainsFunc(interfaces, func(i net.Interface) bool {
		return strings.HasPrefix(i.Name, bridgePrefix) && i.Name != n.Bridge
	}), nil
}

func overlapsAny(prefix netip.Prefix, addrs []net.Addr) bool {
	for _, addr := range addrs {
		other, err := netip.ParsePrefix(addr.String())
		if err == nil && other.Addr().Is4() && prefix.Overlaps(other.Masked()) {
			return true
		}
	}
	return false
}

// remove deletes the bridge and every packet filter rule that carries the network's name.
func (n network) remove(ctx context.Context) error {
	var failures []error
	if _, err := net.InterfaceByName(n.Bridge); err == nil {
		if out, err := exec.CommandContext(ctx, "ip", "link", "del", n.Bridge).CombinedOutput(); err != nil {
			failures = append(failures, fmt.Errorf("cannot delete the bridge %s: %w: %s", n.Bridge, err, out))
		}
	}
	failures = append(failures, n.removeRules(ctx))
	return errors.Join(failures...)
}

// removeRules removes the rules that CNI DEL missed, for example after the daemon was killed. Each per-container chain
// is the target of a rule whose comment names the network.
func (n network) removeRules(ctx context.Context) error {
	rules, err := natRules(ctx)
	if err != nil {
		return err
	}
	var failures []error
	for _, rule := range rules {
		if !strings.Contains(rule, `name: \"`+n.Bridge+`\"`) {
			continue
		}
		fields := splitRule(rule)
		if len(fields) < 2 || fields[0] != "-A" {
			continue
		}
		fields[0] = "-D"
		failures = append(failures, iptables(ctx, fields...))
		if target := jumpTarget(fields); strings.HasPrefix(target, "CNI-") && !isPortmapChain(target) {
			failures = append(failures, iptables(ctx, "-F", target), iptables(ctx, "-X", target))
		}
	}
	return errors.Join(append(failures, n.removePortmapChains(ctx))...)
}

// removePortmapChains deletes portmap's shared chains if test instances created them, this is the last instance and the
// DNAT chain is empty. Two instances may race to delete them, so an error counts only if the chains remain.
func (n network) removePortmapChains(ctx context.Context) error {
	if len(n.PortmapChains) > 0 {
		return nil
	}
	var failure error
	for range 5 {
		if len(portmapChains(ctx)) == 0 {
			return nil
		}
		others, err := n.otherBridgesExist()
		if err != nil || others {
			return err
		}
		failure = deletePortmapChains(ctx)
	}
	if len(portmapChains(ctx)) == 0 {
		return nil
	}
	return failure
}

// deletePortmapChains makes one attempt. It does nothing while any sandbox has a host port.
func deletePortmapChains(ctx context.Context) error {
	rules, err := natRules(ctx)
	if err != nil {
		return err
	}
	for _, rule := range rules {
		if strings.HasPrefix(rule, "-A CNI-HOSTPORT-DNAT ") {
			return nil
		}
	}
	var failures []error
	for _, rule := range rules {
		fields := splitRule(rule)
		if fields[0] == "-A" && isPortmapChain(jumpTarget(fields)) {
			fields[0] = "-D"
			failures = append(failures, iptables(ctx, fields...))
		}
	}
	for _, chain := range portmapChains(ctx) {
		failures = append(failures, iptables(ctx, "-F", chain), iptables(ctx, "-X", chain))
	}
	return errors.Join(failures...)
}

func isPortmapChain(chain string) bool { return strings.HasPrefix(chain, "CNI-HOSTPORT-") }

func portmapChains(ctx context.Context) []string {
	rules, err := natRules(ctx)
	if err != nil {
		return nil
	}
	var chains []string
	for _, rule := range rules {
		if chain, found := strings.CutPrefix(rule, "-N "); found && isPortmapChain(chain) {
			chains = append(chains, chain)
		}
	}
	return chains
}

func natRules(ctx context.Context) ([]string, error) {
	out, err := exec.CommandContext(ctx, "iptables", "-w", "-t", "nat", "-S").Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the iptables NAT rules: %w", err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
}

func iptables(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "iptables", append([]string{"-w", "-t", "nat"}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot run iptables %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func jumpTarget(fields []string) string {
	for i, field := range fields {
		if (field == "-j" || field == "-g") && i+1 < len(fields) {
			return fields[i+1]
		}
	}
	return ""
}

// splitRule splits a line of iptables -S at spaces, honoring double quotes and backslash escapes.
func splitRule(rule string) []string {
	var fields []string
	var field strings.Builder
	quoted, pending := false, false
	for i := 0; i < len(rule); i++ {
		switch c := rule[i]; {
		case c == '\\' && i+1 < len(rule):
			i++
			field.WriteByte(rule[i])
			pending = true
		case c == '"':
			quoted = !quoted
			pending = true
		case c == ' ' && !quoted:
			if pending {
				fields = append(fields, field.String())
			}
			field.Reset()
			pending = false
		default:
			field.WriteByte(c)
			pending = true
		}
	}
	if pending {
		fields = append(fields, field.String())
	}
	return fields
}
