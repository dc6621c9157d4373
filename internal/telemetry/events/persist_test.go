package events

import (
	"context"
	"errors"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// fakeStore is an in-memory Store that can simulate a full disk.
type fakeStore struct {
	mu     sync.Mutex // guards the rest
	events map[string][]byte
	full   bool
	saves  int
}

func newFakeStore() *fakeStore { return &fakeStore{events: map[string][]byte{}} }

func (m *fakeStore) LoadEvents() (map[string][]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.events), nil
}

func (m *fakeStore) SaveEvents(put map[string][]byte, drop []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.full {
		return errors.New("no space left on device")
	}
	m.saves++
	for _, key := range drop {
		delete(m.events, key)
	}
	maps.Copy(m.events, put)
	return nil
}

func (m *fakeStore) setFull(full bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.full = full
}

func (m *fakeStore) len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.events)
}

// startLog loads a log and runs it until stop is called.
func startLog(t *testing.T, k Store) (l *Log, stop func()) {
	t.Helper()
	l = NewLog("nodelet", "edge")
	require.NoError(t, l.Load(k))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- l.Run(ctx, k) }()
	return l, func() {
		cancel()
		require.NoError(t, <-ended)
	}
}

// TestPersistence checks that events and their counts survive a restart.
func TestPersistence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeStore()
		l, stop := startLog(t, k)
		l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
		l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
		for i := range maxSimilar + 5 {
			l.Add(objectRef("b"), corev1.EventTypeWarning, "Failed", string(rune('a'+i)))
		}
		stop()
		before := l.List()

		l, stop = startLog(t, k)
		require.Equal(t, before, l.List())
		l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
		l.Add(objectRef("b"), corev1.EventTypeWarning, "Failed", "z")
		after := l.List()
		require.Len(t, after, len(before))
		require.Equal(t, int32(3), after[len(after)-2].Count)
		require.Equal(t, int32(6), after[len(after)-1].Count, "aggregation continues after a restart")
		require.Greater(t, revisionOf(&after[len(after)-1]), revisionOf(&before[len(before)-1]))
		stop()
	})
}

// TestSavedSoon checks that events are saved within a second, and that a burst needs few writes.
func TestSavedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeStore()
		l, stop := startLog(t, k)
		defer stop()
		for range 30 {
			l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(savePeriod)
		synctest.Wait()
		again := NewLog("nodelet", "edge")
		require.NoError(t, again.Load(k))
		require.Equal(t, int32(30), again.List()[0].Count)
		k.mu.Lock()
		defer k.mu.Unlock()
		require.LessOrEqual(t, k.saves, 5)
	})
}

// TestFullDisk checks that a failed save is retried, without the events that were pruned meanwhile.
func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeStore()
		l, stop := startLog(t, k)
		l.Add(objectRef("old"), corev1.EventTypeNormal, "Started", "x")
		time.Sleep(5 * time.Second)
		require.Equal(t, 1, k.len())
		k.setFull(true)
		l.Add(objectRef("brief"), corev1.EventTypeNormal, "Started", "x")
		time.Sleep(maxAge + prunePeriod)
		synctest.Wait()
		require.Equal(t, 1, unsavedCount(l), "only the deletion of the stored event is pending")
		l.Add(objectRef("new"), corev1.EventTypeNormal, "Started", "x")
		k.setFull(false)
		time.Sleep(2 * retryAfter)
		synctest.Wait()
		require.Equal(t, 1, k.len())
		stop()
		again := NewLog("nodelet", "edge")
		require.NoError(t, again.Load(k))
		require.Equal(t, "new", again.List()[0].InvolvedObject.Name)
	})
}

// TestDamage checks that an undecodable event does not affect the others.
func TestDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeStore()
		l, stop := startLog(t, k)
		l.Add(objectRef("a"), corev1.EventTypeNormal, "Started", "x")
		stop()
		k.events["shop/broken"] = []byte("{")
		again := NewLog("nodelet", "edge")
		require.ErrorContains(t, again.Load(k), "cannot read event shop/broken")
		require.Len(t, again.List(), 1)
		require.True(t, again.save(k))
		require.Equal(t, 1, k.len(), "it is gone")
	})
}

// unsavedCount returns the number of unsaved changes.
func unsavedCount(l *Log) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unsaved)
}
