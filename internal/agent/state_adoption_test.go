package agent

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A restarted agent adopts running pods without stopping or starting anything, or counting a restart (INV-10).
func TestRestart(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := editedPod(newPod("a"), func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{{Name: "first", Image: "app:1", Command: succeedSoon()}}
		})
		s.send("file", p)
		s.advance(time.Minute)
		before, done := s.getPod("a"), countMutatingCalls(s)
		for range 3 {
			s.restart()
			require.True(s, before.Status.StartTime.Equal(s.getPod("a").Status.StartTime), "the pod is listed before any source has sent an update")
			s.send("file", p)
			s.advance(10 * time.Minute)
		}
		require.Equal(s, done, countMutatingCalls(s))
		after := s.getPod("a")
		require.Equal(s, before.UID, after.UID)
		require.True(s, equality.Semantic.DeepEqual(before.Status, after.Status))
	})
}

// Losing the state file loses the pods' status history, but the pods keep running.
func TestLostState(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"))
		uid, before := s.uid("a"), countMutatingCalls(s)
		s.stop()
		s.loseState()
		s.advance(time.Hour)
		s.start()
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, []string{"a main", "b main", "c main"}, s.running())
		require.Equal(s, 3, countMutatingCalls(s)-before, "only c was created")
		require.EqualValues(s, 0, s.getPod("a").Status.ContainerStatuses[0].RestartCount)
		require.Equal(s, 1, s.eventCounts("a")["Adopted"])
		require.Empty(s, s.eventCounts("c")["Adopted"])
		require.Less(s, time.Since(s.getPod("c").Status.StartTime.Time), 5*time.Minute)
		require.Greater(s, time.Since(s.getPod("a").Status.StartTime.Time), time.Hour, "the start time comes from the sandbox")
	})
}

// A running pod with a different spec is terminated first, with the grace period from its labels. If only images
// differ, they are updated in place.
func TestLostStateAndChange(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		ignoresTerm := editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"} })
		s.send("file", ignoresTerm, newPod("b"))
		a, b := s.uid("a"), s.uid("b")
		s.stop()
		s.loseState()
		s.start()
		s.send("file",
			editedPod(ignoresTerm, func(p *corev1.Pod) {
				p.Spec.HostNetwork = true
				p.Spec.TerminationGracePeriodSeconds = new(int64(1))
			}),
			editedPod(newPod("b"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
		s.advance(15 * time.Second)
		require.Equal(s, a, s.uid("a"))
		s.advance(15 * time.Second)
		require.NotEqual(s, a, s.uid("a"))
		require.Equal(s, []int64{20}, s.stopTimeouts("a"))
		require.False(s, s.calls("RunPodSandbox", "a")[1].Began.Before(s.calls("RemovePodSandbox", "a")[0].Ended), "INV-4: the new sandbox must wait for the old one's removal")
		require.Equal(s, b, s.uid("b"))
		require.Len(s, s.calls("RunPodSandbox", "b"), 1)
		require.EqualValues(s, 1, s.getPod("b").Status.ContainerStatuses[0].RestartCount)
		require.Equal(s, []string{"a main", "b main"}, s.running())
	})
}

// The decision to replace an adopted pod survives an immediate agent restart.
func TestReplacementSurvivesRestart(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		ignoresTerm := editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"} })
		s.send("file", ignoresTerm)
		s.stop()
		s.loseState()
		s.start()
		next := editedPod(ignoresTerm, func(p *corev1.Pod) { p.Spec.HostNetwork = true })
		s.sourceChannels["file"] <- objects.Set{Source: "file", Pods: []*corev1.Pod{fromSource("file", next)}}
		s.restart()
		s.send("file", next)
		s.advance(time.Minute)
		require.True(s, s.getPod("a").Spec.HostNetwork)
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// An orphaned pod is terminated with its own grace period, once its source has synced.
func TestOrphanedPods(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileAndHTTPSources, func(s *testAgent) {
		ignoresTerm := editedPod(newPod("a"), func(p *corev1.Pod) {
			p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"}
			p.Spec.TerminationGracePeriodSeconds = new(int64(40))
		})
		s.send("http")
		s.send("file", ignoresTerm, newPod("b"))
		s.stop()
		s.loseState()
		s.start()
		s.send("http")
		s.advance(time.Hour)
		require.Equal(s, []string{"a main", "b main"}, s.running(), "the file source has not synced")
		s.send("file", newPod("b"))
		s.advance(39 * time.Second)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		require.NotNil(s, s.getPod("a").DeletionTimestamp)
		s.advance(5 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		require.Equal(s, []int64{40}, s.stopTimeouts("a"))
		require.Len(s, s.cri.Snapshot().Sandboxes, 1)
		require.Len(s, s.a.Pods(s.Context()).Items, 1)
	})
}

// A pod whose manifest is unreadable keeps running (INV-25) even after state loss, because its sandbox records the
// manifest path.
func TestUnreadableManifestAfterStateLoss(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"))
		s.stop()
		s.loseState()
		s.start()
		s.sendSet(objects.Set{Source: "file", IncompleteOrigins: []string{"/file/a"}})
		s.advance(time.Hour)
		require.Equal(s, []string{"a main"}, s.running())
		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.running())
	})
}

// The file of a pod may have been renamed since the pod started, so the sandbox's manifest path is not enough.
func TestRejectedManifestUnderAnotherNameAfterStateLoss(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("web-0"), newPod("webmail"))
		s.stop()
		s.loseState()
		s.start()
		held := map[objects.Ref]string{}
		for name, kind := range map[string]string{"a": "Pod", "web": "Deployment"} {
			held[objects.Ref{Kind: kind, NamespacedName: pod.KeyOf(newPod(name))}] = "/file/renamed"
		}
		s.sendSet(objects.Set{Source: "file", HeldBack: held})
		s.advance(time.Hour)
		require.Equal(s, []string{"a main", "web-0 main"}, s.running())
		s.send("file")
		s.advance(time.Minute)
		require.Empty(s, s.running())
	})
}

// Sandboxes of other CRI clients are never touched, even if they resemble nodelet's.
func TestForeignSandboxes(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		conn, err := s.cri.Dial()
		require.NoError(s, err)
		defer func() { require.NoError(s, conn.Close()) }()
		rt := runtimeapi.NewRuntimeServiceClient(conn)
		for _, labels := range []map[string]string{nil, {
			"io.kubernetes.pod.name": "a", "io.kubernetes.pod.namespace": "shop", "io.kubernetes.pod.uid": "kubelets",
		}} {
			_, err := rt.RunPodSandbox(s.Context(), &runtimeapi.RunPodSandboxRequest{Config: &runtimeapi.PodSandboxConfig{
				Metadata: &runtimeapi.PodSandboxMetadata{Name: "a", Namespace: "shop", Uid: string(rune('x' + len(labels)))}, Labels: labels,
			}})
			require.NoError(s, err)
		}
		s.restart()
		s.send("file", newPod("a"))
		s.send("file")
		s.advance(time.Hour)
		snap := s.cri.Snapshot()
		require.Len(s, snap.Sandboxes, 2)
		for _, b := range snap.Sandboxes {
			require.True(s, b.Ready)
		}
		require.Len(s, s.calls("StopPodSandbox", ""), 1)
	})
}

// A terminating pod in the state file is not mistaken for the desired pod of the same name.
func TestTwoStoredPodsWithOneName(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		uid := s.uid("a")
		s.stop()
		db, err := store.Open(filepath.Join(s.cfg.RootDirectory, stateFile))
		require.NoError(s, err)
		old := fromSource("file", newPod("a"))
		for _, other := range []types.UID{"0", "z"} {
			p := old.DeepCopy()
			p.UID, p.CreationTimestamp = other, metav1.Now()
			require.NoError(s, db.Put(pod.Instance{Submitted: old, Pod: p, Record: pod.Record{Stop: &pod.Stop{Delete: true, GraceSeconds: 5}}}))
		}
		require.NoError(s, db.Close())
		s.start()
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, []string{"a main"}, s.running())
		require.Empty(s, s.stopTimeouts("a"))
		storedPods, err := s.a.store.All()
		require.NoError(s, err)
		require.Len(s, storedPods, 1)
	})
}

// A pod that cannot be inspected does not block other pods, and is not considered dead (INV-23).
func TestInitialRelistWithHungPod(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("stuck"), newPod("fine"))
		stuck := string(s.uid("stuck"))
		s.stop()
		s.loseState()
		remove := s.cri.Inject(fakecri.Fault{RPC: "ContainerStatus", UID: stuck, Mode: fakecri.HangBefore, Times: -1})
		s.start()
		s.send("file", newPod("stuck"), newPod("fine"), newPod("new"))
		require.Equal(s, "RuntimeNotReady", s.getPod("new").Status.Reason)
		s.advance(20 * time.Second)
		require.Equal(s, []string{"fine main", "new main", "stuck main"}, s.running())
		s.advance(2 * time.Minute)
		require.ErrorContains(s, s.check("pods"), "the inspection of pod "+stuck+" has been running for")
		remove()
		s.advance(5 * time.Minute)
		require.NoError(s, s.check("pods"))
		require.Len(s, s.calls("RunPodSandbox", "stuck"), 1)
		require.Equal(s, corev1.PodRunning, s.getPod("stuck").Status.Phase)
	})
}

// A sandbox requested just before a crash may appear after the restarted agent has created another. The sandbox with
// containers is adopted, not the newer empty one.
func TestLateSandbox(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		uid := s.uid("a")
		s.stop()
		s.loseState()
		s.duplicateSandbox("a", "late")
		s.start()
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, []string{"a main"}, s.running())
		require.Len(s, s.calls("StartContainer", "a"), 1)
		require.Len(s, s.cri.Snapshot().Sandboxes, 1)
	})
}

// A desired pod without stored state keeps running while an older pod with the same name terminates, and is adopted
// afterwards.
func TestAdoptionWaitsForPredecessor(t *testing.T) {
	withAgent(t, fakecri.Options{Latency: map[string]time.Duration{"StopPodSandbox": 5 * time.Second}}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		uid := s.uid("a")
		s.duplicateSandbox("a", "old")
		s.stop()
		db, err := store.Open(filepath.Join(s.cfg.RootDirectory, stateFile))
		require.NoError(s, err)
		storedPods, err := db.All()
		require.NoError(s, err)
		require.NoError(s, db.Delete(uid))
		old := storedPods[0]
		old.Pod.UID, old.Record = "old", pod.Record{Stop: &pod.Stop{Delete: true}}
		require.NoError(s, db.Put(old))
		require.NoError(s, db.Close())
		s.start()
		s.send("file", newPod("a"))
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("a"))
		require.Equal(s, []string{"a main"}, s.running())
		require.Len(s, s.calls("StartContainer", "a"), 1)
		storedPods, err = s.a.store.All()
		require.NoError(s, err)
		require.Len(s, storedPods, 1)
	})
}
