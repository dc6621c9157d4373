package cluster

import (
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// told returns the events that the API server has, as "reason object", the newest last.
func (s *stage) told() []string {
	s.Helper()
	var list corev1.EventList
	s.api.List(&list)
	slices.SortFunc(list.Items, func(a, b corev1.Event) int { return a.FirstTimestamp.Compare(b.FirstTimestamp.Time) })
	var out []string
	for _, e := range list.Items {
		out = append(out, e.Reason+" "+e.InvolvedObject.Name)
	}
	return out
}

// TestEvents: events come in their order, also after an outage, and one that happens again is counted.
func TestEvents(t *testing.T) {
	onStage(t, func(s *stage) { s.api.Create(newPod("web")) }, func(s *stage) {
		web := s.pod("web")
		s.events.Pod(web, "main", corev1.EventTypeNormal, "Started", "Started container main")
		s.events.Node(corev1.EventTypeNormal, "Starting", "The agent starts")
		s.settle()
		require.ElementsMatch(s, []string{"Started web", "Starting edge"}, s.told())

		s.api.Stop()
		for _, reason := range []string{"Pulling", "Failed", "BackOff", "Failed", "Failed"} {
			s.events.Pod(web, "main", corev1.EventTypeWarning, reason, "It is so")
			s.settle()
		}
		before := len(s.api.Requests())
		s.api.Start()
		s.settle()
		require.Equal(s, []string{"Pulling web", "Failed web", "BackOff web"}, s.told()[2:])
		require.Len(s, s.requests(before, "events", http.MethodPost), 3, "each of them once")

		before = len(s.api.Requests())
		s.events.Pod(web, "main", corev1.EventTypeWarning, "Failed", "It is so")
		s.settle()
		require.Len(s, s.requests(before, "", http.MethodPatch), 1)
		require.Empty(s, s.requests(before, "", http.MethodPost))
		var list corev1.EventList
		s.api.List(&list)
		i := slices.IndexFunc(list.Items, func(e corev1.Event) bool { return e.Reason == "Failed" })
		require.Equal(s, int32(4), list.Items[i].Count)
		require.Equal(s, "spec.containers{main}", list.Items[i].InvolvedObject.FieldPath)
	})
}

// TestRefusedEvent: an event that the API server does not take holds up no other, and a lost reply doubles none.
func TestRefusedEvent(t *testing.T) {
	onStage(t, func(s *stage) { s.api.Create(newPod("web")) }, func(s *stage) {
		web := s.pod("web")
		s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/events$", Code: http.StatusForbidden, Times: 1})
		s.events.Pod(web, "", corev1.EventTypeNormal, "Refused", "Its namespace ends")
		s.settle()
		s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/events$", DropAfter: true, Times: 1})
		s.events.Pod(web, "", corev1.EventTypeNormal, "Taken", "The reply is lost")
		s.settle()
		require.Equal(s, []string{"Taken web"}, s.told())
		_, newest, _ := s.events.Since(0)
		require.Equal(s, newest, s.sent.Load())
	})
}

// TestLocalEvents: kubectl looks for the events of a mirror pod by the name of that, and by the UID of the local pod.
func TestLocalEvents(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		proxy := local("proxy")
		s.put(proxy, corev1.PodRunning)
		s.events.Add(events.Pod(proxy, ""), corev1.EventTypeNormal, "Started", "Before the cluster has a pod for it")
		s.settle()
		s.events.Add(events.Pod(proxy, ""), corev1.EventTypeNormal, "Killing", "With one")
		s.settle()
		require.Equal(s, []string{"Started proxy-edge", "Killing proxy-edge"}, s.told())
		var list corev1.EventList
		s.api.List(&list)
		for _, e := range list.Items {
			require.Equal(s, proxy.UID, e.InvolvedObject.UID, e.Reason)
		}
	})
}

func TestUnauthorizedEventIsRetried(t *testing.T) {
	onStage(t, func(s *stage) { s.api.Create(newPod("web")) }, func(s *stage) {
		s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/events$", Code: http.StatusUnauthorized, Times: 3})
		s.events.Pod(s.pod("web"), "", corev1.EventTypeNormal, "Started", "The certificate has expired")
		s.settle()
		require.Equal(s, []string{"Started web"}, s.told())
	})
}
