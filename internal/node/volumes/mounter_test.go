package volumes_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/node/volumes"
)

func TestHostsTextAppendsServicesAfterPodEntries(t *testing.T) {
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"},
		Spec:       corev1.PodSpec{Subdomain: "front", HostAliases: []corev1.HostAlias{{IP: "192.0.2.9", Hostnames: []string{"db"}}}},
	}
	ips := []string{"192.0.2.1"}
	own, err := volumes.HostsText(p, ips, "", "cluster.local")
	require.NoError(t, err)
	require.Contains(t, own, "192.0.2.1\tweb.front.shop.svc.cluster.local\tweb\n")
	require.Contains(t, own, "192.0.2.9\tdb\n")
	require.NotContains(t, own, "# Services.")

	// Resolvers use the first match, so an alias overrides a Service.
	all, err := volumes.HostsText(p, ips, "192.0.2.2\tdb\n", "cluster.local")
	require.NoError(t, err)
	require.Equal(t, own+"\n# Services.\n192.0.2.2\tdb\n", all)
}
