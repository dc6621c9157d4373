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

// stage is a node of a cluster in a bubble: its Source and its Reporter, and an API server in memory.
type stage struct {
	testing.TB
	api      *fakeapi.Server
	source   *Source
	reporter *Reporter
	events   *events.Log
	sent     atomic.Uint64 // the revision of the newest event that the API server has
	complete atomic.Bool   // all pods of the machine are known

	mu        sync.Mutex // guards the rest
	delivered []objects.Set
}

// onStage runs a test with the Source and the Reporter at work. The node is registered.
func onStage(t *testing.T, prepare, test func(s *stage)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		s := &stage{TB: t, api: fakeapi.InMemory(t), events: events.NewLog("nodelet", "edge")}
		client, err := kubeclient.New(s.api.Config(), "nodelet/test")
		require.NoError(t, err)
		s.source = NewSource("edge")
		s.reporter = NewReporter(s.source, s.complete.Load)
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "edge"}}
		s.api.Create(node)
		s.reporter.SetNode(node)
		if prepare != nil {
			prepare(s)
		}
		ctx, cancel := context.WithCancel(t.Context())
		out, ended := make(chan objects.Set), make(chan error)
		go func() { ended <- s.source.Run(ctx, client, out) }()
		go func() {
			ended <- s.reporter.Run(ctx, client, s.events, 0, func(revision uint64) { s.sent.Store(revision) })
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
				require.NoError(t, <-ended)
			}
			require.Less(t, time.Since(began), time.Second, "nothing holds up the end of the agent")
			close(out)
			s.settle() // timers of the client run out
		}()
		s.settle()
		test(s)
	})
}

// settle lets everything happen that can, also what is tried again after an outage.
func (s *stage) settle() {
	time.Sleep(3 * time.Minute)
	synctest.Wait()
}

// sets returns what was delivered until now.
func (s *stage) sets() []objects.Set {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.delivered)
}

// set returns the newest set that was delivered.
func (s *stage) set() objects.Set {
	s.Helper()
	all := s.sets()
	require.NotEmpty(s, all)
	newest := all[len(all)-1]
	marked(s, newest.Objects)
	return newest
}

// marked checks that objects say where they come from: the machine may have others of these names.
func marked[T metav1.Object](s *stage, objects []T) {
	s.Helper()
	for _, o := range objects {
		require.Equal(s, pod.ClusterSource, o.GetAnnotations()[pod.SourceAnnotation], o.GetName())
	}
}

// names returns the pods of a set, and the origins that are unknown with a question mark.
func names(set objects.Set) string {
	var out []string
	for _, p := range set.Pods {
		out = append(out, p.Name)
	}
	for _, origin := range set.Unknown {
		out = append(out, "?"+origin[strings.LastIndex(origin, "/")+1:])
	}
	return strings.Join(out, " ")
}

// pod returns a pod of the newest set.
func (s *stage) pod(name string) *corev1.Pod {
	s.Helper()
	i := slices.IndexFunc(s.set().Pods, func(p *corev1.Pod) bool { return p.Name == name })
	require.GreaterOrEqual(s, i, 0, "pod %s is not delivered", name)
	return s.set().Pods[i]
}

// requests returns the requests with a method about paths with an end, as "METHOD path", that came after the first so many.
func (s *stage) requests(after int, suffix string, methods ...string) []string {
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
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name},
		Spec:       corev1.PodSpec{NodeName: "edge", Containers: []corev1.Container{{Name: "main", Image: "app:1"}}},
	}
}

// local is a pod of the machine itself.
func local(name string) *corev1.Pod {
	p := newPod(name)
	p.UID = types.UID("uid-of-" + name)
	p.Annotations = map[string]string{pod.SourceAnnotation: "file"}
	return p
}

// put reports a phase of a pod, and a condition that says whether it is ready.
func (s *stage) put(p *corev1.Pod, phase corev1.PodPhase) {
	ready := corev1.ConditionFalse
	if phase == corev1.PodRunning {
		ready = corev1.ConditionTrue
	}
	s.reporter.Put(&podsync.Report{Pod: p, Status: &corev1.PodStatus{
		Phase: phase, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}},
	}})
}

// stored returns a pod as the API server has it.
func (s *stage) stored(name string) *corev1.Pod {
	s.Helper()
	p := newPod(name)
	require.True(s, s.api.Get(p), "the API server has no pod %s", name)
	return p
}

// another returns the Reporter of an agent that was started again, which does not run.
func (s *stage) another() *Reporter {
	r := NewReporter(s.source, s.complete.Load)
	r.client = s.source.client
	return r
}
