package fakeapi

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
)

// key identifies a stored object.
type key struct {
	kind kind
	types.NamespacedName
}

// change is one write. before is nil for a creation, and after for a deletion.
type change struct {
	key
	revision      int64
	before, after Object
}

// store keeps objects and their history, as etcd does. Objects in it are never changed, only replaced.
type store struct {
	mu        sync.Mutex // guards the rest
	revision  int64
	compacted int64 // history up to this revision is discarded
	objects   map[key]Object
	history   []change
	changed   chan struct{} // closed by the next change
}

func newStore() *store {
	return &store{revision: 1, objects: map[key]Object{}, changed: make(chan struct{})}
}

func (s *store) get(k key) Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects[k]
}

// list returns the matching objects, sorted by namespace and name, and the current revision.
func (s *store) list(k kind, f filter) ([]Object, int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := []Object{}
	for at, o := range s.objects {
		if at.kind == k && f.matches(o) {
			out = append(out, o)
		}
	}
	slices.SortFunc(out, func(a, b Object) int {
		return cmp.Or(cmp.Compare(a.GetNamespace(), b.GetNamespace()), cmp.Compare(a.GetName(), b.GetName()))
	})
	return out, s.revision
}

// compareAndSwap replaces before with after, and sets its resource version. Nil means absent. It returns false if the stored
// object is not before.
func (s *store) compareAndSwap(k key, before, after Object) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects[k] != before {
		return false
	}
	s.revision++
	if after != nil {
		after.SetResourceVersion(strconv.FormatInt(s.revision, 10))
		s.objects[k] = after
	} else {
		delete(s.objects, k)
	}
	s.history = append(s.history, change{key: k, revision: s.revision, before: before, after: after})
	close(s.changed)
	s.changed = make(chan struct{})
	return true
}

// changesSince returns the changes after a revision, the current revision, and a channel that the next change closes.
func (s *store) changesSince(revision int64) (changes []change, now int64, next <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if revision < s.compacted {
		return nil, 0, nil, apierrors.NewResourceExpired(fmt.Sprintf("too old resource version: %d (%d)", revision, s.compacted))
	}
	first, _ := slices.BinarySearchFunc(s.history, revision+1, func(c change, r int64) int { return cmp.Compare(c.revision, r) })
	return s.history[first:len(s.history):len(s.history)], s.revision, s.changed, nil
}

func (s *store) compact() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compacted, s.history = s.revision, nil
}
