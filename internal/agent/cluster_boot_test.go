package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// controlledPod returns a cluster pod whose controller has the given kind.
func controlledPod(name, kind string) *corev1.Pod {
	p := newPod(name)
	p.UID = types.UID(name)
	p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: name, UID: "owner", Controller: new(true)}}
	return p
}

// withStoredClusterPods runs a test on a node with the local pod static, and the cluster pods daemon, db and web.
func withStoredClusterPods(t *testing.T, test func(s *testAgent, daemon, db, web *corev1.Pod)) {
	t.Helper()
	withAgent(t, fakecri.Options{}, []string{"file", pod.ClusterSource}, func(s *testAgent) {
		daemon, db, web := controlledPod("daemon", "DaemonSet"), controlledPod("db", "StatefulSet"), newPod("web")
		web.UID = "web"
		s.send("file", newPod("static"))
		s.send(pod.ClusterSource, daemon, db, web)
		require.Len(s, s.running(), 4)
		test(s, daemon, db, web)
	})
}

func TestClusterPodsStartOfflineAMinuteAfterBoot(t *testing.T) {
	withStoredClusterPods(t, func(s *testAgent, _, _, _ *corev1.Pod) {
		s.bootAgain()
		s.advance(2 * time.Second)
		require.Equal(s, []string{"daemon main", "static main"}, s.running())
		require.Contains(s, diagnosis.RowOf(s.getPod("web")).Why, "the API server has up to a minute")
		s.advance(56 * time.Second)
		require.Equal(s, []string{"daemon main", "static main"}, s.running())
		s.advance(3 * time.Second)
		require.Equal(s, []string{"daemon main", "static main", "web main"}, s.running())
	})
}

func TestStatefulSetPodWaitsForTheAPIServerAfterBoot(t *testing.T) {
	needs.Long(t)
	withStoredClusterPods(t, func(s *testAgent, daemon, db, web *corev1.Pod) {
		s.bootAgain()
		for range 2 {
			s.advance(10 * time.Minute)
			require.Equal(s, []string{"daemon main", "static main", "web main"}, s.running())
			row := diagnosis.RowOf(s.getPod("db"))
			require.Equal(s, "AwaitingConfirmation", row.Status)
			require.Contains(s, row.Why, "waiting for the API server")
			s.restart()
		}
		s.send(pod.ClusterSource, daemon, db, web)
		require.Len(s, s.running(), 4)
	})
}

// The other sources have not synced, which must not let the stored pod start in place of its replacement.
func TestStatefulSetPodStaysDownUnlessTheListConfirmsIt(t *testing.T) {
	needs.Long(t)
	for name, edit := range map[string]func(db *corev1.Pod, set *objects.Set){
		"removed":     func(_ *corev1.Pod, set *objects.Set) { set.Pods = nil },
		"replaced":    func(db *corev1.Pod, _ *objects.Set) { db.UID = "replacement" },
		"terminating": func(db *corev1.Pod, _ *objects.Set) { db.DeletionTimestamp = new(metav1.Now()) },
		"unresolved": func(db *corev1.Pod, set *objects.Set) {
			set.Pods, set.IncompleteOrigins = nil, []string{pod.Origin(fromSource(pod.ClusterSource, db))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStoredClusterPods(t, func(s *testAgent, _, db, _ *corev1.Pod) {
				s.bootAgain()
				s.advance(5 * time.Minute)
				set := objects.Set{Source: pod.ClusterSource, Pods: []*corev1.Pod{db.DeepCopy()}}
				edit(set.Pods[0], &set)
				s.sendSet(set)
				s.advance(5 * time.Minute)
				require.Len(s, s.calls("RunPodSandbox", "db"), 1)
			})
		})
	}
}

func TestRunningStatefulSetPodIsLeftAloneAfterAgentRestart(t *testing.T) {
	withStoredClusterPods(t, func(s *testAgent, _, _, _ *corev1.Pod) {
		s.restart()
		s.advance(10 * time.Minute)
		require.Len(s, s.running(), 4)
		require.Len(s, s.calls("StartContainer", "db"), 1)
		require.Equal(s, "Running", diagnosis.RowOf(s.getPod("db")).Status)
	})
}

func TestReplacedClusterPodStaysDownAfterBoot(t *testing.T) {
	needs.Long(t)
	for name, listed := range map[string]func(db *corev1.Pod) []*corev1.Pod{
		"removed": func(*corev1.Pod) []*corev1.Pod { return nil },
		"terminating": func(db *corev1.Pod) []*corev1.Pod {
			return []*corev1.Pod{editedPod(db, func(p *corev1.Pod) { p.DeletionTimestamp = new(metav1.Now()) })}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStoredClusterPods(t, func(s *testAgent, daemon, db, web *corev1.Pod) {
				s.bootAgain()
				s.advance(45 * time.Second)
				s.restart() // the sandboxes are still those of the earlier boot
				s.advance(45 * time.Second)
				s.send(pod.ClusterSource, append(listed(db), daemon, web)...)
				require.Equal(s, []string{"daemon main", "static main", "web main"}, s.running(), "the list ends the wait")
				s.advance(2 * time.Minute)
				require.Len(s, s.calls("RunPodSandbox", "db"), 1)
			})
		})
	}
}

// A listed pod whose references are unresolved may be the stored pod's replacement.
func TestStoredClusterPodWaitsForUnresolvedNamesake(t *testing.T) {
	withStoredClusterPods(t, func(s *testAgent, daemon, db, web *corev1.Pod) {
		s.bootAgain()
		s.send("file", newPod("static")) // new pods wait for its SidecarSets
		origin := pod.Origin(fromSource(pod.ClusterSource, db))
		s.sendSet(objects.Set{Source: pod.ClusterSource, Pods: []*corev1.Pod{daemon, web}, IncompleteOrigins: []string{origin}})
		s.advance(5 * time.Second)
		require.Equal(s, []string{"daemon main", "static main", "web main"}, s.running())
		s.send(pod.ClusterSource, daemon, web, editedPod(db, func(p *corev1.Pod) { p.UID = "replacement" }))
		s.advance(5 * time.Second)
		require.Len(s, s.running(), 4)
		require.EqualValues(s, "replacement", s.uid("db"))
		require.Len(s, s.calls("RunPodSandbox", "db"), 2, "one for each pod")
	})
}

func TestClusterPodsDoNotWaitAfterAgentRestart(t *testing.T) {
	withStoredClusterPods(t, func(s *testAgent, _, _, _ *corev1.Pod) {
		s.powerCycle() // the sandboxes die, but the boot ID stays
		s.advance(15 * time.Second)
		require.Len(s, s.running(), 4)
	})
}
