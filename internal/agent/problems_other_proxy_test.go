package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// rulesBesideKubeProxy accept every change, and find the rules of kube-proxy until the test removes them.
type rulesBesideKubeProxy struct{ isCleanedUp atomic.Bool }

func (r *rulesBesideKubeProxy) Check() network.OtherProxy {
	if r.isCleanedUp.Load() {
		return network.OtherProxy{}
	}
	return network.OtherProxy{Name: "kube-proxy", Cleanup: "the cleanup"}
}

func (*rulesBesideKubeProxy) Apply(context.Context, []services.State) error { return nil }
func (*rulesBesideKubeProxy) SetDNS(proxy.DNSRoute)                         {}
func (*rulesBesideKubeProxy) SetAccess(proxy.Access)                        {}
func (*rulesBesideKubeProxy) Watch(context.Context, func())                 {}
func (*rulesBesideKubeProxy) Listening() map[services.LocalPort]bool        { return nil }

// withKubeProxy runs a test with the Deployment web and its Service of two ports, on a node that configure has changed.
func withKubeProxy(t *testing.T, configure func(r *rolloutFixture), test func(r *rolloutFixture, rules *rulesBesideKubeProxy)) {
	t.Helper()
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		r.set.Objects = []objects.Object{&corev1.Service{ObjectMeta: metaOf("web"), Spec: corev1.ServiceSpec{
			Selector: r.web.Spec.Template.Labels, Ports: []corev1.ServicePort{
				{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(80)},
				{Protocol: corev1.ProtocolTCP, Port: 443, TargetPort: intstr.FromInt32(443)},
			},
		}}}
		rules := &rulesBesideKubeProxy{}
		r.serviceRules = rules
		r.stop()
		configure(r)
		r.start()
		if r.cfg.JoinsCluster() {
			defer r.closeReporter()
			r.send(pod.ClusterSource)
		}
		r.applyFor(2*time.Minute + 30*time.Second)
		test(r, rules)
	})
}

func TestServiceBesideKubeProxyIsAProblem(t *testing.T) {
	for name, c := range map[string]struct {
		configure func(r *rolloutFixture)
		remedy    string
	}{
		"standalone": {func(*rolloutFixture) {}, "run the cleanup"},
		"joined":     {func(r *rolloutFixture) { r.joinCluster() }, "create the local Services in the cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			withKubeProxy(t, c.configure, func(r *rolloutFixture, rules *rulesBesideKubeProxy) {
				require.Equal(r, "NetworkBroken shop/service/web", r.problems())
				problem := r.a.Problems()[0]
				require.True(r, problem.Down)
				require.Contains(r, problem.Cause, "the rules of kube-proxy")
				require.Contains(r, problem.Remedy, c.remedy)

				rules.isCleanedUp.Store(true)
				r.advance(2 * time.Minute)
				require.Empty(r, r.problems())
			})
		})
	}
}

func TestProblemOfKubeProxyEndsWithTheNeedForTheService(t *testing.T) {
	for name, change := range map[string]func(r *rolloutFixture){
		"removed": func(r *rolloutFixture) { r.set.Objects = nil; r.apply() },
		"stopped": func(r *rolloutFixture) { r.handle(podmanager.Stop{Key: pod.KeyOf(r.getPod("web-0"))}) },
	} {
		t.Run(name, func(t *testing.T) {
			withKubeProxy(t, func(*rolloutFixture) {}, func(r *rolloutFixture, _ *rulesBesideKubeProxy) {
				require.NotEmpty(r, r.problems())
				change(r)
				r.advance(time.Minute)
				require.Empty(r, r.problems())
			})
		})
	}
}

func TestKubeProxyAloneIsNoProblem(t *testing.T) {
	for name, configure := range map[string]func(r *rolloutFixture){
		"no Services":       func(r *rolloutFixture) { r.set.Objects = nil },
		"only the API":      func(r *rolloutFixture) { r.set.Objects, r.cfg.PodAPIAccess = nil, true },
		"Services disabled": func(r *rolloutFixture) { r.cfg.Services.Enabled = new(false) },
		"ignored": func(r *rolloutFixture) {
			r.set.Objects[0].GetAnnotations()[pod.IgnoreProblemsAnnotation] = apps.ProblemNetworkBroken
		},
	} {
		t.Run(name, func(t *testing.T) {
			withKubeProxy(t, configure, func(r *rolloutFixture, _ *rulesBesideKubeProxy) {
				require.Len(r, r.running(), 1)
				require.Empty(r, r.problems())
			})
		})
	}
}
