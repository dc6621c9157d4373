package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func annotatedProxy(annotations map[string]string) *corev1.Pod {
	return editedPod(newPod("proxy"), func(p *corev1.Pod) { p.Annotations = annotations })
}

func TestStaticPodsRunDuringNodePressure(t *testing.T) {
	needs.Long(t)
	for _, signal := range []eviction.Signal{eviction.Memory, eviction.NodeFS, eviction.PIDs} {
		t.Run(string(signal), func(t *testing.T) {
			withPressure(t, func(s *testAgent, g *fakeStats) {
				s.cfg.EvictionHard = map[string]string{string(signal): "10%"}
				s.restartAsKubelet(true)
				lb := withPriority(newPod("lb"), -10)
				s.sendBesideWorkload(newPod("web"), lb)
				require.Equal(s, []string{"lb main", "web-0 main"}, s.running())

				g.setAvailable(signal, 1)
				s.advance(3 * time.Minute)
				require.Equal(s, []string{"lb main"}, s.running(), "only the pod of the workload is evicted")
				require.Empty(s, s.stopTimeouts("lb"))

				s.sendBesideWorkload(newPod("web"), lb, newPod("late"))
				require.Equal(s, []string{"late main", "lb main"}, s.running())
			})
		})
	}
}

func TestStaticPodIsNotEvictedForItsStorageLimit(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		s.restartAsKubelet(true)
		lb := newPod("lb")
		lb.Spec.Containers[0].Resources.Limits = corev1.ResourceList{corev1.ResourceEphemeralStorage: resource.MustParse("1Mi")}
		for _, name := range []string{"lb", "web-0"} {
			g.setUsage(name, eviction.Pod{Containers: []eviction.Container{{Name: "main", RootFS: eviction.Usage{Bytes: gibi}}}})
		}
		s.sendBesideWorkload(lb, lb)
		s.advance(time.Minute)
		require.NotEmpty(s, s.stopTimeouts("web-0"))
		require.Empty(s, s.stopTimeouts("lb"))
	})
}

func TestStaticPodThatAnOlderAgentEvictedResumesDuringPressure(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		once := editedPod(newPod("once"), func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever })
		s.send("file", newPod("lb"), once)
		g.setAvailable(eviction.Memory, 1)
		s.advance(time.Minute)
		require.Empty(s, s.running())
		for range 2 {
			s.restartAsKubelet(true)
			s.send("file", newPod("lb"), once)
			s.advance(time.Minute)
			require.Equal(s, []string{"lb main"}, s.running())
			require.Equal(s, corev1.PodFailed, s.getPod("once").Status.Phase)
		}
		require.Len(s, s.calls("StartContainer", "lb"), 2)
	})
}

// The victim has the higher priority, and must not take its resources back before the static pod has started.
func TestStaticPodPreemptsLocalWorkload(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.allocatable = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("3Gi")}
		s.restartAsKubelet(true)
		web := withPriority(withMemoryRequest(newPod("web"), "2Gi"), 1000)
		s.sendBesideWorkload(web)
		s.sendBesideWorkload(web, withMemoryRequest(newPod("lb"), "2Gi"))
		s.advance(time.Minute)
		require.Equal(s, []string{"lb main"}, s.running())
		require.Len(s, s.stopTimeouts("web-0"), 1)

		s.sendBesideWorkload(web)
		s.advance(time.Minute)
		require.Equal(s, []string{"web-0 main"}, s.running())
	})
}

func TestAnnotationEditRestartsOnlyStaticPods(t *testing.T) {
	needs.Long(t)
	type annotations = map[string]string
	first := annotations{"checksum": "1"}
	for name, c := range map[string]struct {
		before, after annotations
		restarts      bool
	}{
		"changed":   {first, annotations{"checksum": "2"}, true},
		"added":     {nil, first, true},
		"removed":   {first, nil, true},
		"unchanged": {first, first, false},
		"nodelet's": {first, annotations{"checksum": "1", pod.InPlaceGraceAnnotation: "5"}, false},
		"new file":  {first, annotations{"checksum": "1", pod.OriginAnnotation: "/file/renamed"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, asKubelet := range []bool{true, false} {
				withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
					s.restartAsKubelet(asKubelet)
					s.send("file", annotatedProxy(c.before))
					s.send("file", annotatedProxy(c.after))
					s.requireProxyRestarted(c.restarts && asKubelet)
					require.Subset(s, s.getPod("proxy").Annotations, c.after)
				})
			}
		})
	}
}

// A standalone agent records a pod as older releases did in either role. A change of the role also changes the root directory, so
// the next agent has no state.
func TestAnnotationEditWhileTheAgentIsDown(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct{ wasKubelet, isKubelet, losesState, restartsIfEdited bool }{
		"restart":               {wasKubelet: true, isKubelet: true, restartsIfEdited: true},
		"lost state":            {wasKubelet: true, isKubelet: true, losesState: true, restartsIfEdited: true},
		"upgrade":               {isKubelet: true, restartsIfEdited: true},
		"standalone to kubelet": {isKubelet: true, losesState: true},
		"kubelet to standalone": {wasKubelet: true, losesState: true},
	} {
		for checksum, edited := range map[string]bool{"same": false, "edited": true} {
			t.Run(name+"/"+checksum, func(t *testing.T) {
				withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
					s.restartAsKubelet(c.wasKubelet)
					s.send("file", annotatedProxy(map[string]string{"checksum": "same"}))
					s.stop()
					if c.losesState {
						require.NoError(s, os.Remove(filepath.Join(s.cfg.RootDirectory, stateFile)))
					}
					s.cfg.SetRunsAsKubelet(c.isKubelet)
					s.start()
					s.send("file", annotatedProxy(map[string]string{"checksum": checksum}))
					s.requireProxyRestarted(edited && c.restartsIfEdited)
				})
			})
		}
	}
}

// No cluster pod arrives in this test, so only the node's own updates read the labels.
func TestStaticPodSelectsLabelsOfTheNodeObject(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.cfg.SetRunsAsKubelet(true)
	m.api.Create(&corev1.Node{Name: m.cfg.NodeName, Labels: map[string]string{"disk": "ssd"}})
	m.write(editedPod(newPod("web"), func(p *corev1.Pod) {
		p.Spec.NodeSelector, p.Spec.PriorityClassName = map[string]string{"disk": "ssd"}, "only-in-the-cluster"
	}))
	m.start()
	defer m.stop()
	m.eventually("the static pod runs", func() string { return m.statusMismatch(map[string]string{"web": "app:1"}) })
}
