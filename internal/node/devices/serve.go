package devices

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/net/netutil"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	podresourcesapi "k8s.io/kubelet/pkg/apis/podresources/v1"

	"nodelet.dev/nodelet/internal/node/plugins"
)

// The kubelet's names below the root.
const (
	pluginsDir      = "device-plugins"
	podResourcesDir = "pod-resources"
	socketName      = "kubelet.sock"
)

// Limits of each socket. The rate is the kubelet's for the pod-resources API.
const (
	maxConnections    = 256
	maxStreams        = 16 // of one connection
	maxRequestBytes   = 16 << 10
	requestsPerSecond = 100
	podResourcesBurst = 10
	// registrationBurst lets all plug-ins register at once after a restart.
	registrationBurst = 256
)

// Serves reports whether this agent serves the plug-in directory. It waits until Run has tried to listen.
func (m *Manager) Serves(ctx context.Context) bool {
	select {
	case <-m.started:
		return m.serving
	case <-ctx.Done():
		return false
	}
}

// serve starts both servers and returns a function that stops them.
func (m *Manager) serve(ctx context.Context) (stop func()) {
	defer close(m.started)
	if m.o.Root == "" {
		return func() {}
	}
	stopPlugins, err := serveIn(ctx, filepath.Join(m.o.Root, pluginsDir), registrationBurst, func(s *grpc.Server) {
		pluginapi.RegisterRegistrationServer(s, registrationServer{m: m})
	})
	if err != nil {
		m.o.Event(corev1.EventTypeWarning, "DevicePluginsUnavailable", "Device plug-ins cannot register until nodelet restarts: "+err.Error())
		return func() {}
	}
	m.serving = true
	stopLister, err := serveIn(ctx, filepath.Join(m.o.Root, podResourcesDir), podResourcesBurst, func(s *grpc.Server) {
		podresourcesapi.RegisterPodResourcesListerServer(s, podResourcesServer{m: m})
	})
	if err != nil {
		m.o.Event(corev1.EventTypeWarning, "PodResourcesUnavailable", "The pod-resources API is not served: "+err.Error())
		return stopPlugins
	}
	return func() { stopLister(); stopPlugins() }
}

// serveIn serves kubelet.sock in a directory that no other process serves.
func serveIn(ctx context.Context, dir string, burst int, register func(*grpc.Server)) (stop func(), err error) {
	path := filepath.Join(dir, socketName)
	lock, err := lockSocketDir(ctx, dir)
	if err != nil {
		return nil, err
	}
	l, err := withAddress(path, func(address string) (*net.UnixListener, error) {
		return net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: address})
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot listen on %s: %w", path, err), lock.Close())
	}
	l.SetUnlinkOnClose(false)      // a kubelet may have replaced the socket by then
	socketInfo, _ := os.Stat(path) // nil matches no file
	limit := rate.NewLimiter(requestsPerSecond, burst)
	s := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequestBytes), grpc.MaxConcurrentStreams(maxStreams), grpc.ConnectionTimeout(connectTimeout),
		grpc.WaitForHandlers(true),
		grpc.UnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if !limit.Allow() {
				return nil, status.Errorf(codes.ResourceExhausted, "rejected by rate limit: at most %d requests per second", requestsPerSecond)
			}
			return handle(ctx, request)
		}))
	register(s)
	var served sync.WaitGroup
	served.Go(func() {
		if err := s.Serve(netutil.LimitListener(l, maxConnections)); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			klog.ErrorS(err, "Cannot serve a socket", "socket", path)
		}
	})
	return func() {
		if now, err := os.Stat(path); err == nil && os.SameFile(socketInfo, now) {
			_ = os.Remove(path) // otherwise the next start removes it
		}
		s.Stop()
		served.Wait()
		_ = lock.Close() // read-only
	}, nil
}

// lockSocketDir locks a directory and removes its sockets, which makes plug-ins register again. The lock excludes other
// agents. A kubelet takes none, and is recognized by its socket.
func lockSocketDir(ctx context.Context, dir string) (_ *os.File, err error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = lock.Close() // read-only
		}
	}()
	if errors.Is(unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("another agent serves %s", dir)
	}
	conn, err := dialSocket(ctx, filepath.Join(dir, socketName))
	if err == nil {
		_ = conn.Close() // nothing was sent
		return nil, fmt.Errorf("a kubelet serves %s", dir)
	}
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ECONNREFUSED) {
		return nil, fmt.Errorf("cannot check whether a kubelet serves %s: %w", dir, err)
	}
	entries, err := lock.ReadDir(-1)
	for _, e := range entries {
		if e.Type() != fs.ModeSocket {
			continue
		}
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return lock, err
}

func dialSocket(ctx context.Context, path string) (net.Conn, error) {
	return withAddress(path, func(address string) (net.Conn, error) { return plugins.DialUnix(ctx, address) })
}

// withAddress calls use with a socket address for path. A path below a long root directory does not fit in one.
func withAddress[T any](path string, use func(address string) (T, error)) (none T, err error) {
	if len(path) < len(unix.RawSockaddrUnix{}.Path) {
		return use(path)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return none, err
	}
	defer func() { _ = dir.Close() }() // read-only
	return use(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}

// registrationServer serves plug-ins that register through kubelet.sock.
type registrationServer struct {
	pluginapi.UnimplementedRegistrationServer
	m *Manager
}

// Register implements pluginapi.RegistrationServer.
func (s registrationServer) Register(ctx context.Context, r *pluginapi.RegisterRequest) (_ *pluginapi.Empty, err error) {
	if filepath.IsLocal(r.GetEndpoint()) {
		_, err = s.m.Connect(ctx, r.GetResourceName(), filepath.Join(s.m.o.Root, pluginsDir, r.GetEndpoint()), []string{r.GetVersion()})
	} else {
		err = fmt.Errorf("device plug-in %.256q: endpoint %.256q must name a socket in the directory of %s",
			r.GetResourceName(), r.GetEndpoint(), socketName)
	}
	if err != nil {
		s.m.o.Event(corev1.EventTypeWarning, "DevicePluginRejected", err.Error())
		return nil, err
	}
	return &pluginapi.Empty{}, nil
}
