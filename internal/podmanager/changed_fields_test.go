package podmanager

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestDescribeChange(t *testing.T) {
	before := testPod("web", func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sleep", "1"} })
	for want, edit := range map[string]func(*corev1.Pod){
		"the change cannot be applied in place":         func(*corev1.Pod) {},
		"spec.containers[0].command changed":            func(p *corev1.Pod) { p.Spec.Containers[0].Command[1] = "2" },
		"spec.containers changed":                       func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, corev1.Container{}) },
		"metadata.annotations[checksum/config] changed": func(p *corev1.Pod) { p.Annotations["checksum/config"] = "1" },
		"spec.hostIPC, spec.hostNetwork, spec.hostPID and 1 more changed": func(p *corev1.Pod) {
			p.Spec.HostIPC, p.Spec.HostNetwork, p.Spec.HostPID, p.Spec.Hostname = true, true, true, "other"
		},
	} {
		after := before.DeepCopy()
		edit(after)
		require.Equal(t, want, describeChange(before, after))
	}
}
