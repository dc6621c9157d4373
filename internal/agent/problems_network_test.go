package agent

import (
	"context"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/reach"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestServiceWithoutItsPortIsAProblemWhileItHasPods(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		balancer := func(name, ignored string) objects.Object {
			s := &corev1.Service{ObjectMeta: metaOf(name), Spec: corev1.ServiceSpec{
				Type: corev1.ServiceTypeLoadBalancer, Selector: r.web.Spec.Template.Labels,
				Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(80)}},
			}}
			s.Annotations[pod.IgnoreProblemsAnnotation] = ignored
			return s
		}
		r.set.Objects = []objects.Object{balancer("a", ""), balancer("b", ""), balancer("c", apps.ProblemNetworkBroken)}
		r.applyFor(time.Minute + 50*time.Second)
		require.Empty(r, r.problems())
		r.advance(time.Minute)
		require.Equal(r, "NetworkBroken shop/service/b", r.problems())
		require.Contains(r, r.cause(apps.ProblemNetworkBroken), "host port 80 is used by Service shop/a")

		r.handle(podmanager.Stop{Key: pod.KeyOf(r.getPod("web-0"))})
		r.advance(time.Minute)
		require.Empty(r, r.problems())
	})
}

// fakeForwarding decides which queries of the network probe time out.
type fakeForwarding struct{ dropsPods, isOverloaded atomic.Bool }

// connect gives the agent a DNS server, which the fixture lacks.
func (f *fakeForwarding) connect(s *testAgent) {
	p := s.a.monitor.host.prober
	p.Server = func() netip.Addr { return netip.MustParseAddr("10.96.0.10") }
	p.PID = func(context.Context, string) (int, error) { return 2, nil }
	p.Query = func(ctx context.Context, from reach.Pod, _ netip.Addr) error {
		if f.isOverloaded.Load() || f.dropsPods.Load() && from.IP.IsValid() {
			<-ctx.Done()
			return os.ErrDeadlineExceeded
		}
		return nil
	}
}

func TestDeadPodNetworkIsAnnouncedWithinThreeMinutes(t *testing.T) {
	needs.Long(t)
	for delay := time.Second; delay < 80*time.Second; delay += monitorPeriod { // each phase of the probe's period
		withRollouts(t, 2, func(r *rolloutFixture) {
			var network fakeForwarding
			r.applyFor(time.Minute - time.Second)
			network.connect(r.testAgent)
			r.advance(delay)
			network.dropsPods.Store(true)
			r.advance(time.Minute)
			require.Empty(r, r.problems(), "a firewall may be reloading")
			r.advance(2 * time.Minute)
			notices := r.a.Notices()
			require.Len(r, notices, 1)
			require.Equal(r, "run nodelet check", notices[0].Confirmed.Remedy)
			require.Equal(r, "NetworkBroken node", r.problems())

			r.restart()
			network.connect(r.testAgent)
			r.applyFor(remeasureTime - monitorPeriod)
			require.Equal(r, "NetworkBroken node", r.problems(), "before the new agent's first message")

			network.dropsPods.Store(false)
			r.advance(2 * monitorPeriod)
			require.Empty(r, r.problems())
		})
	}
}

func TestOverloadIsNoNetworkProblem(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		var network fakeForwarding
		network.isOverloaded.Store(true)
		network.connect(r.testAgent)
		r.applyFor(10 * time.Minute)
		require.Empty(r, r.problems())
	})
}
