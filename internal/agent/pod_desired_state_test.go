package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A pod starts when its source declares it, and is removed when the source drops it.
func TestPodLifecycle(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"))
		require.Equal(s, []string{"a main", "b main"}, s.running())
		require.Equal(s, corev1.PodRunning, s.getPod("a").Status.Phase)
		require.Equal(s, "edge", s.getPod("a").Spec.NodeName)
		s.send("file", newPod("b"))
		s.advance(3 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		require.Len(s, s.a.Pods(s.Context()).Items, 1)
		require.Equal(s, []int64{20}, s.stopTimeouts("a"))
		storedPods, err := s.a.store.All()
		require.NoError(s, err)
		require.Len(s, storedPods, 1)
		require.Len(s, s.cri.Snapshot().Sandboxes, 1)
	})
}

// With an event stream, an idle agent makes only the periodic list calls.
func TestIdleAgent(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		s.advance(time.Minute)
		before := len(s.cri.Calls())
		s.advance(time.Hour)
		lists := 0
		for _, c := range s.cri.Calls()[before:] {
			require.Contains(s, []string{"ListContainers", "ListPodSandbox", "ListImages", "ImageFsInfo"}, c.RPC)
			lists++
		}
		require.LessOrEqual(s, lists, 2*(60+60)+3*12+10, "only relists and garbage collection call the runtime")
	})
}

// The old pod terminates first, with its own grace period. The new one has a different UID and starts after the old one
// is cleaned up (INV-4).
func TestReplace(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := newPod("a")
		p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"} // ignores SIGTERM
		s.send("file", p)
		old := s.uid("a")
		s.send("file", editedPod(p, func(p *corev1.Pod) {
			p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}}
			p.Spec.TerminationGracePeriodSeconds = new(int64(3))
		}))
		s.advance(19 * time.Second)
		require.Equal(s, old, s.uid("a"))
		require.InDelta(s, 0, time.Until(s.getPod("a").DeletionTimestamp.Time).Seconds(), 2, "the grace period is about to expire")
		require.EqualValues(s, 20, *s.getPod("a").DeletionGracePeriodSeconds)
		s.advance(5 * time.Second)
		require.NotEqual(s, old, s.uid("a"))
		require.Equal(s, []string{"a main"}, s.running())
		require.Equal(s, []int64{20}, s.stopTimeouts("a"))
		ended, began := s.calls("RemovePodSandbox", "a")[0].Ended, s.calls("RunPodSandbox", "a")[1].Began
		require.False(s, began.Before(ended))
		require.Equal(s, 1, s.eventCounts("a")["Replacing"])
	})
}

// The last update wins, even if it reverts to the terminating version.
func TestReplaceTwice(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := newPod("a")
		p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"}
		s.send("file", p)
		for _, value := range []string{"1", "2", "3"} {
			s.send("file", editedPod(p, func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: value}} }))
		}
		s.send("file") // deletes the pod
		s.send("file", p)
		s.advance(time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
		require.Len(s, s.calls("RunPodSandbox", "a"), 2)
		require.Empty(s, s.getPod("a").Spec.Containers[0].Env)
	})
}

// Metadata and image changes are applied to the running pod.
func TestInPlace(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := newPod("a")
		s.send("file", p)
		uid := s.uid("a")
		s.send("file", editedPod(p, func(p *corev1.Pod) { p.Labels = map[string]string{"color": "blue"} }))
		require.Equal(s, map[string]string{"color": "blue"}, s.getPod("a").Labels)
		require.Empty(s, s.stopTimeouts("a"))
		s.send("file", editedPod(p, func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
		s.advance(3 * time.Second)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, []int64{20}, s.stopTimeouts("a"))
		require.Len(s, s.calls("RunPodSandbox", "a"), 1)
		require.Equal(s, "app:2", s.getPod("a").Spec.Containers[0].Image)
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
		require.Equal(s, 1, s.eventCounts("a")["InPlaceUpdate"])

		// In-place changes survive an agent restart.
		s.restart()
		s.send("file", editedPod(p, func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
		s.advance(time.Minute)
		require.Len(s, s.stopTimeouts("a"), 1)
	})
}

// No pod is terminated before its source has synced, and an unavailable source delays only its own pods (INV-6).
func TestColdStart(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"))
		s.send("http", newPod("c"))
		require.Equal(s, []string{"a main", "b main", "c main"}, s.running())
		s.restart()
		s.advance(time.Hour) // no source sends an update
		require.Equal(s, []string{"a main", "b main", "c main"}, s.running())
		require.ErrorContains(s, s.check("sources"), "source file (/file) has not delivered yet; source http (/http) has not delivered yet")
		s.send("file", newPod("b"))
		s.advance(time.Hour) // the second source is unreachable
		require.Equal(s, []string{"b main", "c main"}, s.running())
		first := s.uid("b")
		s.send("file")
		s.send("file", newPod("b"))
		s.advance(3 * time.Second)
		require.NotEqual(s, first, s.uid("b"), "the pod was deleted and recreated")
		require.EqualError(s, s.check("sources"), "source http (/http) has not delivered yet")
		s.send("http")
		s.advance(3 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		require.NoError(s, s.check("sources"))
	})
}

// The pods of an unreachable source are managed from their stored specs.
func TestUnreachableSource(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		s.send("file")
		s.send("http", newPod("a"))
		s.restart()
		s.send("file", newPod("new"))
		require.Equal(s, []string{"a main", "new main"}, s.running())
		require.NoError(s, s.cri.ExitNamed(fakecri.ContainerKey{UID: string(s.uid("a")), Name: "main"}, 1, ""))
		s.advance(3 * time.Second)
		require.Equal(s, []string{"a main", "new main"}, s.running())
		require.EqualValues(s, 1, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
	})
}

// The first source to declare a name owns it, and the duplicate is reported once. When the owner drops the pod, the
// other source takes it over in place.
func TestSameNameInTwoSources(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		s.send("file", newPod("a"))
		uid := s.uid("a")
		second := editedPod(newPod("a"), func(p *corev1.Pod) { p.Labels = map[string]string{"from": "http"} })
		for range 5 {
			s.send("http", second)
		}
		require.Equal(s, []string{"a main"}, s.running())
		require.Empty(s, s.getPod("a").Labels)
		require.Contains(s, s.events("a"), "Duplicate cannot use Pod shop/a of /http/a: /file/a already defines a pod with this name")
		require.Equal(s, 1, s.eventCounts("a")["Duplicate"])
		s.send("http")
		s.send("http", second) // again
		require.Equal(s, 2, s.eventCounts("a")["Duplicate"])
		s.send("file")
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, map[string]string{"from": "http"}, s.getPod("a").Labels)
		require.Empty(s, s.stopTimeouts("a"))
		s.send("http")
		s.advance(time.Minute)
		require.Empty(s, s.running())
	})
}

// A pod that moves between sources keeps running if the new source adds it before the old one drops it. Otherwise it is
// recreated.
func TestMoveBetweenSources(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		s.send("http")
		s.send("file", newPod("a"))
		uid := s.uid("a")
		s.send("http", newPod("a"))
		s.send("file")
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Empty(s, s.stopTimeouts("a"))
		require.Equal(s, "/http/a", pod.Origin(s.getPod("a")))

		// After an agent restart, the order of the sources does not matter.
		s.restart()
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		require.Equal(s, "/http/a", pod.Origin(s.getPod("a")), "the owning source has not synced")
		s.send("http")
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, "/file/a", pod.Origin(s.getPod("a")))
		require.Empty(s, s.stopTimeouts("a"))
	})
}

// A pod that may come from an unreadable file is neither terminated nor taken over by another source (INV-25).
func TestUnreadableManifestKeepsPod(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		s.send("http")
		s.send("file", newPod("a"), newPod("b"))
		s.sendSet(objects.Set{Source: "file", IncompleteOrigins: []string{"/file/a"}, Problems: []objects.Problem{{Origin: "/file/a", Reason: "Unreadable", Message: "cannot read /file/a"}}})
		s.advance(time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
		require.Contains(s, s.events("edge"), "Unreadable cannot read /file/a")

		s.send("http", editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.HostNetwork = true }))
		s.advance(time.Minute)
		require.Empty(s, s.stopTimeouts("a"), "another source does not take it over meanwhile")
		require.Equal(s, 1, s.eventCounts("a")["Duplicate"])

		s.send("file", newPod("a"))
		s.advance(time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
		require.Empty(s, s.stopTimeouts("a"))
		s.send("http")
		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.running())
	})
}

// A problem is reported once while it persists, and again if it recurs.
func TestProblems(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		bad := objects.Problem{Origin: "/file/x", Kind: "Pod", Object: types.NamespacedName{Namespace: "shop", Name: "x"}, Message: "spec.containers: Required value"}
		for range 3 {
			s.sendSet(objects.Set{Source: "file", Problems: []objects.Problem{bad}})
		}
		require.Equal(s, []string{"FailedValidation spec.containers: Required value"}, s.events("x"))
		require.Equal(s, 1, s.eventCounts("x")["FailedValidation"])
		s.send("file")
		s.sendSet(objects.Set{Source: "file", Problems: []objects.Problem{bad}})
		require.Equal(s, 2, s.eventCounts("x")["FailedValidation"])
	})
}

// A UID from the manifest is used, but never for two pods.
func TestUserUID(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		a := editedPod(newPod("a"), func(p *corev1.Pod) { p.UID = "mine" })
		b := editedPod(newPod("b"), func(p *corev1.Pod) { p.UID = "mine" })
		s.send("file", a, b)
		require.EqualValues(s, "mine", s.uid("a"))
		require.NotEqual(s, s.uid("a"), s.uid("b"))
		require.Equal(s, []string{"a main", "b main"}, s.running())
	})
}

// A flood on one channel of the sync loop does not starve the others.
func TestFairness(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		s.send("file", newPod("a"))
		floods := 0
		for i := range 300 {
			s.a.loop.retry(s.Context(), []types.UID{s.uid("a")}) // the worker reports each time
			if i == 100 {
				go func() { s.sourceChannels["http"] <- objects.Set{Source: "http", Pods: nil} }()
			}
			if len(s.a.components.Pods.Sources().Missing) == 0 {
				break
			}
			floods++
			time.Sleep(time.Nanosecond)
		}
		require.Less(s, floods, 110)
	})
}
