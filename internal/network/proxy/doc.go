// Package proxy implements Services on the node with nftables rules, a DNS server and the pods' hosts files. The rules
// and hosts files keep working while the agent is down. All decisions are made in package services.
//
// It does not use kube-proxy's proxier, which needs 10 MB of code and 1.3 MB of memory instead of 1 and 0.4, shares its
// table with any real kube-proxy, and does not report when rules take effect.
//
// A UDP client that keeps sending from one socket reaches a Service that is created later, and moves to another pod when
// its current pod is removed. With podAPIAccess, an old pod runs for another second after a new revision has become
// available, so that Ingress controllers can follow.
package proxy
