package enforcer

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network/policies"
)

const (
	chainForward = "forward"
	chainEgress  = "egress"
	chainIngress = "ingress"
)

// ruleset is everything on which the table depends.
type ruleset struct {
	policies.Rules
	// dns is the address of the node's DNS server, if valid.
	dns netip.Addr
	// bridges are the names of the pods' bridges.
	bridges []string
	// families are the IP versions that pods have.
	families []family
	// sets has the sets that the rules have named so far, by name. The addresses of pods are in sets, so that they change no rule.
	sets map[string]addressSet
}

type addressSet struct {
	kind     string
	elements sets.Set[string]
}

// family is the name of an IP version in rules.
type family string

const (
	ipv4 family = "ip"
	ipv6 family = "ip6"
)

func (f family) has(address netip.Addr) bool { return address.Is4() == (f == ipv4) }

// chains returns the rules of each chain, and fills sets.
func (r *ruleset) chains() map[string][]string {
	r.sets = map[string]addressSet{}
	return map[string][]string{
		chainForward: r.forwardRules(), chainEgress: r.directionRules(r.Egress), chainIngress: r.directionRules(r.Ingress),
	}
}

// writeRules adds the steps that replace all rules, and the sets that the table has. The chains stay, because a packet can miss both the
// old and the new version of a base chain that is created again.
func writeRules(tx *knftables.Transaction, chains map[string][]string, newSets map[string]addressSet, oldSets []string) {
	tx.Add(&knftables.Table{Comment: new("NetworkPolicies of pods, written by nodelet")})
	tx.Add(&knftables.Chain{
		Name: chainForward, Type: new(knftables.FilterType), Hook: new(knftables.ForwardHook), Priority: new(knftables.FilterPriority),
	})
	tx.Add(&knftables.Chain{Name: chainEgress})
	tx.Add(&knftables.Chain{Name: chainIngress})
	tx.Flush(&knftables.Table{})
	for _, name := range oldSets {
		tx.Delete(&knftables.Set{Name: name})
	}
	for name, set := range newSets {
		tx.Add(&knftables.Set{Name: name, Type: set.kind})
	}
	for chain, rules := range chains {
		for _, rule := range rules {
			tx.Add(&knftables.Rule{Chain: chain, Rule: rule})
		}
	}
}

// writeElements adds the steps that turn the old sets into the new ones. It flushes no set, because nft is slow to exit after a deletion.
func writeElements(tx *knftables.Transaction, wanted, old map[string]addressSet) {
	for name, set := range wanted {
		for element := range set.elements.Difference(old[name].elements) {
			tx.Add(&knftables.Element{Set: name, Key: []string{element}})
		}
		for element := range old[name].elements.Difference(set.elements) {
			tx.Delete(&knftables.Element{Set: name, Key: []string{element}})
		}
	}
}

// nameSet returns the reference to a set with elements of some fields.
func (r *ruleset) nameSet(f family, name string, fields int, elements []string) string {
	name, kind := string(f)+"-"+name, map[family]string{ipv4: "ipv4_addr", ipv6: "ipv6_addr"}[f]
	r.sets[name] = addressSet{strings.Join(slices.Repeat([]string{kind}, fields), " . "), sets.New(elements...)}
	return "@" + name
}

// forwardRules send the new connections of isolated pods to the chain of each direction.
func (r *ruleset) forwardRules() []string {
	if len(r.Egress.Isolated)+len(r.Ingress.Isolated) == 0 {
		return nil
	}
	// The first packet of a TCP connection is always checked, because any other packet on a bridge can create a conntrack entry.
	rules := []string{
		"ct state established tcp flags & (syn | ack) != syn accept", "ct state established meta l4proto != tcp accept",
		"ct state related accept", "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",
	}
	for _, bridge := range r.bridges {
		// conntrack has not seen the connections from before the bridge was filtered, and would take a server for a client.
		rules = append(rules, fmt.Sprintf("iifname %q oifname %[1]q tcp flags & syn == 0 accept", bridge))
		// Each pod has a link-local address, which the runtime does not report. So those of all pods are closed.
		rules = append(rules,
			fmt.Sprintf("iifname %q ip6 saddr fe80::/10 drop", bridge), fmt.Sprintf("iifname %q ip6 daddr fe80::/10 drop", bridge))
	}
	for _, f := range r.families {
		rules = append(rules, r.dispatch(f, r.Egress.Isolated, "saddr", chainEgress)...)
		rules = append(rules, r.dispatch(f, r.Ingress.Isolated, "daddr", chainIngress)...)
	}
	return rules
}

// dispatch returns the rules that jump to a chain if a field has an isolated address. A pod still reaches itself through a Service.
func (r *ruleset) dispatch(f family, isolated []netip.Addr, field, chain string) []string {
	var addresses, loops []string
	for _, a := range isolated {
		if f.has(a) {
			addresses, loops = append(addresses, a.String()), append(loops, a.String()+" . "+a.String())
		}
	}
	return []string{
		fmt.Sprintf("%s saddr . %[1]s daddr %s accept", f, r.nameSet(f, chain+"-loops", 2, loops)),
		fmt.Sprintf("%s %s %s jump %s", f, field, r.nameSet(f, chain, 1, addresses), chain),
	}
}

// directionRules return for an allowed connection, which must still pass the other direction. They drop the others instead of
// rejecting them, so that a client which starts a moment before its policy arrives succeeds with its next packet.
func (r *ruleset) directionRules(d policies.Direction) (rules []string) {
	for _, a := range d.Allowed {
		for _, f := range r.families {
			from, to := r.match(f, "saddr", a.From), r.match(f, "daddr", a.To)
			if from == "" || to == "" {
				continue
			}
			rules = append(rules, knftables.Concat(from, to, matchPorts(a), "return"))
			if f.has(r.dns) && a.To.Contains(r.dns) { // while the agent is down, queries are translated to the machine's resolver
				rules = append(rules, knftables.Concat(from, "ct original", f, "daddr", r.dns, matchPorts(a), "return"))
			}
		}
	}
	return append(rules, "drop")
}

// match returns the condition that a field has an address of the group, or "" if it has only ipBlocks of the other family.
func (r *ruleset) match(f family, field string, g policies.Group) string {
	networks, except := f.texts(g.Networks), f.texts(g.Except)
	switch {
	case g.Selector != "":
		return fmt.Sprintf("%s %s %s", f, field, r.nameSet(f, fmt.Sprintf("pods-%.12x", sha256.Sum256([]byte(g.Selector))), 1, networks))
	case len(networks) == 0:
		return ""
	case len(except) == 0:
		return fmt.Sprintf("%s %s %s", f, field, setOf(networks))
	}
	return fmt.Sprintf("%s %s %s %[1]s %[2]s != %[4]s", f, field, setOf(networks), setOf(except))
}

func (f family) texts(networks []netip.Prefix) (out []string) {
	for _, p := range networks {
		switch {
		case !f.has(p.Addr()):
		case p.IsSingleIP():
			out = append(out, p.Addr().String())
		default:
			out = append(out, p.String())
		}
	}
	return out
}

// matchPorts returns the condition for the ports of an allowance, or nothing if it has none.
func matchPorts(a policies.Allowance) []string {
	var ranges []string
	for _, p := range a.Ports {
		if p.First == p.Last {
			ranges = append(ranges, strconv.Itoa(int(p.First)))
		} else {
			ranges = append(ranges, fmt.Sprintf("%d-%d", p.First, p.Last))
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	return []string{strings.ToLower(string(a.Protocol)), "dport", setOf(ranges)}
}

// setOf returns an anonymous set, in which nft merges overlapping ranges.
func setOf(elements []string) string { return "{ " + strings.Join(elements, ", ") + " }" }
