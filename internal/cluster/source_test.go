package cluster

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// TestFirstUpdateWaitsForSync checks that no update is sent before the watches sync, and that the cause is reported.
func TestFirstUpdateWaitsForSync(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.api.Create(newPod("web"))
		s.api.Stop()
	}, func(s *fixture) {
		require.Empty(s, s.updates())
		require.True(s, s.source.AwaitingSync())
		require.Len(s, s.source.Problems(), 1)
		require.Contains(s, s.source.Problems()[0].Message, "cannot reach the API server https://127.0.0.1:6443: ")

		clearFault := s.api.Fail(fakeapi.Fault{Path: "/services$", Code: http.StatusForbidden})
		s.api.Start()
		s.settle()
		require.False(s, s.source.AwaitingSync())
		require.Empty(s, s.updates(), "no update is sent until Services are synced")
		clearFault()
		s.settle()
		require.Len(s, s.updates(), 1)
		require.Equal(s, "web", names(s.lastUpdate()))
		require.Equal(s, pod.ClusterSource, s.lastUpdate().Source)
		require.Empty(s, s.source.Problems())
	})
}

// TestUnchangedPodsCauseNoUpdate checks that unchanged pods keep their pointer, and that the node's own status writes cause no
// source update.
func TestUnchangedPodsCauseNoUpdate(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.api.Create(newPod("web"))
		s.api.Create(newPod("db"))
		elsewhere := newPod("elsewhere")
		elsewhere.Spec.NodeName = "core"
		s.api.Create(elsewhere)
		mirror := newPod("proxy-edge")
		mirror.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "uid-of-proxy"}
		s.api.Create(mirror)
	}, func(s *fixture) {
		require.Equal(s, "db web", names(s.lastUpdate()))
		require.Equal(s, "proxy-edge", s.source.Mirror("uid-of-proxy").Name)
		web, db := s.pod("web"), s.pod("db")
		require.True(s, pod.FromCluster(web))

		count := len(s.updates())
		s.reportPhase(web, corev1.PodRunning)
		s.settle()
		require.Equal(s, corev1.PodRunning, s.apiPod("web").Status.Phase)
		require.Len(s, s.updates(), count)

		s.api.Update(s.apiPod("web"), func() {})
		p := s.apiPod("web")
		s.api.Update(p, func() { p.Labels = map[string]string{"app": "web"} })
		s.settle()
		require.Len(s, s.updates(), count+1)
		require.Same(s, db, s.pod("db"))
		require.Equal(s, "web", s.pod("web").Labels["app"])
		require.Empty(s, web.Labels, "delivered objects are immutable")
	})
}

// TestForeignStatusFields checks that the relevant status fields of other controllers are delivered.
func TestForeignStatusFields(t *testing.T) {
	withFixture(t, func(s *fixture) {
		p := newPod("web")
		p.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: "example.com/traffic"}}
		s.api.Create(p)
	}, func(s *fixture) {
		p := s.apiPod("web")
		gate := corev1.PodCondition{Type: "example.com/traffic", Status: corev1.ConditionTrue}
		s.api.Update(p, func() { p.Status.Conditions = append(p.Status.Conditions, gate) })
		s.settle()
		require.Equal(s, corev1.PodStatus{Conditions: []corev1.PodCondition{gate}}, s.pod("web").Status)
		s.api.Update(p, func() { p.Status.Phase = corev1.PodFailed })
		s.settle()
		require.Equal(s, corev1.PodFailed, s.pod("web").Status.Phase)
	})
}

// TestLostWatches checks that broken watches lose no change and drop no pod.
func TestLostWatches(t *testing.T) {
	withFixture(t, func(s *fixture) {
		steady := newPod("steady")
		steady.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{
			Name: "settings",
		}}}
		s.api.Create(steady)
		s.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "settings"})
	}, func(s *fixture) {
		steady, before := s.pod("steady"), len(s.updates())
		for _, fault := range []struct {
			name              string
			begin, clearFault func()
		}{
			{"dropped", s.api.DropWatches, func() {}},
			{"compacted", func() { s.api.Stop(); s.api.Compact() }, s.api.Start},
			{"outage", s.api.Stop, func() { s.settle(); s.api.Start() }},
		} {
			s.api.Create(newPod("old"))
			s.settle()
			require.Equal(s, "old steady", names(s.lastUpdate()), fault.name)
			fault.begin()
			s.api.DeleteNow(newPod("old"))
			s.api.Create(newPod("new"))
			fault.clearFault()
			s.settle()
			require.Equal(s, "new steady", names(s.lastUpdate()), fault.name)
			s.api.DeleteNow(newPod("new"))
			s.settle()
		}
		for _, set := range s.updates()[before:] {
			require.True(s, slices.Contains(set.Pods, steady), "an unchanged pod keeps its pointer")
			require.Len(s, objects.OfType[*corev1.ConfigMap](set.Objects), 1)
		}
	})
}

// TestOutage checks that an outage after the first sync is reported while it lasts.
func TestOutage(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		require.Empty(s, s.source.Problems())
		s.api.Stop()
		s.settle()
		require.Len(s, s.source.Problems(), 1)
		require.Contains(s, s.source.Problems()[0].Message, "connection refused")
		s.api.Start()
		s.settle()
		require.Empty(s, s.source.Problems())
	})
}

// TestShortWatches checks the back-off when the server closes each watch at once.
func TestShortWatches(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		clearFault := s.api.Fail(fakeapi.Fault{Path: "/pods$", Code: http.StatusOK}) // an empty watch
		before := len(s.api.Requests())
		s.api.DropWatches()
		s.settle()
		require.Less(s, len(s.requests(before, "/pods", http.MethodGet)), 100)
		clearFault()
		s.api.Create(newPod("web"))
		s.settle()
		require.Equal(s, "web", names(s.lastUpdate()))
	})
}

// TestStopWithoutAPIServer checks that shutdown does not need the API server.
func TestStopWithoutAPIServer(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Stop() }, func(s *fixture) { require.Empty(s, s.updates()) })
}

// TestRuntimeClass checks the handler annotation, including for a class created after the pod.
func TestRuntimeClass(t *testing.T) {
	withFixture(t, func(s *fixture) {
		p := newPod("web")
		p.Spec.RuntimeClassName = new("gvisor")
		s.api.Create(p)
	}, func(s *fixture) {
		require.NotContains(s, s.pod("web").Annotations, pod.RuntimeHandlerAnnotation)
		s.api.Create(&nodev1.RuntimeClass{Name: "gvisor", Handler: "runsc"})
		s.settle()
		require.Equal(s, "runsc", s.pod("web").Annotations[pod.RuntimeHandlerAnnotation])
		count := len(s.updates())
		s.reportPhase(s.pod("web"), corev1.PodRunning)
		s.settle()
		require.Len(s, s.updates(), count)
	})
}

func TestNodeIsReadAfterPodsArrive(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("old")) }, func(s *fixture) {
		node := &corev1.Node{Name: "edge"}
		require.True(s, s.api.Get(node))
		s.api.Update(node, func() { node.Labels = map[string]string{"disk": "ssd"} })
		clearFault := s.api.Fail(fakeapi.Fault{Path: "/nodes/edge$", Code: http.StatusInternalServerError})
		s.api.Create(newPod("web"))
		s.settle()
		require.Equal(s, "old ?web", names(s.lastUpdate()))
		require.Contains(s, s.lastUpdate().Blocked[0].Why.Message, "cannot read Node edge: ")

		clearFault()
		s.settle()
		require.Equal(s, "old web", names(s.lastUpdate()))
		require.Equal(s, "ssd", s.lastUpdate().Node.Labels["disk"])

		before := len(s.api.Requests())
		s.reportPhase(s.pod("web"), corev1.PodRunning)
		s.settle()
		require.Empty(s, s.requests(before, "/nodes/edge", http.MethodGet), "only new pods cause a read")

		s.api.DeleteNow(node)
		s.api.Create(newPod("late"))
		s.settle()
		require.Equal(s, "late old web", names(s.lastUpdate()))
		require.Nil(s, s.lastUpdate().Node)
	})
}

func TestFailingWatchIsAProblem(t *testing.T) {
	for path, kind := range map[string]string{"/services$": "Services", "/runtimeclasses$": "RuntimeClasses"} {
		withFixture(t, func(s *fixture) { s.api.Fail(fakeapi.Fault{Path: path, Code: http.StatusForbidden}) }, func(s *fixture) {
			require.Len(s, s.source.Problems(), 1)
			require.Contains(s, s.source.Problems()[0].Message, "cannot watch the "+kind)
		})
	}
}

func TestPodStartedByEarlierAgentIsMarked(t *testing.T) {
	start := func(s *fixture, name string) {
		p := s.apiPod(name)
		s.api.Update(p, func() {
			p.Status.InitContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
		})
	}
	withFixture(t, func(s *fixture) {
		s.api.Create(newPod("theirs"))
		s.api.Create(newPod("ours"))
		start(s, "theirs")
	}, func(s *fixture) {
		start(s, "ours")
		s.settle()
		require.Equal(s, corev1.PodRunning, s.pod("theirs").Status.Phase)
		require.Empty(s, s.pod("ours").Status.Phase)
	})
}

func TestHeadlessServicesAreNotDelivered(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		for name, ip := range map[string]string{"db": corev1.ClusterIPNone, "web": "10.96.0.5"} {
			s.api.Create(&corev1.Service{Namespace: "shop", Name: name, Spec: corev1.ServiceSpec{ClusterIP: ip}})
		}
		s.settle()
		services := objects.OfType[*corev1.Service](s.lastUpdate().Objects)
		require.Len(s, services, 1)
		require.Equal(s, "web", services[0].Name)
	})
}

// Stored pods wait a minute for the first list, so the back-off must not sleep through the end of that minute.
func TestFirstListFollowsLateAPIServer(t *testing.T) {
	for _, late := range []time.Duration{15 * time.Second, 35 * time.Second, 55 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			api := fakeapi.InMemory(t)
			api.Create(&corev1.Node{Name: "edge"})
			client, err := kubeclient.New(api.Config(), "nodelet/test")
			require.NoError(t, err)
			api.Stop()
			ctx, cancel := context.WithCancel(t.Context())
			out, done := make(chan objects.Set, 1), make(chan error)
			go func() { done <- NewSource("edge").Run(ctx, client, out) }()
			time.Sleep(late)
			api.Start()
			time.Sleep(4 * time.Second)
			assert.Len(t, out, 1, "the API server was %s late", late)
			cancel()
			require.NoError(t, <-done)
			time.Sleep(3 * time.Minute) // for the client's timers
		})
	}
}
