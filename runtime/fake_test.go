package runtime_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// fake is a client connected to fakecri.
type fake struct {
	testing.TB
	*runtime.Client
	server *fakecri.Server
}

// withFake runs a test against fakecri under synctest.
func withFake(t *testing.T, server fakecri.Options, client runtime.Options, test func(f fake)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		s := fakecri.New(server)
		client.Node.PodLogsDir = t.TempDir()
		client.RuntimeEndpoint, client.Dialer = "fake", s.Bufconn()
		c := runtime.New(client)
		ctx, cancel := context.WithCancel(context.Background())
		runErr := make(chan error, 1)
		go func() { runErr <- c.Run(ctx) }()
		require.NoError(t, c.Connect(t.Context()))
		test(fake{TB: t, Client: c, server: s})
		cancel()
		require.NoError(t, <-runErr)
		s.Close()
	})
}

func (f fake) count(rpc string) int {
	n := 0
	for _, call := range f.server.Calls() {
		if call.RPC == rpc {
			n++
		}
	}
	return n
}

func (f fake) pull(ctx context.Context, image string) (runtime.Image, error) {
	p := newPod("pulls", corev1.Container{Name: "main", Image: image, ImagePullPolicy: corev1.PullAlways})
	return f.PullImage(ctx, runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
}

// Pending pulls fail immediately when Run returns.
func TestPullCanceledOnShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fakecri.New(fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", PullLatency: time.Hour}}})
		c := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: s.Bufconn()})
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		tasks.Go(func() { require.NoError(t, c.Run(ctx)) })
		require.NoError(t, c.Connect(ctx))
		tasks.Go(func() {
			_, err := fake{TB: t, Client: c, server: s}.pull(t.Context(), "example/a:1")
			require.Equal(t, pod.ClassCancelled, pod.ClassOf(err))
		})
		synctest.Wait()
		cancel()
		tasks.Wait()
		s.Close()
	})
}

func TestPullFailures(t *testing.T) {
	rpcErr := func(code codes.Code, text string) fakecri.Image {
		return fakecri.Image{PullError: status.Error(code, text)}
	}
	for name, test := range map[string]struct {
		image  fakecri.Image
		class  pod.Class
		reason string
	}{
		"NotFound code":       {rpcErr(codes.NotFound, "failed to resolve: x: not found"), pod.ClassNotFound, "ErrImagePull"},
		"access denied":       {rpcErr(codes.NotFound, "pull access denied, repository does not exist or may require authorization: authorization failed"), pod.ClassUnauthorized, "ErrImagePull"},
		"forbidden":           {rpcErr(codes.Unknown, "unexpected status from HEAD request: 403 Forbidden"), pod.ClassUnauthorized, "ErrImagePull"},
		"connection refused":  {rpcErr(codes.Unknown, "dial tcp 192.0.2.1:443: connect: connection refused"), pod.ClassUnavailable, "RegistryUnavailable"},
		"server error":        {rpcErr(codes.Unknown, "unexpected status: 503 Service Unavailable"), pod.ClassUnavailable, "RegistryUnavailable"},
		"CRI error string":    {rpcErr(codes.Unknown, "RegistryUnavailable: pull of x failed"), pod.ClassUnavailable, "RegistryUnavailable"},
		"signature":           {rpcErr(codes.Unknown, "SignatureValidationFailed: x"), pod.ClassInvalid, "SignatureValidationFailed"},
		"runtime unavailable": {rpcErr(codes.Unavailable, "error reading from server: EOF"), pod.ClassUnavailable, "ErrImagePull"},
		"stalled":             {rpcErr(codes.Canceled, "context canceled"), pod.ClassUnavailable, "RegistryUnavailable"},
		"unrecognized error":  {rpcErr(codes.Unknown, "no space left on device"), pod.ClassUnknown, "ErrImagePull"},
	} {
		test.image.Ref = "example/a:1"
		t.Run(name, func(t *testing.T) {
			withFake(t, fakecri.Options{Images: []fakecri.Image{test.image}}, runtime.Options{}, func(f fake) {
				_, err := f.pull(f.Context(), "example/a:1")
				require.Equal(f, test.class, pod.ClassOf(err), "%v", err)
				require.Equal(f, test.reason, pod.ReasonOf(err, ""), "%v", err)
			})
		})
	}
}

func TestInspectImageFails(t *testing.T) {
	withFake(t, fakecri.Options{PullAny: true}, runtime.Options{}, func(f fake) {
		f.server.Inject(fakecri.Fault{RPC: "ImageStatus", Err: status.Error(codes.Internal, "metadata is broken")})
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		_, err := f.PullImage(f.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
		require.Equal(f, runtime.ReasonInspectImage, pod.ReasonOf(err, ""))
		require.Zero(f, f.count("PullImage"))
	})
}

// MaxSandboxStarts limits concurrent sandbox creations.
func TestSandboxStarts(t *testing.T) {
	server := fakecri.Options{Latency: map[string]time.Duration{"RunPodSandbox": time.Second}}
	withFake(t, server, runtime.Options{MaxSandboxStarts: 3}, func(f fake) {
		startedAt := time.Now()
		var creators sync.WaitGroup
		for i := range 9 {
			creators.Go(func() {
				_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: newPod(fmt.Sprintf("p%d", i))})
				require.NoError(f, err)
			})
		}
		creators.Wait()
		require.Equal(f, 3*time.Second, time.Since(startedAt))
	})
}

// The error class is derived from the NetworkReady condition.
func TestNetworkNotReady(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		f.server.SetReady(true, false, "cni plugin not initialized")
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: newPod("a")})
		require.Equal(f, pod.ClassNetwork, pod.ClassOf(err), "%v", err)
		require.Equal(f, runtime.ReasonNetwork, pod.ReasonOf(err, ""))
		got, err := f.Status(f.Context())
		require.NoError(f, err)
		require.True(f, got.RuntimeReady)
		require.False(f, got.NetworkReady)
		require.Equal(f, "cni plugin not initialized", got.NetworkMessage)
	})
}

// The error class depends on the gRPC code, not the message.
func TestErrorClasses(t *testing.T) {
	for code, want := range map[codes.Code]pod.Class{
		codes.NotFound: pod.ClassNotFound, codes.AlreadyExists: pod.ClassExists, codes.Unavailable: pod.ClassUnavailable,
		codes.DeadlineExceeded: pod.ClassDeadline, codes.Canceled: pod.ClassCancelled, codes.InvalidArgument: pod.ClassInvalid,
		codes.FailedPrecondition: pod.ClassInvalid, codes.Unknown: pod.ClassUnknown, codes.Internal: pod.ClassUnknown,
	} {
		withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
			f.server.Inject(fakecri.Fault{RPC: "StartContainer", Err: status.Error(code, "connection refused: not found")})
			err := f.StartContainer(f.Context(), "c-1")
			require.Equal(f, want, pod.ClassOf(err), "%v", code)
			require.Equal(f, runtime.ReasonRunContainer, pod.ReasonOf(err, ""))
			require.EqualError(f, err, "cannot start container c-1: connection refused: not found")
			require.Equal(f, code, status.Code(err), "the gRPC status is preserved")
		})
	}
}

// Sandboxes that hang in CNI must not block a host network pod, such as the CNI daemon.
func TestHungNetwork(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{MaxSandboxStarts: 2}, func(f fake) {
		remove := f.server.Inject(fakecri.Fault{RPC: "RunPodSandbox", Match: func(c fakecri.Call) bool { return c.UID != "uid-agent" }, Mode: fakecri.HangBefore, Times: -1})
		defer remove()
		var others sync.WaitGroup
		for i := range 4 {
			others.Go(func() {
				_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: newPod(fmt.Sprintf("p%d", i))})
				require.Error(f, err)
			})
		}
		time.Sleep(time.Second)
		agent := newPod("agent")
		agent.UID, agent.Spec.HostNetwork = "uid-agent", true
		startedAt := time.Now()
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: agent})
		require.NoError(f, err)
		require.Zero(f, time.Since(startedAt))
		others.Wait()
	})
}

// Calls time out after RequestTimeout, plus the grace period for a stop. Cancellation takes effect immediately.
func TestHungRuntime(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		f.server.Inject(fakecri.Fault{Mode: fakecri.HangBefore, Times: -1})
		for name, test := range map[string]struct {
			want time.Duration
			call func(context.Context) error
		}{
			"list":       {2 * time.Minute, func(ctx context.Context) error { _, err := f.List(ctx); return err }},
			"stop":       {2*time.Minute + 30*time.Second, func(ctx context.Context) error { return f.StopContainer(ctx, "c", 30*time.Second) }},
			"kill":       {2 * time.Minute, func(ctx context.Context) error { return f.KillContainer(ctx, "c") }},
			"zero grace": {2*time.Minute + 2*time.Second, func(ctx context.Context) error { return f.StopContainer(ctx, "c", 0) }},
		} {
			startedAt := time.Now()
			err := test.call(f.Context())
			require.Equal(f, pod.ClassDeadline, pod.ClassOf(err), name)
			require.Equal(f, test.want, time.Since(startedAt), name)
		}
		ctx, cancel := context.WithTimeout(f.Context(), time.Second)
		defer cancel()
		startedAt := time.Now()
		require.Equal(f, pod.ClassDeadline, pod.ClassOf(f.StopContainer(ctx, "c", time.Minute)))
		require.Equal(f, time.Second, time.Since(startedAt))
	})
}

// An object that is removed between the list and status calls is omitted without an error.
func TestRemovedDuringInspect(t *testing.T) {
	server := fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", Present: true}}}
	withFake(t, server, runtime.Options{}, func(f fake) {
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		f.server.Inject(fakecri.Fault{RPC: "PodSandboxStatus", Err: status.Error(codes.NotFound, "gone")})
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		require.Empty(f, o.Sandboxes)
		f.server.Inject(fakecri.Fault{RPC: "PodSandboxStatus", Err: status.Error(codes.Internal, "broken")})
		_, err = f.Inspect(f.Context(), p.UID)
		require.Error(f, err, "a partial status must not be returned")
		o, err = f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		require.Len(f, o.Sandboxes, 1)
	})
}

// Containers from before a power failure count as stopped, even if the runtime's metadata is corrupt.
func TestContainersFromPreviousBoot(t *testing.T) {
	withFake(t, fakecri.Options{PullAny: true}, runtime.Options{Node: convert.Node{BootID: "first"}}, func(f fake) {
		const uid = "uid-a"
		f.startOne("a")
		before, err := f.Inspect(f.Context(), uid)
		require.NoError(f, err)
		require.False(f, before.Sandboxes[0].EarlierBoot)
		require.Equal(f, pod.StateRunning, before.Containers[0].State)

		after := runtime.New(runtime.Options{Node: convert.Node{BootID: "second"}, RuntimeEndpoint: "fake", Dialer: f.server.Bufconn()})
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		go func() { _ = after.Run(ctx) }()
		require.NoError(f, after.Connect(ctx))
		broken := status.Error(codes.Unknown, "unexpected end of JSON input")
		f.server.Inject(fakecri.Fault{RPC: "PodSandboxStatus", Err: broken})
		f.server.Inject(fakecri.Fault{RPC: "ContainerStatus", Err: broken})
		seen, err := after.Inspect(ctx, uid)
		require.NoError(f, err)
		require.True(f, seen.Sandboxes[0].EarlierBoot)
		require.False(f, seen.Live(), "no sandbox or container may count as running")
		require.Equal(f, pod.ReasonStatusUnknown, seen.Containers[0].Reason)
		require.EqualValues(f, pod.ExitCodeLost, seen.Containers[0].ExitCode)
		listing, err := after.List(ctx)
		require.NoError(f, err)
		require.False(f, listing.Pods[uid].Live())
	})
}

// Another agent's sandboxes are listed as foreign and not as pods.
func TestOtherAgentsSandboxes(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		p := newPod("mine")
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		foreignID := runOtherAgentsSandbox(f, f.server)
		listing, err := f.List(f.Context())
		require.NoError(f, err)
		require.Equal(f, []string{foreignID}, listing.Foreign)
		require.Len(f, listing.Pods, 1)
		o, err := f.Inspect(f.Context(), "uid-theirs")
		require.NoError(f, err)
		require.Empty(f, o.Sandboxes)
	})
}

func TestEphemeralTarget(t *testing.T) {
	server := fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", Present: true}}}
	withFake(t, server, runtime.Options{}, func(f fake) {
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		p.Spec.EphemeralContainers = []corev1.EphemeralContainer{{
			Name: "debug", Image: "example/a:1", TargetContainerName: "main",
		}}
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		image, err := f.PullImage(f.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
		require.NoError(f, err)
		request := runtime.ContainerRequest{Pod: p, Name: "debug", Sandbox: o.Sandboxes[0], ImageRef: image.Ref}
		_, err = f.CreateContainer(f.Context(), request)
		require.ErrorContains(f, err, "target container main is not running")
		request.Name = "main"
		id, err := f.CreateContainer(f.Context(), request)
		require.NoError(f, err)
		require.NoError(f, f.StartContainer(f.Context(), id))
		request.Name = "debug"
		_, err = f.CreateContainer(f.Context(), request)
		require.NoError(f, err)
	})
}

// WatchEvents delivers only the events of nodelet's pods, and returns an error when the stream breaks.
func TestEvents(t *testing.T) {
	server := fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", Present: true}}}
	withFake(t, server, runtime.Options{}, func(f fake) {
		out := make(chan runtime.ContainerEvent, 100)
		record := func(e runtime.ContainerEvent) { out <- e }
		streamErr := make(chan error, 1)
		go func() { streamErr <- f.WatchEvents(f.Context(), record) }()
		synctest.Wait()
		runOtherAgentsSandbox(f, f.server)
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		sandbox, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		synctest.Wait()
		require.NotEmpty(f, out)
		for len(out) > 0 {
			event := <-out
			require.Equal(f, p.UID, event.UID)
			require.Equal(f, sandbox, event.ID)
		}
		got, err := f.Status(f.Context())
		require.NoError(f, err)
		require.Equal(f, runtime.EventsCRI, got.Events)
		f.server.Crash()
		require.Equal(f, pod.ClassUnavailable, pod.ClassOf(<-streamErr))
		require.Equal(f, pod.ClassUnavailable, pod.ClassOf(f.WatchEvents(f.Context(), record)))
		require.NoError(f, f.server.Resume())
		ctx, cancel := context.WithTimeout(f.Context(), time.Minute)
		defer cancel()
		for f.WatchEvents(ctx, record) != nil && ctx.Err() == nil {
			time.Sleep(time.Second) // a caller's retry delay
		}
		require.NotNil(f, ctx.Err(), "the stream reconnects")
	})
}

// WatchEvents fails immediately if the runtime has no event service.
func TestNoEvents(t *testing.T) {
	withFake(t, fakecri.Options{NoEvents: true}, runtime.Options{}, func(f fake) {
		err := f.WatchEvents(f.Context(), func(runtime.ContainerEvent) {})
		require.Equal(f, pod.ClassInvalid, pod.ClassOf(err), "%v", err)
		got, err := f.Status(f.Context())
		require.NoError(f, err)
		require.Equal(f, runtime.EventsNone, got.Events)
	})
}

// The client retries connecting indefinitely.
func TestConnectWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fakecri.New(fakecri.Options{})
		dialer := s.Bufconn()
		s.Crash()
		c := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: dialer, ResolvConf: "/etc/resolv.conf"})
		ctx, cancel := context.WithCancel(t.Context())
		runErr := make(chan error, 1)
		go func() { runErr <- c.Run(ctx) }()
		_, err := c.List(ctx)
		require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err))
		time.Sleep(time.Hour)
		wait, done := context.WithTimeout(ctx, time.Second)
		require.Equal(t, pod.ClassDeadline, pod.ClassOf(c.Connect(wait)))
		done()
		require.NoError(t, s.Resume())
		require.NoError(t, c.Connect(ctx))
		_, err = c.List(ctx)
		require.NoError(t, err)
		require.Error(t, c.Run(ctx), "a client runs once")
		cancel()
		require.NoError(t, <-runErr)
		s.Close()
	})
}

// A retry after a lost response fails with a name conflict, and Inspect finds the created object.
func TestLostReply(t *testing.T) {
	server := fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1", Present: true}}}
	withFake(t, server, runtime.Options{}, func(f fake) {
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		for _, rpc := range []string{"RunPodSandbox", "CreateContainer"} {
			f.server.Inject(fakecri.Fault{RPC: rpc, Mode: fakecri.FailAfter})
		}
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.Equal(f, pod.ClassUnavailable, pod.ClassOf(err))
		_, err = f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.Equal(f, pod.ClassExists, pod.ClassOf(err))
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		require.Len(f, o.Sandboxes, 1)
		image, err := f.PullImage(f.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
		require.NoError(f, err)
		request := runtime.ContainerRequest{Pod: p, Name: "main", Sandbox: o.Sandboxes[0], ImageRef: image.Ref}
		_, err = f.CreateContainer(f.Context(), request)
		require.Equal(f, pod.ClassUnavailable, pod.ClassOf(err))
		_, err = f.CreateContainer(f.Context(), request)
		require.Equal(f, pod.ClassExists, pod.ClassOf(err))
		o, err = f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		require.Len(f, o.Containers, 1)
		require.Equal(f, pod.StateCreated, o.Containers[0].State)
		require.Equal(f, "example/a:1", o.Containers[0].Image)
	})
}

// An invalid request fails with an error that names the object.
func TestBadRequests(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{ResolvConf: "/nonexistent/resolv.conf"}, func(f fake) {
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		_, err := f.CreateContainer(f.Context(), runtime.ContainerRequest{Pod: p, Name: "other"})
		require.Equal(f, pod.ClassInvalid, pod.ClassOf(err))
		require.ErrorContains(f, err, "container other of pod shop/a")
		require.Zero(f, f.count("RunPodSandbox"))
		_, err = f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err, "a missing resolv.conf is only a warning")
		require.Contains(f, fmt.Sprint(f.CheckSandbox(runtime.SandboxRequest{Pod: p})), "pod shop/a has no nameserver")
	})
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		p := newPod("a", corev1.Container{Name: "main", Image: "example/a:1"})
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		_, err = f.CreateContainer(f.Context(), runtime.ContainerRequest{Pod: p, Name: "main", Sandbox: o.Sandboxes[0], ImageRef: "sha256:gone"})
		require.Equal(f, pod.ClassNotFound, pod.ClassOf(err))
		require.ErrorContains(f, err, "sha256:gone")
	})
	c := runtime.New(runtime.Options{})
	require.Error(t, c.Run(t.Context()), "no endpoint")
}
