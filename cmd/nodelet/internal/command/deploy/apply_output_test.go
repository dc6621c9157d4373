package deploy

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func TestTerminalCountsSeveralUnchangedObjects(t *testing.T) {
	changes := []manifests.Change{
		{Object: manifests.NewRef("Secret", "", "db"), Result: manifests.Unchanged},
		{Object: manifests.NewRef("Deployment", "", "web"), Result: "configured"},
		{Object: manifests.NewRef("Service", "", "web"), Result: manifests.Unchanged},
	}
	require.Equal(t, "secret/db unchanged\ndeployment/web configured\nservice/web unchanged\n", describeChanges(changes, false, false))
	require.Equal(t, "deployment/web configured (dry run)\n2 objects unchanged (dry run)\n", describeChanges(changes, true, true))
	require.Equal(t, "secret/db unchanged\n", describeChanges(changes[:1], false, true))
}

func TestPublishedAddresses(t *testing.T) {
	const tcp, udp = corev1.ProtocolTCP, corev1.ProtocolUDP
	pods := []corev1.Pod{{
		Namespace: "default", Name: "dns", Status: corev1.PodStatus{HostIP: "192.0.2.7"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Ports: []corev1.ContainerPort{
			{HostPort: 53, Protocol: udp}, {HostPort: 81, HostIP: "127.0.0.1", Protocol: tcp}, {ContainerPort: 82, Protocol: tcp},
		}}}},
	}}
	services := []agentapi.ServiceState{
		{Name: "web", Published: []agentapi.PublishedPort{{Port: 30080, Protocol: tcp}}}, {Name: "db", ClusterIP: "10.96.1.1"},
	}
	require.Equal(t, map[manifests.Ref][]string{
		manifests.NewRef("Pod", "", "dns"):     {"192.0.2.7:53/UDP", "127.0.0.1:81"},
		manifests.NewRef("Service", "", "web"): {"192.0.2.7:30080"},
	}, publishedAddresses(services, pods))
}
