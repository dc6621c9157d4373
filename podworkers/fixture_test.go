package podworkers_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
)

// fixture is a set of workers with fake dependencies.
type fixture struct {
	testing.TB
	*testRuntime
	disk      *disk
	sink      *sink
	ports     *ports
	volumes   *volumes
	prober    *prober
	workers   *podworkers.Workers
	config    podworkers.Config
	startedAt time.Time
	// syncCount counts the calls of Limits, as a proxy for the number of syncs.
	syncCount atomic.Int64
}

func (b *fixture) limits() plan.Limits {
	b.syncCount.Add(1)
	return plan.DefaultLimits()
}

// withWorkers runs a test under synctest, which also detects leaked goroutines.
func withWorkers(t *testing.T, test func(b *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		b := newFixture(t, newTestRuntime(t))
		b.config.Runtime = b.testRuntime
		b.run(test)
	})
}

func newFixture(t *testing.T, m *testRuntime) *fixture {
	t.Helper()
	b := &fixture{
		TB: t, testRuntime: m, disk: &disk{buffered: map[types.UID]pod.Record{}, flushed: map[types.UID]pod.Record{}}, sink: &sink{startedAt: time.Now(), reports: map[types.UID]podworkers.Report{}},
		ports: &ports{holders: map[int32]types.UID{}}, volumes: &volumes{}, prober: &prober{calls: map[types.UID][][]pod.ProbeTarget{}}, startedAt: time.Now(),
	}
	b.config = podworkers.Config{
		Volumes: b.volumes, Messages: b.volumes, Hooks: m, Ports: b.ports, Store: b.disk, Sink: b.sink, Now: b.now,
		Prober: b.prober, Limits: b.limits, HostIPs: func() []string { return []string{"192.0.2.1"} },
	}
	return b
}

func (b *fixture) run(test func(*fixture)) {
	b.restart()
	defer func() {
		timeoutCtx, cancel := context.WithTimeout(context.Background(), time.Minute)
		b.workers.Stop(timeoutCtx)
		cancel()
	}()
	test(b)
}

func (b *fixture) now() pod.Timestamp {
	up := time.Since(b.startedAt)
	return pod.Timestamp{Wall: time.Now().Round(0), Boot: up, BootID: "boot"}
}

// start starts the worker of a new pod.
func (b *fixture) start(p *corev1.Pod) *podworkers.UpdateQueue { return b.resume(p, pod.Record{}) }

func (b *fixture) resume(p *corev1.Pod, rec pod.Record) *podworkers.UpdateQueue {
	b.workers.StartWorker(p, pod.SpecHash(p), rec, podworkers.PodStatus{})
	return b.workers.Queue(p.UID)
}

// sendStatus delivers the pod's current status to its worker, as the PLEG would.
func (b *fixture) sendStatus(queue *podworkers.UpdateQueue, p *corev1.Pod) {
	time.Sleep(time.Millisecond)
	queue.Add(podworkers.Update{Status: new(b.podStatus(p.UID))})
	b.settle()
}

// settle advances the clock slightly and waits until all goroutines are blocked.
func (b *fixture) settle() {
	time.Sleep(10 * time.Millisecond)
	synctest.Wait()
}

func container(name string) corev1.Container {
	return corev1.Container{Name: name, Image: name + ":1", ImagePullPolicy: corev1.PullIfNotPresent}
}

func newPod(name string, containers ...corev1.Container) *corev1.Pod {
	grace := int64(30)
	if len(containers) == 0 {
		containers = []corev1.Container{container("main")}
	}
	return &corev1.Pod{
		Namespace: "shop", Name: name, UID: types.UID("uid-" + name),
		Spec: corev1.PodSpec{Containers: containers, RestartPolicy: corev1.RestartPolicyAlways, TerminationGracePeriodSeconds: &grace},
	}
}

// disk is a store that can be full or slow.
type disk struct {
	mu       sync.Mutex // guards the fields below
	buffered map[types.UID]pod.Record
	flushed  map[types.UID]pod.Record
	writes   []time.Time // the start of each Sync
	full     bool
	delay    time.Duration
}

var errFull = errors.New("no space left")

func (d *disk) PutRecord(uid types.UID, rec pod.Record) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.buffered[uid] = rec
	return nil
}

func (d *disk) Sync(uid types.UID) error {
	d.mu.Lock()
	rec := d.buffered[uid]
	d.writes = append(d.writes, time.Now())
	delay := d.delay
	d.mu.Unlock()
	time.Sleep(delay)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full {
		return errFull
	}
	d.flushed[uid] = rec
	return nil
}

func (d *disk) setFull(full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = full
}

func (d *disk) setFlushDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
}

// latestState returns the latest buffered pod state, which survives a clean shutdown.
func (d *disk) latestState(uid types.UID) pod.Record {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.buffered[uid]
}

// flushedState returns the latest flushed pod state, which survives a crash.
func (d *disk) flushedState(uid types.UID) pod.Record {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.flushed[uid]
}

func (d *disk) flushCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.writes)
}

// sink records the workers' events and reports.
type sink struct {
	startedAt time.Time

	mu       sync.Mutex // guards the fields below
	events   []string
	at       []time.Duration
	reports  map[types.UID]podworkers.Report
	finished []types.UID
}

func (s *sink) Publish(r podworkers.Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reports[r.Pod.UID] = r
}

func (s *sink) Event(_ *corev1.Pod, e plan.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, fmt.Sprintf("%s %s %s: %s", e.Type, e.Reason, e.Container, e.Message))
	s.at = append(s.at, time.Since(s.startedAt))
}

func (s *sink) Finished(p *corev1.Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finished = append(s.finished, p.UID)
}

func (s *sink) lastPublished(uid types.UID) podworkers.Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reports[uid]
}

func (s *sink) waitingReasons(uid types.UID) []pod.Wait { return s.lastPublished(uid).Waits }

func (s *sink) finishedPods() []types.UID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finished
}

// takeEvents returns and clears the recorded events.
func (s *sink) takeEvents() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.events
	s.events, s.at = nil, nil
	return out
}

// ports implements podworkers.HostPorts.
type ports struct {
	mu      sync.Mutex // guards holders
	holders map[int32]types.UID
}

func (h *ports) Claim(_ context.Context, p *corev1.Pod) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, port := range pod.HostPorts(&p.Spec) {
		if holder, taken := h.holders[port.Port]; taken && holder != p.UID {
			return pod.Errorf(pod.ClassConflict, "HostPortConflict", "cannot use port %d: %s has it", port.Port, holder)
		}
		h.holders[port.Port] = p.UID
	}
	return nil
}

func (h *ports) Adopt(p *corev1.Pod) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, port := range pod.HostPorts(&p.Spec) {
		h.holders[port.Port] = p.UID
	}
}

func (h *ports) Release(uid types.UID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for port, holder := range h.holders {
		if holder == uid {
			delete(h.holders, port)
		}
	}
}

// volumes implements podworkers.Volumes and podworkers.Messages.
type volumes struct {
	mu           sync.Mutex // guards the fields below
	fails        []error    // returned by the next calls
	setUps       int
	tornDown     []types.UID
	messages     map[string]string
	messageReads []string // container IDs passed to TerminationMessage
}

func (f *volumes) fail() error {
	if len(f.fails) == 0 {
		return nil
	}
	err := f.fails[0]
	f.fails = f.fails[1:]
	return err
}

func (f *volumes) SetUp(context.Context, *corev1.Pod) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setUps++
	return f.fail()
}

func (f *volumes) Mounts(_ context.Context, p *corev1.Pod, _ string, _ uint32, ips []string) ([]pod.Mount, error) {
	if len(ips) == 0 && !p.Spec.HostNetwork {
		return nil, errors.New("no addresses for the hosts file")
	}
	return nil, nil
}

func (f *volumes) Refresh(context.Context, *corev1.Pod) error { return nil }

func (f *volumes) TearDown(_ context.Context, uid types.UID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tornDown = append(f.tornDown, uid)
	return f.fail()
}

func (f *volumes) TerminationMessage(_ *corev1.Pod, c pod.Container) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.messageReads = append(f.messageReads, c.ID)
	return f.messages[fmt.Sprint(c.Name, c.Attempt)]
}

// prober records the calls of Set.
type prober struct {
	mu    sync.Mutex // guards calls
	calls map[types.UID][][]pod.ProbeTarget
}

func (r *prober) Set(p *corev1.Pod, targets []pod.ProbeTarget, _ probes.Inbox) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls[p.UID] = append(r.calls[p.UID], targets)
}

// takeCalls returns and clears a pod's calls. Each target is formatted as "kind container lastResult", followed by
// "inherited" if a previous agent started the container.
func (r *prober) takeCalls(uid types.UID) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []string
	for _, targets := range r.calls[uid] {
		var words []string
		for _, t := range targets {
			word := fmt.Sprintf("%s %s %s", t.Kind, t.Container.Name, t.Known)
			if t.Inherited {
				word += " inherited"
			}
			words = append(words, word)
		}
		out = append(out, strings.Join(words, ", "))
	}
	r.calls[uid] = nil
	return out
}

// shutdown stops the workers as on agent shutdown, with a timeout of ten seconds.
func (b *fixture) shutdown() {
	timeoutCtx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	b.workers.Stop(timeoutCtx)
}

// restart opens new workers with the same store and runtime.
func (b *fixture) restart() {
	var err error
	b.workers, err = podworkers.Open(context.Background(), b.config)
	require.NoError(b, err)
}

// runUnmanaged runs a pod directly in the runtime, without a worker.
func (b *fixture) runUnmanaged(p *corev1.Pod) {
	ctx := context.Background()
	must := func(_ string, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	must(b.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p, SpecHash: pod.SpecHash(p)}))
	for _, c := range p.Spec.Containers {
		b.addImage(c.Image)
		must(b.CreateContainer(ctx, runtime.ContainerRequest{Pod: p, Name: c.Name, ImageRef: c.Image, Sandbox: b.podStatus(p.UID).Sandboxes[0]}))
	}
	for _, c := range b.podStatus(p.UID).Containers {
		must(c.ID, b.StartContainer(ctx, c.ID))
	}
}

func newProbe(grace int64) *corev1.Probe {
	return &corev1.Probe{TerminationGracePeriodSeconds: &grace, FailureThreshold: 1, PeriodSeconds: 1}
}
