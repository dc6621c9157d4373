package cluster

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// TestNewestStatus checks that only each pod's latest status is sent after an outage.
func TestNewestStatus(t *testing.T) {
	gate := corev1.PodCondition{Type: "example.com/traffic", Status: corev1.ConditionTrue}
	withFixture(t, func(s *fixture) {
		s.api.Create(newPod("web"))
		p := newPod("web")
		s.api.Update(p, func() { p.Status.Conditions = append(p.Status.Conditions, gate) })
	}, func(s *fixture) {
		web := s.pod("web")
		s.api.Stop()
		for _, phase := range []corev1.PodPhase{corev1.PodPending, corev1.PodRunning, corev1.PodPending, corev1.PodRunning} {
			s.reportPhase(web, phase)
			s.settle()
		}
		before := len(s.api.Requests())
		s.api.Start()
		s.settle()
		require.Equal(s, []string{"PATCH pods/web/status"}, s.requests(before, "", http.MethodPatch))
		status := s.apiPod("web").Status
		require.Equal(s, corev1.PodRunning, status.Phase)
		require.Len(s, status.Conditions, 2)
		require.Contains(s, status.Conditions, gate, "another controller's condition is preserved")

		version := s.apiPod("web").ResourceVersion
		s.reportPhase(web, corev1.PodRunning)
		s.settle()
		require.Equal(s, version, s.apiPod("web").ResourceVersion)
		require.Len(s, s.requests(before, "", http.MethodPatch), 1, "an unchanged status is not sent again")
	})
}

// TestStatusPatch checks that a patch replaces the node's own fields, even after a restart, and keeps those of other
// controllers.
func TestStatusPatch(t *testing.T) {
	condition := func(conditionType corev1.PodConditionType) corev1.PodCondition {
		return corev1.PodCondition{Type: conditionType, Status: corev1.ConditionTrue}
	}
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		p := newPod("web")
		s.api.Update(p, func() {
			p.Status = corev1.PodStatus{
				Phase: corev1.PodRunning, Message: "stale message", NominatedNodeName: "core", PodIPs: []corev1.PodIP{{IP: "10.0.0.1"}},
				Conditions: []corev1.PodCondition{
					condition(corev1.PodResizePending), condition(corev1.DisruptionTarget), condition("example.com/traffic"),
					{Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: "ContainersNotReady", Message: "starting"},
				},
			}
		})
		desired := &corev1.PodStatus{
			Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: "10.0.0.2"}, {IP: "fd00::2"}},
			Conditions: []corev1.PodCondition{condition(corev1.PodReady)},
		}
		s.reporter.Put(&podsync.Report{Pod: web, Status: desired})
		s.settle()
		got := s.apiPod("web").Status
		require.ElementsMatch(s, []corev1.PodCondition{
			desired.Conditions[0], condition(corev1.DisruptionTarget), condition("example.com/traffic"),
		}, got.Conditions)
		require.Equal(s, desired.PodIPs, got.PodIPs)
		require.Empty(s, got.Message)
		require.Equal(s, "core", got.NominatedNodeName)
	})
}

// TestOverwrittenStatusIsRestored checks that readiness is restored after the node controller has cleared it.
func TestOverwrittenStatusIsRestored(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		s.reportPhase(s.pod("web"), corev1.PodRunning)
		s.settle()
		p := s.apiPod("web")
		s.api.Update(p, func() { p.Status.Conditions[0].Status = corev1.ConditionFalse })
		s.settle()
		require.Equal(s, corev1.ConditionTrue, s.apiPod("web").Status.Conditions[0].Status)
		s.requireIdle()
	})
}

// TestFinalStatusPrecedesDeletion checks that the final status is written before the pod is deleted.
func TestFinalStatusPrecedesDeletion(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		s.api.Delete(newPod("web"))
		s.settle()
		require.NotNil(s, s.pod("web").DeletionTimestamp)
		clearFault := s.api.Fail(fakeapi.Fault{Method: http.MethodPatch, Code: http.StatusServiceUnavailable})
		s.reportPhase(web, corev1.PodSucceeded)
		s.reporter.ReportDeleted(web)
		s.settle()
		require.Equal(s, corev1.PodPending, s.apiPod("web").Status.Phase)
		before := len(s.api.Requests())
		clearFault()
		s.settle()
		require.Equal(s, []string{"PATCH pods/web/status", "DELETE pods/web"}, s.requests(before, "", http.MethodPatch, http.MethodDelete))
		require.False(s, s.api.Get(newPod("web")))
		require.Equal(s, "", names(s.lastUpdate()))
	})
}

// TestLostReplies checks that a retry after a lost response is harmless.
func TestLostReplies(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		before := len(s.api.Requests())
		s.api.Fail(fakeapi.Fault{Method: http.MethodPatch, DropAfter: true, Times: 2})
		s.reportPhase(web, corev1.PodRunning)
		s.settle()
		require.Equal(s, corev1.PodRunning, s.apiPod("web").Status.Phase)
		require.Len(s, s.requests(before, "pods/web/status", http.MethodPatch), 1, "the retry finds the status up to date")

		s.api.Fail(fakeapi.Fault{Method: http.MethodDelete, DropAfter: true, Times: 1})
		s.api.Delete(newPod("web"))
		s.reporter.ReportDeleted(web)
		s.settle()
		require.False(s, s.api.Get(newPod("web")))
		s.requireIdle()
	})
}

// requireIdle checks that the Reporter sends no more requests.
func (s *fixture) requireIdle() {
	s.Helper()
	before := len(s.api.Requests())
	time.Sleep(time.Hour)
	require.Empty(s, s.requests(before, "", http.MethodPost, http.MethodPatch, http.MethodDelete))
	require.Empty(s, s.requests(before, "pods/web", http.MethodGet))
}

// TestReplaced checks that a new pod with the same name is not touched.
func TestReplaced(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		old := s.pod("web")
		s.api.DeleteNow(newPod("web"))
		s.api.Create(newPod("web"))
		s.reportPhase(old, corev1.PodFailed)
		s.settle()
		require.Equal(s, corev1.PodPending, s.apiPod("web").Status.Phase)
		s.reporter.ReportDeleted(old)
		s.settle()
		require.Equal(s, corev1.PodPending, s.apiPod("web").Status.Phase)
		s.requireIdle()

		gone := s.pod("web")
		s.api.DeleteNow(newPod("web"))
		s.reportPhase(gone, corev1.PodFailed)
		s.reporter.ReportDeleted(gone)
		s.settle()
		s.requireIdle()
	})
}

// TestNoRequestsForDeletedPod checks that no request is sent for a pod that is already deleted.
func TestNoRequestsForDeletedPod(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		s.reportPhase(web, corev1.PodRunning)
		s.settle()
		s.api.Fail(fakeapi.Fault{Path: "/pods/web", Code: http.StatusForbidden})
		s.api.DeleteNow(newPod("web"))
		s.reportPhase(web, corev1.PodFailed)
		s.reporter.ReportDeleted(web)
		s.settle()
		s.requireIdle()
	})
}

// TestSlowReply checks that a status queued during a request is sent too.
func TestSlowReply(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		s.api.Fail(fakeapi.Fault{Method: http.MethodPatch, Delay: 5 * time.Second, Times: 1})
		s.reportPhase(web, corev1.PodPending)
		time.Sleep(time.Second)
		s.reportPhase(web, corev1.PodRunning)
		s.settle()
		require.Equal(s, corev1.PodRunning, s.apiPod("web").Status.Phase)
		s.requireIdle()
	})
}

func TestWaitingPodIsPendingUntilDeleted(t *testing.T) {
	withFixture(t, func(s *fixture) {
		p := newPod("web")
		s.api.Create(p)
		s.api.Update(p, func() {
			p.Status = corev1.PodStatus{
				Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
				ContainerStatuses: []corev1.ContainerStatus{{Name: "main", RestartCount: 2}},
			}
		})
	}, func(s *fixture) {
		s.reporter.ReportPending(s.pod("web"), pod.Wait{Reason: "Unsupported", Message: "no nfs"})
		s.settle()
		status := s.apiPod("web").Status
		require.Equal(s, "Pending Unsupported no nfs", string(status.Phase)+" "+status.Reason+" "+status.Message)
		require.Equal(s, corev1.ConditionFalse, status.Conditions[0].Status)
		require.Len(s, status.ContainerStatuses, 1)

		s.api.Fail(fakeapi.Fault{Method: http.MethodDelete, Code: http.StatusInternalServerError}) // keeps the pod, as a finalizer would
		s.reporter.ReportDeleted(s.pod("web"))
		s.settle()
		require.Equal(s, corev1.PodFailed, s.apiPod("web").Status.Phase)
	})
}

func TestMirrorPodsFollowTheNode(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		s.reportPhase(staticPod("proxy"), corev1.PodRunning)
		s.settle()
		node := s.reporter.Node().DeepCopy()
		node.UID = "recreated"
		s.reporter.SetNode(node)
		s.settle()
		require.Equal(s, node.UID, s.apiPod("proxy-edge").OwnerReferences[0].UID)
	})
}
