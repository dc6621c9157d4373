package podworkers_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// testRuntime wraps a runtime.Client on fakecri to record the workers' calls and to inject delays and classified errors.
// It replaces the methods that bypass CRI to signal host processes.
type testRuntime struct {
	t      *testing.T
	cri    *fakecri.Server
	client *runtime.Client

	mu        sync.Mutex // guards the fields below
	calls     []call
	down      bool                     // fails every call
	delay     map[string]time.Duration // by "operation target" or "operation"
	fails     map[string][]error       // returned by the next calls, with the same keys
	noEffect  map[string]bool          // operations that succeed without effect
	exitDelay map[string]time.Duration // time from SIGTERM to exit, by container name
	crashes   map[string]int32         // exit codes of containers that exit immediately
	// editStatus produces container statuses that fakecri cannot, such as the unknown state.
	editStatus func(*pod.Container)
}

type call struct {
	at     time.Time
	op     string
	target string
	err    error
}

func newTestRuntime(t *testing.T) *testRuntime {
	t.Helper()
	m := &testRuntime{
		t: t, delay: map[string]time.Duration{}, fails: map[string][]error{}, noEffect: map[string]bool{},
		exitDelay: map[string]time.Duration{}, crashes: map[string]int32{}, editStatus: func(*pod.Container) {},
	}
	m.cri = fakecri.New(fakecri.Options{Programs: map[string]fakecri.Program{"app": m.runApp}})
	t.Cleanup(m.cri.Close)
	m.client = runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: m.cri.Bufconn(), Node: convert.Node{PodLogsDir: t.TempDir()}})
	stopped := make(chan error, 1)
	go func() { stopped <- m.client.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	require.NoError(t, m.client.Connect(t.Context()))
	return m
}

// runApp is the main process of every container.
func (m *testRuntime) runApp(ctx context.Context, p *fakecri.Process) int {
	select {
	case <-p.Terminated():
		var delay time.Duration
		m.locked(func() { delay = m.exitDelay[p.Name] })
		p.Sleep(delay)
	case <-ctx.Done():
	}
	return 0
}

func (m *testRuntime) addImage(ref string) {
	m.cri.SetImage(fakecri.Image{Ref: ref, Size: 4096, Command: []string{"app"}, Present: true})
}

func (m *testRuntime) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// do records a call, applies its injected delay and faults, and otherwise runs it.
func (m *testRuntime) do(ctx context.Context, op, target string, effect func() error) (err error) {
	m.mu.Lock()
	m.calls = append(m.calls, call{at: time.Now(), op: op, target: target})
	index := len(m.calls) - 1
	delay, ok := m.delay[op+" "+target]
	if !ok {
		delay = m.delay[op]
	}
	m.mu.Unlock()
	defer func() { m.locked(func() { m.calls[index].err = err }) }()
	if err := sleep(ctx, delay); err != nil {
		return err
	}
	if skip, err := m.nextFault(op, target); skip {
		return err
	}
	return effect()
}

func (m *testRuntime) nextFault(op, target string) (skip bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.down {
		return true, pod.Errorf(pod.ClassUnavailable, "", "cannot %s %s: connection refused", op, target)
	}
	for _, key := range []string{op + " " + target, op} {
		if list := m.fails[key]; len(list) > 0 {
			m.fails[key] = list[1:]
			if list[0] != nil {
				return true, list[0]
			}
		}
	}
	return m.noEffect[op], nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return pod.Errorf(pod.ClassDeadline, "", "timed out: %w", ctx.Err())
		}
		return pod.Errorf(pod.ClassCancelled, "", "canceled: %w", ctx.Err())
	}
}

func (m *testRuntime) Inspect(ctx context.Context, uid types.UID) (status podworkers.PodStatus, err error) {
	startedAt := time.Now()
	err = m.do(ctx, "inspect", string(uid), func() error {
		status, err = m.client.Inspect(ctx, uid)
		return err
	})
	status.TakenAt = startedAt // includes the injected delay
	m.locked(func() {
		for i := range status.Containers {
			m.editStatus(&status.Containers[i])
		}
	})
	return status, err
}

// podStatus returns a pod's current status without recording a call.
func (m *testRuntime) podStatus(uid types.UID) podworkers.PodStatus {
	status, err := m.client.Inspect(m.t.Context(), uid)
	require.NoError(m.t, err)
	return status
}

// relistStatus returns the container states without details, like a relist.
func (m *testRuntime) relistStatus(uid types.UID) podworkers.PodStatus {
	o := m.podStatus(uid)
	for i, c := range o.Containers {
		o.Containers[i] = pod.Container{ID: c.ID, SandboxID: c.SandboxID, Name: c.Name, Attempt: c.Attempt, State: c.State}
	}
	return o
}

// name returns the name of a container, or "sandbox-ATTEMPT" for a sandbox.
func (m *testRuntime) name(id string) string {
	snapshot := m.cri.Snapshot()
	for _, c := range snapshot.Containers {
		if c.ID == id {
			return c.Name
		}
	}
	for _, s := range snapshot.Sandboxes {
		if s.ID == id {
			return fmt.Sprint("sandbox-", s.Attempt)
		}
	}
	return id
}

// containerID returns the ID of a container's latest attempt.
func (m *testRuntime) containerID(uid types.UID, name string) string {
	status := m.podStatus(uid)
	c, found := status.Latest(name)
	require.True(m.t, found, name)
	return c.ID
}

func (m *testRuntime) CreateSandbox(ctx context.Context, r runtime.SandboxRequest) (id string, err error) {
	err = m.do(ctx, "create-sandbox", r.Pod.Name, func() error {
		id, err = m.client.CreateSandbox(ctx, r)
		return err
	})
	return id, err
}

func (m *testRuntime) ResizeSandbox(ctx context.Context, p *corev1.Pod, id string, resources pod.Resources) error {
	return m.do(ctx, "resize-sandbox", p.Name, func() error { return m.client.ResizeSandbox(ctx, p, id, resources) })
}

func (m *testRuntime) StopSandbox(ctx context.Context, id string) error {
	return m.do(ctx, "stop-sandbox", m.name(id), func() error { return m.client.StopSandbox(ctx, id) })
}

func (m *testRuntime) RemoveSandbox(ctx context.Context, id string) error {
	return m.do(ctx, "remove-sandbox", m.name(id), func() error { return m.client.RemoveSandbox(ctx, id) })
}

func (m *testRuntime) RemoveContainer(ctx context.Context, id string) error {
	return m.do(ctx, "remove", m.name(id), func() error { return m.client.RemoveContainer(ctx, id) })
}

func (m *testRuntime) PullImage(ctx context.Context, r runtime.ImageRequest) (runtime.Image, error) {
	name, op, startedAt := r.Container.Image, "resolve-image", time.Now()
	ref, err := m.client.ImageRef(ctx, name)
	if err != nil {
		return runtime.Image{}, err
	}
	if ref == "" {
		op = "pull"
		r.Pulling() // before the injected delay
	}
	var image runtime.Image
	err = m.do(ctx, op, name, func() error {
		m.addImage(name) // simulates the download
		image, err = m.client.PullImage(ctx, r)
		return err
	})
	image.Present, image.Took = ref != "", time.Since(startedAt)
	return image, err
}

func (m *testRuntime) CreateContainer(ctx context.Context, r runtime.ContainerRequest) (id string, err error) {
	err = m.do(ctx, "create", r.Name, func() error {
		id, err = m.client.CreateContainer(ctx, r)
		return err
	})
	return id, err
}

func (m *testRuntime) StartContainer(ctx context.Context, id string) error {
	name := m.name(id)
	return m.do(ctx, "start", name, func() error {
		if err := m.client.StartContainer(ctx, id); err != nil {
			return err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if code, ok := m.crashes[name]; ok {
			return m.cri.Exit(id, code, "")
		}
		return nil
	})
}

func (m *testRuntime) ResizeContainer(ctx context.Context, r runtime.ResizeRequest) error {
	return m.do(ctx, "resize-container", r.Name, func() error { return m.client.ResizeContainer(ctx, r) })
}

func (m *testRuntime) StopContainer(ctx context.Context, id string, grace time.Duration) error {
	return m.do(ctx, "stop", fmt.Sprintf("%s %s", m.name(id), grace), func() error { return m.client.StopContainer(ctx, id, grace) })
}

func (m *testRuntime) SignalContainer(ctx context.Context, id, signal string, wait time.Duration) error {
	return m.do(ctx, "signal", fmt.Sprintf("%s %s %s", m.name(id), signal, wait), func() error { return nil })
}

func (m *testRuntime) KillContainer(ctx context.Context, id string) error {
	return m.do(ctx, "kill", m.name(id), func() error { return m.cri.Exit(id, 137, "") })
}

func (m *testRuntime) KillShim(ctx context.Context, sandboxID, _ string) error {
	return m.do(ctx, "kill-shim", m.name(sandboxID), func() error { return m.client.StopSandbox(ctx, sandboxID) })
}

// Run implements podworkers.Hooks by recording a "hook" call. A sleep hook needs no runtime, so it has no faults.
func (m *testRuntime) Run(ctx context.Context, r podworkers.HookRequest) error {
	if h := r.Handler.Sleep; h != nil {
		m.locked(func() { m.calls = append(m.calls, call{at: time.Now(), op: "hook", target: r.Container.Name}) })
		return sleep(ctx, time.Duration(h.Seconds)*time.Second)
	}
	return m.do(ctx, "hook", r.Container.Name, func() error { return nil })
}

// exit makes a running container exit.
func (m *testRuntime) exit(uid types.UID, name string, code int32) {
	require.NoError(m.t, m.cri.ExitNamed(fakecri.ContainerKey{UID: string(uid), Name: name}, code, ""))
}

// states returns the state of each container's latest attempt.
func (m *testRuntime) states(uid types.UID) map[string]string {
	status, out := m.podStatus(uid), map[string]string{}
	for _, c := range slices.Backward(status.Containers) { // oldest first
		out[c.Name] = c.State.String()
	}
	return out
}

// callCount returns how often an operation was called; a target is optional.
func (m *testRuntime) callCount(op string, target ...string) int {
	return len(m.callTimes(op, target...))
}

// callTimes returns the start times of an operation's calls.
func (m *testRuntime) callTimes(op string, target ...string) []time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []time.Time
	for _, c := range m.calls {
		if c.op == op && (len(target) == 0 || c.target == target[0]) {
			list = append(list, c.at)
		}
	}
	return list
}

// totalCalls returns the number of calls of all kinds.
func (m *testRuntime) totalCalls() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.calls)
}

// ops returns all calls except inspections, each as "operation target".
func (m *testRuntime) ops() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []string
	for _, c := range m.calls {
		if c.op != "inspect" {
			list = append(list, c.op+" "+c.target)
		}
	}
	return list
}

// result returns the error of an operation's latest call.
func (m *testRuntime) result(op, target string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range slices.Backward(m.calls) {
		if c.op == op && c.target == target {
			return c.err
		}
	}
	return errors.New("there was no such call")
}

// errs returns the errors of an operation's calls.
func (m *testRuntime) errs(op string) []error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []error
	for _, c := range m.calls {
		if c.op == op {
			list = append(list, c.err)
		}
	}
	return list
}
