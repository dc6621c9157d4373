package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// podWithResources returns a single-container pod. cpu and memory are "request/limit", such as "100m/200m" and "64Mi/128Mi".
func podWithResources(name, cpu, memory string, edits ...func(*corev1.Pod)) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) {
		r := corev1.ResourceRequirements{Requests: corev1.ResourceList{}, Limits: corev1.ResourceList{}}
		for kind, text := range map[corev1.ResourceName]string{corev1.ResourceCPU: cpu, corev1.ResourceMemory: memory} {
			request, limit, _ := strings.Cut(text, "/")
			r.Requests[kind] = resource.MustParse(request)
			if limit != "" {
				r.Limits[kind] = resource.MustParse(limit)
			}
		}
		p.Spec.Containers[0].Resources = r
		for _, edit := range edits {
			edit(p)
		}
	})
}

// withSizedNode is withAgent on a node with 4 CPUs and 8Gi of memory.
func withSizedNode(t *testing.T, cri fakecri.Options, test func(s *testAgent)) {
	t.Helper()
	withAgent(t, cri, fileSource, func(s *testAgent) {
		s.allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi")}
		s.restart()
		test(s)
	})
}

// With CFS quota disabled or a custom period, the runtime's status does not reveal the CPU limit. A resize must still
// be applied only once.
func TestResizeWithCustomCFSQuota(t *testing.T) {
	for _, tt := range []struct {
		cfsQuota bool
		period   time.Duration
		updates  []string
	}{
		{false, 100 * time.Millisecond, []string{"0 -1 51"}},
		{true, 10 * time.Millisecond, []string{"0 1000 51"}},
	} {
		withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
			s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
			s.cfg.CPUCFSQuota, s.cfg.CPUCFSQuotaPeriod = &tt.cfsQuota, &metav1.Duration{Duration: tt.period}
			s.restart()
			s.send("file", podWithResources("a", "50m/60m", "64Mi/128Mi"))
			s.advance(time.Minute)
			require.Equal(s, tt.updates, s.resourceUpdates("a"))
			require.Equal(s, 1, s.eventCounts("a")["ResizeCompleted"])
			actual, _ := s.statusResources("a")
			require.Equal(s, "cpu=50m/60m memory=64Mi/128Mi", actual)
		})
	}
}

// A running container is resized up and down without a restart.
func TestResize(t *testing.T) {
	for _, flavor := range []fakecri.Flavor{fakecri.Containerd24, fakecri.Containerd16} {
		withSizedNode(t, fakecri.Options{Flavor: flavor}, func(s *testAgent) {
			s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
			before := s.getPod("a")
			s.send("file", podWithResources("a", "200m/500m", "128Mi/256Mi"))
			require.Equal(s, []string{"256 0 0", "0 50000 204"}, s.resourceUpdates("a"))
			s.send("file", podWithResources("a", "50m/500m", "128Mi/100Mi", func(p *corev1.Pod) {
				p.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("10Mi")
			}))
			after := s.getPod("a")
			require.Equal(s, before.UID, after.UID)
			require.Equal(s, before.Status.PodIP, after.Status.PodIP)
			require.Equal(s, before.Status.ContainerStatuses[0].ContainerID, after.Status.ContainerStatuses[0].ContainerID)
			require.Zero(s, after.Status.ContainerStatuses[0].RestartCount)
			require.Equal(s, 1, s.cri.TotalStarts(containerKey(s, "a", "main")))
			actual, allocated := s.statusResources("a")
			require.Equal(s, "cpu=50m/500m memory=10Mi/100Mi", actual)
			require.Equal(s, "cpu=50m memory=10Mi", allocated)
			require.Equal(s, []string{"256 0 0", "0 50000 204", "100 0 0", "0 50000 51"}, s.resourceUpdates("a"))
			require.Equal(s, 2, s.eventCounts("a")["ResizeStarted"])
			require.Equal(s, 2, s.eventCounts("a")["ResizeCompleted"])
			require.Empty(s, s.eventCounts("a")["ResizeError"])
			require.Nil(s, s.condition("a", corev1.PodResizeInProgress))
			require.Nil(s, s.condition("a", corev1.PodResizePending))
			calls := len(s.cri.Calls())
			s.restart()
			s.advance(time.Minute)
			require.Len(s, s.resourceUpdates("a"), 4, "a completed resize is not repeated")
			require.Less(s, calls, len(s.cri.Calls()))
		})
	}
}

func TestResizeRestarts(t *testing.T) {
	policy := func(p *corev1.Pod) {
		p.Spec.Containers[0].ResizePolicy = []corev1.ContainerResizePolicy{
			{ResourceName: corev1.ResourceCPU, RestartPolicy: corev1.NotRequired},
			{ResourceName: corev1.ResourceMemory, RestartPolicy: corev1.RestartContainer},
		}
	}
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi", policy))
		before := s.getPod("a")
		s.send("file", podWithResources("a", "100m/300m", "64Mi/128Mi", policy))
		require.Equal(s, 1, s.cri.TotalStarts(containerKey(s, "a", "main")))
		s.send("file", podWithResources("a", "100m/300m", "64Mi/256Mi", policy))
		s.advance(2 * time.Second)
		after := s.getPod("a")
		require.Equal(s, before.Status.PodIP, after.Status.PodIP)
		require.EqualValues(s, 1, after.Status.ContainerStatuses[0].RestartCount)
		require.Equal(s, []int64{20}, s.stopTimeouts("a"), "the pod's own grace period")
		require.Contains(s, s.events("a"), "Killing Container main resize requires restart")
		actual, _ := s.statusResources("a")
		require.Equal(s, "cpu=100m/300m memory=64Mi/256Mi", actual)
		require.Equal(s, 1, s.cri.MaxRunning(containerKey(s, "a", "main")))
	})
}

// After an infeasible resize, the pod keeps its resources and gets a condition. Reverting the edit clears the
// condition.
func TestResizeInfeasible(t *testing.T) {
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "100m", "64Mi"))
		s.send("file", podWithResources("a", "5", "64Mi", func(p *corev1.Pod) { p.Labels = map[string]string{"edition": "2"}; p.Generation = 2 }))
		s.advance(10 * time.Minute)
		pending := s.condition("a", corev1.PodResizePending)
		require.NotNil(s, pending)
		require.Equal(s, "Infeasible", pending.Reason)
		require.Equal(s, "The node is too small: cpu: requested 5, the node has 4", pending.Message)
		require.EqualValues(s, 2, pending.ObservedGeneration)
		require.Equal(s, 1, s.eventCounts("a")["ResizeInfeasible"], "reported once")
		require.Equal(s, "2", s.getPod("a").Labels["edition"], "the label change is still applied")
		require.Equal(s, "5", s.getPod("a").Spec.Containers[0].Resources.Requests.Cpu().String(), "the spec shows the desired resources")
		actual, allocated := s.statusResources("a")
		require.Equal(s, []string{"cpu=100m memory=64Mi", "cpu=100m memory=64Mi"}, []string{actual, allocated})
		require.Contains(s, s.getPod("a").Status.Message, "the resize is infeasible")
		require.Equal(s, corev1.PodRunning, s.getPod("a").Status.Phase)
		require.Empty(s, s.resourceUpdates("a"))

		s.restart()
		s.send("file", podWithResources("a", "5", "64Mi", func(p *corev1.Pod) { p.Labels = map[string]string{"edition": "2"}; p.Generation = 2 }))
		s.advance(time.Minute)
		again := s.condition("a", corev1.PodResizePending)
		require.Equal(s, pending.Message, again.Message)
		require.True(s, pending.LastTransitionTime.Time.Equal(again.LastTransitionTime.Time), "the condition survives an agent restart")
		require.Equal(s, 1, s.eventCounts("a")["ResizeInfeasible"])

		s.send("file", podWithResources("a", "100m", "64Mi"))
		require.Nil(s, s.condition("a", corev1.PodResizePending))
		require.Empty(s, s.getPod("a").Status.Message)
		require.Empty(s, s.resourceUpdates("a"))
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// A deferred resize is admitted when another pod is deleted or shrinks.
func TestResizeDeferred(t *testing.T) {
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "1", "64Mi"), podWithResources("b", "2", "64Mi"), podWithResources("c", "1", "64Mi"))
		s.send("file", podWithResources("a", "3", "64Mi"), podWithResources("b", "2", "64Mi"), podWithResources("c", "1", "64Mi"))
		require.Equal(s, "Not enough free resources on the node: cpu: requested 3, other pods hold 3 of 4", s.condition("a", corev1.PodResizePending).Message)
		require.Equal(s, "Deferred", s.condition("a", corev1.PodResizePending).Reason)
		since := s.condition("a", corev1.PodResizePending).LastTransitionTime
		// Deleting one pod is not enough, and its resources count while it terminates.
		s.send("file", podWithResources("a", "3", "64Mi"), podWithResources("b", "2", "64Mi"))
		s.advance(time.Minute)
		require.Equal(s, "Not enough free resources on the node: cpu: requested 3, other pods hold 2 of 4", s.condition("a", corev1.PodResizePending).Message)
		require.Equal(s, since, s.condition("a", corev1.PodResizePending).LastTransitionTime)
		require.Equal(s, 1, s.eventCounts("a")["ResizeDeferred"])
		require.Empty(s, s.resourceUpdates("a"))
		// Shrinking a pod frees its resources in the same pass.
		s.send("file", podWithResources("a", "3", "64Mi"), podWithResources("b", "1", "64Mi"))
		require.Nil(s, s.condition("a", corev1.PodResizePending))
		actual, _ := s.statusResources("a")
		require.Equal(s, "cpu=3 memory=64Mi", actual)
		// The allocated resources are no longer available to other pods.
		s.send("file", podWithResources("a", "3", "64Mi"), podWithResources("b", "1500m", "64Mi"))
		require.Equal(s, "Deferred", s.condition("b", corev1.PodResizePending).Reason)
		s.send("file", podWithResources("b", "1500m", "64Mi"))
		s.advance(time.Minute)
		require.Nil(s, s.condition("b", corev1.PodResizePending))
		actual, _ = s.statusResources("b")
		require.Equal(s, "cpu=1500m memory=64Mi", actual)
		require.Equal(s, []string{"b main"}, s.running())
	})
}

// A memory limit below the current usage is applied only once usage drops.
func TestResizeBelowMemoryUsage(t *testing.T) {
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
		id := strings.TrimPrefix(s.getPod("a").Status.ContainerStatuses[0].ContainerID, "containerd://")
		require.NoError(s, s.cri.UseMemory(id, 100<<20))
		s.send("file", podWithResources("a", "100m/400m", "64Mi/96Mi"))
		s.advance(5 * time.Minute)
		progress := s.condition("a", corev1.PodResizeInProgress)
		require.NotNil(s, progress)
		require.Equal(s, "Error", progress.Reason)
		require.Equal(s, "cannot lower the memory limit of container main of pod shop/a to 96Mi: memory limit (100663296) below current usage (104857600); will retry", progress.Message)
		require.Positive(s, s.eventCounts("a")["ResizeError"])
		require.Equal(s, []string{"0 40000 102"}, s.resourceUpdates("a"), "CPU is resized, and the memory limit is not sent to the runtime")
		actual, _ := s.statusResources("a")
		require.Equal(s, "cpu=100m/400m memory=64Mi/128Mi", actual)
		require.NoError(s, s.cri.UseMemory(id, 10<<20))
		s.advance(time.Minute)
		require.Nil(s, s.condition("a", corev1.PodResizeInProgress))
		actual, _ = s.statusResources("a")
		require.Equal(s, "cpu=100m/400m memory=64Mi/96Mi", actual)
		require.Equal(s, 1, s.cri.TotalStarts(containerKey(s, "a", "main")))
	})
}

// A resize converges after any single fault in any of its calls, and after an agent restart (INV-19).
func TestResizeFaults(t *testing.T) {
	needs.Long(t)
	for _, rpc := range []string{"UpdateContainerResources", "UpdatePodSandboxResources", "ContainerStats"} {
		for _, mode := range []fakecri.Mode{fakecri.FailBefore, fakecri.FailAfter, fakecri.HangBefore, fakecri.HangAfter, fakecri.Late} {
			for _, restartAgent := range []bool{false, true} {
				t.Run(fmt.Sprint(rpc, " ", mode, " ", restartAgent), func(t *testing.T) {
					t.Parallel()
					withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
						s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
						s.cri.Inject(fakecri.Fault{RPC: rpc, Mode: mode, Delay: time.Second})
						s.send("file", podWithResources("a", "50m/100m", "32Mi/64Mi"))
						if restartAgent {
							s.restart()
							s.send("file", podWithResources("a", "50m/100m", "32Mi/64Mi"))
						}
						s.advance(10 * time.Minute)
						actual, _ := s.statusResources("a")
						require.Equal(s, "cpu=50m/100m memory=32Mi/64Mi", actual)
						require.Nil(s, s.condition("a", corev1.PodResizeInProgress))
						require.Equal(s, 1, s.cri.TotalStarts(containerKey(s, "a", "main")))
					})
				})
			}
		}
	}
}

// One edit changes both the resources and the image.
func TestResizeAndImageUpdate(t *testing.T) {
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
		uid := s.uid("a")
		s.send("file", podWithResources("a", "200m/400m", "64Mi/256Mi", func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, "app:2", s.getPod("a").Status.ContainerStatuses[0].Image)
		actual, _ := s.statusResources("a")
		require.Equal(s, "cpu=200m/400m memory=64Mi/256Mi", actual)
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
	})
}

// A resource change that cannot be applied in place replaces the pod.
func TestResizeReplaces(t *testing.T) {
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
		uid := s.uid("a")
		s.send("file", podWithResources("a", "100m/200m", "64Mi"))
		s.advance(time.Minute)
		require.NotEqual(s, uid, s.uid("a"), "a limit was removed")
		require.Equal(s, 1, s.eventCounts("a")["Replacing"])
		uid = s.uid("a")
		s.send("file", podWithResources("a", "200m/200m", "64Mi/64Mi"))
		s.advance(time.Minute)
		require.NotEqual(s, uid, s.uid("a"), "the QoS class changed")
	})
}

func TestResizeMetrics(t *testing.T) {
	withSizedNode(t, fakecri.Options{}, func(s *testAgent) {
		s.send("file", podWithResources("a", "100m/200m", "64Mi/128Mi"))
		s.send("file", podWithResources("a", "50m/400m", "64Mi/128Mi"))
		all := s.scrape()
		requestedResizes := func(resource, requirement, operation string) float64 {
			return all[fmt.Sprintf("kubelet_container_requested_resizes_total{operation=%q,requirement=%q,resource=%q}", operation, requirement, resource)]
		}
		require.InDelta(s, 1, requestedResizes("cpu", "requests", "decrease"), 0)
		require.InDelta(s, 1, requestedResizes("cpu", "limits", "increase"), 0)
		require.Zero(s, requestedResizes("memory", "limits", "increase"))
		require.InDelta(s, 1, all[`kubelet_pod_resize_duration_milliseconds_count{success="true"}`], 0)
	})
}
