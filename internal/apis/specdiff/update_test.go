package specdiff

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestValidateUpdateRejectsSandboxChanges(t *testing.T) {
	with := func(c corev1.Container) *corev1.Pod {
		return userPod(func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, c) })
	}
	require.NoError(t, ValidateUpdate(userPod(), with(corev1.Container{Name: "log", Image: "x"})))
	require.ErrorContains(t, ValidateUpdate(userPod(), with(corev1.Container{Name: "log", Ports: []corev1.ContainerPort{{ContainerPort: 1, HostPort: 8080}}})), "it would need port 8080 of the node")
	withHostPort := with(corev1.Container{Name: "log", Ports: []corev1.ContainerPort{{ContainerPort: 1, HostPort: 8080}}})
	require.NoError(t, ValidateUpdate(withHostPort, withHostPort))
	require.NoError(t, ValidateUpdate(withHostPort, userPod()), "an unused host port stays open")
	bestEffort := userPod(func(p *corev1.Pod) { p.Spec.Containers[0].Resources = corev1.ResourceRequirements{} })
	require.ErrorContains(t, ValidateUpdate(bestEffort, userPod()), "its QoS class would change from BestEffort to Burstable")
}
