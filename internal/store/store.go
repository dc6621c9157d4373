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

// Store is an open state file. It is safe for concurrent use. Successful writes are durable, except those made through
// [Store.Async].
type Store struct {
	*file
	async bool
}

// Async returns a view of the store whose writes do not wait for the disk, so a crash can lose them. They are committed
// with the next synchronous write, or within flushDelay. Failed commits are retried, and reported by Check.
func (s *Store) Async() *Store { return &Store{file: s.file, async: true} }

// Observe registers f to be called after each commit, before the writers are released. f must not use the store.
func (s *Store) Observe(f func(took time.Duration, err error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onCommit = f
}

// Check returns the error of the last commit.
func (s *Store) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastErr
}

// storedSpecs is the stored form of a pod instance without its lifecycle record.
type storedSpecs struct {
	Submitted *corev1.Pod                `json:"user"`
	Pod       *corev1.Pod                `json:"pod"`
	Sidecars  map[string]storedInjection `json:"sidecars,omitempty"`
}

func encodeSpecs(i pod.Instance) ([]byte, error) {
	return json.Marshal(storedSpecs{i.Submitted, i.Pod, convertValues(i.Sidecars, encodeInjection)})
}

func instanceAt(uid types.UID) location { return location{bucket: bucketInstances, key: string(uid)} }
func recordAt(uid types.UID) location   { return location{bucket: bucketRecords, key: string(uid)} }

// Put stores a pod instance: its specs and its lifecycle record.
func (s *Store) Put(i pod.Instance) error {
	if i.Pod == nil || i.Pod.UID == "" {
		return errors.New("cannot store an instance without UID")
	}
	text, err := encodeSpecs(i)
	if err != nil {
		return fmt.Errorf("cannot encode pod %s: %w", pod.KeyOf(i.Pod), err)
	}
	record, err := json.Marshal(i.Record)
	if err != nil {
		return fmt.Errorf("cannot encode the record of pod %s: %w", pod.KeyOf(i.Pod), err)
	}
	return s.put(map[location][]byte{instanceAt(i.Pod.UID): text, recordAt(i.Pod.UID): record})
}

// PutSpecs updates a stored instance except for its record, which the pod worker may be writing concurrently.
func (s *Store) PutSpecs(i pod.Instance) error {
	text, err := encodeSpecs(i)
	if err != nil {
		return fmt.Errorf("cannot encode pod %s: %w", pod.KeyOf(i.Pod), err)
	}
	return s.put(map[location][]byte{instanceAt(i.UID()): text})
}

// PutRecord updates the record of a stored instance, if it has changed.
func (s *Store) PutRecord(uid types.UID, r pod.Record) error {
	record, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("cannot encode the record of pod %s: %w", uid, err)
	}
	if old, err := s.get(recordAt(uid)); err == nil && bytes.Equal(old, record) {
		return nil
	}
	return s.put(map[location][]byte{recordAt(uid): record})
}

// Sync waits until all writes to an instance are durable.
func (s *Store) Sync(uid types.UID) error {
	s.mu.Lock()
	for _, p := range []location{instanceAt(uid), recordAt(uid)} {
		_, staged := s.staged[p]
		if _, committing := s.committing[p]; staged || committing {
			return s.unlockAndFlush()
		}
	}
	s.mu.Unlock()
	return nil
}

// Delete removes an instance, if it exists.
func (s *Store) Delete(uid types.UID) error {
	return s.put(map[location][]byte{instanceAt(uid): nil, recordAt(uid): nil})
}

// All returns the instances, ordered by UID. Undecodable ones are skipped and named in the error.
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
	var found storedSpecs
	if err := json.Unmarshal(maskOrigins(value), &found); err != nil {
		return pod.Instance{}, err
	}
	if found.Pod == nil {
		return pod.Instance{}, errors.New("it has no pod")
	}
	sidecars, err := decodeSidecars(found.Sidecars)
	if err != nil {
		return pod.Instance{}, err
	}
	i := pod.Instance{Submitted: found.Submitted, Pod: found.Pod, Sidecars: sidecars}
	if record == nil {
		return i, nil
	}
	return i, json.Unmarshal(record, &i.Record)
}

// metaPrefix keeps the caller's keys apart from the store's own.
const metaPrefix = "user."

func metaAt(key string) location { return location{bucket: bucketMeta, key: metaPrefix + key} }

// PutMeta stores a small value under a name; nil removes it.
func (s *Store) PutMeta(key string, value []byte) error {
	return s.put(map[location][]byte{metaAt(key): value})
}

// Meta returns the value of a key, or nil.
func (s *Store) Meta(key string) ([]byte, error) { return s.get(metaAt(key)) }

// RandomKey returns a persistent secret for keyed hashes, generating it on first use. If it cannot be stored, it is
// returned with an error and is valid only for this process.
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
