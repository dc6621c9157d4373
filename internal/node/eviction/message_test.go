package eviction_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

func TestMessage(t *testing.T) {
	p := withUsage(newPod("a", 0, "1Gi", ""), 2*gi, 7, 3*mi, mi, 0)
	soft := func(s eviction.Signal, below pod.EvictionAmount) eviction.Threshold {
		return eviction.Threshold{Signal: s, Below: below}
	}
	require.Equal(t, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. Container c was using 2Gi, request is 1Gi, has larger consumption of memory.",
		eviction.Message(soft(eviction.Memory, bytes(100*mi)), reading(50*mi, 10*gi), p))
	require.Equal(t, "The node was low on resource: ephemeral-storage. Threshold quantity: 1Gi, available: 1Mi. Container c was using 4Mi, request is 0, has larger consumption of ephemeral-storage.",
		eviction.Message(soft(eviction.NodeFS, percent(10)), reading(mi, 10*gi), p))
	require.Equal(t, "The node was low on resource: pids. Threshold quantity: 1k, available: 10.", eviction.Message(soft(eviction.PIDs, bytes(1000)), reading(10, 32768), p))
	require.Equal(t, "The node was low on resource: inodes. Threshold quantity: 500, available: 10.", eviction.Message(soft(eviction.ImageFSInodes, percent(5)), reading(10, 10000), p))
	p = withUsage(newPod("a", 0, "4Gi", ""), 2*gi, 7, 3*mi, mi, 0)
	require.Equal(t, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi.", eviction.Message(soft(eviction.Memory, bytes(100*mi)), reading(50*mi, 10*gi), p))

	podLevel := withUsage(newPod("a", 0, "", ""), 2*gi, 7, 3*mi, mi, 0)
	podLevel.Pod.Spec.Resources = &corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}}
	require.Equal(t, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi."+
		" Pod a was using 2Gi, request is 1Gi, has larger consumption of memory. Container c was using 2Gi, request is 0, has larger consumption of memory.",
		eviction.Message(soft(eviction.Memory, bytes(100*mi)), reading(50*mi, 10*gi), podLevel))

	debugged := withUsage(newPod("a", 0, "", ""), 2*gi, 7, 3*mi, mi, 0)
	debugged.Pod.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon(debugged.Pod.Spec.Containers[0])}}
	debugged.Pod.Spec.Containers = nil
	require.Equal(t, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi.",
		eviction.Message(soft(eviction.Memory, bytes(100*mi)), reading(50*mi, 10*gi), debugged), "ephemeral containers are not blamed")
}

func TestAnnotations(t *testing.T) {
	p := withUsage(newPod("a", 0, "1Gi", ""), 2*gi, 7, 3*mi, mi, 0)
	p.Pod.Spec.Containers = append(p.Pod.Spec.Containers, corev1.Container{Name: "d"})
	p.Containers = append(p.Containers, eviction.Container{Name: "d", MemoryBytes: 5 * mi})
	require.Equal(t, map[string]string{"starved_resource": "memory", "offending_containers": "c,d", "offending_containers_usage": "2Gi,5Mi"},
		eviction.Annotations(eviction.AllocatableMemory, p))
	require.Equal(t, map[string]string{"starved_resource": "ephemeral-storage", "offending_containers": "c", "offending_containers_usage": "4Mi"}, eviction.Annotations(eviction.NodeFS, p))
	require.Equal(t, map[string]string{"starved_resource": "pids", "offending_containers": "", "offending_containers_usage": ""}, eviction.Annotations(eviction.PIDs, p))
	p.Pod.Spec.Resources = &corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}}
	require.Equal(t, map[string]string{
		"starved_resource": "memory", "offending_containers": "c,d", "offending_containers_usage": "2Gi,5Mi", "offending_pod": "a", "offending_pod_usage": "2Gi",
	}, eviction.Annotations(eviction.Memory, p))
}
