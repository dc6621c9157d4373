package applycheck

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPodSecurityCoversSidecars(t *testing.T) {
	const (
		namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {pod-security.kubernetes.io/enforce: baseline}}}"
		bare      = `{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {containers: [{name: c, image: "app:1"}]}}`
		sidecar   = "{apiVersion: apps.kruise.io/v1alpha1, kind: SidecarSet, metadata: {name: vpn}, " +
			"spec: {selector: {matchLabels: {app: web}}, " +
			`containers: [{name: vpn, image: "vpn:1", securityContext: {privileged: true}}]}}`
		unrelated = "{apiVersion: v1, kind: ConfigMap, metadata: {name: site}}"
	)
	web, claim := protectedWeb("data"), claimWith("", "")
	require.Empty(t, machine{}.warnings(t, namespace, bare, web, claim))

	withSidecar := machine{installed: []string{namespace, sidecar}}
	require.Contains(t, withSidecar.warnings(t, bare), "Pod default/web violates PodSecurity")
	require.Contains(t, withSidecar.warnings(t, web, claim), "Deployment default/web violates PodSecurity")
	require.Contains(t, machine{installed: []string{namespace, bare}}.warnings(t, sidecar), "Pod default/web violates PodSecurity")

	pinned := strings.Replace(sidecar, "spec: {", "spec: {injectionStrategy: {revision: {customVersion: one}}, ", 1)
	require.Empty(t, machine{installed: []string{namespace, pinned}}.warnings(t, bare), "the selected revision may comply")
	earlier := strings.NewReplacer("metadata: {name: vpn}", "metadata: {name: a}", "privileged: true", "").Replace(sidecar)
	require.Empty(t, machine{installed: []string{namespace, earlier, sidecar}}.warnings(t, bare), "the second set conflicts, and is rejected")

	violating := machine{installed: []string{namespace, sidecar, bare}}
	require.Contains(t, violating.warnings(t, bare), "existing pods keep running")
	require.Empty(t, violating.warnings(t, unrelated))
}
