package convert

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Limits of the C library's resolver, as Kubernetes counts them.
const (
	maxNameservers    = 3
	maxSearches       = 32
	maxSearchesLength = 2048
	maxSearchLength   = 253
)

// Event reasons of DNS warnings.
const (
	ReasonMissingClusterDNS = "MissingClusterDNS"
	ReasonDNSConfigForming  = "DNSConfigForming"
)

// NoResolvConf is used when the node's resolvConf setting is empty. It keeps the runtime from falling back to the
// host's file.
const NoResolvConf = "nameserver 127.0.0.1\nsearch .\n"

// DNS returns a pod's resolver configuration in declaration order, with warnings about omitted entries.
func DNS(p *corev1.Pod, node Node) (*runtimeapi.DNSConfig, []Warning, error) {
	var warnings []Warning
	config := &runtimeapi.DNSConfig{}
	policy := p.Spec.DNSPolicy
	switch policy {
	case corev1.DNSNone:
	case corev1.DNSDefault:
		config = ParseResolvConf(node.ResolvConf)
	case corev1.DNSClusterFirst, corev1.DNSClusterFirstWithHostNet, "":
		config = ParseResolvConf(node.ResolvConf)
		if p.Spec.HostNetwork && policy != corev1.DNSClusterFirstWithHostNet {
			break
		}
		if len(node.ClusterDNS) == 0 {
			warnings = append(warnings, Warning{ReasonMissingClusterDNS, fmt.Sprintf(
				"pod %s uses ClusterFirst DNS, but clusterDNS is not configured; falling back to the node's nameservers", pod.KeyOf(p))})
			break
		}
		config = clusterFirst(p.Namespace, config.Searches, node)
	default:
		return nil, nil, pod.Errorf(pod.ClassInvalid, ReasonSandboxConfig,
			"cannot configure DNS of pod %s: spec.dnsPolicy: unknown policy %q", pod.KeyOf(p), policy)
	}
	merge(config, p.Spec.DNSConfig)
	// The API server accepts a line break here, and the runtime would write it to resolv.conf.
	for _, option := range config.Options {
		if strings.ContainsFunc(option, unicode.IsControl) {
			return nil, nil, pod.Errorf(pod.ClassInvalid, ReasonSandboxConfig,
				"cannot configure DNS of pod %s: spec.dnsConfig.options: %q contains a control character", pod.KeyOf(p), option)
		}
	}
	if w, cut := enforceDNSLimits(p, config); cut {
		warnings = append(warnings, w)
	}
	return config, warnings, nil
}

func clusterFirst(namespace string, hostSearches []string, node Node) *runtimeapi.DNSConfig {
	config := &runtimeapi.DNSConfig{Servers: slices.Clone(node.ClusterDNS), Options: []string{"ndots:5"}}
	if domain := node.ClusterDomain; domain != "" {
		config.Searches = []string{namespace + ".svc." + domain, "svc." + domain, domain}
	}
	// The kubelet drops the root domain too: systemd-resolved lists it, and some versions of musl fail on it.
	config.Searches = appendUnique(config.Searches, slices.DeleteFunc(hostSearches, func(s string) bool { return s == "." }))
	return config
}

// merge applies spec.dnsConfig.
func merge(config *runtimeapi.DNSConfig, podConfig *corev1.PodDNSConfig) {
	if podConfig == nil {
		return
	}
	config.Servers = appendUnique(config.Servers, podConfig.Nameservers)
	config.Searches = appendUnique(config.Searches, podConfig.Searches)
	for _, o := range podConfig.Options {
		text := o.Name
		if o.Value != nil && *o.Value != "" {
			text += ":" + *o.Value
		}
		at := slices.IndexFunc(config.Options, func(s string) bool {
			name, _, _ := strings.Cut(s, ":")
			return name == o.Name
		})
		if at >= 0 {
			config.Options[at] = text
		} else {
			config.Options = append(config.Options, text)
		}
	}
}

// enforceDNSLimits drops the entries that exceed the resolver's limits.
func enforceDNSLimits(p *corev1.Pod, config *runtimeapi.DNSConfig) (Warning, bool) {
	var dropped []string
	if len(config.Servers) > maxNameservers {
		dropped = append(dropped, "nameservers "+strings.Join(config.Servers[maxNameservers:], " "))
		config.Servers = config.Servers[:maxNameservers]
	}
	var searches, omitted []string
	length := 0
	for _, s := range config.Searches {
		switch {
		case len(s) > maxSearchLength, len(searches) == maxSearches, length+len(s) > maxSearchesLength:
			omitted = append(omitted, s)
		default:
			searches = append(searches, s)
			length += len(s) + 1 // includes the space before the next domain
		}
	}
	config.Searches = searches
	if len(omitted) > 0 {
		dropped = append(dropped, "searches "+strings.Join(omitted, " "))
	}
	if len(dropped) == 0 {
		return Warning{}, false
	}
	return Warning{ReasonDNSConfigForming, fmt.Sprintf("DNS limits exceeded, omitted from pod %s: %s",
		pod.KeyOf(p), strings.Join(dropped, "; "))}, true
}

// ParseResolvConf parses resolv.conf. As in libc, the last search or domain line wins and unknown lines are ignored.
func ParseResolvConf(text string) *runtimeapi.DNSConfig {
	config := &runtimeapi.DNSConfig{}
	for line := range strings.Lines(text) {
		if at := strings.IndexAny(line, "#;"); at >= 0 {
			line = line[:at]
		}
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		switch fields[0] {
		case "nameserver":
			config.Servers = appendUnique(config.Servers, fields[1:2])
		case "search", "domain":
			config.Searches = nil
			for _, s := range fields[1:] {
				if s != "." {
					s = strings.TrimSuffix(s, ".")
				}
				config.Searches = appendUnique(config.Searches, []string{s})
			}
		case "options":
			config.Options = appendUnique(config.Options, fields[1:])
		}
	}
	return config
}

// FormatResolvConf is the inverse of [ParseResolvConf].
func FormatResolvConf(config *runtimeapi.DNSConfig) string {
	var text strings.Builder
	line := func(key string, values ...string) {
		if len(values) > 0 {
			fmt.Fprintln(&text, key, strings.Join(values, " "))
		}
	}
	line("search", config.GetSearches()...)
	for _, server := range config.GetServers() {
		line("nameserver", server)
	}
	line("options", config.GetOptions()...)
	return text.String()
}

func appendUnique(list, more []string) []string {
	for _, s := range more {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}
