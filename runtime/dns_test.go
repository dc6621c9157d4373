package runtime_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

func TestClusterDNSCountsTowardNameserverLimit(t *testing.T) {
	c := runtime.New(runtime.Options{RuntimeEndpoint: "fake"})
	p := &corev1.Pod{}
	require.Equal(t, convert.ReasonMissingClusterDNS, c.CheckSandbox(runtime.SandboxRequest{Pod: p})[0].Reason)
	request := runtime.SandboxRequest{Pod: p, ClusterDNS: "10.96.0.10"}
	require.Empty(t, c.CheckSandbox(request))
	p.Spec.DNSConfig = &corev1.PodDNSConfig{Nameservers: []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"}}
	require.Contains(t, c.CheckSandbox(request)[0].Message, "nameservers 192.0.2.3")
}
