package preflight

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/google/nftables"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/network"
)

const (
	forwardChain        = "NODELET-FORWARD"
	forwardUnit         = "/etc/systemd/system/nodelet-forward.service"
	manualForwardingFix = "allow forwarding for the pod network in the firewall; see nodelet help services"
)

// forwardUnitText is the unit template; its argument is the Exec lines. The unit starts after the services that load a
// whole ruleset.
const forwardUnitText = `# Written by nodelet setup; nodelet setup --undo removes it.
[Unit]
Description=Allow forwarding for the pods of nodelet
After=nftables.service iptables.service netfilter-persistent.service ufw.service firewalld.service
Before=nodelet.service

[Service]
Type=oneshot
RemainAfterExit=yes
%s
[Install]
WantedBy=multi-user.target
`

// checkFirewall checks the packet filter. It returns nothing if that does not affect pods, or cannot be read.
func (r *runtimeInfo) checkFirewall(ctx context.Context, m Machine) []Result {
	if m.Root != "" {
		return nil // the running kernel's rules do not apply to an alternate root
	}
	_, network := checkCNIConfig(m, r.config.CNIConfDir())
	return slices.Concat(checkForwardPolicy(ctx, m, network.bridge()), checkNFTablesPolicy(), r.checkPodNATRules(ctx))
}

// bridge returns the bridge of a network, or "" if it has none whose name is safe in a rule and a unit.
func (n cniNetwork) bridge() string {
	safe := regexp.MustCompile(`^\w[\w.-]{0,14}$`)
	for _, p := range append([]cniPlugin{n.cniPlugin}, n.Plugins...) {
		// A bridge that is not the pods' gateway is usually the LAN itself, which must not be opened.
		if name := cmp.Or(p.Bridge, "cni0"); p.Type == "bridge" && (p.IsGateway || p.IsDefaultGateway) && safe.MatchString(name) {
			return name
		}
	}
	return ""
}

// forwardRules accept what pods send, replies, and connections to published ports, but no direct
// connection to a pod. They are spelled as iptables prints them.
func forwardRules(bridge string) []string {
	return []string{
		"-i " + bridge + " -j ACCEPT",
		"-o " + bridge + " -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT",
		"-m conntrack --ctstate DNAT -m connmark --mark " + network.MasqueradeMark + "/" + network.MasqueradeMark + " -j ACCEPT",
	}
}

// forwardCommands returns the unit's commands. The jump is appended, so that existing rules take precedence.
func forwardCommands(program, bridge string) string {
	const jump = " FORWARD -j " + forwardChain
	var b strings.Builder
	add := func(key, args string) { fmt.Fprintf(&b, "%s%s -w %s\n", key, program, args) }
	add("ExecStart=-", "-N "+forwardChain) // a saved ruleset may have the chain and the jump
	add("ExecStart=-", "-D"+jump)
	add("ExecStart=", "-F "+forwardChain)
	for _, rule := range forwardRules(bridge) {
		add("ExecStart=", "-A "+forwardChain+" "+rule)
	}
	add("ExecStart=", "-A"+jump)
	for _, args := range []string{"-D" + jump, "-F " + forwardChain, "-X " + forwardChain} {
		add("ExecStopPost=-", args)
	}
	return b.String()
}

// verdict is the result of an iptables chain for pod traffic.
type verdict int

const (
	undecided verdict = iota
	accepted
	rejected
)

// verdictOf follows unconditional jumps. It recognises our own rules, those of kube-proxy, and a rule
// that accepts everything for the bridge.
func verdictOf(rules network.Rules, chain, bridge string) verdict {
	if slices.Equal(rules[chain], forwardRules(bridge)) {
		return accepted
	}
	for _, rule := range rules[chain] {
		target, always := strings.CutPrefix(rule, "-j ")
		switch {
		case rule == "-j ACCEPT", rule == "-o "+bridge+" -j ACCEPT", strings.HasSuffix(rule, "-j KUBE-FORWARD"):
			return accepted
		case !always:
		case target == "RETURN":
			return undecided
		case target == "DROP", strings.HasPrefix(target, "REJECT "):
			return rejected
		default:
			if v := verdictOf(rules, target, bridge); v != undecided { // the kernel refuses loops
				return v
			}
		}
	}
	return undecided
}

// checkForwardPolicy finds an iptables FORWARD chain that drops the traffic of pods. An accept in nodelet's
// own nftables table cannot override it.
func checkForwardPolicy(ctx context.Context, m Machine, bridge string) []Result {
	const name = "firewall"
	const problem = "the iptables FORWARD policy is DROP: other machines cannot reach node ports and host ports"
	programs := []string{"iptables"}
	if strings.Contains(m.readFile("/proc/net/ip_tables_names"), "filter") { // listing would otherwise create the table
		programs = append(programs, "iptables-legacy")
	}
	var commands []string
	blocked := false
	for _, program := range programs {
		rules, _ := network.List(ctx, program, "filter") // not installed, or not root
		switch v := verdictOf(rules, "FORWARD", bridge); {
		case v == rejected:
			return []Result{warn(name, manualForwardingFix, "a rule in the FORWARD chain of %s rejects all remaining traffic", program)}
		case slices.Contains(rules["FORWARD"], "DROP"):
			commands, blocked = append(commands, forwardCommands(program, bridge)), blocked || v != accepted
		}
	}
	switch {
	case len(commands) == 0:
		return nil
	case !blocked:
		return []Result{ok(name, "the iptables FORWARD policy is DROP, with an exception for pods")}
	case bridge == "":
		return []Result{warn(name, manualForwardingFix, problem+", unless the network plugin allows it")}
	case !m.hasSystemd():
		return []Result{fail(name, manualForwardingFix, problem)}
	}
	unit := fmt.Sprintf(forwardUnitText, strings.Join(commands, ""))
	return []Result{fail(name, manualForwardingFix, problem).withChanges(Change{File: forwardUnit, Edit: replaceWith(unit)})}
}

// checkNFTablesPolicy warns about native nftables forward chains that drop by default. It neither evaluates nor changes
// their rules.
func checkNFTablesPolicy() (results []Result) {
	chains, _ := new(nftables.Conn).ListChains() // no nftables, or not root
	for _, c := range chains {
		ipv4 := c.Table.Family == nftables.TableFamilyINet || c.Table.Family == nftables.TableFamilyIPv4 && c.Name != "FORWARD"
		if ipv4 && c.Hooknum != nil && *c.Hooknum == *nftables.ChainHookForward && c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop {
			results = append(results, warn("nftables", manualForwardingFix,
				"chain %q of table %q drops forwarded traffic, including that of pods unless a rule accepts it", c.Name, c.Table.Name))
		}
	}
	return results
}

// checkPodNATRules finds running pods whose NAT rules were removed.
func (r *runtimeInfo) checkPodNATRules(ctx context.Context) []Result {
	lost, _ := network.LostRules(ctx, "/var/lib/cni") // no iptables, or not root
	var pods []string
	for _, s := range r.sandboxes {
		if lost[s.GetId()] != nil && s.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY {
			pods = append(pods, s.GetMetadata().GetNamespace()+"/"+s.GetMetadata().GetName())
		}
	}
	if len(pods) == 0 {
		return nil
	}
	slices.Sort(pods)
	return []Result{fail("pod rules", "for each pod: nodelet stop POD && nodelet start POD; or for all: nodelet drain && nodelet undrain",
		"another program removed the hostPort or masquerade rules of %s", strings.Join(pods, ", "))}
}
