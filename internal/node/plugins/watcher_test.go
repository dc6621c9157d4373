package plugins

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type plugin struct {
	registerapi.UnimplementedRegistrationServer
	info    *registerapi.PluginInfo // if nil, GetInfo hangs
	results chan *registerapi.RegistrationStatus
	kill    func() // leaves the socket behind
}

func (p *plugin) GetInfo(ctx context.Context, _ *registerapi.InfoRequest) (*registerapi.PluginInfo, error) {
	if p.info == nil {
		<-ctx.Done()
	}
	return p.info, ctx.Err()
}

func (p *plugin) NotifyRegistrationStatus(
	_ context.Context, s *registerapi.RegistrationStatus,
) (*registerapi.RegistrationStatusResponse, error) {
	p.results <- s
	return &registerapi.RegistrationStatusResponse{}, nil
}

type fixture struct {
	t        *testing.T
	dir      string
	calls    chan string
	failures chan error
	refusals atomic.Int32
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "p") //nolint:usetesting // a socket's path has at most 107 bytes
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return &fixture{t: t, dir: filepath.Join(dir, RegistryDir), calls: make(chan string, 100), failures: make(chan error, 100)}
}

func (r *fixture) watch() {
	handler := func(ctx context.Context, p Plugin) (func(), error) {
		if p.Name == "slow" {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if r.refusals.Add(-1) >= 0 {
			return nil, errors.New("not now")
		}
		r.calls <- "+" + p.Name + " " + filepath.Base(p.Endpoint)
		return func() { r.calls <- "-" + p.Name }, nil
	}
	w := Watcher{Dir: r.dir, Handlers: map[string]Handler{registerapi.CSIPlugin: handler}, OnError: func(err error) { r.failures <- err }}
	var running sync.WaitGroup
	running.Go(func() { w.Run(r.t.Context()) })
	r.t.Cleanup(running.Wait)
}

func (r *fixture) startPlugin(name string, info *registerapi.PluginInfo) *plugin {
	path := filepath.Join(r.dir, name)
	require.NoError(r.t, os.MkdirAll(filepath.Dir(path), 0o700))
	_ = os.Remove(path)
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	require.NoError(r.t, err)
	listener.SetUnlinkOnClose(false)
	server := grpc.NewServer()
	p := &plugin{info: info, results: make(chan *registerapi.RegistrationStatus, 100)}
	p.kill = func() { server.Stop(); _ = listener.Close() }
	registerapi.RegisterRegistrationServer(server, p)
	go func() { _ = server.Serve(listener) }()
	r.t.Cleanup(p.kill)
	return p
}

func driver(name string) *registerapi.PluginInfo {
	return &registerapi.PluginInfo{Type: registerapi.CSIPlugin, Name: name}
}

func next[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(callTimeout - time.Second):
		require.FailNow(t, "timed out")
		panic("unreachable")
	}
}

func TestRegistersExistingAndLaterSockets(t *testing.T) {
	r := newFixture(t)
	r.startPlugin("stale.sock", driver("stale")).kill()
	r.startPlugin(".hidden.sock", driver("hidden"))
	r.startPlugin("hung.sock", nil)
	r.startPlugin("slow.sock", driver("slow"))
	a := r.startPlugin("a.sock", driver("a"))
	r.watch()
	require.Equal(t, "+a a.sock", next(t, r.calls))
	require.True(t, next(t, a.results).GetPluginRegistered())

	r.startPlugin("x/y/b.sock", &registerapi.PluginInfo{Type: registerapi.CSIPlugin, Name: "b", Endpoint: "unix:///driver/csi.sock"})
	require.Equal(t, "+b csi.sock", next(t, r.calls))
	require.NoError(t, os.RemoveAll(filepath.Join(r.dir, "x")))
	require.Equal(t, "-b", next(t, r.calls))
	require.Empty(t, r.failures)
}

func TestFollowsReplacedAndKilledPlugins(t *testing.T) {
	r := newFixture(t)
	r.watch()
	for _, killed := range []bool{false, true, false} {
		p := r.startPlugin("a.sock", driver("a"))
		for call := ""; call != "+a a.sock"; {
			call = next(t, r.calls)
		}
		next(t, p.results)
		if killed {
			p.kill()
			require.Equal(t, "-a", next(t, r.calls))
		}
	}
	r.startPlugin("a.sock", driver("b"))
	require.Equal(t, "-a", next(t, r.calls))
	require.Equal(t, "+b a.sock", next(t, r.calls))
}

func TestWatchesRecreatedDirectory(t *testing.T) {
	r := newFixture(t)
	r.startPlugin("a.sock", driver("a"))
	r.watch()
	next(t, r.calls)
	require.NoError(t, os.Remove(filepath.Join(r.dir, "a.sock")))
	require.Equal(t, "-a", next(t, r.calls))
	require.NoError(t, os.Remove(r.dir)) // the bound socket suppresses the inotify event
	r.startPlugin("b.sock", driver("b"))
	require.Equal(t, "+b b.sock", next(t, r.calls))
}

func TestRetriesRefusalAndReportsItOnce(t *testing.T) {
	r := newFixture(t)
	r.refusals.Store(2)
	p := r.startPlugin("a.sock", driver("a"))
	r.watch()
	require.Equal(t, "not now", next(t, p.results).GetError())
	require.Equal(t, "not now", next(t, p.results).GetError())
	require.True(t, next(t, p.results).GetPluginRegistered())
	require.Len(t, r.failures, 1)
}

func TestRefusesBadPlugins(t *testing.T) {
	for want, info := range map[string]*registerapi.PluginInfo{
		`plug-in "gpu" has type "DRAPlugin"; nodelet supports only CSIPlugin`: {Type: registerapi.DRAPlugin, Name: "gpu"},
		"the plug-in reported no name":                                        driver(""),
		`endpoint "csi.sock" must be the absolute path`:                       {Type: registerapi.CSIPlugin, Name: "a", Endpoint: "csi.sock"},
	} {
		r := newFixture(t)
		p := r.startPlugin("a.sock", info)
		r.watch()
		require.Contains(t, next(t, p.results).GetError(), want)
		require.ErrorContains(t, next(t, r.failures), want)
	}
}

func TestLimitsSockets(t *testing.T) {
	r := newFixture(t)
	for i := range maxSockets + 1 {
		r.startPlugin(fmt.Sprintf("%d.sock", i), nil).kill()
	}
	var d dirWatcher
	defer d.close()
	files, err := d.scan(r.dir)
	require.ErrorContains(t, err, "more than 128 sockets")
	require.Len(t, files, maxSockets)
}
