package proxy

import (
	"fmt"
	"slices"

	"k8s.io/klog/v2"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/store"
)

// metaUplinks is stored so that after a boot the uplinks are closed before their default routes appear.
const metaUplinks store.Value[[]string] = "closedUplinks"

// ruleAcceptIPsec passes the clients of an IPsec VPN, whose decrypted packets arrive on the uplink itself. A kernel that
// refuses the rule has no IPsec.
const ruleAcceptIPsec = "meta ipsec exists accept"

func (l *loop) loadUplinks() {
	var err error
	if l.closedUplinks, err = metaUplinks.Load(l.Store); err != nil {
		klog.ErrorS(err, "Cannot load the names of the uplinks; they are open until they have a default route")
	}
}

// followUplinks updates closedUplinks. While the host has no default route, the last uplinks stay closed, because their
// neighbors can still send packets.
func (l *loop) followUplinks() {
	next := l.Host.Addresses().Uplinks
	if !l.Config.Load().ClosesUplinks() {
		next = nil
	} else if len(next) == 0 {
		return
	}
	if slices.Equal(next, l.closedUplinks) {
		return
	}
	l.closedUplinks = next
	if err := metaUplinks.Save(l.Store.Async(), next); err != nil {
		klog.ErrorS(err, "Cannot store the names of the uplinks")
	}
}

// writeClosedUplinks drops the connections that a host without forwarding would not route either. It passes the replies to
// guests and VPN clients, and the published ports of any program. Packets that stay on their interface pass too, because
// br_netfilter sends the frames of a bridge through this hook.
func (a Access) writeClosedUplinks(tx *tableContents) {
	rules := []string{"ct state established,related accept", "ct status dnat accept", ruleAcceptIPsec}
	for _, p := range a.OpenPodNetworks {
		rules = append(rules, fmt.Sprintf("ip daddr %s accept", p))
	}
	for _, name := range a.ClosedUplinks {
		rules = append(rules, fmt.Sprintf("iifname %q oifname != %[1]q drop", name))
	}
	tx.addBaseChain("uplinks-forward", knftables.FilterType, knftables.ForwardHook, knftables.FilterPriority, rules...)
}
