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
func startLog(t *testing.T, store Store) (l *Log, stop func()) {
	t.Helper()
	l = NewLog("nodelet", "edge")
	require.NoError(t, l.Load(store))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- l.Run(ctx, store) }()
	return l, func() {
		cancel()
		require.NoError(t, <-ended)
	}
}

// TestPersistence checks that events and their counts survive a restart.
func TestPersistence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		l, stop := startLog(t, store)
		l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
		l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
		for i := range maxSimilar + 5 {
			l.Add(objectRef("b"), corev1.EventTypeWarning, "Failed", string(rune('a'+i)))
		}
		stop()
		before := l.List()

		l, stop = startLog(t, store)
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

// TestSavesAreBatched checks that events are saved within a second, and that a burst needs few writes.
func TestSavesAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		l, stop := startLog(t, store)
		defer stop()
		for range 30 {
			l.Add(objectRef("a"), corev1.EventTypeWarning, "BackOff", "again")
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(savePeriod)
		synctest.Wait()
		reloaded := NewLog("nodelet", "edge")
		require.NoError(t, reloaded.Load(store))
		require.Equal(t, int32(30), reloaded.List()[0].Count)
		store.mu.Lock()
		defer store.mu.Unlock()
		require.LessOrEqual(t, store.saves, 5)
	})
}

// TestFullDisk checks that a failed save is retried, without the events that were pruned meanwhile.
func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		l, stop := startLog(t, store)
		l.Add(objectRef("old"), corev1.EventTypeNormal, "Started", "x")
		time.Sleep(5 * time.Second)
		require.Equal(t, 1, store.len())
		store.setFull(true)
		l.Add(objectRef("brief"), corev1.EventTypeNormal, "Started", "x")
		time.Sleep(maxAge + prunePeriod)
		synctest.Wait()
		require.Equal(t, 1, unsavedCount(l), "only the deletion of the stored event is pending")
		l.Add(objectRef("new"), corev1.EventTypeNormal, "Started", "x")
		store.setFull(false)
		time.Sleep(2 * retryAfter)
		synctest.Wait()
		require.Equal(t, 1, store.len())
		stop()
		reloaded := NewLog("nodelet", "edge")
		require.NoError(t, reloaded.Load(store))
		require.Equal(t, "new", reloaded.List()[0].InvolvedObject.Name)
	})
}

// TestCorruptEventIsDropped checks that an undecodable event does not affect the others.
func TestCorruptEventIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFakeStore()
		l, stop := startLog(t, store)
		l.Add(objectRef("a"), corev1.EventTypeNormal, "Started", "x")
		stop()
		store.events["shop/broken"] = []byte("{")
		reloaded := NewLog("nodelet", "edge")
		require.ErrorContains(t, reloaded.Load(store), "cannot read event shop/broken")
		require.Len(t, reloaded.List(), 1)
		require.True(t, reloaded.save(store))
		require.Equal(t, 1, store.len(), "the corrupt event is deleted from the store")
	})
}

// unsavedCount returns the number of unsaved changes.
func unsavedCount(l *Log) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unsaved)
}
