package apiview

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

func TestUnprovenPodServesOnlyWithoutOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		spec corev1.ServiceSpec
		old  services.Pod
		want []string
	}{
		"old pod serves":     {old: services.Pod{Ready: true}, want: []string{"old"}},
		"old pod is unready": {want: []string{"new"}},
		"old pod drains":     {old: services.Pod{Ready: true, Draining: true}, want: []string{"new"}},
		"headless":           {spec: corev1.ServiceSpec{ClusterIP: "None"}, old: services.Pod{Ready: true}, want: []string{"old", "new"}},
		"publishes unready":  {spec: corev1.ServiceSpec{PublishNotReadyAddresses: true}, want: []string{"old", "new"}},
	} {
		t.Run(name, func(t *testing.T) {
			tt.spec.Selector = map[string]string{"app": "web"}
			named := func(name string) *corev1.Pod {
				return &corev1.Pod{Name: name, Labels: tt.spec.Selector}
			}
			tt.old.Pod, tt.old.Address = named("old"), netip.MustParseAddr("10.1.0.1")
			unproven := services.Pod{Pod: pod.WithDirectives(named("new"), pod.Directives{Unproven: true}), Address: tt.old.Address.Next(), Ready: true}
			state := services.Resolve([]services.Service{{Service: &corev1.Service{Spec: tt.spec}}}, []services.Pod{tt.old, unproven}, nil)[0]

			var proxied, published []string
			for _, e := range state.Endpoints {
				proxied = append(proxied, e.Name)
			}
			for _, e := range new(projection).slicesOf(&state)[0].Endpoints {
				if c := e.Conditions; *c.Ready || *c.Serving && !*c.Terminating {
					published = append(published, e.TargetRef.Name)
				}
			}
			require.Equal(t, tt.want, proxied)
			require.Equal(t, tt.want, published)
		})
	}
}
