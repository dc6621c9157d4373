package admission

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/component-helpers/node/util/sysctl"
)

// reasonSysctl is the kubelet's reason for a pod whose sysctls are not allowed.
const reasonSysctl = "SysctlForbidden"

// safeSysctls returns the sysctls that any pod may set: they are namespaced, do not affect other pods and cannot bypass
// resource limits. Each value is the first kernel release in which the sysctl is namespaced, or "" for all releases.
func safeSysctls() map[string]string {
	return map[string]string{
		"kernel.shm_rmid_forced":              "",
		"net.ipv4.ip_local_port_range":        "",
		"net.ipv4.tcp_syncookies":             "",
		"net.ipv4.ping_group_range":           "",
		"net.ipv4.ip_unprivileged_port_start": "",
		"net.ipv4.ip_local_reserved_ports":    "3.16",
		"net.ipv4.tcp_keepalive_time":         "4.5",
		"net.ipv4.tcp_keepalive_intvl":        "4.5",
		"net.ipv4.tcp_keepalive_probes":       "4.5",
		"net.ipv4.tcp_fin_timeout":            "4.6",
		"net.ipv4.tcp_notsent_lowat":          "4.6",
		"net.ipv4.tcp_slow_start_after_idle":  "4.15",
		"net.ipv4.tcp_rmem":                   "4.15",
		"net.ipv4.tcp_wmem":                   "4.15",
	}
}

// forbiddenSysctls returns an error message with the field path for each forbidden sysctl.
func forbiddenSysctls(p *corev1.Pod, allowed []string, kernel string) []string {
	if p.Spec.SecurityContext == nil {
		return nil
	}
	var violations []string
	for i, s := range p.Spec.SecurityContext.Sysctls {
		if why := forbiddenSysctl(sysctl.NormalizeName(s.Name), p, allowed, kernel); why != "" {
			violations = append(violations, fmt.Sprintf("spec.securityContext.sysctls[%d]: %s %s", i, s.Name, why))
		}
	}
	return violations
}

// forbiddenSysctl returns why a pod may not have a sysctl, or "".
func forbiddenSysctl(name string, p *corev1.Pod, allowed []string, kernel string) string {
	namespace, _, _ := sysctl.GetNamespace(name)
	minKernel, safe := safeSysctls()[name]
	allowedAsUnsafe := matchesAny(allowed, name)
	switch {
	case namespace == sysctl.NetNamespace && p.Spec.HostNetwork:
		return "is not allowed with hostNetwork, because it would affect the host"
	case namespace == sysctl.IPCNamespace && p.Spec.HostIPC:
		return "is not allowed with hostIPC, because it would affect the host"
	case safe && kernelAtLeast(kernel, minKernel):
		return ""
	case safe && !allowedAsUnsafe:
		return fmt.Sprintf("is safe only since Linux %s, and the node runs %s; add it to allowedUnsafeSysctls to allow it", minKernel, kernel)
	case namespace == sysctl.UnknownNamespace || namespace == sysctl.UserNamespace:
		return "is not namespaced, so it would affect the host"
	case !allowedAsUnsafe:
		return "is unsafe; add it to allowedUnsafeSysctls in the configuration to allow it"
	}
	return ""
}

// kernelAtLeast reports whether a kernel is at least the given release. An unparsable version counts as older.
func kernelAtLeast(kernel, release string) bool {
	if release == "" {
		return true
	}
	actual, err := version.ParseGeneric(kernel)
	if err != nil {
		return false
	}
	minVersion, err := version.ParseGeneric(release)
	return err == nil && actual.AtLeast(minVersion)
}

// matchesAny reports whether a sysctl matches one of the patterns. A trailing * matches any suffix.
func matchesAny(list []string, name string) bool {
	for _, given := range list {
		pattern := sysctl.NormalizeName(given)
		prefix, wildcard := strings.CutSuffix(pattern, "*")
		if pattern == name || (wildcard && strings.HasPrefix(name, prefix)) {
			return true
		}
	}
	return false
}
