package cluster

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// fixture is a Source, a Reporter and a fake API server under synctest.
type fixture struct {
	testing.TB
	api             *fakeapi.Server
	source          *Source
	reporter        *Reporter
	events          *events.Log
	sent            atomic.Uint64 // the revision of the newest event that the API server has
	staticPodsKnown atomic.Bool   // all static pods are known

	mu        sync.Mutex // guards the rest
	delivered []objects.Set
}

// withFixture runs a test on a registered node.
func withFixture(t *testing.T, prepare, test func(s *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		s := &fixture{TB: t, api: fakeapi.InMemory(t), events: events.NewLog("nodelet", "edge")}
		client, err := kubeclient.New(s.api.Config(), "nodelet/test")
		require.NoError(t, err)
		s.source = NewSource("edge")
		s.reporter = NewReporter(s.source, s.staticPodsKnown.Load)
		node := &corev1.Node{Name: "edge"}
		s.api.Create(node)
		s.reporter.SetNode(node)
		if prepare != nil {
			prepare(s)
		}
		ctx, cancel := context.WithCancel(t.Context())
		out, done := make(chan objects.Set), make(chan error)
		go func() { done <- s.source.Run(ctx, client, out) }()
		go func() {
			done <- s.reporter.Run(ctx, client, s.events, 0, func(revision uint64) { s.sent.Store(revision) })
		}()
		go func() {
			for set := range out {
				s.mu.Lock()
				s.delivered = append(s.delivered, set)
				s.mu.Unlock()
			}
		}()
		defer func() {
			began := time.Now()
			cancel()
			for range 2 {
				require.NoError(t, <-done)
			}
			require.Less(t, time.Since(began), time.Second, "shutdown is prompt")
			close(out)
			s.settle() // for the client's timers
		}()
		s.settle()
		test(s)
	})
}

// settle waits for all pending work, including retries.
func (s *fixture) settle() {
	time.Sleep(3 * time.Minute)
	synctest.Wait()
}

// updates returns all desired-state updates that the Source has sent.
func (s *fixture) updates() []objects.Set {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.delivered)
}

// lastUpdate returns the latest update.
func (s *fixture) lastUpdate() objects.Set {
	s.Helper()
	all := s.updates()
	require.NotEmpty(s, all)
	newest := all[len(all)-1]
	requireSource(s, newest.Objects)
	return newest
}

// requireSource checks the source annotation, which distinguishes these objects from local ones.
func requireSource[T metav1.Object](s *fixture, objects []T) {
	s.Helper()
	for _, o := range objects {
		require.Equal(s, pod.ClusterSource, o.GetAnnotations()[pod.SourceAnnotation], o.GetName())
	}
}

// names lists the pod names in an update. Pods with unresolved references have a "?" prefix.
func names(set objects.Set) string {
	var out []string
	for _, p := range set.Pods {
		out = append(out, p.Name)
	}
	for _, origin := range set.IncompleteOrigins {
		out = append(out, "?"+origin[strings.LastIndex(origin, "/")+1:])
	}
	return strings.Join(out, " ")
}

// pod returns a pod of the latest update.
func (s *fixture) pod(name string) *corev1.Pod {
	s.Helper()
	i := slices.IndexFunc(s.lastUpdate().Pods, func(p *corev1.Pod) bool { return p.Name == name })
	require.GreaterOrEqual(s, i, 0, "pod %s is not in the latest update", name)
	return s.lastUpdate().Pods[i]
}

// requests returns the requests after an index that match a path suffix and a method, as "METHOD path".
func (s *fixture) requests(after int, suffix string, methods ...string) []string {
	var out []string
	for _, r := range s.api.Requests()[after:] {
		if slices.Contains(methods, r.Method) && strings.HasSuffix(r.Path, suffix) {
			out = append(out, r.Method+" "+strings.TrimPrefix(r.Path, "/api/v1/namespaces/shop/"))
		}
	}
	return out
}

// newPod is a pod that the scheduler placed on the node.
func newPod(name string) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "shop", Name: name,
		Spec: corev1.PodSpec{NodeName: "edge", Containers: []corev1.Container{{Name: "main", Image: "app:1"}}},
	}
}

// staticPod returns a static pod.
func staticPod(name string) *corev1.Pod {
	p := newPod(name)
	p.UID = types.UID("uid-of-" + name)
	p.Annotations = map[string]string{pod.SourceAnnotation: "file"}
	return p
}

// reportPhase reports a pod's phase and Ready condition.
func (s *fixture) reportPhase(p *corev1.Pod, phase corev1.PodPhase) {
	ready := corev1.ConditionFalse
	if phase == corev1.PodRunning {
		ready = corev1.ConditionTrue
	}
	s.reporter.Put(&podsync.Report{Pod: p, Status: &corev1.PodStatus{
		Phase: phase, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}},
	}})
}

// apiPod returns a pod as the API server has it.
func (s *fixture) apiPod(name string) *corev1.Pod {
	s.Helper()
	p := newPod(name)
	require.True(s, s.api.Get(p), "the API server has no pod %s", name)
	return p
}

// restartedReporter returns a new Reporter, as after a restart, without running it.
func (s *fixture) restartedReporter() *Reporter {
	r := NewReporter(s.source, s.staticPodsKnown.Load)
	r.client = s.source.client
	return r
}
