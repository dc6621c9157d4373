package admission

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func sysctlPod(change func(*corev1.PodSpec), names ...string) *corev1.Pod {
	p := &corev1.Pod{Namespace: "shop", Name: "p"}
	p.Spec.SecurityContext = &corev1.PodSecurityContext{}
	for _, name := range names {
		p.Spec.SecurityContext.Sysctls = append(p.Spec.SecurityContext.Sysctls, corev1.Sysctl{Name: name, Value: "1"})
	}
	if change != nil {
		change(&p.Spec)
	}
	return p
}

func TestSysctls(t *testing.T) {
	guard, err := NewSecurityChecker()
	require.NoError(t, err)
	hostNetwork := func(s *corev1.PodSpec) { s.HostNetwork = true }
	hostIPC := func(s *corev1.PodSpec) { s.HostIPC = true }
	const unsafe = "is unsafe; add it to allowedUnsafeSysctls in the configuration to allow it"
	const notNamespaced = "is not namespaced, so it would affect the host"
	for name, tc := range map[string]struct {
		pod     *corev1.Pod
		allowed []string
		kernel  string
		want    string // the message without its prefix
	}{
		"none":                        {pod: sysctlPod(nil)},
		"no security context":         {pod: &corev1.Pod{}},
		"safe":                        {pod: sysctlPod(nil, "net.ipv4.tcp_syncookies", "kernel.shm_rmid_forced")},
		"safe with slashes":           {pod: sysctlPod(nil, "net/ipv4/tcp_syncookies")},
		"unsafe":                      {pod: sysctlPod(nil, "net.core.somaxconn"), want: "net.core.somaxconn " + unsafe},
		"unsafe, in another notation": {pod: sysctlPod(nil, "net/core/somaxconn"), allowed: []string{"net.core.somaxconn"}},
		"allowed":                     {pod: sysctlPod(nil, "net.core.somaxconn"), allowed: []string{"net/core/somaxconn"}},
		"allowed by a prefix":         {pod: sysctlPod(nil, "kernel.msgmax"), allowed: []string{"kernel.msg*"}},
		"similar to an allowed name":  {pod: sysctlPod(nil, "kernel.shmall"), allowed: []string{"kernel.msg*"}, want: "kernel.shmall " + unsafe},
		"a prefix needs a wildcard":   {pod: sysctlPod(nil, "kernel.msgmax"), allowed: []string{"kernel.msg"}, want: "kernel.msgmax " + unsafe},
		"not namespaced":              {pod: sysctlPod(nil, "vm.swappiness"), want: "vm.swappiness " + notNamespaced},
		"not namespaced, but listed":  {pod: sysctlPod(nil, "vm.swappiness"), allowed: []string{"vm.*", "*"}, want: "vm.swappiness " + notNamespaced},
		"user namespace":              {pod: sysctlPod(nil, "user.max_user_namespaces"), allowed: []string{"user.*"}, want: "user.max_user_namespaces " + notNamespaced},
		"host network":                {pod: sysctlPod(hostNetwork, "net.ipv4.tcp_syncookies"), want: "net.ipv4.tcp_syncookies is not allowed with hostNetwork, because it would affect the host"},
		"host network, IPC sysctl":    {pod: sysctlPod(hostNetwork, "kernel.shm_rmid_forced")},
		"host IPC":                    {pod: sysctlPod(hostIPC, "kernel.shm_rmid_forced"), want: "kernel.shm_rmid_forced is not allowed with hostIPC, because it would affect the host"},
		"mqueue with host IPC":        {pod: sysctlPod(hostIPC, "fs.mqueue.msg_max"), allowed: []string{"fs.mqueue.*"}, want: "fs.mqueue.msg_max is not allowed with hostIPC, because it would affect the host"},
		"host IPC, network sysctl":    {pod: sysctlPod(hostIPC, "net.ipv4.tcp_syncookies")},
		"old kernel": {
			pod: sysctlPod(nil, "net.ipv4.tcp_rmem"), kernel: "4.14.336-amd64",
			want: "net.ipv4.tcp_rmem is safe only since Linux 4.15, and the node runs 4.14.336-amd64; add it to allowedUnsafeSysctls to allow it",
		},
		"old kernel, allowed": {pod: sysctlPod(nil, "net.ipv4.tcp_rmem"), kernel: "4.14.0", allowed: []string{"net.ipv4.tcp_rmem"}},
		"minimum kernel":      {pod: sysctlPod(nil, "net.ipv4.tcp_rmem"), kernel: "4.15.0-rc1"},
		"unparsable kernel version": {
			pod: sysctlPod(nil, "net.ipv4.tcp_rmem", "net.ipv4.tcp_syncookies"), kernel: "x",
			want: "net.ipv4.tcp_rmem is safe only since Linux 4.15, and the node runs x; add it to allowedUnsafeSysctls to allow it",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.kernel == "" {
				tc.kernel = "6.1.0"
			}
			why := guard.Forbids(tc.pod, Policy{AllowedUnsafeSysctls: tc.allowed, Kernel: tc.kernel})
			if tc.want == "" {
				require.Nil(t, why)
				return
			}
			require.NotNil(t, why)
			require.Equal(t, "SysctlForbidden", why.Reason)
			require.Equal(t, "spec.securityContext.sysctls[0]: "+tc.want, why.Message)
		})
	}
	both := guard.Forbids(sysctlPod(nil, "net.core.a", "net.ipv4.tcp_syncookies", "vm.b"), Policy{Kernel: "6.1"})
	require.Equal(t, "spec.securityContext.sysctls[0]: net.core.a "+unsafe+"; spec.securityContext.sysctls[2]: vm.b "+notNamespaced, both.Message)
}

// The library implements the Pod Security levels, so this test covers only their use and the messages.
func TestPodSecurityLevels(t *testing.T) {
	guard, err := NewSecurityChecker()
	require.NoError(t, err)
	defaultPod := &corev1.Pod{Namespace: "shop", Name: "p", Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "a"}}}}
	hostNetworkPod := defaultPod.DeepCopy()
	hostNetworkPod.Spec.HostNetwork = true
	restrictedPod := defaultPod.DeepCopy()
	restrictedPod.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsNonRoot: new(true), SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}}
	restrictedPod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{AllowPrivilegeEscalation: new(false), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}}
	for level, want := range map[string][3]bool{ // whether defaultPod, hostNetworkPod and restrictedPod are admitted
		"": {true, true, true}, "privileged": {true, true, true}, "baseline": {true, false, true}, "restricted": {false, false, true},
	} {
		for i, p := range []*corev1.Pod{defaultPod, hostNetworkPod, restrictedPod} {
			why := guard.Forbids(p, Policy{Enforce: level})
			require.Equal(t, want[i], why == nil, "%s %d", level, i)
			require.Equal(t, want[i], guard.Warns(p, Policy{Warn: level}) == "", "%s %d", level, i)
			require.Nil(t, guard.Forbids(p, Policy{Warn: level}))
		}
	}
	require.Equal(t, "PodSecurity", guard.Forbids(hostNetworkPod, Policy{Enforce: "baseline"}).Reason)
	require.Equal(t, "it violates the Pod Security Standard baseline, which the node's podSecurity.enforce requires: host namespaces (hostNetwork=true)",
		guard.Forbids(hostNetworkPod, Policy{Enforce: "baseline"}).Message)
	require.Equal(t, "The pod would violate the Pod Security Standard baseline: host namespaces (hostNetwork=true)", guard.Warns(hostNetworkPod, Policy{Warn: "baseline"}))
}
