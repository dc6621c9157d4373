package services

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

var ranges = Ranges{ClusterIPs: netip.MustParsePrefix("10.96.0.0/12")}

func newService(t *testing.T, name, spec string) *corev1.Service {
	t.Helper()
	s := &corev1.Service{Namespace: "shop", Name: name}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &s.Spec))
	if s.Spec.Type == "" {
		s.Spec.Type = corev1.ServiceTypeClusterIP
	}
	for i := range s.Spec.Ports {
		s.Spec.Ports[i].Protocol = protocolOf(s.Spec.Ports[i].Protocol)
	}
	return s
}

func newPod(t *testing.T, name, ip, spec string) Pod {
	t.Helper()
	p := Pod{Pod: &corev1.Pod{Namespace: "shop", Name: name, UID: types.UID(name), Labels: map[string]string{"app": "web"}}, Ready: true}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &p.Spec))
	if ip != "" {
		p.Address = netip.MustParseAddr(ip)
	}
	return p
}

// TestAllocate checks that each request is granted or rejected with a reason.
func TestAllocate(t *testing.T) {
	list := []*corev1.Service{
		newService(t, "a", `{clusterIP: 10.96.0.9, ports: [{port: 1}]}`),
		newService(t, "b", `{clusterIP: 10.96.0.9, ports: [{port: 1}]}`),
		newService(t, "c", `{clusterIP: 192.168.1.1, type: NodePort, ports: [{port: 1, nodePort: 80}, {port: 2, nodePort: 30002}]}`),
		newService(t, "d", `{type: LoadBalancer, ports: [{port: 1, nodePort: 30002}]}`),
		newService(t, "e", `{type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{port: 1}]}`),
		newService(t, "f", `{clusterIP: None}`),
		newService(t, "g", `{type: ExternalName, externalName: example.com}`),
	}
	got := Allocate(list, nil, ranges)
	require.Equal(t, "10.96.0.9", got[0].Spec.ClusterIP)
	require.Empty(t, got[0].Problems)
	require.Equal(t, []string{"spec.clusterIP 10.96.0.9 belongs to Service shop/a; leave it out to get another one"}, got[1].Problems)
	require.Equal(t, []string{
		"spec.clusterIP 192.168.1.1 is not in services.clusterIPRange 10.96.0.0/12; another address is allocated",
		"nodePort 80 is not between 30000 and 32767; type LoadBalancer gives a Service its own port on the machine",
	}, got[2].Problems)
	require.True(t, ranges.ClusterIPs.Contains(netip.MustParseAddr(got[2].Spec.ClusterIP)))
	stored := map[types.NamespacedName]Allocation{{Namespace: "shop", Name: "c"}: {ClusterIP: "10.96.7.7"}}
	require.Equal(t, "10.96.7.7", Allocate(list, stored, ranges)[2].Spec.ClusterIP, "a reallocated address is stable")
	require.EqualValues(t, 30002, got[2].Spec.Ports[1].NodePort)
	require.Equal(t, []string{"nodePort 30002 belongs to Service shop/c; leave it out to get another one"}, got[3].Problems)
	require.Zero(t, got[4].Spec.Ports[0].NodePort)
	require.NotEmpty(t, got[4].Spec.ClusterIP)
	require.Equal(t, Allocation{}, got[5].Allocation())
	require.Equal(t, Allocation{}, got[6].Allocation())
	require.Equal(t, "192.168.1.1", list[2].Spec.ClusterIP, "the input is not modified")

	full := Allocate(list[4:5], nil, Ranges{ClusterIPs: netip.MustParsePrefix("10.96.0.0/29"), Networks: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/24")}})
	require.Equal(t, []string{"no address is free in 10.96.0.0/29; set a larger services.clusterIPRange in the configuration"}, full[0].Problems)
}

// TestAllocationsAreStable checks that allocations are stable and unique as Services are added and removed.
func TestAllocationsAreStable(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	smallRange := Ranges{ClusterIPs: netip.MustParsePrefix("10.96.0.0/26")}
	stored := map[types.NamespacedName]Allocation{}
	for range 300 {
		var list []*corev1.Service
		for i := range 40 {
			if r.IntN(3) > 0 {
				list = append(list, newService(t, fmt.Sprint("s", i), `{type: NodePort, ports: [{port: 1}, {port: 1, protocol: UDP}]}`))
			}
		}
		if r.IntN(2) == 0 && len(list) > 0 { // request another Service's allocation
			list[0].Spec.ClusterIP = stored[types.NamespacedName{Namespace: "shop", Name: "s20"}].ClusterIP
		}
		next, used := map[types.NamespacedName]Allocation{}, map[string]bool{}
		for _, s := range Allocate(list, stored, smallRange) {
			key, a := pod.KeyOf(s.Service), s.Allocation()
			previous, known := stored[key]
			if known && s.Name != list[0].Name && previous.ClusterIP != "" {
				require.Equal(t, previous, a)
			}
			require.Len(t, a.NodePorts, 2)
			for _, one := range []string{a.ClusterIP, fmt.Sprint("TCP", a.NodePorts["TCP/1"]), fmt.Sprint("UDP", a.NodePorts["UDP/1"])} {
				require.False(t, one != "" && used[one], one)
				used[one] = true
			}
			next[key] = a
		}
		stored = next
	}
}

// resolveOne returns the state of one Service.
func resolveOne(t *testing.T, spec string, listening map[LocalPort]bool, pods ...Pod) State {
	t.Helper()
	return Resolve(Allocate([]*corev1.Service{newService(t, "web", spec)}, nil, ranges), pods, listening)[0]
}

func TestEndpoints(t *testing.T) {
	const spec = `{selector: {app: web}, ports: [{port: 80, targetPort: http}]}`
	const ports = `{containers: [{name: a, ports: [{name: http, containerPort: 8080}]}]}`
	a, b := newPod(t, "a", "10.1.0.1", ports), newPod(t, "b", "10.1.0.2", ports)
	other, none := newPod(t, "o", "10.1.0.3", ports), newPod(t, "n", "", ports)
	other.Namespace = "elsewhere"
	with := func(p Pod, change func(*Pod)) Pod { change(&p); return p }
	unready, stopping := func(p *Pod) { p.Ready = false }, func(p *Pod) { p.Draining = true }
	lingers, starts := func(p *Pod) { p.Terminating, p.Lingering = true, true }, func(p *Pod) { p.Starting = true }
	for _, tt := range []struct {
		name string
		spec string
		pods []Pod
		want string
		why  string
	}{
		{name: "two ready pods", pods: []Pod{a, b, other, none}, want: "10.1.0.1:8080 10.1.0.2:8080"},
		{name: "no matching pod", pods: []Pod{other}, why: "no started pod in namespace shop has the labels app=web"},
		{name: "not ready", pods: []Pod{with(a, unready), none}, why: "the selector matches 2 pods, but none is ready"},
		{name: "publishNotReadyAddresses", spec: `{selector: {app: web}, publishNotReadyAddresses: true, ports: [{port: 80, targetPort: 1}]}`, pods: []Pod{with(a, unready)}, want: "10.1.0.1:1"},
		{name: "one pod is stopping", pods: []Pod{with(a, stopping), b}, want: "10.1.0.2:8080"},
		{name: "all pods are stopping", pods: []Pod{with(a, stopping), with(b, stopping)}, want: "10.1.0.1:8080 10.1.0.2:8080"},
		{name: "the only pod is terminating", pods: []Pod{with(a, func(p *Pod) { p.Draining, p.Terminating = true, true })}, why: "the selector matches 1 pod, but none is ready"},
		{name: "one pod ignores the stop signal", pods: []Pod{with(a, lingers), b}, want: "10.1.0.2:8080"},
		{name: "its successor does not listen yet", pods: []Pod{with(a, lingers), with(b, starts)}, want: "10.1.0.1:8080"},
		{name: "no pod listens yet", pods: []Pod{with(b, starts)}, want: "10.1.0.2:8080"},
		{name: "all pods are stopping, and one is not ready", pods: []Pod{with(with(a, stopping), unready), with(b, stopping)}, want: "10.1.0.2:8080"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := tt.spec
			if text == "" {
				text = spec
			}
			s := resolveOne(t, text, nil, tt.pods...)
			var got []string
			for _, target := range s.Ports[0].Endpoints {
				got = append(got, target.String())
			}
			require.Equal(t, tt.want, strings.Join(got, " "))
			require.Equal(t, tt.why, s.NoEndpointsReason())
			require.Empty(t, s.Problems)
		})
	}
	s := resolveOne(t, `{selector: {app: web}, ports: [{port: 80, targetPort: web}]}`, nil, a)
	require.Equal(t, []string{"port 80 has no target: no ready pod has a port named web"}, s.Problems)
	require.Empty(t, s.Outages)
	s = resolveOne(t, `{ports: [{port: 80}]}`, nil, a)
	require.Equal(t, "no ready endpoint", s.NoEndpointsReason())
}

// TestHostPortsInUse checks that a Service never takes a host port that is in use.
func TestHostPortsInUse(t *testing.T) {
	const spec = `{type: LoadBalancer, selector: {app: web}, allocateLoadBalancerNodePorts: false, ports: [{port: 22, targetPort: 22}]}`
	a := newPod(t, "a", "10.1.0.1", `{}`)
	require.Equal(t, []int32{22}, resolveOne(t, spec, nil, a).Ports[0].NodePorts)
	ssh := map[LocalPort]bool{{corev1.ProtocolTCP, 22}: true}
	s := resolveOne(t, spec, ssh, a)
	require.Empty(t, s.Ports[0].NodePorts)
	require.Equal(t, []string{"a host process listens on port 22; stop that process, or use another port"}, s.Problems)
	require.Len(t, s.Outages, 1)
	onHost := newPod(t, "a", "192.0.2.1", `{hostNetwork: true}`)
	s = resolveOne(t, spec, ssh, onHost)
	require.Empty(t, s.Ports[0].NodePorts)
	require.Empty(t, s.Problems, "the pod itself listens")
	holder := newPod(t, "h", "10.1.0.2", `{containers: [{name: a, ports: [{containerPort: 1, hostPort: 22}]}]}`)
	holder.Labels = nil
	s = resolveOne(t, spec, nil, a, holder)
	require.Equal(t, []string{"host port 22 is used by pod shop/h; use another port"}, s.Problems)

	two := Allocate([]*corev1.Service{newService(t, "a", spec), newService(t, "b", spec)}, nil, ranges)
	states := Resolve(two, []Pod{a}, nil)
	require.Equal(t, []string{"host port 22 is used by Service shop/a; use another port"}, states[1].Problems)
}

func TestServiceKeepsItsHostPort(t *testing.T) {
	const (
		balancer = `{type: LoadBalancer, ports: [{port: 30080, nodePort: 30001}]}`
		sameKind = `{type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{port: 30080}]}`
		nodePort = `{type: NodePort, ports: [{port: 80, nodePort: 30080}]}`
	)
	for _, c := range []struct{ serving, added string }{
		{balancer, sameKind},
		{balancer, nodePort},
		{nodePort, sameKind},
		{`{type: LoadBalancer, ports: [{port: 30080, nodePort: 30080}]}`, sameKind},
	} {
		serving, added := newService(t, "web", c.serving), newService(t, "admin", c.added)
		stored := map[types.NamespacedName]Allocation{}
		allocate := func(list ...*corev1.Service) []State {
			all := Allocate(list, stored, ranges)
			clear(stored)
			for _, s := range all {
				stored[pod.KeyOf(s.Service)] = s.Allocation()
			}
			return Resolve(all, nil, nil)
		}
		allocate(serving)
		for range 2 {
			states := allocate(added, serving)
			require.Empty(t, states[0].Ports[0].NodePorts, c)
			require.Contains(t, states[0].Problems[0], "Service shop/web", c)
			require.Contains(t, states[1].Ports[0].NodePorts, int32(30080), c)
			require.Empty(t, states[1].Problems, c)
		}
		require.Equal(t, []int32{30080}, allocate(added)[0].Ports[0].NodePorts, "the port is free again")
	}
}

func TestLoadBalancerPortBecomesNodePort(t *testing.T) {
	before := Allocate([]*corev1.Service{newService(t, "web", `{type: LoadBalancer, ports: [{port: 30080}]}`)}, nil, ranges)[0]
	stored := map[types.NamespacedName]Allocation{pod.KeyOf(before.Service): before.Allocation()}
	states := Resolve(Allocate([]*corev1.Service{
		newService(t, "admin", `{type: NodePort, ports: [{port: 80, nodePort: 30080}]}`),
		newService(t, "web", `{type: LoadBalancer, ports: [{port: 30080, nodePort: 30080}]}`),
	}, stored, ranges), nil, nil)
	require.Empty(t, states[0].Ports[0].NodePorts)
	require.Equal(t, []int32{30080}, states[1].Ports[0].NodePorts)
	require.Empty(t, states[1].Problems)
}

func TestNames(t *testing.T) {
	member := newPod(t, "db-0", "10.1.0.1", `{hostname: db-0, subdomain: db}`)
	unready := newPod(t, "db-1", "10.1.0.2", `{hostname: db-1, subdomain: db}`)
	unready.Ready = false
	list := Allocate([]*corev1.Service{
		newService(t, "db", `{clusterIP: None, selector: {app: web}}`),
		newService(t, "far", `{type: ExternalName, externalName: db.example.com.}`),
		newService(t, "near", `{type: ExternalName, externalName: web.shop.svc.cluster.local}`),
		newService(t, "web", `{clusterIP: 10.96.0.9, ports: [{port: 80}]}`),
	}, nil, ranges)
	require.Equal(t, []string{"db.example.com"}, ExternalNames(list, "cluster.local"))
	names := NamesOf(Resolve(list, []Pod{member, unready}, nil), "cluster.local", map[string][]netip.Addr{"db.example.com": {netip.MustParseAddr("192.0.2.7")}})
	require.Equal(t, `10.1.0.1	db-0.db.shop.svc.cluster.local	db-0.db.shop.svc	db-0.db.shop	db-0.db
10.1.0.2	db-1.db.shop.svc.cluster.local	db-1.db.shop.svc	db-1.db.shop	db-1.db
10.1.0.1	db.shop.svc.cluster.local	db.shop.svc	db.shop	db
10.96.0.9	web.shop.svc.cluster.local	web.shop.svc	web.shop	web
192.0.2.7	far.shop.svc.cluster.local	far.shop.svc	far.shop	far
10.96.0.9	near.shop.svc.cluster.local	near.shop.svc	near.shop	near
`, names.Hosts("shop"))
	require.Contains(t, names.Hosts("other"), "10.96.0.9\tweb.shop.svc.cluster.local\tweb.shop.svc\tweb.shop\n")

	long := strings.Repeat("x", 63)
	p := newPod(t, long, "10.1.0.1", `{hostname: `+long+`, subdomain: `+long+`}`)
	p.Namespace = long
	s := newService(t, long, `{clusterIP: None, selector: {app: web}}`)
	s.Namespace = long
	for line := range strings.Lines(NamesOf(Resolve(Allocate([]*corev1.Service{s}, nil, ranges), []Pod{p}, nil), "cluster.local", nil).Hosts(long)) {
		require.Less(t, len(line), 512)
		require.True(t, strings.HasPrefix(line, "10.1.0.1\t"), line)
	}
}

func TestEnv(t *testing.T) {
	list := Allocate([]*corev1.Service{
		newService(t, "db", `{clusterIP: None}`), newService(t, "my-web", `{clusterIP: 10.96.0.9, ports: [{port: 80, name: http}]}`),
	}, nil, ranges)
	var got []string
	for _, e := range Env(list, "shop") {
		got = append(got, e.Name+"="+e.Value)
	}
	require.True(t, slices.Contains(got, "MY_WEB_SERVICE_HOST=10.96.0.9") && slices.Contains(got, "MY_WEB_SERVICE_PORT_HTTP=80"), "%v", got)
	require.Empty(t, Env(list, "other"))
}

func TestTerminatingPodsStayPublished(t *testing.T) {
	running, terminating := newPod(t, "a", "10.1.0.1", `{}`), newPod(t, "b", "10.1.0.2", `{}`)
	terminating.Draining, terminating.Terminating = true, true
	const spec = `{clusterIP: None, selector: {app: web}, ports: [{port: 80, targetPort: 80}], publishNotReadyAddresses: `
	s := resolveOne(t, spec+"false}", nil, running, terminating)
	require.Len(t, s.DNSEndpoints(), 1)
	s = resolveOne(t, spec+"true}", nil, running, terminating)
	require.Len(t, s.Endpoints, 1)
	require.Len(t, s.DNSEndpoints(), 2)
	require.EqualValues(t, 80, s.DNSEndpoints()[1].Port(&s.Spec.Ports[0]))
	require.Regexp(t, `^10.1.0.1\t10-1-0-1\..*\n10.1.0.2\t10-1-0-2\.`, NamesOf([]State{s}, "", nil).Hosts("shop"))
}
