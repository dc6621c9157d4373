package convert

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
)

const (
	// Tools recognise a managed hosts file by these headers.
	podHostsHeader  = "# Kubernetes-managed hosts file.\n"
	nodeHostsHeader = "# Kubernetes-managed hosts file (host network).\n"
	localNames      = "127.0.0.1\tlocalhost\n" +
		"::1\tlocalhost ip6-localhost ip6-loopback\n" +
		"fe00::0\tip6-localnet\n" +
		"fe00::0\tip6-mcastprefix\n" +
		"fe00::1\tip6-allnodes\n" +
		"fe00::2\tip6-allrouters\n"
)

// HostsFile returns a pod's /etc/hosts: an entry for each pod IP, or the node's file on the host network, followed by
// hostAliases. An invalid hostname is omitted, since it fails sandbox creation anyway.
func HostsFile(p *corev1.Pod, ips []string, nodeHosts, clusterDomain string) string {
	var b strings.Builder
	if p.Spec.HostNetwork {
		b.WriteString(nodeHostsHeader)
		b.WriteString(nodeHosts)
		if nodeHosts != "" && !strings.HasSuffix(nodeHosts, "\n") {
			b.WriteString("\n")
		}
	} else {
		b.WriteString(podHostsHeader)
		b.WriteString(localNames)
		b.WriteString(podHostEntries(p, ips, clusterDomain))
	}
	if len(p.Spec.HostAliases) > 0 {
		b.WriteString("\n# Entries of spec.hostAliases.\n")
		for _, alias := range p.Spec.HostAliases {
			b.WriteString(alias.IP + "\t" + strings.Join(alias.Hostnames, "\t") + "\n")
		}
	}
	return b.String()
}

func podHostEntries(p *corev1.Pod, ips []string, clusterDomain string) string {
	hostname, domain, err := Hostname(p, clusterDomain)
	if err != nil {
		return ""
	}
	names := hostname
	if domain != "" {
		names = hostname + "." + domain + "\t" + hostname
	}
	var b strings.Builder
	for _, ip := range ips {
		b.WriteString(ip + "\t" + names + "\n")
	}
	return b.String()
}
