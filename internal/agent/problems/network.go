package problems

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/network/services"
)

// Network lists what keeps traffic from pods that run.
type Network struct {
	// Rules has the pods whose NAT rules do not work.
	Rules map[types.UID]network.RuleFault
	// Services are the Services that have a destination and an outage.
	Services []services.Service
	// ServicesError is why the rules of all Services cannot be applied, or "".
	ServicesError string
	// Conflicts are the container networks that overlap another network of the machine.
	Conflicts []netip.Prefix
	// ProbeError is why pods have repeatedly failed to reach the node's DNS server, or "".
	ProbeError string
	// ListenErrors say why the agent cannot serve some of its own ports.
	ListenErrors []string
}

// addNodeNetwork adds the most serious fault of the node's network.
func (f *findings) addNodeNetwork(s *State) {
	p := agentapi.Problem{Kind: apps.ProblemNetworkBroken, Object: "node"}
	grace := networkGrace
	switch conflict := slices.IndexFunc(s.Network.Conflicts, s.hasPodIn); {
	case s.Network.ServicesError != "":
		p.Cause = "the rules of its Services cannot be applied, so connections may not reach their pods"
		p.Remedy, p.Detail = "see nodelet services and nodelet check", s.Network.ServicesError
	case conflict >= 0:
		p.Cause = "its pod network " + s.Network.Conflicts[conflict].String() +
			" overlaps another of its networks, so their addresses cannot reach each other"
		p.Remedy = "choose another subnet in the CNI configuration, and reboot"
	case s.Network.ProbeError != "":
		p.Cause = "test queries from its pods do not reach its DNS server, so Services and published ports may not answer either"
		p.Remedy, p.Detail = "run nodelet check", s.Network.ProbeError
		grace = rulesGrace // the probe has already been repeated
	case len(s.Network.ListenErrors) > 0:
		p.Cause = "the agent cannot serve its metrics, its health endpoint or its Kubernetes API"
		p.Remedy, p.Detail = "free the port or choose another; nodelet status shows the error", strings.Join(s.Network.ListenErrors, "; ")
	default:
		return
	}
	f.add(grace, p)
}

// hasPodIn tells the pod network from the networks of other programs, such as Docker.
func (s *State) hasPodIn(prefix netip.Prefix) bool {
	return slices.ContainsFunc(s.Pods, func(p corev1.Pod) bool {
		ip, err := netip.ParseAddr(p.Status.PodIP)
		return err == nil && !p.Spec.HostNetwork && prefix.Contains(ip)
	})
}

func blocksHostPorts(f network.RuleFault) bool { return f.LostHostPorts || len(f.ShadowedBy) > 0 }

func (f *findings) addServiceOutages(list []services.Service) {
	for _, s := range list {
		f.add(networkGrace, agentapi.Problem{
			Kind: apps.ProblemNetworkBroken, Object: objects.RefOf(s.Service).String(), Down: s.LacksAllPorts(),
			Cause: "connections do not reach its endpoints, because " + s.Outages[0].Cause, Remedy: s.Outages[0].Remedy,
		})
	}
}

// addUnenforcedPolicies leaves out the policies that would block nothing. It has no grace period, because the pods already run.
func (f *findings) addUnenforcedPolicies(s *State) {
	if s.PoliciesErr == nil || len(s.Policies) == 0 {
		return
	}
	var pods []*corev1.Pod
	for i := range s.Pods {
		pods = append(pods, &s.Pods[i])
	}
	for i := range s.Workloads { // a workload may have no pod at the moment
		pods = append(pods, workload.DeclaredPod(s.Workloads[i].Object, 0))
	}
	for _, p := range policies.NeedingEnforcement(s.Policies, pods) {
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemPolicyNotEnforced, Object: objects.Ref{Kind: "NetworkPolicy", NamespacedName: p.Key}.String(),
			Cause:  "the connections that it forbids may be open",
			Remedy: "correct the node, or delete the policy; see nodelet help network-policies", Detail: s.PoliciesErr.Error(),
		})
	}
}

func (f *findings) addRuleFaults(s subject) {
	for _, p := range s.pods {
		fault, found := s.Network.Rules[p.UID]
		if !found || p.DeletionTimestamp != nil {
			continue
		}
		var causes, steps []string
		if len(fault.ShadowedBy) > 0 {
			causes = append(causes, "older rules, as from a saved firewall, send a host port of pod "+p.Name+" to another address")
			steps = append(steps, "delete the lines with CNI- from the saved rules, such as /etc/iptables/rules.v4",
				"run iptables -t nat -F "+strings.Join(fault.ShadowedBy, " && iptables -t nat -F "))
		}
		if fault.LostHostPorts {
			causes = append(causes, "the host ports of pod "+p.Name+" do not answer, because another program removed their rules")
		} else if fault.LostMasquerade {
			causes = append(causes, "pod "+p.Name+" may not reach other machines, because another program removed its masquerade rules")
		}
		if fault.LostHostPorts || fault.LostMasquerade {
			steps = append(steps, "run "+s.stopAndStartCommand())
		}
		f.add(rulesGrace, agentapi.Problem{
			Kind: apps.ProblemNetworkBroken, Object: s.name, Down: blocksHostPorts(fault),
			Cause: printable.Sentence(causes...), Remedy: printable.Sentence(steps...),
		})
	}
}
