package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

func TestServiceWithoutItsPortIsAProblemWhileItHasPods(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		balancer := func(name, ignored string) objects.Object {
			s := &corev1.Service{ObjectMeta: metaOf(name), Spec: corev1.ServiceSpec{
				Type: corev1.ServiceTypeLoadBalancer, Selector: r.web.Spec.Template.Labels,
				Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(80)}},
			}}
			s.Annotations[apps.IgnoreProblemsAnnotation] = ignored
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
