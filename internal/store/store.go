package store

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Store is an open state file. Its methods may be called from any goroutine. A write that
// returned without an error is on disk, unless the store is one of Soon.
type Store struct {
	*file
	soon bool
}

// Soon returns the same store for what a crash may take back: its writes return at once,
// and reach the disk with the next write that somebody waits for, or after some seconds.
// While the disk takes nothing they are tried again; Check tells of it.
func (s *Store) Soon() *Store { return &Store{file: s.file, soon: true} }

// Observe has f called after each commit, before those who wait for it are answered: the
// file is then as a crash would leave it. f must not use the store.
func (s *Store) Observe(f func(took time.Duration, err error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed = f
}

// Check returns why the newest commit failed, or nil: the state of the disk as far as
// this store met it.
func (s *Store) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure
}

// specs is the value of an instance, which is stored without its record.
type specs struct {
	User     *corev1.Pod  `json:"user"`
	Pod      *corev1.Pod  `json:"pod"`
	Sidecars pod.Sidecars `json:"sidecars,omitempty"`
}

func instanceAt(uid types.UID) place { return place{bucket: bucketInstances, key: string(uid)} }
func recordAt(uid types.UID) place   { return place{bucket: bucketRecords, key: string(uid)} }

// Put stores an instance: specs and record.
func (s *Store) Put(i pod.Instance) error {
	if i.Pod == nil || i.Pod.UID == "" {
		return errors.New("cannot store an instance without UID")
	}
	text, err := json.Marshal(specs{i.User, i.Pod, i.Sidecars})
	if err != nil {
		return fmt.Errorf("cannot encode pod %s: %w", pod.KeyOf(i.Pod), err)
	}
	record, err := json.Marshal(i.Record)
	if err != nil {
		return fmt.Errorf("cannot encode the record of pod %s: %w", pod.KeyOf(i.Pod), err)
	}
	return s.put(map[place][]byte{instanceAt(i.Pod.UID): text, recordAt(i.Pod.UID): record})
}

// PutSpecs replaces all of an instance that was Put before but its record, which its
// worker may be writing at the same time.
func (s *Store) PutSpecs(i pod.Instance) error {
	text, err := json.Marshal(specs{i.User, i.Pod, i.Sidecars})
	if err != nil {
		return fmt.Errorf("cannot encode pod %s: %w", pod.KeyOf(i.Pod), err)
	}
	return s.put(map[place][]byte{instanceAt(i.UID()): text})
}

// PutRecord stores the record of an instance that was Put before. One that is stored already
// is not written again.
func (s *Store) PutRecord(uid types.UID, r pod.Record) error {
	record, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("cannot encode the record of pod %s: %w", uid, err)
	}
	if old, err := s.get(recordAt(uid)); err == nil && bytes.Equal(old, record) {
		return nil
	}
	return s.put(map[place][]byte{recordAt(uid): record})
}

// Sync returns once all that was stored of an instance is on disk.
func (s *Store) Sync(uid types.UID) error {
	s.mu.Lock()
	for _, p := range []place{instanceAt(uid), recordAt(uid)} {
		_, staged := s.staged[p]
		if _, flying := s.flying[p]; staged || flying {
			return s.await()
		}
	}
	s.mu.Unlock()
	return nil
}

// Delete removes an instance. One that does not exist is no error.
func (s *Store) Delete(uid types.UID) error {
	return s.put(map[place][]byte{instanceAt(uid): nil, recordAt(uid): nil})
}

// All returns all instances, ordered by UID. Those that cannot be decoded are
// left out and named in the error, which comes beside the others.
func (s *Store) All() ([]pod.Instance, error) {
	values, err := s.all(bucketInstances, "")
	records, recordsErr := s.all(bucketRecords, "")
	broken := []error{err, recordsErr}
	var instances []pod.Instance
	for _, uid := range slices.Sorted(maps.Keys(values)) {
		i, err := decodeInstance(values[uid], records[uid])
		if err != nil {
			broken = append(broken, fmt.Errorf("cannot read instance %s: %w", uid, err))
			continue
		}
		instances = append(instances, i)
	}
	return instances, errors.Join(broken...)
}

func decodeInstance(value, record []byte) (pod.Instance, error) {
	var found specs
	if err := json.Unmarshal(maskOrigins(value), &found); err != nil {
		return pod.Instance{}, err
	}
	if found.Pod == nil {
		return pod.Instance{}, errors.New("it has no pod")
	}
	i := pod.Instance{User: found.User, Pod: found.Pod, Sidecars: found.Sidecars}
	if record == nil {
		return i, nil
	}
	return i, json.Unmarshal(record, &i.Record)
}

// metaPrefix keeps the caller's keys apart from the store's own.
const metaPrefix = "user."

func metaAt(key string) place { return place{bucket: bucketMeta, key: metaPrefix + key} }

// PutMeta stores a small value under a name; nil removes it.
func (s *Store) PutMeta(key string, value []byte) error {
	return s.put(map[place][]byte{metaAt(key): value})
}

// Meta returns the value of a name, nil when there is none.
func (s *Store) Meta(key string) ([]byte, error) { return s.get(metaAt(key)) }

// RandomKey returns the key that this store has by a name, and makes it when it is asked for
// the first time. A hash with it says nothing to anybody else. A key that cannot be stored is
// good until the agent ends, and comes with an error.
func (s *Store) RandomKey(name string) ([]byte, error) {
	const size = 32
	value, err := s.Meta(name)
	if err == nil && len(value) == size {
		return value, nil
	}
	value = make([]byte, size)
	_, _ = rand.Read(value) // it never fails
	if err != nil {
		return value, err
	}
	return value, s.PutMeta(name, value)
}
