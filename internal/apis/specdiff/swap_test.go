package specdiff

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

func TestSwapDrift(t *testing.T) {
	const (
		initContainer, probe, network = "runs only in a new pod", "must pass again", "network"
		sidecar                       = "initContainers: [{restartPolicy: Always, "
	)
	secured := func(context string) string { return "containers: [{name: app, securityContext: {" + context + "}}]" }
	for spec, want := range map[string]string{
		"containers: [{name: app}, {name: b}]":                                         "",
		"initContainers: [{name: b}], containers: [{name: app}]":                       initContainer,
		"containers: [{name: app}, {name: b, readinessProbe: {}}]":                     probe,
		"containers: [{name: app, readinessProbe: {}}, {name: b, readinessProbe: {}}]": "",
		"containers: [{name: app}, {name: b, livenessProbe: {}}]":                      "",
		"containers: [{name: app}, {name: b, securityContext: {privileged: true}}]":    "",

		sidecar + "name: b}], containers: [{name: app}]":                     "",
		sidecar + "name: b, readinessProbe: {}}], containers: [{name: app}]": probe,
		sidecar + "name: app}], containers: [{name: b, readinessProbe: {}}]": probe,
		sidecar + "name: app, securityContext: {privileged: true}}]":         network,

		secured("privileged: true"):                              network,
		secured("privileged: false"):                             "",
		secured("privileged: true") + ", hostNetwork: true":      "",
		secured("capabilities: {add: [NET_RAW]}"):                "",
		secured("capabilities: {add: [NET_ADMIN], drop: [ALL]}"): network,
		secured("capabilities: {add: [cap_net_admin]}"):          network,
		secured("capabilities: {add: [ALL]}"):                    network,
		secured("capabilities: {add: [ALL], drop: [NET_ADMIN]}"): "",
	} {
		p, app := &corev1.Pod{}, []string{"app"}
		require.NoError(t, yaml.UnmarshalStrict([]byte("{"+spec+"}"), &p.Spec))
		require.Empty(t, SwapDrift(p, app), "a bare Pod: %s", spec)

		p.Annotations = map[string]string{pod.WorkloadAnnotation: "Deployment/web"}
		require.Contains(t, SwapDrift(p, app), want, spec)
		require.Equal(t, want == "", SwapDrift(p, app) == "", spec)
		require.Empty(t, SwapDrift(p, []string{"injected"}), spec)

		gated := p.DeepCopy()
		gated.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: pod.InPlaceGate}}
		require.Empty(t, SwapDrift(gated, app), spec)
		p.Annotations[pod.KeepEmptyDirsAnnotation] = "true"
		require.Empty(t, SwapDrift(p, app), spec)
	}
}
