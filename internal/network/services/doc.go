// Package services decides what the Services of a node are: which address and which node ports each
// one has, which pods are behind it, and by which names pods find it. It is pure: Services, pods and
// what was allocated before go in as values, and values come out. Package proxy makes rules of
// nftables and lines of hosts files of them.
package services
