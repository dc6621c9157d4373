package workerdeps

import (
	"context"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// slowRules take latency for each sync, and count the endpoints that they have applied.
type slowRules struct {
	latency   time.Duration
	endpoints atomic.Int64
}

func (r *slowRules) Apply(_ context.Context, states []services.State) error {
	time.Sleep(r.latency)
	var endpoints int64
	for i := range states {
		endpoints += int64(len(states[i].Endpoints))
	}
	r.endpoints.Store(endpoints)
	return nil
}

func (*slowRules) Check() network.OtherProxy              { return network.OtherProxy{} }
func (*slowRules) SetDNS(proxy.DNSRoute)                  {}
func (*slowRules) SetAccess(proxy.Access)                 {}
func (*slowRules) Watch(context.Context, func())          {}
func (*slowRules) Listening() map[services.LocalPort]bool { return nil }

// withEndpoint runs a test in virtual time. p has the container main and the sidecar log, and is the only endpoint of a Service.
func withEndpoint(t *testing.T, rules *slowRules, test func(t *testing.T, sink Sink, p *corev1.Pod)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close()) }()
		sink := Sink{Pods: cache.New(), Activity: activity.New(nil, nil, nil, nil)}
		sink.Services = proxy.New(proxy.Options{
			Config: config.NewCurrent(config.Default()), Host: hostnet.NewMonitor([]string{"192.0.2.7"}, ""), Rules: rules,
			ClusterIPs: netip.MustParsePrefix("10.96.0.0/12"), Pods: sink.Pods, Store: db, Events: events.NewLog("nodelet", "edge"),
			UpdateHosts: func(*corev1.Pod, string) error { return nil },
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- sink.Services.Run(ctx) }()
		defer func() { cancel(); require.NoError(t, <-ended) }()

		meta := metav1.ObjectMeta{Namespace: "shop", Name: "db", UID: "db", Labels: map[string]string{"app": "db"}}
		p := &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{
			InitContainers: []corev1.Container{{Name: "log"}}, Containers: []corev1.Container{{Name: "main"}},
		}}
		report := podsync.Report{Pod: p, Status: &corev1.PodStatus{
			Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: "10.1.0.1"}},
			Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		}}
		sink.Services.PodChanged(sink.Pods.Put(report), report)
		sink.Services.Set([]*corev1.Service{{ObjectMeta: meta, Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeClusterIP, Selector: meta.Labels,
			Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(80)}},
		}}})
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, rules.endpoints.Load())
		test(t, sink, p)
	})
}

// The grace period already runs during the wait before a hook. The runtime counts the rest of that period from the stop signal.
func TestOnlyTheStopSignalWaitsLongForSlowRules(t *testing.T) {
	for _, latency := range []time.Duration{200 * time.Millisecond, 5 * time.Second, 9 * time.Second} {
		for _, container := range []string{"main", "log"} {
			rules := &slowRules{latency: latency}
			withEndpoint(t, rules, func(t *testing.T, sink Sink, p *corev1.Pod) {
				t.Helper()
				began := time.Now()
				sink.BeginAction(p, plan.Action{Op: plan.OpPreStop, Container: container})()
				require.GreaterOrEqual(t, time.Since(began), min(latency, time.Second), "the hook of %s with a latency of %s", container, latency)
				require.LessOrEqual(t, time.Since(began), time.Second, "the hook of %s with a latency of %s", container, latency)

				defer sink.BeginAction(p, plan.Action{Op: plan.OpStopContainer, Container: "main", GraceSeconds: 30})()
				require.Zero(t, rules.endpoints.Load(), "the signal with a latency of %s", latency)
			})
		}
	}
}
