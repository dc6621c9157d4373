package config_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

// The security fields match the kubelet's, and the levels match the Pod Security Standards.
func TestSecurity(t *testing.T) {
	const nodeletHead = "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"
	const kubelet = kubeletHead
	for name, tc := range map[string]struct{ text, message string }{
		"defaults":               {nodeletHead, ""},
		"kubelet settings":       {kubelet + "seccompDefault: true\nallowedUnsafeSysctls: [net.core.somaxconn, \"kernel.msg*\", net/ipv4/route/min_pmtu, \"net.ipv4.*\"]\n", ""},
		"levels":                 {nodeletHead + "podSecurity: {enforce: baseline, warn: restricted}\n", ""},
		"not namespaced":         {nodeletHead + "allowedUnsafeSysctls: [vm.swappiness]\n", `allowedUnsafeSysctls[0]: "vm.swappiness" is not namespaced per pod: it would change the whole machine`},
		"bare wildcard":          {nodeletHead + "allowedUnsafeSysctls: [\"*\"]\n", `allowedUnsafeSysctls[0]: "*" is neither a sysctl, such as net.core.somaxconn, nor a prefix followed by *`},
		"kernel wildcard":        {nodeletHead + "allowedUnsafeSysctls: [\"kernel.*\"]\n", `allowedUnsafeSysctls[0]: "kernel.*" is not namespaced per pod: it would change the whole machine`},
		"user namespace":         {nodeletHead + "allowedUnsafeSysctls: [user.max_user_namespaces]\n", `"user.max_user_namespaces" is not namespaced per pod`},
		"wildcard in the middle": {nodeletHead + "allowedUnsafeSysctls: [\"net.*.x\"]\n", `"net.*.x" is neither a sysctl`},
		"duplicate":              {nodeletHead + "allowedUnsafeSysctls: [net.core.somaxconn, net/core/somaxconn]\n", `allowedUnsafeSysctls[1]: "net/core/somaxconn" is the same as allowedUnsafeSysctls[0]`},
		"no such level":          {nodeletHead + "podSecurity: {enforce: strict}\n", `podSecurity.enforce: "strict" is not one of privileged, baseline, restricted`},
		"unknown warn level":     {nodeletHead + "podSecurity: {warn: Baseline}\n", `podSecurity.warn: "Baseline" is not one of privileged, baseline, restricted`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, map[string]string{"config.yaml": tc.text})
			_, err := config.Load(config.Sources{File: filepath.Join(dir, "config.yaml"), FileRequired: true})
			if tc.message == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tc.message)
			}
		})
	}
}
