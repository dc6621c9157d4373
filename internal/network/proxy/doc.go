// Package proxy makes Services work on this machine: it leads traffic for their addresses to
// pods, by rules of nftables, and keeps their names in the hosts files of pods. Both work on while the
// agent is not running. What package services decides is all that it carries out.
//
// The rules are few and our own. The proxier of kube-proxy takes 10 MB of program and 1.3 MB of memory,
// where these take 1 and 0.4; its table is that of a kube-proxy which the machine may have, and nobody
// learns from it when rules are in force.
package proxy
