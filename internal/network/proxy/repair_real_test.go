package proxy

import (
	"context"
	"fmt"
	"net/netip"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/needs"
)

// enter moves a goroutine into the node's namespace permanently.
func (l *testNetwork) enter() {
	goruntime.LockOSThread()
	if err := netns.Set(l.node); err != nil {
		panic(err) // never continue in the namespace of the host
	}
}

// namespacedTable is a Table whose Watch runs in the node's network namespace.
type namespacedTable struct {
	*Table
	network *testNetwork
}

func (t namespacedTable) Watch(ctx context.Context, changed func()) {
	t.network.enter()
	t.Table.Watch(ctx, changed)
}

// proxy runs a Proxy in the node's network namespace. The returned function sets the Endpoints of its only Service.
func (l *testNetwork) proxy(affinity corev1.ServiceAffinity) (set func(ips ...string)) {
	p := New(withHost(Options{
		ClusterIPs: netip.MustParsePrefix("10.96.0.0/12"), Pods: cache.New(), Store: newFixture(l.t).store,
		Events: events.NewLog("nodelet", "edge"), Rules: namespacedTable{NewTable("nodelet"), l},
		UpdateHosts: func(*corev1.Pod, string) error { return nil },
	}))
	p.Pods.Put(podsync.Report{ // only pods and the node reach a ClusterIP
		Pod: &corev1.Pod{}, Status: &corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: l.c.ip}}},
		Observed: pod.Observation{TakenAt: time.Now()},
	})
	ended := make(chan error)
	go func() { l.enter(); ended <- p.Run(l.t.Context()) }()
	l.t.Cleanup(func() { require.NoError(l.t, <-ended) })
	s := nodePort(corev1.ProtocolTCP).Service
	s.Spec.Selector, s.Spec.SessionAffinity = nil, affinity
	return func(ips ...string) {
		subset := corev1.EndpointSubset{Ports: []corev1.EndpointPort{{Protocol: corev1.ProtocolTCP, Port: 8080}}}
		for _, ip := range ips {
			subset.Addresses = append(subset.Addresses, corev1.EndpointAddress{IP: ip})
		}
		p.SetEndpoints([]*corev1.Endpoints{{ObjectMeta: s.ObjectMeta, Subsets: []corev1.EndpointSubset{subset}}}, nil)
		p.Set([]*corev1.Service{s})
	}
}

// await polls on the test's own thread. It times out before the periodic resync could repair the rules.
func (l *testNetwork) await(what string, condition func() bool) {
	l.t.Helper()
	for began := time.Now(); !condition(); time.Sleep(20 * time.Millisecond) {
		require.Less(l.t, time.Since(began), checkPeriod/2, what)
	}
}

func (l *testNetwork) awaitServer(name, what string) {
	l.t.Helper()
	l.await(what, func() bool { return strings.HasPrefix(l.request(l.client.ns, "192.0.2.1:30080"), name+" ") })
}

func TestRealEndpointsOutsidePodNetwork(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	set := l.proxy(corev1.ServiceAffinityNone)
	for name, server := range map[string]peer{"nas": l.client, "host": {ns: l.node, ip: "192.0.2.1"}} {
		l.serve(server.ns, name, "tcp", 8080)
		set(server.ip)
		l.awaitServer(name, "the node port is reachable")
		require.Contains(t, l.request(l.c.ns, "10.96.0.10:80"), name+" ")
		require.Contains(t, l.request(l.node, "10.96.0.10:80"), name+" ")
	}
}

func TestRealRepair(t *testing.T) {
	needs.Isolation(t)
	for _, affinity := range []corev1.ServiceAffinity{corev1.ServiceAffinityNone, corev1.ServiceAffinityClientIP} {
		t.Run(string(affinity), func(t *testing.T) {
			l := newTestNetwork(t)
			l.serve(l.a.ns, "a", "tcp", 8080)
			l.serve(l.b.ns, "b", "tcp", 8080)
			set := l.proxy(affinity)
			set(l.a.ip)
			l.awaitServer("a", "start")
			saved := l.nft("list ruleset")
			set(l.b.ip)
			l.awaitServer("b", "update")
			var many []string
			for i := range 20000 {
				many = append(many, fmt.Sprintf("10.7.%d.%d", i/250, i%250+1))
			}
			for what, script := range map[string]string{
				"flushed ruleset":    "flush ruleset",
				"older table":        "flush ruleset\n" + saved,
				"flushed chain":      "flush chain ip nodelet nat-prerouting",
				"deleted element":    "delete element ip nodelet machine-ports { tcp . 30080 }",
				"changed policy":     "add chain ip nodelet filter-forward { policy drop; }",
				"dormant table":      "add table ip nodelet { flags dormant; }",
				"lost notifications": "table ip big { set s { type ipv4_addr; elements = { " + strings.Join(many, ",") + " }; }; }\nflush table ip nodelet",
			} {
				l.nft(script)
				began := time.Now()
				l.awaitServer("b", what)
				t.Log(what, "repaired after", time.Since(began))
			}

			set(many[:300]...)
			l.await("the large table exists", func() bool { return strings.Contains(l.nft("list set ip nodelet hairpin"), many[0]) })
			l.await("neither our own transactions nor other tables cause repairs", func() bool {
				before, err := network.Generation()
				require.NoError(t, err)
				l.nft(otherNAT)
				time.Sleep(4 * repairDelay)
				after, err := network.Generation()
				require.NoError(t, err)
				return after == before+1
			})
		})
	}
}
