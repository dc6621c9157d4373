package agent

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/agent/listeners"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// serverFixture runs a Deployment without probes behind a Service. Each version opens its socket 20 seconds after its start.
type serverFixture struct {
	*rolloutFixture
	reads  atomic.Int32
	hidden atomic.Bool
}

func withServer(t *testing.T, replicas int32, test func(f *serverFixture)) {
	t.Helper()
	f := &serverFixture{}
	programs := map[string]fakecri.Program{}
	for _, tag := range []string{"loopback", "silent", "moved"} {
		programs["app:"+tag] = func(ctx context.Context, p *fakecri.Process) int { return f.program(tag)(ctx, p) }
	}
	withRolloutsOf(t, replicas, programs, func(r *rolloutFixture) {
		f.rolloutFixture = r
		r.listeners = func(_ context.Context, id string) ([]netip.AddrPort, error) {
			f.reads.Add(1)
			if f.hidden.Load() {
				return nil, listeners.ErrHidden
			}
			return f.socketsOf(id), nil
		}
		r.restart()
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		f.setTargetPort(80)
		test(f)
	})
}

func (f *serverFixture) socketsOf(containerID string) []netip.AddrPort {
	addresses := map[string]string{"app:1": "0.0.0.0:80", "app:2": "[::]:80", "app:loopback": "127.0.0.1:80", "app:moved": "0.0.0.0:81"}
	for _, report := range f.a.components.Pods.Started() {
		_, isThisPod := report.Observed.ByID(containerID)
		if c, _ := report.Observed.Latest("main"); isThisPod && addresses[c.Image] != "" && time.Since(c.StartedAt) >= 20*time.Second {
			return []netip.AddrPort{netip.MustParseAddrPort(addresses[c.Image])}
		}
	}
	return nil
}

func (f *serverFixture) setTargetPort(port int32) { f.setPort(corev1.ProtocolTCP, port) }

func (f *serverFixture) setPort(protocol corev1.Protocol, port int32) {
	f.set.Objects = []objects.Object{&corev1.Service{ObjectMeta: metaOf("web"), Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeClusterIP, Selector: f.web.Spec.Template.Labels,
		Ports: []corev1.ServicePort{{Protocol: protocol, Port: 80, TargetPort: intstr.FromInt32(port)}},
	}}}
}

func (f *serverFixture) release(tag string, wait time.Duration) string {
	f.mainContainer().Image = "app:" + tag
	return f.applyFor(wait)
}
