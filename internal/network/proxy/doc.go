// Package proxy implements Services on the node with nftables rules, a DNS server and the pods' hosts files. The rules
// and hosts files keep working while the agent is down. All decisions are made in package services.
//
// It does not use kube-proxy's proxier, which needs 10 MB of code and 1.3 MB of memory instead of 1 and 0.4, shares its
// table with any real kube-proxy, and does not report when rules take effect.
package proxy
