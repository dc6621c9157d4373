package proxy

import (
	"context"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// fakeRules records the endpoints of a single Service.
type fakeRules struct {
	mu         sync.Mutex // guards the fields below
	endpoints  string
	applied    int
	otherProxy network.OtherProxy
	latency    time.Duration
}

func (r *fakeRules) Apply(_ context.Context, states []services.State) error {
	r.mu.Lock()
	latency := r.latency
	r.mu.Unlock()
	time.Sleep(latency)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied++
	r.endpoints = ""
	for _, s := range states {
		for _, p := range s.Endpoints {
			r.endpoints += p.Name
		}
	}
	return nil
}

func (r *fakeRules) Check() network.OtherProxy {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.otherProxy
}

func (*fakeRules) SetDNS(DNSRoute) {}

func (*fakeRules) SetAccess(Access) {}

func (*fakeRules) Watch(context.Context, func()) {}

func (*fakeRules) Listening() map[services.LocalPort]bool { return nil }

func (r *fakeRules) currentEndpoints() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.endpoints
}

// fixture is a Proxy with a Service and its pods.
type fixture struct {
	t *testing.T
	*Proxy
	rules          *fakeRules
	store          *store.Store
	disabledReason string
	apiPort        int32
	config         config.Configuration
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return &fixture{t: t, store: db, rules: &fakeRules{}, config: config.Default()}
}

// start starts a new Proxy on the same store.
func (b *fixture) start() (stop func()) {
	b.t.Helper()
	b.Proxy = New(Options{
		DisabledReason: b.disabledReason, Config: config.NewCurrent(b.config), Host: hostnet.NewMonitor([]string{"192.0.2.7"}, ""),
		ClusterIPs: netip.MustParsePrefix("10.96.0.0/12"), Pods: cache.New(), Store: b.store, Events: events.NewLog("nodelet", "edge"), Rules: b.rules,
		UpdateHosts: func(*corev1.Pod, string) error { return nil }, APIPort: b.apiPort,
	})
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := make(chan error)
	go func() { ended <- b.Run(ctx) }()
	return func() {
		cancel()
		require.NoError(b.t, <-ended)
	}
}

func (b *fixture) setPodStatus(name string, ready corev1.ConditionStatus, stop *pod.Stop) {
	r := podsync.Report{
		Pod: &corev1.Pod{Namespace: "shop", Name: name, UID: types.UID(name), Labels: map[string]string{"app": "web"}},
		Status: &corev1.PodStatus{
			Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: "10.1.0." + map[string]string{"a": "1", "b": "2"}[name]}},
			Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}},
		},
		Deletion: stop,
	}
	b.PodChanged(b.Pods.Put(r), r)
}

func (b *fixture) waitForEndpoints(targets string) {
	b.t.Helper()
	require.Eventually(b.t, func() bool { return b.rules.currentEndpoints() == targets }, 10*time.Second, time.Millisecond, "last targets: %q", b.rules.currentEndpoints())
}

func web() []*corev1.Service { return []*corev1.Service{service().Service} }

// TestContainerStopDrainsTraffic checks that a stop waits only until traffic has moved to another pod, and that the pod gets none until
// it is ready again.
func TestContainerStopDrainsTraffic(t *testing.T) {
	b := newFixture(t)
	defer b.start()()
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.Set(web())
	b.waitForEndpoints("a")
	began := time.Now()
	b.BeginContainerStop("a", false, time.Hour)()
	require.Less(t, time.Since(began), drainTime, "there is no other pod")
	began = time.Now()
	done := b.BeginContainerStop("a", true, time.Hour)
	require.Empty(t, b.rules.currentEndpoints(), "connections wait for the next endpoint")
	require.GreaterOrEqual(t, time.Since(began), drainTime/2)
	done()
	b.setPodStatus("a", corev1.ConditionFalse, nil)
	b.setPodStatus("a", corev1.ConditionTrue, nil)

	b.setPodStatus("b", corev1.ConditionTrue, nil)
	b.waitForEndpoints("ab")
	b.BeginContainerStop("unknown", true, time.Hour)()
	b.rules.mu.Lock()
	b.rules.latency = 50 * time.Millisecond
	b.rules.mu.Unlock()
	began = time.Now()
	done = b.BeginContainerStop("a", true, time.Hour)
	require.Equal(t, "b", b.rules.currentEndpoints())
	require.GreaterOrEqual(t, time.Since(began), 50*time.Millisecond+drainTime)
	b.setPodStatus("a", corev1.ConditionTrue, nil) // a readiness report races with the stop
	time.Sleep(100 * time.Millisecond)
	require.Equal(t, "b", b.rules.currentEndpoints())
	done()
	b.setPodStatus("a", corev1.ConditionFalse, nil)
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.waitForEndpoints("ab")

	// The other pod has just become ready, and is not in the rules yet.
	b.setPodStatus("b", corev1.ConditionFalse, nil)
	b.waitForEndpoints("a")
	b.setPodStatus("b", corev1.ConditionTrue, nil)
	b.BeginContainerStop("a", false, time.Hour)()
	require.Equal(t, "b", b.rules.currentEndpoints())
	b.setPodStatus("a", corev1.ConditionFalse, nil)
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.waitForEndpoints("ab")

	b.setPodStatus("b", corev1.ConditionTrue, &pod.Stop{})
	b.waitForEndpoints("a")
	began = time.Now()
	b.BeginContainerStop("b", true, time.Hour)()
	require.Greater(t, time.Since(began), drainTime/2, "requests may be in flight")
}

func TestOnlyPodGetsTrafficUntilItsContainerExits(t *testing.T) {
	b := newFixture(t)
	defer b.start()()
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.Set(web())
	b.waitForEndpoints("a")
	done := b.BeginContainerStop("a", true, time.Hour)
	b.setPodStatus("a", corev1.ConditionFalse, nil) // another container has exited
	b.waitForEndpoints("a")
	require.Empty(t, b.States()[0].DNSEndpoints())
	b.setPodStatus("b", corev1.ConditionTrue, nil)
	b.waitForEndpoints("b")
	b.setPodStatus("b", corev1.ConditionFalse, nil)
	b.waitForEndpoints("a")
	done()
	b.waitForEndpoints("")

	defer b.BeginContainerStop("b", true, time.Hour)()
	time.Sleep(2 * lingerDelay)
	require.Empty(t, b.rules.currentEndpoints(), "b was not ready")
}

func TestOnlyPodLosesItsTrafficBeforeItIsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grace = 30 * time.Second
		b := newFixture(t)
		defer b.start()()
		b.setPodStatus("a", corev1.ConditionTrue, nil)
		b.Set(web())
		b.waitForEndpoints("a")
		defer b.BeginContainerStop("a", true, grace)()
		time.Sleep(grace - time.Second)
		require.Equal(t, "a", b.rules.currentEndpoints())
		time.Sleep(time.Second - drainTime)
		require.Empty(t, b.rules.currentEndpoints())
	})
}

// TestMarkWaiting checks how long connections to a Service without endpoints are held before they are rejected.
func TestMarkWaiting(t *testing.T) {
	l, now := &loop{}, time.Now()
	evaluate := func(pods ...services.Pod) (waits bool, expires time.Duration) {
		states := []services.State{{Service: service(), Endpoints: pods}}
		expires = l.markWaiting(states, now)
		return states[0].AwaitingEndpoints, expires
	}
	for _, step := range []struct {
		name    string
		after   time.Duration
		pods    []services.Pod
		waits   bool
		expires time.Duration
	}{
		{name: "new Service", waits: true, expires: endpointWait},
		{name: "initial wait expires", after: endpointWait},
		{name: "endpoint added", pods: []services.Pod{podAt("a", "10.1.0.1")}},
		{name: "endpoint removed", waits: true, expires: endpointWait},
		{name: "just before the timeout", after: endpointWait - time.Second, waits: true, expires: time.Second},
		{name: "at the timeout", after: time.Second},
		{name: "long after the timeout", after: time.Hour},
		{name: "endpoint added again", pods: []services.Pod{podAt("a", "10.1.0.1")}},
		{name: "endpoint removed again", waits: true, expires: endpointWait},
	} {
		now = now.Add(step.after)
		waits, expires := evaluate(step.pods...)
		require.Equal(t, step.waits, waits, step.name)
		require.Equal(t, step.expires, expires, step.name)
	}
}

// TestWithoutServices checks that the proxy is idle without Services and pods, and cleans up after the last Service, even
// across a restart.
func TestWithoutServices(t *testing.T) {
	b := newFixture(t)
	stop := b.start()
	b.Set(nil)
	time.Sleep(50 * time.Millisecond)
	require.Zero(t, b.rules.applied)
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.Set(web())
	b.waitForEndpoints("a")
	ip := (*b.services.Load())[0].Spec.ClusterIP
	stop()

	stop = b.start()
	b.Set(web())
	require.Equal(t, ip, (*b.services.Load())[0].Spec.ClusterIP)
	stop()
	stop = b.start()
	require.Eventually(t, func() bool {
		left, err := b.store.Meta(mayHaveRulesKey)
		return err == nil && len(left) == 0
	}, 10*time.Second, time.Millisecond)
	stop()
	before := b.rules.applied
	stop = b.start()
	time.Sleep(50 * time.Millisecond)
	stop()
	require.Equal(t, before, b.rules.applied)
}

// TestKubeProxy checks that the proxy defers to kube-proxy.
func TestKubeProxy(t *testing.T) {
	b := newFixture(t)
	b.rules.otherProxy = network.OtherProxy{Name: "kube-proxy"}
	defer b.start()()
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.Set(web())
	require.Eventually(t, func() bool { return b.List().Problem != "" }, 10*time.Second, time.Millisecond)
	require.Contains(t, b.List().Problem, "nodelet serves no Services while the machine has the rules of kube-proxy; make sure")
	require.Empty(t, b.Hosts("shop"))
	require.Empty(t, b.rules.currentEndpoints())
}

// TestDisablingServicesRemovesRules checks that disabling Services removes the existing rules.
func TestDisablingServicesRemovesRules(t *testing.T) {
	b := newFixture(t)
	stop := b.start()
	b.setPodStatus("a", corev1.ConditionTrue, nil)
	b.Set(web())
	b.waitForEndpoints("a")
	stop()
	b.disabledReason = "Services are off"
	defer b.start()()
	b.Set(web())
	b.waitForEndpoints("")
	require.Equal(t, "Services are off", b.List().Problem)
	require.Empty(t, b.Env(&corev1.Pod{Namespace: "shop"}))
}

// TestExternalName checks that ExternalNames are resolved by the host's resolver.
func TestExternalName(t *testing.T) {
	b := newFixture(t)
	defer b.start()()
	s := service().Service
	s.Spec = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "localhost"}
	b.Set([]*corev1.Service{s})
	require.Eventually(t, func() bool { return strings.HasPrefix(b.Hosts("shop"), "127.0.0.1\tweb.shop") }, 10*time.Second, time.Millisecond)
}

// TestWithoutNFT checks that the error names the missing package.
func TestWithoutNFT(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := NewTable("nodelet").Apply(t.Context(), []services.State{{Service: service()}})
	require.EqualError(t, err, "cannot apply the Service rules: the program nft is missing; install the package nftables")
}
