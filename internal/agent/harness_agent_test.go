package agent

import (
	"context"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/pressure"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// testAgent runs a complete agent in a synctest bubble, against an in-memory runtime. It omits the socket and the file
// watches, which would block outside the bubble.
type testAgent struct {
	testing.TB     // the bubble's T
	cri            *fakecri.Server
	cfg            config.Configuration
	sourceNames    []string
	sourceChannels map[string]chan objects.Set
	logind         *fakeLogind                     // nil disables graceful shutdown
	allocatable    corev1.ResourceList             // overrides the host's resources
	statsSource    pressure.StatsSource            // nil unless the test simulates node pressure
	checkPath      func(prereq.RequiredPath) error // nil for the real check
	listeners      func(ctx context.Context, containerID string) ([]netip.AddrPort, error)
	dataChecker    fakeDataChecker
	filter         fakeFilter
	httpTransport  http.RoundTripper
	serviceRules   proxy.Rules // nil unless the test simulates another Service proxy

	clock *node.Clock
	a     *Agent
}

// withAgent runs a test against a started agent whose sources have not sent an update yet.
func withAgent(t *testing.T, cri fakecri.Options, sources []string, test func(s *testAgent)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		cri.PullAny = true
		s := &testAgent{TB: t, cri: fakecri.New(cri), cfg: config.Default(), sourceNames: sources, sourceChannels: map[string]chan objects.Set{}}
		s.cfg.RootDirectory, s.cfg.PodLogsDir = filepath.Join(dir, "root"), filepath.Join(dir, "logs")
		s.cfg.RunDirectory = filepath.Join(dir, "run") // parallel tests must not share the locks of claims
		s.cfg.NodeName, s.cfg.RegistryPullQPS = "edge", new(int32(0))
		s.cfg.ContainerRuntimeEndpoint = "memory"
		defer time.Sleep(time.Second) // for an exec probe that was running at the end
		defer s.cri.Close()
		s.start()
		defer func() { s.stop() }()
		test(s)
	})
}

func (s *testAgent) start() {
	s.Helper()
	if s.clock == nil { // the real boot clock does not follow virtual time
		nodeInfo, err := node.ReadInfo("")
		require.NoError(s, err)
		clock, err := node.NewClock(nodeInfo.BootID)
		require.NoError(s, err)
		s.clock = &clock
	}
	m := hostOverrides{
		dial: s.cri.Bufconn(), clock: s.clock, allocatable: s.allocatable, statsSource: s.statsSource,
		checkPath: s.checkPath, listeners: s.listeners, dataChecker: &s.dataChecker, httpTransport: s.httpTransport, serviceRules: s.serviceRules,
		policyFilter: &s.filter,
		noCgroups:    true, noNetfilter: true, noContainerdAPI: true, noInotify: true, noPlugins: true, noLogind: true, noHostStats: true,
	}
	if s.logind != nil {
		m.shutdownWatcher = s.logind
	}
	for _, name := range s.sourceNames {
		updates := make(chan objects.Set)
		s.sourceChannels[name] = updates
		m.sources = append(m.sources, podSource{
			Name: name, Origin: "/" + name, Problems: func() []objects.Problem { return nil },
			run: func(ctx context.Context, out chan<- objects.Set) error {
				for {
					select {
					case <-ctx.Done():
						return nil
					case set := <-updates:
						select {
						case out <- set:
						case <-ctx.Done():
							return nil
						}
					}
				}
			},
		})
	}
	a, err := build(s.cfg, "v0", m)
	require.NoError(s, err)
	if s.listeners == nil {
		// Most templates of the tests have no probe, and would get no surge pod. So each pod counts as having a Service, whose
		// sockets the fake runtime hides.
		a.components.Listeners.TargetPorts = func(*corev1.Pod) []uint16 { return []uint16{80} }
	}
	s.a = a
	a.start(func() {})
	require.NoError(s, a.loop.call(s.Context(), func() error { forbidIO(); return nil }))
	s.settle()
}

func (s *testAgent) stop() {
	s.Helper()
	require.NoError(s, s.a.stop())
	require.NoError(s, s.a.store.Close())
}

// restart stops the agent and starts a new one on the same state.
func (s *testAgent) restart() {
	s.Helper()
	s.stop()
	s.start()
}

// settle waits until the agent is idle.
func (s *testAgent) settle() {
	time.Sleep(500 * time.Millisecond)
	synctest.Wait()
}

func (s *testAgent) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// loseState deletes the agent's stored state.
func (s *testAgent) loseState() {
	s.Helper()
	require.NoError(s, os.RemoveAll(s.cfg.RootDirectory))
}

// bootAgain is powerCycle with another boot ID.
func (s *testAgent) bootAgain() {
	clock, err := node.NewClock(s.clock.Now().BootID + "+")
	require.NoError(s, err)
	s.clock = &clock
	s.powerCycle()
}

func (s *testAgent) handle(e podmanager.Event) {
	s.Helper()
	require.NoError(s, s.a.loop.Do(s.Context(), func(*podmanager.Manager) (podmanager.Event, error) { return e, nil }))
	s.advance(time.Minute)
}

func (s *testAgent) powerCycle() {
	s.stop()
	s.cri.Reboot()
	require.NoError(s, s.cri.Resume())
	s.start()
}

// restartAsKubelet restarts the agent as the kubelet, or as a standalone agent.
func (s *testAgent) restartAsKubelet(asKubelet bool) {
	s.Helper()
	s.cfg.SetRunsAsKubelet(asKubelet)
	s.restart()
}
