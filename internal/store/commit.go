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

// How long a write that nobody waits for may gather company, and how soon writes that the
// disk did not take are tried again.
const (
	patience = 3 * time.Second
	retry    = 5 * time.Second
)

// place is where a value stands. Only objects have a kind.
type place struct{ bucket, kind, key string }

// value is what is to stand there; nil removes it.
type value struct {
	text []byte
	kept bool // until the disk takes it; else who wrote it was told that it did not
}

// file is the state file with the writes that it has yet to take. These count as written for whoever reads.
type file struct {
	path string
	db   *bbolt.DB
	lock *os.File

	mu      sync.Mutex
	staged  map[place]value // for the next commit
	flying  map[place]value // in the commit under way
	waiting []chan error    // for the end of the next commit
	closed  bool
	failure error // of the newest commit
	// committed is told of each commit, if anybody asks.
	committed func(took time.Duration, err error)

	gathering chan struct{} // one token: something is staged
	hurry     chan struct{} // one token: somebody waits
	stop      chan struct{} // closed by Close
	done      chan struct{} // closed when the committer has ended
	closing   sync.Once
	ended     error // what Close returned; written inside closing
}

func run(path string, db *bbolt.DB, lock *os.File) *Store {
	f := &file{
		path: path, db: db, lock: lock, staged: map[place]value{},
		gathering: make(chan struct{}, 1), hurry: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	preallocate(path, db)
	go f.committer()
	return &Store{file: f}
}

// Close writes what is left to write and gives the file free.
func (f *file) Close() error {
	f.closing.Do(func() {
		f.mu.Lock()
		f.closed = true
		f.mu.Unlock()
		close(f.stop)
		<-f.done
		f.ended = errors.Join(f.commit(), f.db.Close(), f.lock.Close())
	})
	return f.ended
}

// put writes values, all or none of them. Once it returned they are on disk, or, for a
// store of Soon, will be.
func (s *Store) put(values map[place][]byte) error {
	for p := range values {
		if p.key == "" || len(p.key) > bbolt.MaxKeySize {
			return fmt.Errorf("cannot store anything by the name %.40q", p.key)
		}
	}
	f := s.file
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return ErrClosed
	}
	for p, text := range values {
		f.staged[p] = value{text: text, kept: s.soon}
	}
	if s.soon {
		f.mu.Unlock()
		host.Notify(f.gathering)
		return nil
	}
	return f.await()
}

// await waits for the next commit. It is called with the lock, which it gives free.
func (f *file) await() error {
	done := make(chan error, 1)
	f.waiting = append(f.waiting, done)
	f.mu.Unlock()
	host.Notify(f.hurry)
	return <-done
}

// committer commits at once when somebody waits, and otherwise what has gathered for a while.
func (f *file) committer() {
	defer close(f.done)
	var due <-chan time.Time
	for {
		select {
		case <-f.stop:
			return
		case <-f.gathering:
			if due == nil {
				due = time.After(patience)
			}
			continue
		case <-f.hurry:
		case <-due:
		}
		due = nil
		if f.commit() != nil {
			due = time.After(retry)
		}
	}
}

// commit writes what is staged in one transaction, and answers those who wait.
func (f *file) commit() error {
	f.mu.Lock()
	f.flying, f.staged = f.staged, map[place]value{}
	values, waiting, observe := f.flying, f.waiting, f.committed
	f.waiting = nil
	f.mu.Unlock()
	var err error
	if len(values) > 0 {
		began := time.Now()
		err = classify(f.path, f.db.Update(func(tx *bbolt.Tx) error { return write(tx, values) }))
		preallocate(f.path, f.db)
		if observe != nil {
			observe(time.Since(began), err)
		}
	}
	f.mu.Lock()
	for p, v := range f.flying {
		if _, newer := f.staged[p]; err != nil && v.kept && !newer {
			f.staged[p] = v
		}
	}
	f.flying = nil
	if len(values) > 0 {
		f.failure = err
	}
	f.mu.Unlock()
	for _, done := range waiting {
		done <- err
	}
	return err
}

func write(tx *bbolt.Tx, values map[place]value) error {
	for p, v := range values {
		b := tx.Bucket([]byte(p.bucket))
		if p.kind != "" {
			var err error
			if b, err = b.CreateBucketIfNotExists([]byte(p.kind)); err != nil {
				return err
			}
		}
		change := func() error { return b.Put([]byte(p.key), v.text) }
		if v.text == nil {
			change = func() error { return b.Delete([]byte(p.key)) }
		}
		if err := change(); err != nil {
			return err
		}
	}
	return nil
}

// get returns the newest value of a place, nil when there is none.
func (f *file) get(p place) (text []byte, err error) {
	f.mu.Lock()
	v, unwritten := f.flying[p]
	if newer, there := f.staged[p]; there {
		v, unwritten = newer, true
	}
	f.mu.Unlock()
	if unwritten {
		return v.text, nil
	}
	return text, f.db.View(func(tx *bbolt.Tx) error {
		if b := p.in(tx); b != nil {
			text = slices.Clone(b.Get([]byte(p.key))) // the bytes belong to the transaction
		}
		return nil
	})
}

// all returns the newest values of a bucket, by key.
func (f *file) all(bucket, kind string) (map[string][]byte, error) {
	f.mu.Lock()
	unwritten := maps.Clone(f.staged)
	for p, v := range f.flying {
		if _, newer := unwritten[p]; !newer {
			unwritten[p] = v
		}
	}
	f.mu.Unlock()
	found := map[string][]byte{}
	err := f.db.View(func(tx *bbolt.Tx) error {
		b := place{bucket: bucket, kind: kind}.in(tx)
		if b == nil {
			return nil
		}
		return b.ForEach(func(k, v []byte) error { found[string(k)] = slices.Clone(v); return nil })
	})
	for p, v := range unwritten {
		if p.bucket != bucket || p.kind != kind {
			continue
		}
		if found[p.key] = v.text; v.text == nil {
			delete(found, p.key)
		}
	}
	return found, err
}

// in returns the bucket of a place, nil when nothing was ever written there.
func (p place) in(tx *bbolt.Tx) *bbolt.Bucket {
	b := tx.Bucket([]byte(p.bucket))
	if p.kind != "" {
		b = b.Bucket([]byte(p.kind))
	}
	return b
}
