package events

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

var web = &corev1.Pod{
	Namespace: "shop", Name: "web", UID: "u1",
	Spec: corev1.PodSpec{InitContainers: []corev1.Container{{Name: "prep"}}, Containers: []corev1.Container{{Name: "app"}}},
}

func objectRef(name string) corev1.ObjectReference {
	return PodReference(&corev1.Pod{Namespace: "shop", Name: name}, "")
}

func TestRepeatsAreCounted(t *testing.T) {
	l := NewLog("nodelet", "edge")
	for range 3 {
		l.Add(PodReference(web, ContainerFieldPath(&web.Spec, "app")), corev1.EventTypeWarning, "BackOff", "again")
	}
	l.Add(PodReference(web, ContainerFieldPath(&web.Spec, "prep")), corev1.EventTypeNormal, "Started", "Container started")
	list := l.List()
	require.Len(t, list, 2)
	require.Equal(t, int32(3), list[0].Count)
	require.Equal(t, "spec.containers{app}", list[0].InvolvedObject.FieldPath)
	require.Equal(t, "spec.initContainers{prep}", list[1].InvolvedObject.FieldPath)
	require.NotEqual(t, list[0].Name, list[1].Name)
}

// TestAnnotations checks that a repeat replaces the annotations.
func TestAnnotations(t *testing.T) {
	l := NewLog("nodelet", "edge")
	for _, used := range []string{"1Gi", "2Gi"} {
		l.AddAnnotated(PodReference(web, ""), map[string]string{"offending_containers_usage": used}, corev1.EventTypeWarning, "Evicted", "low")
	}
	list := l.List()
	require.Len(t, list, 1)
	require.Equal(t, map[string]string{"offending_containers_usage": "2Gi"}, list[0].Annotations)
}

// TestSimilarAreCombined checks that one object's varying messages cannot fill the log.
func TestSimilarAreCombined(t *testing.T) {
	l := NewLog("nodelet", "edge")
	for i := range 100 {
		l.Add(PodReference(web, ""), corev1.EventTypeWarning, "Failed", "try "+strconv.Itoa(i))
	}
	l.Add(objectRef("other"), corev1.EventTypeWarning, "Failed", "try 100")
	list := l.List()
	require.Len(t, list, maxSimilar+2)
	require.Equal(t, "try 9", list[9].Message)
	require.Equal(t, AggregatedPrefix+"try 99", list[10].Message)
	require.Equal(t, int32(90), list[10].Count)
	require.Equal(t, "try 100", list[11].Message)
}

func TestBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLog("nodelet", "edge")
		for i := range maxEvents + 10 {
			l.Add(objectRef(strconv.Itoa(i)), corev1.EventTypeNormal, "Step", "one")
		}
		require.Len(t, l.List(), maxEvents)
		require.Equal(t, "10", l.List()[0].InvolvedObject.Name, "the oldest events are dropped first")
		time.Sleep(maxAge + time.Minute)
		require.Empty(t, l.List(), "events expire after an hour")
		l.Add(PodReference(web, ""), corev1.EventTypeNormal, "Step", "late")
		require.Len(t, l.List(), 1)
		require.Len(t, l.byKey, 1, "expired events are removed from the index")
		require.Len(t, l.similar, 1)
	})
}

// TestSince checks that a watcher gets each changed event once, in its latest state.
func TestSince(t *testing.T) {
	l := NewLog("nodelet", "edge")
	list, revision, next := l.Since(0)
	require.Empty(t, list)
	l.Add(objectRef("a"), corev1.EventTypeNormal, "Pulling", "x")
	l.Add(objectRef("b"), corev1.EventTypeNormal, "Pulling", "x")
	<-next
	list, revision, next = l.Since(revision)
	require.Len(t, list, 2)
	require.Equal(t, strconv.FormatUint(revision, 10), list[1].ResourceVersion)
	select {
	case <-next:
		require.Fail(t, "the watcher was notified without a new event")
	default:
	}
	for range 5 {
		l.Add(objectRef("a"), corev1.EventTypeNormal, "Pulling", "x")
	}
	<-next
	list, _, _ = l.Since(revision)
	require.Len(t, list, 1)
	require.Equal(t, int32(6), list[0].Count)
}

func TestContainerField(t *testing.T) {
	spec := &corev1.PodSpec{
		Containers:          []corev1.Container{{Name: "app"}},
		InitContainers:      []corev1.Container{{Name: "prep"}},
		EphemeralContainers: []corev1.EphemeralContainer{{Name: "debug"}},
	}
	for name, want := range map[string]string{
		"": "", "app": "spec.containers{app}", "prep": "spec.initContainers{prep}", "debug": "spec.ephemeralContainers{debug}",
	} {
		require.Equal(t, want, ContainerFieldPath(spec, name))
		require.Equal(t, name, containerOf(want))
	}
}

// TestLogStaysBoundedForAWeek checks that the log stays bounded through a week of crash loops, pull failures, restarts, crashes and disk
// outages.
func TestLogStaysBoundedForAWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		began := time.Now()
		for day := 0; time.Since(began) < 7*24*time.Hour; day++ {
			l, stop := startLog(t, store)
			for step := range 24 * 2 {
				store.setFull(day == 2 && step >= 20 && step < 24)
				for pod := range 20 {
					l.Add(objectRef(fmt.Sprint("crash-", pod)), corev1.EventTypeWarning, "BackOff", "Back-off restarting failed container")
					l.Add(objectRef(fmt.Sprint("pull-", pod)), corev1.EventTypeWarning, "Failed", fmt.Sprintf("no route to host, request %d", step))
				}
				for job := range 100 {
					l.Add(objectRef(fmt.Sprintf("job-%d-%d-%d", day, step, job)), corev1.EventTypeNormal, "Started", "Container started")
				}
				time.Sleep(30 * time.Minute)
			}
			require.LessOrEqual(t, len(l.List()), maxEvents)
			requireBounded(t, l)
			stop()
			require.LessOrEqual(t, store.len(), maxEvents, "day %d", day)
		}
		require.Greater(t, store.len(), 20, "recent events are persisted")
	})
}

// requireBounded checks that nothing in a log grows with time.
func requireBounded(t *testing.T, l *Log) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	require.LessOrEqual(t, l.order.Len(), maxEvents)
	require.Len(t, l.byKey, l.order.Len())
	require.LessOrEqual(t, len(l.unsaved), 2*maxEvents)
	require.LessOrEqual(t, len(l.stored), 2*maxEvents)
}
