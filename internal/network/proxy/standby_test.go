package proxy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// startWithStandby starts a proxy whose Service has the endpoint a and the standby pod b.
func (b *fixture) startWithStandby() {
	b.t.Cleanup(b.start())
	b.Set(web())
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.setPodStatus("b", corev1.ConditionTrue, nil)
	b.waitForEndpoints("ab")
	for _, r := range b.Pods.Started() {
		next := *r
		if r.Pod.Name == "b" {
			next.Pod = pod.WithDirectives(r.Pod, pod.Directives{Unproven: true})
			b.PodChanged(b.Pods.Put(next), next)
		}
	}
	b.waitForEndpoints("a")
}

func TestProvenPodGetsTraffic(t *testing.T) {
	b := newFixture(t)
	b.startWithStandby()
	b.setPodStatus("b", corev1.ConditionTrue, nil)
	b.waitForEndpoints("ab")
}

func TestStandbyPodTakesOverBeforeStop(t *testing.T) {
	for name, provenFirst := range map[string]bool{"stop first": false, "proven first": true} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			b.apiPort = 10250
			b.startWithStandby()
			began := time.Now()
			if provenFirst {
				b.setPodStatus("b", corev1.ConditionTrue, nil)
			}
			defer b.BeginContainerStop("a", true, time.Hour)()
			require.Equal(t, "b", b.rules.currentEndpoints())
			require.GreaterOrEqual(t, time.Since(began), handoverTime, "Ingress controllers must see the new endpoint first")
		})
	}
}
