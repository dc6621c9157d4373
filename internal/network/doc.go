// Package network inspects the packet filter, which nodelet shares with other programs: it watches
// nftables for changes, and finds the rules of CNI plugins that were lost. It changes nothing.
package network

// RemoteMark is the conntrack mark of connections that a Service sends to another machine. kube-proxy,
// which never runs beside nodelet's Services, uses the same bit as a packet mark.
const RemoteMark = "0x4000"
