package runtime

import (
	"context"
	"fmt"
	"math"
	"net"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"k8s.io/apimachinery/pkg/util/wait"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// maxMessageBytes matches the kubelet's limit.
const maxMessageBytes = 16 << 20

// services combines the two CRI services.
type services struct {
	runtimeapi.RuntimeServiceClient
	runtimeapi.ImageServiceClient
}

const (
	dialBackoffMin = 100 * time.Millisecond
	dialBackoffMax = 3 * time.Second
	dialTimeout    = 10 * time.Second
)

// transport connects to the runtime, and adds a timeout, a trace span and metrics to each call.
type transport struct {
	runtimeEndpoint, imageEndpoint string
	dialer                         func(context.Context, string) (net.Conn, error) // nil for Unix sockets
	timeout                        time.Duration
	observe                        func(op string, took time.Duration, err error)
	trace                          func(ctx context.Context, op string) (context.Context, func(error))

	conn      atomic.Pointer[connection] // nil until the runtime first responds
	dials     atomic.Int64               // increases with each reconnection
	dialErr   atomic.Pointer[error]
	connected chan struct{} // closed once conn is set
	attempted chan struct{} // closed after the first dial
}

func newTransport(o Options) *transport {
	return &transport{
		runtimeEndpoint: o.RuntimeEndpoint, imageEndpoint: o.ImageEndpoint, dialer: o.Dialer,
		timeout: o.RequestTimeout, observe: o.Observe, trace: o.Trace,
		connected: make(chan struct{}), attempted: make(chan struct{}),
	}
}

func (t *transport) connect(ctx context.Context) error {
	retry := wait.Backoff{Duration: dialBackoffMin, Cap: dialBackoffMax, Factor: 2, Steps: math.MaxInt}
	attempted := sync.OnceFunc(func() { close(t.attempted) })
	defer attempted()
	return retry.DelayFunc().Until(ctx, true, true, func(ctx context.Context) (bool, error) {
		startedAt := time.Now()
		attempt, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := t.dial(attempt)
		cancel()
		t.observe("Connect", time.Since(startedAt), err)
		if err == nil {
			t.conn.Store(conn)
			close(t.connected)
			return true, nil
		}
		cause := explainDialError(t.runtimeEndpoint, err)
		if ctx.Err() == nil {
			t.dialErr.Store(&cause)
		}
		attempted()
		return false, nil
	})
}

// connection returns the connection or the last dial error. It waits for the first attempt, because the attempt is quick,
// while a caller that got an error would back off for much longer.
func (t *transport) connection(ctx context.Context) (*connection, error) {
	select {
	case <-t.attempted:
	case <-ctx.Done():
	}
	if conn := t.conn.Load(); conn != nil {
		return conn, nil
	}
	if cause := t.dialErr.Load(); cause != nil {
		return nil, pod.Errorf(pod.ClassUnavailable, "", "cannot call the container runtime: %w", *cause)
	}
	return nil, pod.Errorf(pod.ClassUnavailable, "", "cannot call the container runtime: %s is not connected", t.runtimeEndpoint)
}

// ready returns an error unless the transport has connected.
func (t *transport) ready(ctx context.Context) error {
	_, err := t.connection(ctx)
	return err
}

func (t *transport) close() {
	if conn := t.conn.Swap(nil); conn != nil {
		conn.close()
	}
}

// Invoke implements [grpc.ClientConnInterface].
func (t *transport) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	conn, err := t.connection(ctx)
	if err != nil {
		return err
	}
	op := path.Base(method)
	ctx, end := t.trace(ctx, op)
	if timeout := timeoutOf(request, t.timeout); timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	startedAt := time.Now()
	err = conn.maskSecrets(ctx, request, reply, conn.invoke(ctx, method, request, reply, options...))
	outcome := err
	if r, ok := reply.(*runtimeapi.ExecSyncResponse); ok && r.GetExitCode() != 0 {
		outcome = fmt.Errorf("the command exited with code %d", r.GetExitCode()) // the kubelet's metrics also count this as an error
	}
	t.observe(op, time.Since(startedAt), outcome)
	end(outcome)
	return err
}

// NewStream implements [grpc.ClientConnInterface].
func (t *transport) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	conn, err := t.connection(ctx)
	if err != nil {
		return nil, err
	}
	return conn.runtime.NewStream(ctx, desc, method, options...)
}

// timeoutOf returns a request's timeout, or zero for none.
func timeoutOf(request any, base time.Duration) time.Duration {
	switch r := request.(type) {
	case *runtimeapi.RunPodSandboxRequest:
		return 2 * base
	case *runtimeapi.StopContainerRequest:
		return base + time.Duration(r.GetTimeout())*time.Second
	case *runtimeapi.ExecSyncRequest:
		return base + time.Duration(r.GetTimeout())*time.Second
	case *runtimeapi.PullImageRequest:
		return 0
	}
	return base
}
