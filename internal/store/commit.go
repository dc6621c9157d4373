package store

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"nodelet.dev/nodelet/internal/host"
)

// The longest delay of an asynchronous write, and the interval between retries of a failed commit.
const (
	flushDelay = 3 * time.Second
	retryDelay = 5 * time.Second
)

// location locates a value. kind names a nested bucket, which only objects have.
type location struct{ bucket, kind, key string }

// pendingWrite is a pending write. Nil data deletes the key.
type pendingWrite struct {
	data  []byte
	retry bool // retry after a failed commit; synchronous writers get the error instead
}

// file is the database and its pending writes. Reads see the pending writes.
type file struct {
	path string
	db   *bbolt.DB
	lock *os.File

	mu         sync.Mutex
	staged     map[location]pendingWrite // for the next commit
	committing map[location]pendingWrite // in the current commit
	waiters    []chan error              // receive the result of the next commit
	closed     bool
	lastErr    error // of the last commit
	// onCommit, if set, is called after each commit.
	onCommit func(took time.Duration, err error)

	flushLater chan struct{} // signals an asynchronous write
	flushNow   chan struct{} // signals a synchronous write
	stop       chan struct{} // closed by Close
	done       chan struct{} // closed when the committer has exited
	closeOnce  sync.Once
	closeErr   error // set inside closeOnce
}

func newStore(path string, db *bbolt.DB, lock *os.File) *Store {
	f := &file{
		path: path, db: db, lock: lock, staged: map[location]pendingWrite{},
		flushLater: make(chan struct{}, 1), flushNow: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	preallocate(path, db)
	go f.committer()
	return &Store{file: f}
}

// Close commits pending writes and releases the file.
func (f *file) Close() error {
	f.closeOnce.Do(func() {
		f.mu.Lock()
		f.closed = true
		f.mu.Unlock()
		close(f.stop)
		<-f.done
		f.closeErr = errors.Join(f.commit(), f.db.Close(), f.lock.Close())
	})
	return f.closeErr
}

// put writes values atomically. It waits for the commit unless the store is asynchronous.
func (s *Store) put(values map[location][]byte) error {
	for p := range values {
		if p.key == "" || len(p.key) > bbolt.MaxKeySize {
			return fmt.Errorf("cannot store a value: invalid key %.40q", p.key)
		}
	}
	f := s.file
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return ErrClosed
	}
	for p, text := range values {
		f.staged[p] = pendingWrite{data: text, retry: s.async}
	}
	if s.async {
		f.mu.Unlock()
		host.Notify(f.flushLater)
		return nil
	}
	return f.unlockAndFlush()
}

// unlockAndFlush unlocks mu, which the caller must hold, and waits for the next commit.
func (f *file) unlockAndFlush() error {
	done := make(chan error, 1)
	f.waiters = append(f.waiters, done)
	f.mu.Unlock()
	host.Notify(f.flushNow)
	return <-done
}

// committer commits at once for a synchronous write, and otherwise after flushDelay.
func (f *file) committer() {
	defer close(f.done)
	var due <-chan time.Time
	for {
		select {
		case <-f.stop:
			return
		case <-f.flushLater:
			if due == nil {
				due = time.After(flushDelay)
			}
			continue
		case <-f.flushNow:
		case <-due:
		}
		due = nil
		if f.commit() != nil {
			due = time.After(retryDelay)
		}
	}
}

// commit writes the staged values in one transaction and notifies the waiters.
func (f *file) commit() error {
	f.mu.Lock()
	f.committing, f.staged = f.staged, map[location]pendingWrite{}
	values, waiting, observe := f.committing, f.waiters, f.onCommit
	f.waiters = nil
	f.mu.Unlock()
	var err error
	if len(values) > 0 {
		began := time.Now()
		err = wrapWriteError(f.path, f.db.Update(func(tx *bbolt.Tx) error { return write(tx, values) }))
		preallocate(f.path, f.db)
		if observe != nil {
			observe(time.Since(began), err)
		}
	}
	f.mu.Lock()
	for p, v := range f.committing {
		if _, newer := f.staged[p]; err != nil && v.retry && !newer {
			f.staged[p] = v
		}
	}
	f.committing = nil
	if len(values) > 0 {
		f.lastErr = err
	}
	f.mu.Unlock()
	for _, done := range waiting {
		done <- err
	}
	return err
}

func write(tx *bbolt.Tx, values map[location]pendingWrite) error {
	for p, v := range values {
		b := tx.Bucket([]byte(p.bucket))
		if p.kind != "" {
			var err error
			if b, err = b.CreateBucketIfNotExists([]byte(p.kind)); err != nil {
				return err
			}
		}
		change := func() error { return b.Put([]byte(p.key), v.data) }
		if v.data == nil {
			change = func() error { return b.Delete([]byte(p.key)) }
		}
		if err := change(); err != nil {
			return err
		}
	}
	return nil
}

// get returns the latest value, or nil.
func (f *file) get(l location) (text []byte, err error) {
	f.mu.Lock()
	v, unwritten := f.committing[l]
	if newer, ok := f.staged[l]; ok {
		v, unwritten = newer, true
	}
	f.mu.Unlock()
	if unwritten {
		return v.data, nil
	}
	return text, f.db.View(func(tx *bbolt.Tx) error {
		if b := l.findBucket(tx); b != nil {
			text = slices.Clone(b.Get([]byte(l.key))) // the bytes belong to the transaction
		}
		return nil
	})
}

// all returns the newest values of a bucket, by key.
func (f *file) all(bucket, kind string) (map[string][]byte, error) {
	f.mu.Lock()
	unwritten := maps.Clone(f.staged)
	for p, v := range f.committing {
		if _, newer := unwritten[p]; !newer {
			unwritten[p] = v
		}
	}
	f.mu.Unlock()
	found := map[string][]byte{}
	err := f.db.View(func(tx *bbolt.Tx) error {
		b := location{bucket: bucket, kind: kind}.findBucket(tx)
		if b == nil {
			return nil
		}
		return b.ForEach(func(k, v []byte) error { found[string(k)] = slices.Clone(v); return nil })
	})
	for p, v := range unwritten {
		if p.bucket != bucket || p.kind != kind {
			continue
		}
		found[p.key] = v.data
		if v.data == nil {
			delete(found, p.key)
		}
	}
	return found, err
}

// findBucket returns the bucket, or nil if it does not exist.
func (l location) findBucket(tx *bbolt.Tx) *bbolt.Bucket {
	b := tx.Bucket([]byte(l.bucket))
	if l.kind != "" {
		b = b.Bucket([]byte(l.kind))
	}
	return b
}
