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

// showsLocal checks that the cluster sees the local pod "proxy", and returns how.
func (s *stage) showsLocal() *corev1.Pod {
	s.Helper()
	m := s.stored("proxy-edge")
	require.Equal(s, "uid-of-proxy", m.Annotations[corev1.MirrorPodAnnotationKey])
	require.Equal(s, "edge", m.OwnerReferences[0].Name)
	require.Equal(s, corev1.PodRunning, m.Status.Phase)
	require.Nil(s, m.DeletionTimestamp)
	return m
}

// TestMirror: a pod of the machine itself is shown by another one, as long as it is there and whatever is done to that.
func TestMirror(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.complete.Store(true)
		proxy := local("proxy")
		s.put(proxy, corev1.PodRunning)
		s.settle()
		first := s.showsLocal()
		require.Empty(s, names(s.set()), "the node does not run it twice")

		s.api.DeleteNow(first)
		s.settle()
		second := s.showsLocal()
		require.NotEqual(s, first.UID, second.UID)

		s.api.DeleteNow(second)
		synctest.Wait()
		s.put(proxy, corev1.PodRunning)
		s.settle()
		third := s.showsLocal()

		s.api.Delete(third)
		s.settle()
		require.NotEqual(s, third.UID, s.showsLocal().UID)
		s.rests()

		fourth, next := s.showsLocal(), s.another()
		next.SetNode(s.reporter.node.Load())
		next.Put(&podsync.Report{Pod: proxy, Status: &corev1.PodStatus{Phase: corev1.PodRunning}})
		require.NoError(s, next.report(s.Context(), proxy.UID))
		next.queue.ShutDown()
		require.Equal(s, fourth.UID, s.showsLocal().UID, "another agent goes on with it")

		s.reporter.Forget(proxy.UID)
		s.settle()
		require.False(s, s.api.Get(newPod("proxy-edge")))
		s.rests()
	})
}

// TestMirrorChanges: what the cluster sees of a local pod follows its manifest, also where that changes in place.
func TestMirrorChanges(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.put(local("proxy"), corev1.PodRunning)
		s.settle()
		require.Equal(s, "app:1", s.showsLocal().Spec.Containers[0].Image)
		next := local("proxy")
		next.Spec.Containers[0].Image = "app:2"
		s.put(next, corev1.PodRunning)
		s.settle()
		require.Equal(s, "app:2", s.showsLocal().Spec.Containers[0].Image)
		s.rests()
	})
}

// TestOrphanedMirrors: mirrors of pods that went while the agent was away are removed, once all pods are known.
func TestOrphanedMirrors(t *testing.T) {
	mirrorOf := func(name string) *corev1.Pod {
		p := newPod(name + "-edge")
		p.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "uid-of-" + name}
		return p
	}
	onStage(t, func(s *stage) {
		s.api.Create(mirrorOf("proxy"))
		s.api.Create(mirrorOf("gone"))
	}, func(s *stage) {
		s.stored("gone-edge")
		s.put(local("proxy"), corev1.PodRunning)
		s.complete.Store(true)
		s.settle()
		require.False(s, s.api.Get(newPod("gone-edge")))
		s.showsLocal()
		s.rests()
	})
}

// TestLateLocalPod: a pod that becomes known while mirrors are looked through is not taken for one that is gone.
func TestLateLocalPod(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		m := newPod("proxy-edge")
		m.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "uid-of-proxy"}
		s.api.Create(m)
		s.settle()
		late := s.another()
		defer late.queue.ShutDown()
		late.complete = func() bool {
			late.Put(&podsync.Report{Pod: local("proxy"), Status: &corev1.PodStatus{}})
			return true
		}
		late.checkMirrors(s.Context())
		require.Equal(s, types.UID("uid-of-proxy"), types.UID(s.stored("proxy-edge").Annotations[corev1.MirrorPodAnnotationKey]))
	})
}

// TestMirrorHashWaitsForSwap: kubeadm takes a new hash with the phase Running as proof of an upgrade.
func TestMirrorHashWaitsForSwap(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		report := func(p *corev1.Pod, main corev1.ContainerStatus) *corev1.Pod {
			main.Name = "main"
			s.reporter.Put(&podsync.Report{Pod: p, Status: &corev1.PodStatus{
				Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{main},
				InitContainerStatuses: []corev1.ContainerStatus{{Name: "init", Image: "app:1"}},
			}})
			s.settle()
			return s.showsLocal()
		}
		proxy := local("proxy")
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
		require.Equal(s, "app:1", s.showsLocal().Spec.Containers[0].Image, "a recreated mirror has the image that runs")

		last := report(next, corev1.ContainerStatus{Image: "app:2", ContainerID: "containerd://2"})
		require.Equal(s, "app:2", last.Spec.Containers[0].Image)
		require.NotEqual(s, first.Annotations[hashAnnotation], last.Annotations[hashAnnotation])
		s.rests()
	})
}

func TestMirrorPriority(t *testing.T) {
	for name, c := range map[string]struct {
		class, want string
		priority    *int32
		forbidden   bool
	}{
		"none":                    {},
		"system class":            {class: "system-node-critical", want: "system-node-critical"},
		"critical number":         {priority: new(int32(2000000000)), want: "system-cluster-critical"},
		"class of both":           {class: "high", priority: new(int32(7)), want: "high"},
		"class of this machine":   {class: "high", priority: new(int32(7)), forbidden: true},
		"forbidden for some time": {class: "system-node-critical", want: "system-node-critical", forbidden: true},
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				if c.forbidden {
					s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/pods$", Code: http.StatusForbidden, Times: 1})
				}
				proxy := local("proxy")
				proxy.Spec.PriorityClassName, proxy.Spec.Priority = c.class, c.priority
				s.put(proxy, corev1.PodRunning)
				s.settle()
				require.Equal(s, c.want, s.showsLocal().Spec.PriorityClassName)
				require.Nil(s, s.showsLocal().Spec.Priority, "the API server rejects a value that differs from the class")
				s.rests()
			})
		})
	}
}
