package pleg_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

var errStream = errors.New("the stream broke")

// testRuntime wraps a runtime.Client on fakecri to count, delay and fail the PLEG's calls. Tests send the events
// themselves, because they need lost, early and spurious ones. IDs are replaced with names.
type testRuntime struct {
	t           *testing.T
	cri         *fakecri.Server
	client      *runtime.Client
	events      chan pleg.ContainerEvent
	breakStream chan struct{}

	mu           sync.Mutex // guards the fields below
	noStream     bool
	listErr      error
	inspectErr   map[types.UID]error // inspections that fail
	hang         map[types.UID]bool  // inspections that hang until they are canceled
	inspectDelay time.Duration
	lists        []time.Time
	inspects     map[types.UID][]time.Time
	running      int
	maxRunning   int
	listDelay    time.Duration
}

func newTestRuntime(t *testing.T) *testRuntime {
	t.Helper()
	m := &testRuntime{
		t: t, cri: fakecri.New(fakecri.Options{Images: []fakecri.Image{{Ref: "app:1", Present: true}}}),
		events: make(chan pleg.ContainerEvent), breakStream: make(chan struct{}),
		inspectErr: map[types.UID]error{}, hang: map[types.UID]bool{}, inspects: map[types.UID][]time.Time{},
	}
	t.Cleanup(m.cri.Close)
	m.client = runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: m.cri.Bufconn(), Node: convert.Node{PodLogsDir: t.TempDir()}})
	stopped := make(chan error, 1)
	go func() { stopped <- m.client.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	require.NoError(t, m.client.Connect(t.Context()))
	return m
}

func (m *testRuntime) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// set recreates a pod in the given states (see podStatus), or removes it if there are none. It sends no event.
func (m *testRuntime) set(uid types.UID, parts ...string) {
	synctest.Wait() // the PLEG must not see the intermediate states
	ctx, desired := m.t.Context(), podStatus(parts...)
	for _, s := range m.cri.Snapshot().Sandboxes {
		if s.UID == string(uid) {
			require.NoError(m.t, m.client.RemoveSandbox(ctx, s.ID))
		}
	}
	if len(parts) == 0 {
		return
	}
	p := &corev1.Pod{Namespace: "default", Name: desired.Sandboxes[0].ID, UID: uid}
	sandboxID, err := m.client.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p})
	require.NoError(m.t, err)
	for _, c := range desired.Containers {
		p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: c.Name})
		request := runtime.ContainerRequest{Pod: p, Name: c.Name, Sandbox: pod.Sandbox{ID: sandboxID}, ImageRef: "app:1"}
		id, err := m.client.CreateContainer(ctx, request)
		require.NoError(m.t, err)
		if c.State != pod.StateCreated {
			require.NoError(m.t, m.client.StartContainer(ctx, id))
		}
		if c.State == pod.StateExited {
			require.NoError(m.t, m.cri.Exit(id, 0, ""))
		}
	}
	if !desired.Sandboxes[0].Ready {
		require.NoError(m.t, m.client.StopSandbox(ctx, sandboxID))
	}
}

// withNamesAsIDs gives sandboxes and containers IDs that stay the same when set recreates them.
func withNamesAsIDs(status pleg.PodStatus) pleg.PodStatus {
	for i := range status.Sandboxes {
		status.Sandboxes[i].ID = status.Sandboxes[i].Key.Name
	}
	for i := range status.Containers {
		status.Containers[i].ID = status.Containers[i].Name
	}
	return status
}

func (m *testRuntime) ListPods(ctx context.Context) (map[types.UID]pleg.PodStatus, error) {
	m.mu.Lock()
	m.lists = append(m.lists, time.Now())
	injected, delay := m.listErr, m.listDelay
	m.mu.Unlock()
	pods, err := m.client.ListPods(ctx)
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := errors.Join(injected, err); err != nil {
		return nil, err
	}
	for uid, o := range pods {
		pods[uid] = withNamesAsIDs(o)
	}
	return pods, nil
}

func (m *testRuntime) Inspect(ctx context.Context, uid types.UID) (pod.Observation, error) {
	m.mu.Lock()
	m.inspects[uid] = append(m.inspects[uid], time.Now())
	m.running++
	m.maxRunning = max(m.maxRunning, m.running)
	injected, hang, took := m.inspectErr[uid], m.hang[uid], m.inspectDelay
	m.mu.Unlock()
	defer m.locked(func() { m.running-- })
	if hang {
		<-ctx.Done()
		return pod.Observation{}, ctx.Err()
	}
	status, err := m.client.Inspect(ctx, uid)
	time.Sleep(took)
	return withNamesAsIDs(status), errors.Join(injected, err)
}

func (m *testRuntime) WatchEvents(ctx context.Context, handle func(pleg.ContainerEvent)) error {
	m.mu.Lock()
	no := m.noStream
	m.mu.Unlock()
	if no {
		return errStream
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-m.breakStream:
			return errStream
		case h := <-m.events:
			handle(h)
		}
	}
}

func (m *testRuntime) listCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.lists)
}

func (m *testRuntime) inspectCount(uid types.UID) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.inspects[uid])
}

// fixture is a running PLEG with its runtime.
type fixture struct {
	testing.TB
	*pleg.PLEG
	*testRuntime
}

// withPLEG runs a PLEG under synctest, which also detects leaked goroutines.
func withPLEG(t *testing.T, prepare func(*testRuntime, *pleg.Options), test func(fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m, o := newTestRuntime(t), pleg.Options{}
		if prepare != nil {
			prepare(m, &o)
		}
		g := fixture{t, pleg.NewEvented(m, o), m}
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { g.Run(ctx) })
		defer running.Wait()
		defer cancel()
		test(g)
	})
}

// settle waits for the first relist and the event stream, and discards the changes so far.
func (g fixture) settle() {
	time.Sleep(5 * time.Second)
	synctest.Wait()
	g.Changes().Take()
}

// take returns the states of the changed pods, by UID.
func (g fixture) take() map[types.UID][]string {
	synctest.Wait()
	out := map[types.UID][]string{}
	for _, c := range g.Changes().Take() {
		out[c.UID] = states(c.Observed)
	}
	return out
}
