package runtime_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// waitTimeout is generous, because the host may be under load.
const waitTimeout = time.Minute

// calls counts the calls of a client by name.
type calls struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *calls) observe(op string, _ time.Duration, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[op]++
}

func (c *calls) take() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.counts
	c.counts = map[string]int{}
	return out
}

// realClient is a client of a private containerd.
type realClient struct {
	*runtime.Client
	containerd *testenv.Containerd
	calls      *calls
	logs       string
	links      string
}

// newRealClient starts a containerd and connects to it.
func newRealClient(t *testing.T, flavor testenv.Flavor) realClient {
	t.Helper()
	return connect(t, testenv.ForTest(t, flavor))
}

func connect(t *testing.T, containerd *testenv.Containerd) realClient {
	t.Helper()
	r := realClient{containerd: containerd, calls: &calls{counts: map[string]int{}}, logs: t.TempDir(), links: t.TempDir()}
	r.Client = runtime.New(runtime.Options{
		RuntimeEndpoint: containerd.Address(), ContainerLogLinksDir: r.links,
		Node: convert.Node{Name: "node-1", PodLogsDir: r.logs, HostIPs: []string{"192.0.2.1"}, MinOOMScoreAdj: 1000}, Observe: r.calls.observe,
	})
	run(t, r.Client)
	return r
}

// run runs a client until the test ends and waits until it is connected.
func run(t *testing.T, c *runtime.Client) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	runErr := make(chan error, 1)
	go func() { runErr <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-runErr)
	})
	wait, done := context.WithTimeout(t.Context(), waitTimeout)
	defer done()
	require.NoError(t, c.Connect(wait))
}

func newPod(name string, containers ...corev1.Container) *corev1.Pod {
	for i := range containers {
		if containers[i].Image == "" {
			containers[i].Image = testenv.BusyboxImage
		}
	}
	return &corev1.Pod{
		Name: name, Namespace: "shop", UID: types.UID("uid-" + name), Labels: map[string]string{"app": name},
		Spec: corev1.PodSpec{Containers: containers, DNSPolicy: corev1.DNSDefault, RestartPolicy: corev1.RestartPolicyNever},
	}
}

func shell(name, script string) corev1.Container {
	return corev1.Container{Name: name, Command: []string{"sh", "-c", script}, ImagePullPolicy: corev1.PullNever}
}

// start creates a pod's sandbox and starts its containers.
func (r realClient) start(t *testing.T, p *corev1.Pod) (sandbox pod.Sandbox, ids map[string]string) {
	t.Helper()
	ctx := t.Context()
	_, err := r.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p, SpecHash: pod.SpecHash(p)})
	require.NoError(t, err)
	o, err := r.Inspect(ctx, p.UID)
	require.NoError(t, err)
	sandbox, ok := o.Newest()
	require.True(t, ok)
	ids = map[string]string{}
	for i := range p.Spec.Containers {
		c := &p.Spec.Containers[i]
		image, err := r.PullImage(ctx, runtime.ImageRequest{Pod: p, Container: c})
		require.NoError(t, err)
		id, err := r.CreateContainer(ctx, runtime.ContainerRequest{Pod: p, Name: c.Name, Sandbox: sandbox, ImageRef: image.Ref, SpecHash: pod.SpecHash(p)})
		require.NoError(t, err)
		require.NoError(t, r.StartContainer(ctx, id))
		ids[c.Name] = id
	}
	return sandbox, ids
}

// eventually polls a pod until its status meets the condition.
func (r realClient) eventually(t *testing.T, uid types.UID, condition func(runtime.PodStatus) bool) runtime.PodStatus {
	t.Helper()
	var o runtime.PodStatus
	var err error
	if !testenv.Poll(waitTimeout, 10*time.Millisecond, func() bool { o, err = r.Inspect(t.Context(), uid); return err == nil && condition(o) }) {
		t.Fatalf("timed out waiting for pod %s: %+v, error %v", uid, o, err)
	}
	return o
}

func exited(name string) func(runtime.PodStatus) bool {
	return func(o runtime.PodStatus) bool {
		c, ok := o.Latest(name)
		return ok && c.State == pod.StateExited
	}
}

func TestRealPodLifecycle(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			ctx := t.Context()
			p := newPod("life", shell("main", `echo "hello $WHO from $IP"; exit 3`), shell("side", "sleep 1000"))
			p.Annotations = map[string]string{pod.SourceAnnotation: "file", pod.OriginAnnotation: "/m/life.yaml"}
			p.Spec.TerminationGracePeriodSeconds = new(int64(7))
			p.Spec.Containers[0].Env = []corev1.EnvVar{
				{Name: "A", Value: "wor"},
				{Name: "WHO", Value: "$(A)ld"},
				{Name: "IP", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.podIP"}}},
			}
			sandbox, ids := r.start(t, p)
			require.True(t, sandbox.Ready)
			require.False(t, sandbox.HostNetwork)
			require.Len(t, sandbox.IPs, 1)
			require.Equal(t, pod.Identity{
				UID: p.UID, Key: pod.KeyOf(p), Spec: pod.SpecHash(p), GraceSeconds: 7, Source: "file", Origin: "/m/life.yaml",
			}, sandbox.Identity)

			o := r.eventually(t, p.UID, exited("main"))
			main, _ := o.Latest("main")
			require.EqualValues(t, 3, main.ExitCode)
			require.Equal(t, "Error", main.Reason)
			require.Equal(t, pod.KindNormal, main.Kind)
			require.Equal(t, testenv.BusyboxImage, main.Image)
			require.NotEmpty(t, main.ImageID)
			require.Equal(t, pod.ContainerHash(&p.Spec.Containers[0]), main.Hash)
			require.False(t, main.StartedAt.IsZero())
			require.False(t, main.FinishedAt.Before(main.StartedAt))
			require.Equal(t, filepath.Join(r.logs, "shop_life_uid-life", "main", "0.log"), main.LogPath)
			text, err := os.ReadFile(main.LogPath)
			require.NoError(t, err)
			require.Contains(t, string(text), "hello world from "+sandbox.IPs[0])
			link, err := os.Readlink(filepath.Join(r.links, "life_shop_main-"+main.ID+".log"))
			require.NoError(t, err)
			require.Equal(t, main.LogPath, link)

			// A pod that does not change costs two list calls.
			r.calls.take()
			again, err := r.Inspect(ctx, p.UID)
			require.NoError(t, err)
			require.Equal(t, map[string]int{"ListPodSandbox": 1, "ListContainers": 1}, r.calls.take())
			require.Equal(t, o, withTimesOf(o, again))

			// Reusing an attempt number fails, which prevents duplicates.
			_, err = r.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p})
			require.Equal(t, pod.ClassExists, pod.ClassOf(err), "%v", err)
			_, err = r.CreateContainer(ctx, runtime.ContainerRequest{Pod: p, Name: "main", Sandbox: sandbox, ImageRef: main.ImageID})
			require.Equal(t, pod.ClassExists, pod.ClassOf(err), "%v", err)

			// KillContainer bypasses the runtime.
			require.NoError(t, r.KillContainer(ctx, ids["side"]))
			o = r.eventually(t, p.UID, exited("side"))
			side, _ := o.Latest("side")
			require.EqualValues(t, 137, side.ExitCode)
			require.NoError(t, r.KillContainer(ctx, ids["side"]), "killing an exited container succeeds")

			for range 2 { // the calls are idempotent
				require.NoError(t, r.RemoveContainer(ctx, main.ID))
				require.NoError(t, r.StopSandbox(ctx, sandbox.ID))
				require.NoError(t, r.RemoveSandbox(ctx, sandbox.ID))
				require.NoError(t, r.StopContainer(ctx, main.ID, time.Second))
				require.NoError(t, r.KillContainer(ctx, main.ID))
			}
			require.NoFileExists(t, filepath.Join(r.links, "life_shop_main-"+main.ID+".log"))
			require.FileExists(t, main.LogPath)
			listing, err := r.List(ctx)
			require.NoError(t, err)
			require.Empty(t, listing.Pods)
		})
	}
}

func TestRealListing(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			ctx := t.Context()
			a, b := newPod("a", shell("main", "sleep 1000")), newPod("b", shell("main", "sleep 1000"))
			sandbox, _ := r.start(t, a)
			r.start(t, b)
			listing, err := r.List(ctx)
			require.NoError(t, err)
			require.Len(t, listing.Pods, 2)
			require.Empty(t, listing.Foreign)
			for _, p := range []*corev1.Pod{a, b} {
				o := listing.Pods[p.UID]
				inspected, err := r.Inspect(ctx, p.UID)
				require.NoError(t, err)
				require.Equal(t, o, withTimesOf(o, inspected), "the listing includes the cached details")
			}
			require.NoError(t, r.StopSandbox(ctx, sandbox.ID))
			o := r.eventually(t, a.UID, func(o runtime.PodStatus) bool { return !o.Live() })
			require.Empty(t, o.Sandboxes[0].IPs)
			require.NoError(t, r.RemoveSandbox(ctx, sandbox.ID))
			listing, err = r.List(ctx)
			require.NoError(t, err)
			require.Len(t, listing.Pods, 1)
			status, err := r.Status(ctx)
			require.NoError(t, err)
			require.Equal(t, "containerd", status.Name)
			require.NotEmpty(t, status.Version)
			require.True(t, status.RuntimeReady)
			require.True(t, status.NetworkReady)
			if r.containerd.Flavor() == testenv.Debian {
				require.Equal(t, testenv.PauseImage, status.SandboxImage)
			}
			require.Equal(t, runtime.EventsNone, status.Events)
		})
	}
}

// eventRecorder records the events from Client.WatchEvents.
type eventRecorder struct {
	mu   sync.Mutex
	seen []runtime.ContainerEvent
}

func (h *eventRecorder) add(e runtime.ContainerEvent) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seen = append(h.seen, e)
}

func (h *eventRecorder) has(want runtime.ContainerEvent) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Contains(h.seen, want)
}

func watchEvents(t *testing.T, c *runtime.Client) (*eventRecorder, <-chan error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	streamErr := make(chan error, 1)
	seen := &eventRecorder{}
	var tasks sync.WaitGroup
	tasks.Go(func() { streamErr <- c.WatchEvents(ctx, seen.add) })
	t.Cleanup(func() {
		cancel()
		tasks.Wait()
	})
	return seen, streamErr
}

func TestRealEvents(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			seen, streamErr := watchEvents(t, r.Client)
			source := map[testenv.Flavor]string{testenv.Debian: runtime.EventsContainerd, testenv.V2: runtime.EventsCRI}[r.containerd.Flavor()]
			require.Eventually(t, func() bool {
				status, err := r.Status(t.Context())
				return err == nil && status.Events == source
			}, waitTimeout, 10*time.Millisecond)

			p := newPod("events", shell("main", "sleep 0.3; exit 4"))
			sandbox, ids := r.start(t, p)
			for _, want := range []runtime.ContainerEvent{
				{UID: p.UID, ID: ids["main"]},
				{UID: p.UID, ID: ids["main"], Exited: true},
			} {
				require.Eventually(t, func() bool { return seen.has(want) }, waitTimeout, time.Millisecond, "%+v in %+v", want, seen)
			}
			// An event can arrive before the status reflects it.
			o := r.eventually(t, p.UID, func(o runtime.PodStatus) bool {
				main, _ := o.Latest("main")
				return main.State == pod.StateExited
			})
			main, _ := o.Latest("main")
			require.EqualValues(t, 4, main.ExitCode)

			require.NoError(t, r.StopSandbox(t.Context(), sandbox.ID))
			stopped := runtime.ContainerEvent{UID: p.UID, ID: sandbox.ID, Exited: true}
			require.Eventually(t, func() bool { return seen.has(stopped) }, waitTimeout, time.Millisecond)

			require.NoError(t, r.containerd.Kill9(t.Context()))
			select {
			case err := <-streamErr:
				require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err), "%v", err)
			case <-time.After(waitTimeout):
				t.Fatal("the event stream did not fail after the runtime was killed")
			}
		})
	}
}

func TestRealReconnect(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			ctx := t.Context()
			p := newPod("reconnect", shell("main", "sleep 1000"))
			_, ids := r.start(t, p)
			before, err := r.Inspect(ctx, p.UID)
			require.NoError(t, err)
			require.NoError(t, r.containerd.Kill9(ctx))
			require.Eventually(t, func() bool {
				_, err := r.Inspect(ctx, p.UID)
				return pod.ClassOf(err) == pod.ClassUnavailable
			}, waitTimeout, 10*time.Millisecond)
			require.NoError(t, r.containerd.Restart(ctx))
			after := r.eventually(t, p.UID, func(o runtime.PodStatus) bool { return len(o.Containers) == 1 })
			require.Equal(t, before.Containers, after.Containers)
			require.Equal(t, before.Sandboxes, after.Sandboxes)
			require.NoError(t, r.StopContainer(ctx, ids["main"], time.Second))
			seen, _ := watchEvents(t, r.Client)
			other := newPod("later", shell("main", "true"))
			_, ids = r.start(t, other)
			require.Eventually(t, func() bool {
				return seen.has(runtime.ContainerEvent{UID: other.UID, ID: ids["main"], Exited: true})
			}, waitTimeout, 10*time.Millisecond)
		})
	}
}

// TestRealLateRuntime checks that the client may start before the runtime.
func TestRealLateRuntime(t *testing.T) {
	needs.Isolation(t)
	containerd := testenv.ForTest(t, testenv.V2)
	require.NoError(t, containerd.Kill9(t.Context()))
	c := runtime.New(runtime.Options{RuntimeEndpoint: containerd.Endpoint()})
	ctx, cancel := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- c.Run(ctx) }()
	_, err := c.List(ctx)
	require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err))
	require.True(t, strings.HasPrefix(err.Error(), "cannot "), err)
	require.NoError(t, containerd.Restart(ctx))
	wait, done := context.WithTimeout(ctx, waitTimeout)
	defer done()
	require.NoError(t, c.Connect(wait))
	_, err = c.List(ctx)
	require.NoError(t, err)
	cancel()
	require.NoError(t, <-runErr)
	_, err = c.List(t.Context())
	require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err))
}

// withTimesOf returns o with the timestamps of other, so that the two can be compared.
func withTimesOf(other, o runtime.PodStatus) runtime.PodStatus {
	o.TakenAt, o.DoneAt = other.TakenAt, other.DoneAt
	return o
}
