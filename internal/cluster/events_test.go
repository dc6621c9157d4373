package cluster

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// apiEvents returns the events that the API server has, as "reason object", the newest last.
func (s *fixture) apiEvents() []string {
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

// TestEvents checks that events are sent in order, even after an outage, and that repeats are counted.
func TestEvents(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		s.events.Pod(web, "main", corev1.EventTypeNormal, "Started", "Started container main")
		s.events.Node(corev1.EventTypeNormal, "Starting", "Starting nodelet")
		s.settle()
		require.ElementsMatch(s, []string{"Started web", "Starting edge"}, s.apiEvents())

		s.api.Stop()
		for _, reason := range []string{"Pulling", "Failed", "BackOff", "Failed", "Failed"} {
			s.events.Pod(web, "main", corev1.EventTypeWarning, reason, "test message")
			s.settle()
		}
		before := len(s.api.Requests())
		s.api.Start()
		s.settle()
		require.Equal(s, []string{"Pulling web", "Failed web", "BackOff web"}, s.apiEvents()[2:])
		require.Len(s, s.requests(before, "events", http.MethodPost), 3, "one request per distinct event")

		before = len(s.api.Requests())
		s.events.Pod(web, "main", corev1.EventTypeWarning, "Failed", "test message")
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

// TestRefusedEvent checks that a rejected event blocks no other, and that a lost response causes no duplicate.
func TestRefusedEvent(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		web := s.pod("web")
		s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/events$", Code: http.StatusForbidden, Times: 1})
		s.events.Pod(web, "", corev1.EventTypeNormal, "Refused", "The namespace is terminating")
		s.settle()
		s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/events$", DropAfter: true, Times: 1})
		s.events.Pod(web, "", corev1.EventTypeNormal, "Accepted", "The reply is lost")
		s.settle()
		require.Equal(s, []string{"Accepted web"}, s.apiEvents())
		_, newest, _ := s.events.Since(0)
		require.Equal(s, newest, s.sent.Load())
	})
}

// TestLocalEvents checks that a static pod's events have the mirror pod's name and the static pod's UID.
func TestLocalEvents(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		proxy := staticPod("proxy")
		s.reportPhase(proxy, corev1.PodRunning)
		s.events.Add(events.PodReference(proxy, ""), corev1.EventTypeNormal, "Started", "Before the mirror pod exists")
		s.settle()
		s.events.Add(events.PodReference(proxy, ""), corev1.EventTypeNormal, "Killing", "After the mirror pod exists")
		s.settle()
		require.Equal(s, []string{"Started proxy-edge", "Killing proxy-edge"}, s.apiEvents())
		var list corev1.EventList
		s.api.List(&list)
		for _, e := range list.Items {
			require.Equal(s, proxy.UID, e.InvolvedObject.UID, e.Reason)
		}
	})
}

func TestUnauthorizedEventIsRetried(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")) }, func(s *fixture) {
		s.api.Fail(fakeapi.Fault{Method: http.MethodPost, Path: "/events$", Code: http.StatusUnauthorized, Times: 3})
		s.events.Pod(s.pod("web"), "", corev1.EventTypeNormal, "Started", "The certificate has expired")
		s.settle()
		require.Equal(s, []string{"Started web"}, s.apiEvents())
	})
}

// TestEventLimit checks the kubelet's limit: for each object and type, 25 writes and then one in five minutes.
func TestEventLimit(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(newPod("web")); s.api.Create(newPod("db")) }, func(s *fixture) {
		web, before := s.pod("web"), len(s.api.Requests())
		failProbe := func(times int) {
			for range times {
				s.events.Pod(web, "main", corev1.EventTypeWarning, "Unhealthy", "Readiness probe failed")
				time.Sleep(time.Second)
			}
		}
		writes := func() int { return len(s.requests(before, "", http.MethodPost, http.MethodPatch)) }
		failProbe(290)
		require.Equal(s, 25, writes())
		failProbe(290)
		require.Equal(s, 26, writes())
		var list corev1.EventList
		s.api.List(&list)
		require.InDelta(s, 301, list.Items[0].Count, 1, "the count includes the skipped repeats")

		s.events.Pod(web, "main", corev1.EventTypeWarning, "BackOff", "Over the limit")
		s.events.Pod(web, "main", corev1.EventTypeNormal, "Killing", "Of another type")
		s.events.Pod(s.pod("db"), "main", corev1.EventTypeWarning, "Unhealthy", "Of another pod")
		s.settle()
		require.ElementsMatch(s, []string{"Unhealthy web", "Killing web", "Unhealthy db"}, s.apiEvents())
		_, newest, _ := s.events.Since(0)
		require.Equal(s, newest, s.sent.Load(), "a restarted agent does not send the skipped events")
	})
}
