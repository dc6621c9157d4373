package events

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

// A crash can lose the most recent events. No decision depends on them.
const (
	savePeriod  = time.Second
	retryAfter  = time.Minute
	prunePeriod = 10 * time.Minute
)

// Store persists events.
type Store interface {
	// LoadEvents returns the stored events as JSON, by key.
	LoadEvents() (map[string][]byte, error)
	// SaveEvents stores and deletes events atomically.
	SaveEvents(put map[string][]byte, drop []string) error
}

// Load restores the stored events, and must precede the first Add. Undecodable ones are dropped and named in the error.
func (l *Log) Load(store Store) error {
	raw, err := store.LoadEvents()
	if err != nil {
		return fmt.Errorf("cannot load the events: %w", err)
	}
	var decodeErrs []error
	loaded := make([]*corev1.Event, 0, len(raw))
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, text := range raw {
		l.stored[key] = true
		var e corev1.Event
		if err := json.Unmarshal(text, &e); err != nil {
			decodeErrs = append(decodeErrs, fmt.Errorf("cannot read event %s: %w", key, err))
			l.unsaved[key] = nil
			continue
		}
		loaded = append(loaded, &e)
	}
	slices.SortFunc(loaded, byRevision)
	for _, e := range loaded {
		id := eventKeyOf(e)
		l.similar[id.aggregateKey]++
		l.byKey[id] = l.order.PushBack(e)
		l.revision = max(l.revision, revisionOf(e))
	}
	l.prune(time.Now())
	return errors.Join(decodeErrs...)
}

// Run saves changes periodically, and a last time when ctx is done.
func (l *Log) Run(ctx context.Context, store Store) error {
	prune := time.NewTicker(prunePeriod)
	defer prune.Stop()
	for {
		select {
		case <-ctx.Done():
			l.save(store)
			return nil
		case <-prune.C:
			l.save(store)
			continue
		case <-l.dirty:
		}
		wait := savePeriod
		if !l.save(store) {
			wait = retryAfter
		}
		host.Sleep(ctx, wait)
	}
}

// save prunes the log and stores the changes. After a failure they remain pending, and it returns false.
func (l *Log) save(store Store) bool {
	l.mu.Lock()
	l.prune(time.Now())
	l.mu.Unlock()
	unsaved, newKeys := l.takeUnsaved()
	if len(unsaved) == 0 {
		return true
	}
	put := map[string][]byte{}
	var drop []string
	for key, e := range unsaved {
		if e == nil {
			drop = append(drop, key)
			continue
		}
		text, err := json.Marshal(e)
		if err != nil {
			klog.ErrorS(err, "Cannot encode an event", "event", key)
			continue
		}
		put[key] = text
	}
	slices.Sort(drop)
	if err := store.SaveEvents(put, drop); err != nil {
		klog.ErrorS(err, "Cannot save the events; they are kept in memory")
		l.requeueUnsaved(unsaved, newKeys)
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range drop {
		delete(l.stored, key)
	}
	return true
}

// takeUnsaved removes and returns the pending changes, with the keys that were never stored.
func (l *Log) takeUnsaved() (unsaved map[string]*corev1.Event, newKeys []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	unsaved = l.unsaved
	l.unsaved = map[string]*corev1.Event{}
	for key, e := range unsaved {
		if e != nil && !l.stored[key] {
			newKeys = append(newKeys, key)
			l.stored[key] = true
		}
	}
	return unsaved, newKeys
}

// requeueUnsaved restores pending changes after a failed save, except those that were superseded meanwhile.
func (l *Log) requeueUnsaved(unsaved map[string]*corev1.Event, newKeys []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, e := range unsaved {
		if _, newer := l.unsaved[key]; !newer {
			l.unsaved[key] = e
		}
	}
	for _, key := range newKeys {
		delete(l.stored, key)
		if e, ok := l.unsaved[key]; ok && e == nil {
			delete(l.unsaved, key) // pruned before it was ever stored
		}
	}
	host.Notify(l.dirty)
}
