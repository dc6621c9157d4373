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

// safeSysctls are those that every pod may set: each is of a namespace of
// its pod, harms no other pod and takes no more of the machine than a limit
// allows. The value is the kernel from which on the first of these holds, empty
// when all do.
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

// forbiddenSysctls returns what is wrong with the sysctls of a pod, by field path.
func forbiddenSysctls(p *corev1.Pod, allowed []string, kernel string) []string {
	if p.Spec.SecurityContext == nil {
		return nil
	}
	var faults []string
	for i, s := range p.Spec.SecurityContext.Sysctls {
		if why := forbiddenSysctl(sysctl.NormalizeName(s.Name), p, allowed, kernel); why != "" {
			faults = append(faults, fmt.Sprintf("spec.securityContext.sysctls[%d]: %s %s", i, s.Name, why))
		}
	}
	return faults
}

func forbiddenSysctl(name string, p *corev1.Pod, allowed []string, kernel string) string {
	ns, _, _ := sysctl.GetNamespace(name)
	switch {
	case ns == sysctl.NetNamespace && p.Spec.HostNetwork:
		return "would change the machine: the pod has hostNetwork"
	case ns == sysctl.IPCNamespace && p.Spec.HostIPC:
		return "would change the machine: the pod has hostIPC"
	}
	if needs, safe := safeSysctls()[name]; safe && atLeast(kernel, needs) {
		return ""
	} else if safe && !matches(allowed, name) {
		return fmt.Sprintf("is safe from Linux %s on, and this is %s; allowedUnsafeSysctls of the node may allow it", needs, kernel)
	}
	if ns == sysctl.UnknownNamespace || ns == sysctl.UserNamespace {
		return "belongs to no namespace of a pod: it would change the machine"
	}
	if !matches(allowed, name) {
		return "is not one of the safe ones, and allowedUnsafeSysctls of the node does not allow it"
	}
	return ""
}

// atLeast reports whether a kernel is not older than a release. One whose release
// cannot be read is taken for old.
func atLeast(kernel, release string) bool {
	if release == "" {
		return true
	}
	is, err := version.ParseGeneric(kernel)
	needs, err2 := version.ParseGeneric(release)
	return err == nil && err2 == nil && is.AtLeast(needs)
}

// matches reports whether a name is one of a list in which a star stands for any
// end of a name.
func matches(list []string, name string) bool {
	for _, given := range list {
		pattern := sysctl.NormalizeName(given)
		if prefix, open := strings.CutSuffix(pattern, "*"); pattern == name || open && strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}
