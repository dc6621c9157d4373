package listeners

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

// fixture has a Service with the target ports 8080 and "metrics", and one pod for each list of listening addresses.
type fixture struct {
	state     services.State
	listening map[string][]string // by container ID
	err       error
}

func newFixture(listening ...[]string) *fixture {
	f := &fixture{listening: map[string][]string{}}
	f.state.Service.Service = &corev1.Service{Spec: corev1.ServiceSpec{ClusterIP: "10.96.0.9", Ports: []corev1.ServicePort{
		{Protocol: corev1.ProtocolTCP, TargetPort: intstr.FromInt32(8080)}, {Protocol: corev1.ProtocolTCP, TargetPort: intstr.FromString("metrics")},
	}}}
	for i, addresses := range listening {
		p := &corev1.Pod{UID: types.UID(fmt.Sprint("c", i))}
		p.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{Name: "metrics", ContainerPort: 9090}}}}
		f.state.SelectedPods = append(f.state.SelectedPods, services.Pod{Pod: p, Ready: true})
		f.listening[string(p.UID)] = addresses
	}
	return f
}

func (f *fixture) checker() *Checker {
	return &Checker{
		Services:          func() []services.State { return []services.State{f.state} },
		RunningContainers: func(uid types.UID) []string { return []string{string(uid)} },
		Listeners: func(_ context.Context, id string) (out []netip.AddrPort, _ error) {
			for _, address := range f.listening[id] {
				out = append(out, netip.MustParseAddrPort(address))
			}
			return out, f.err
		},
	}
}

func TestCheck(t *testing.T) {
	const open = "open"
	for name, tt := range map[string]struct {
		listening [][]string
		edit      func(f *fixture)
		want      string
	}{
		"one of two ports":  {[][]string{{"0.0.0.0:8080"}}, nil, open},
		"named port":        {[][]string{{"0.0.0.0:9090"}}, nil, open},
		"IPv6 wildcard":     {[][]string{{"[::]:8080"}}, nil, open},
		"address of a pod":  {[][]string{{"10.88.0.5:8080"}}, nil, open},
		"one of two pods":   {[][]string{{}, {"0.0.0.0:8080"}}, nil, open},
		"no pod":            {nil, nil, open},
		"another port":      {[][]string{{"0.0.0.0:3000"}, {"0.0.0.0:3000"}}, nil, "[0.0.0.0:3000]"},
		"loopback":          {[][]string{{"[::1]:8080", "127.0.0.1:8080"}}, nil, "[127.0.0.1:8080 [::1]:8080]"},
		"no socket":         {[][]string{{}}, nil, "[]"},
		"listener is down":  {[][]string{{"0.0.0.0:8080"}, {}}, func(f *fixture) { f.state.SelectedPods[0].Ready = false }, "[]"},
		"no pod is ready":   {[][]string{{}}, func(f *fixture) { f.state.SelectedPods[0].Ready = false }, open},
		"host network":      {[][]string{{"0.0.0.0:22"}}, func(f *fixture) { f.state.SelectedPods[0].Spec.HostNetwork = true }, "[]"},
		"headless":          {[][]string{{}}, func(f *fixture) { f.state.Spec.ClusterIP = corev1.ClusterIPNone }, open},
		"hidden":            {[][]string{{}}, func(f *fixture) { f.err = ErrHidden }, open},
		"own network stack": {[][]string{{}}, func(f *fixture) { f.state.SelectedPods[0].Spec.RuntimeClassName = new("gvisor") }, open},
		"only UDP": {[][]string{{}}, func(f *fixture) {
			f.state.Spec.Ports = []corev1.ServicePort{{Protocol: corev1.ProtocolUDP, TargetPort: intstr.FromInt32(53)}}
		}, open},
		"cluster pod": {[][]string{{}}, func(f *fixture) {
			f.state.SelectedPods[0].Annotations = map[string]string{pod.SourceAnnotation: pod.ClusterSource}
		}, open},
	} {
		t.Run(name, func(t *testing.T) {
			f, got := newFixture(tt.listening...), open
			if tt.edit != nil {
				tt.edit(f)
			}
			for _, closed := range f.checker().Check(t.Context()) {
				got = fmt.Sprint(closed.Listening)
			}
			require.Equal(t, tt.want, got)
		})
	}
}

func TestLastResultStandsWhileTheRuntimeFails(t *testing.T) {
	f := newFixture([]string{})
	c := f.checker()
	f.err = errors.New("unavailable")
	require.Empty(t, c.Check(t.Context()))
	f.err = nil
	require.Len(t, c.Check(t.Context()), 1)
	f.err, f.listening["c0"] = errors.New("unavailable"), []string{"0.0.0.0:8080"}
	require.Len(t, c.Check(t.Context()), 1)
	f.err = nil
	require.Empty(t, c.Check(t.Context()))
}
