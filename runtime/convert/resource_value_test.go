package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// A resourceFieldRef is divided by its divisor and rounded up. An unset limit defaults to the pod's, then the node's.
func TestResourceValue(t *testing.T) {
	const spec = `{spec: {resources: {limits: {memory: 512Mi}}, containers: [
{name: a, resources: {requests: {cpu: 250m, memory: 64Mi, ephemeral-storage: 1500Mi}, limits: {cpu: 1500m, ephemeral-storage: 3Gi, hugepages-2Mi: 4Mi}}},
{name: b}]}}`
	node := Node{Allocatable: corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi"), corev1.ResourceEphemeralStorage: resource.MustParse("100Gi"),
	}}
	for _, c := range []struct{ container, resource, divisor, want string }{
		{"a", "limits.cpu", "", "2"},
		{"a", "limits.cpu", "1m", "1500"},
		{"a", "requests.cpu", "100m", "3"},
		{"a", "requests.memory", "", "67108864"},
		{"a", "limits.memory", "1Mi", "512"},
		{"a", "limits.ephemeral-storage", "", "3221225472"},
		{"a", "limits.ephemeral-storage", "1Gi", "3"},
		{"a", "requests.ephemeral-storage", "1Gi", "2"},
		{"a", "limits.hugepages-2Mi", "1Mi", "4"},
		{"a", "requests.hugepages-1Gi", "", "0"},
		{"b", "limits.cpu", "", "4"},
		{"b", "limits.memory", "1Mi", "512"},
		{"b", "limits.ephemeral-storage", "1Gi", "100"},
		{"b", "requests.ephemeral-storage", "1Gi", "0"},
	} {
		ref := &corev1.ResourceFieldSelector{ContainerName: c.container, Resource: c.resource}
		if c.divisor != "" {
			ref.Divisor = resource.MustParse(c.divisor)
		}
		got, err := ResourceValue(parsePod(t, spec), ref, node)
		require.NoError(t, err)
		require.Equal(t, c.want, got, "%s of container %s with divisor %q", c.resource, c.container, c.divisor)
	}
	_, err := ResourceValue(parsePod(t, spec), &corev1.ResourceFieldSelector{ContainerName: "c", Resource: "limits.cpu"}, node)
	require.EqualError(t, err, `containerName "c" is not in the pod`)
}
