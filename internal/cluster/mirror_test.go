package cluster

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// requireMirror returns the mirror pod of the static pod "proxy".
func (s *fixture) requireMirror() *corev1.Pod {
	s.Helper()
	m := s.apiPod("proxy-edge")
	require.Equal(s, "uid-of-proxy", m.Annotations[corev1.MirrorPodAnnotationKey])
	require.Equal(s, "edge", m.OwnerReferences[0].Name)
	require.Equal(s, corev1.PodRunning, m.Status.Phase)
	require.Nil(s, m.DeletionTimestamp)
	return m
}

// TestMirror checks that a mirror pod exists for as long as its static pod, even if it is deleted.
func TestMirror(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		s.staticPodsKnown.Store(true)
		proxy := staticPod("proxy")
		s.reportPhase(proxy, corev1.PodRunning)
		s.settle()
		first := s.requireMirror()
		require.Empty(s, names(s.lastUpdate()), "a mirror pod is not delivered as a pod to run")

		s.api.DeleteNow(first)
		s.settle()
		second := s.requireMirror()
		require.NotEqual(s, first.UID, second.UID)

		s.api.DeleteNow(second)
		synctest.Wait()
		s.reportPhase(proxy, corev1.PodRunning)
		s.settle()
		third := s.requireMirror()

		s.api.Delete(third)
		s.settle()
		require.NotEqual(s, third.UID, s.requireMirror().UID)
		s.requireIdle()

		fourth, next := s.requireMirror(), s.restartedReporter()
		next.SetNode(s.reporter.node.Load())
		next.Put(&podsync.Report{Pod: proxy, Status: &corev1.PodStatus{Phase: corev1.PodRunning}})
		require.NoError(s, next.syncPod(s.Context(), proxy.UID))
		next.queue.ShutDown()
		require.Equal(s, fourth.UID, s.requireMirror().UID, "a restarted agent reuses it")

		s.reporter.Forget(proxy.UID)
		s.settle()
		require.False(s, s.api.Get(newPod("proxy-edge")))
		s.requireIdle()
	})
}

// TestMirrorChanges checks that a mirror pod follows its manifest, including in-place updates.
func TestMirrorChanges(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		s.reportPhase(staticPod("proxy"), corev1.PodRunning)
		s.settle()
		require.Equal(s, "app:1", s.requireMirror().Spec.Containers[0].Image)
		next := staticPod("proxy")
		next.Spec.Containers[0].Image = "app:2"
		s.reportPhase(next, corev1.PodRunning)
		s.settle()
		require.Equal(s, "app:2", s.requireMirror().Spec.Containers[0].Image)
		s.requireIdle()
	})
}

// TestOrphanedMirrors checks that orphans are deleted once all static pods are known.
func TestOrphanedMirrors(t *testing.T) {
	mirrorOf := func(name string) *corev1.Pod {
		p := newPod(name + "-edge")
		p.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "uid-of-" + name}
		return p
	}
	withFixture(t, func(s *fixture) {
		s.api.Create(mirrorOf("proxy"))
		s.api.Create(mirrorOf("gone"))
	}, func(s *fixture) {
		s.apiPod("gone-edge")
		s.reportPhase(staticPod("proxy"), corev1.PodRunning)
		s.staticPodsKnown.Store(true)
		s.settle()
		require.False(s, s.api.Get(newPod("gone-edge")))
		s.requireMirror()
		s.requireIdle()
	})
}

// TestLateLocalPod checks that a pod added during the orphan check keeps its mirror pod.
func TestLateLocalPod(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		m := newPod("proxy-edge")
		m.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "uid-of-proxy"}
		s.api.Create(m)
		s.settle()
		late := s.restartedReporter()
		defer late.queue.ShutDown()
		late.staticPodsKnown = func() bool {
			late.Put(&podsync.Report{Pod: staticPod("proxy"), Status: &corev1.PodStatus{}})
			return true
		}
		late.checkMirrors(s.Context())
		require.Equal(s, types.UID("uid-of-proxy"), types.UID(s.apiPod("proxy-edge").Annotations[corev1.MirrorPodAnnotationKey]))
	})
}

// TestMirrorHashWaitsForImageUpdate checks that the hash changes only after an in-place update completes: kubeadm takes a new
// hash with the phase Running as proof of an upgrade.
func TestMirrorHashWaitsForImageUpdate(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		report := func(p *corev1.Pod, main corev1.ContainerStatus) *corev1.Pod {
			main.Name = "main"
			s.reporter.Put(&podsync.Report{Pod: p, Status: &corev1.PodStatus{
				Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{main},
				InitContainerStatuses: []corev1.ContainerStatus{{Name: "init", Image: "app:1"}},
			}})
			s.settle()
			return s.requireMirror()
		}
		proxy := staticPod("proxy")
		proxy.Spec.InitContainers = []corev1.Container{{Name: "init", Image: "app:1"}}
		old := corev1.ContainerStatus{Image: "app:1", ContainerID: "containerd://1"}
		first := report(proxy, old)

		next := proxy.DeepCopy()
		next.Spec.InitContainers[0].Image, next.Spec.Containers[0].Image, next.Labels = "app:2", "app:2", map[string]string{"version": "2"}
		require.Equal(s, first.UID, report(next, old).UID, "the old container still runs")
		removed := corev1.ContainerStatus{Image: "app:2", LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}
		require.Equal(s, first.UID, report(next, removed).UID, "the new container cannot be created")

		s.api.DeleteNow(report(next, old))
		s.settle()
		require.Equal(s, "app:1", s.requireMirror().Spec.Containers[0].Image, "a recreated mirror has the image that runs")

		last := report(next, corev1.ContainerStatus{Image: "app:2", ContainerID: "containerd://2"})
		require.Equal(s, "app:2", last.Spec.Containers[0].Image)
		require.NotEqual(s, first.Annotations[hashAnnotation], last.Annotations[hashAnnotation])
		s.requireIdle()
	})
}

func TestMirrorPriority(t *testing.T) {
	for name, c := range map[string]struct {
		class, want string
		priority    *int32
		forbidden   bool
	}{
		"none":                       {},
		"system class":               {class: "system-node-critical", want: "system-node-critical"},
		"critical priority value":    {priority: new(int32(2000000000)), want: "system-cluster-critical"},
		"class known to the cluster": {class: "high", priority: new(int32(7)), want: "high"},
		"node-local class":           {class: "high", priority: new(int32(7)), forbidden: true},
		"temporarily forbidden":      {class: "system-node-critical", want: "system-node-critical", forbidden: true},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, nil, func(s *fixture) {
				if c.forbidden {
					s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/pods$", Code: http.StatusForbidden, Times: 1})
				}
				proxy := staticPod("proxy")
				proxy.Spec.PriorityClassName, proxy.Spec.Priority = c.class, c.priority
				s.reportPhase(proxy, corev1.PodRunning)
				s.settle()
				require.Equal(s, c.want, s.requireMirror().Spec.PriorityClassName)
				require.Nil(s, s.requireMirror().Spec.Priority, "the API server rejects a value that differs from the class")
				s.requireIdle()
			})
		})
	}
}
