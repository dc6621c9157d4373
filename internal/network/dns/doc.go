// Package dns implements the Kubernetes DNS specification for this node's Services, and forwards other queries to the
// host's resolvers.
//
// The server listens in a dedicated network namespace, behind a veth pair. Its port 53 therefore conflicts with no
// other program, and pod queries traverse the FORWARD chain instead of INPUT, which host firewalls often block. Only
// the server's sockets keep the namespace alive, so even if the agent crashes, the kernel removes the link, its route
// and its conntrack entries. The rules of package proxy then redirect queries to the host's resolver.
//
// # Behavior
//
//   - The server starts with the first pod, behind an interface named nldns... with the address 169.254.53.53. If nft is slow, pods
//     wait up to a minute for it. When it is switched off, the resolv.conf of running pods is updated.
//   - A user's Service kube-system/kube-dns keeps its name. If a Service has the usual address, the server takes the next free one.
//     A Service that requests the server's address later gets its ports there, including 53.
//   - When a nameserver fails or is silent for a second, the next one is queried too, and the first answer is used. A query fails with
//     SERVFAIL after 4 seconds, or at once when there is no nameserver or 256 queries are pending.
//   - It accepts 64 TCP connections at a time, and closes them after 5 idle seconds.
//   - While the agent is stopped, queries go to the first nameserver that is IPv4 and not loopback or, with systemd-resolved, to the
//     first such server behind it. That includes queries for the cluster domain. /etc/hosts serves programs that use glibc, musl or
//     Go's resolver, but has no SRV records, names with a trailing dot or names under pod.
//
// # Pods that inherit resolv.conf
//
// These are the pods with the policy Default, and those that cannot use this server, such as IPv6-only pods. Unless the pod is on
// the host network:
//
//   - The stub of systemd-resolved, 127.0.0.53, is replaced by the servers behind it.
//   - Loopback and IPv6 link-local servers are omitted, and servers of the pod's address families are preferred.
//   - If none is left, the pod gets this server. Without it, the pod gets the event DNSConfigForming.
//
// A missing, empty or unreadable file stops no container, and a change that would leave no nameserver is not passed on. While
// containerd is down, an update waits for it.
//
// # Differences from CoreDNS
//
// Compared with CoreDNS as kubeadm configures it:
//
//   - The TTL is 5 seconds instead of 30, and every SRV weight is 100. NS and SOA records name kube-dns.
//   - When all ready pods of a headless Service are terminating, they keep their records until the stop signal.
//   - A pod with a hostname in one Service has no PTR records like 10-88-0-7.web for its other Services.
//   - ExternalName is a CNAME for every query type. A target that ends in .svc gets the cluster domain. A missing target gives
//     NXDOMAIN, and a loop SERVFAIL.
//   - Names under pod resolve in any namespace. SRV names have no A records. ANY returns all records of a name.
//   - Nameservers are tried in order, and also after SERVFAIL or REFUSED. A reply to the wrong question gives SERVFAIL instead of
//     FORMERR. UDP answers have at most 1232 bytes.
//   - The nslookup of BusyBox queries all search domains at once, and fails if one has no match. So for a second after a UDP socket
//     finds db.shop.svc.cluster.local, its queries without EDNS for db.* get empty answers instead of errors. Names under
//     NAMESPACE.svc are exempt.
package dns
