package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/services"
)

func TestAffectsEndpoints(t *testing.T) {
	newPod := func(app, tier, hostname string) *corev1.Pod {
		return &corev1.Pod{
			Labels: map[string]string{"app": app, "tier": tier}, Spec: corev1.PodSpec{Hostname: hostname},
		}
	}
	var p Proxy
	p.services.Store(&[]services.Service{{Service: &corev1.Service{Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web"}}}}})
	web := newPod("web", "a", "")
	require.False(t, p.affectsEndpoints(web, newPod("web", "b", "")))
	require.True(t, p.affectsEndpoints(web, newPod("db", "a", "")))
	require.True(t, p.affectsEndpoints(newPod("db", "a", ""), web))
	require.True(t, p.affectsEndpoints(web, newPod("web", "a", "other")))
}
