package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/agent/pressure"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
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
	logind         *fakeLogind                  // nil disables graceful shutdown
	allocatable    corev1.ResourceList          // overrides the host's resources
	statsSource    pressure.StatsSource         // nil unless the test simulates node pressure
	checkPath      func(pod.RequiredPath) error // nil for the real check
	listeners      func(ctx context.Context, containerID string) ([]netip.AddrPort, error)
	httpTransport  http.RoundTripper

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
		checkPath: s.checkPath, listeners: s.listeners, httpTransport: s.httpTransport,
		noCgroups: true, noNetfilter: true, noContainerdAPI: true, noInotify: true, noPlugins: true, noLogind: true, noHostStats: true,
	}
	if s.logind != nil {
		m.shutdownWatcher = s.logind
	}
	for _, name := range s.sourceNames {
		updates := make(chan objects.Set)
		s.sourceChannels[name] = updates
		m.sources = append(m.sources, podSource{
			Source: introspection.Source{Name: name, Origin: "/" + name, Problems: func() []objects.Problem { return nil }},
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

// check returns the result of the named readyz check.
func (s *testAgent) check(name string) error {
	s.Helper()
	checks := s.a.Checks(s.Context())
	i := slices.IndexFunc(checks, func(c server.Check) bool { return c.Name == name })
	require.GreaterOrEqual(s, i, 0)
	return checks[i].Err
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

// send delivers the complete desired state of a source.
func (s *testAgent) send(name string, pods ...*corev1.Pod) {
	s.sendSet(objects.Set{Source: name, Pods: pods})
}

func (s *testAgent) sendSet(set objects.Set) {
	for i, p := range set.Pods {
		set.Pods[i] = fromSource(set.Source, p)
	}
	// A sent set is immutable, and tests reuse their slices.
	set.Pods, set.Objects = slices.Clone(set.Pods), slices.Clone(set.Objects)
	set.Workloads, set.SidecarSets = slices.Clone(set.Workloads), slices.Clone(set.SidecarSets)
	s.sourceChannels[set.Source] <- set
	s.settle()
}

// fromSource marks a pod as coming from the named source.
func fromSource(name string, p *corev1.Pod) *corev1.Pod {
	p = p.DeepCopy()
	if p.Annotations == nil {
		p.Annotations = map[string]string{}
	}
	p.Annotations[pod.SourceAnnotation] = name
	if p.Annotations[pod.OriginAnnotation] == "" {
		p.Annotations[pod.OriginAnnotation] = "/" + name + "/" + p.Name
	}
	return p
}

// newPod returns a pod with one container that runs until it is stopped.
func newPod(name string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name},
		Spec: corev1.PodSpec{
			Containers:                    []corev1.Container{{Name: "main", Image: "app:1"}},
			TerminationGracePeriodSeconds: new(int64(20)),
		},
	}
}

// succeedSoon returns the command of a container that exits with 0. It takes a moment, because virtual time would otherwise give the
// status before the exit and the status after it the same timestamp, and the worker could keep the older status until the next relist.
func succeedSoon() []string { return []string{"sleep", "0.001"} }

// editedPod returns an edited copy of a pod.
func editedPod(p *corev1.Pod, change func(*corev1.Pod)) *corev1.Pod {
	p = p.DeepCopy()
	change(p)
	return p
}

// running returns the running containers as "pod container", sorted.
func (s *testAgent) running() []string {
	var list []string
	snap := s.cri.Snapshot()
	for _, c := range snap.Containers {
		if c.State != runtimeapi.ContainerState_CONTAINER_RUNNING {
			continue
		}
		for _, b := range snap.Sandboxes {
			if b.ID == c.SandboxID {
				list = append(list, fmt.Sprintf("%s %s %s", b.Pod, c.Name, c.Labels["io.kubernetes.container.name"]))
			}
		}
	}
	for i, text := range list {
		list[i] = text[:strings.LastIndex(text, " ")]
	}
	slices.Sort(list)
	return list
}

// uid returns the UID that the agent reports for the named pod.
func (s *testAgent) uid(name string) types.UID {
	s.Helper()
	return s.getPod(name).UID
}

func (s *testAgent) getPod(name string) *corev1.Pod {
	s.Helper()
	var found []*corev1.Pod
	list := s.a.Pods(s.Context())
	for i := range list.Items {
		if list.Items[i].Name == name {
			found = append(found, &list.Items[i])
		}
	}
	require.Len(s, found, 1, "pods called %s", name)
	return found[0]
}

// calls returns the calls of an RPC for the named pod, or for all pods if name is empty.
func (s *testAgent) calls(rpc, name string) []fakecri.Call {
	var list []fakecri.Call
	for _, c := range s.cri.Calls() {
		if c.RPC == rpc && (name == "" || c.Pod == name) {
			list = append(list, c)
		}
	}
	return list
}

// stopTimeouts returns the timeouts of a pod's StopContainer calls.
func (s *testAgent) stopTimeouts(name string) []int64 {
	var list []int64
	for _, c := range s.calls("StopContainer", name) {
		list = append(list, c.Request.(*runtimeapi.StopContainerRequest).GetTimeout())
	}
	return list
}

// events returns the events about an object, as "reason message".
func (s *testAgent) events(name string) []string {
	var list []string
	for _, e := range s.a.events.List() {
		if e.InvolvedObject.Name == name {
			list = append(list, e.Reason+" "+e.Message)
		}
	}
	return list
}

func (s *testAgent) eventCounts(name string) map[string]int {
	out := map[string]int{}
	for _, e := range s.a.events.List() {
		if e.InvolvedObject.Name == name {
			out[e.Reason] += int(e.Count)
		}
	}
	return out
}
