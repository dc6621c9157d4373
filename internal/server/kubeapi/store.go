package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// historyBytes limits the changes from which a watch can resume, measured as JSON. The changes of the newest
	// snapshot are always kept.
	historyBytes = 1 << 20
	// readMaxAge is how old a snapshot may be for a get or list. It only matters for state that changes without
	// notification, such as the progress of a pull.
	readMaxAge      = time.Second
	snapshotTimeout = 15 * time.Second
)

// Snapshot is the agent's state at one time.
type Snapshot struct {
	// Objects have a kind and a UID. The API owns them and sets their resourceVersion, but does not modify shared
	// fields.
	Objects []objects.Object
	// StateChanged or EventsChanged is closed when the snapshot is outdated.
	StateChanged, EventsChanged <-chan struct{}
}

type key struct{ kind, namespace, name string }

func keyOf(o objects.Object) key {
	if p, ok := o.(*apis.StoredOnlyObject); ok {
		return key{apis.KindOf(p), p.Namespace, p.Name}
	}
	return key{o.GetObjectKind().GroupVersionKind().Kind, o.GetNamespace(), o.GetName()}
}

// change is one event of an object. before is nil for a creation, and after for a deletion.
type change struct {
	kind          string
	version       uint64
	before, after objects.Object
	size          int
}

// state is a snapshot with resource versions and history. It is immutable.
type state struct {
	Snapshot
	takenAt time.Time
	catalog *catalog
	policy  rbac.Policy
	objects map[key]objects.Object
	// oldestVersion and version are the oldest and the newest resource version of this store.
	oldestVersion, version uint64
	history                []change
	// dropped is the version of the newest change that has left the history, by kind.
	dropped map[string]uint64
}

type store struct {
	snapshot func(context.Context) (Snapshot, error)
	// current is a one-element channel that also serves as the lock for replacing the state.
	current chan *state
}

func newStore(snapshot func(context.Context) (Snapshot, error), builtin *catalog) *store {
	// The timestamp makes versions increase across restarts. The random bits avoid a collision if the clock was reset.
	first := uint64(max(time.Now().Unix(), 1))<<30 | rand.Uint64N(1<<30)
	s := &store{snapshot: snapshot, current: make(chan *state, 1)}
	s.current <- &state{catalog: builtin, oldestVersion: first, version: first, dropped: map[string]uint64{}}
	return s
}

// state returns the current state. It takes a new snapshot if the last one has reached maxAge, or is outdated and has
// reached minAge.
func (s *store) state(ctx context.Context, minAge, maxAge time.Duration) (*state, error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	var st *state
	select {
	case st = <-s.current:
		defer func() { s.current <- st }()
	case <-ctx.Done():
		return nil, newStatusError(http.StatusServiceUnavailable, "cannot read the agent's state: %v", ctx.Err())
	}
	select {
	case <-st.StateChanged:
		maxAge = minAge
	case <-st.EventsChanged:
		maxAge = minAge
	default:
	}
	if time.Since(st.takenAt) < maxAge {
		return st, nil
	}
	snapshot, err := s.snapshot(ctx)
	if err = cmp.Or(err, ctx.Err()); err != nil { // an interrupted snapshot may be incomplete
		return nil, newStatusError(http.StatusServiceUnavailable, "cannot read the agent's state: %v", err)
	}
	st = st.next(snapshot)
	return st, nil
}

// next returns the state that follows. Unchanged objects keep their resource version.
func (s *state) next(snapshot Snapshot) *state {
	out := &state{
		Snapshot: snapshot, takenAt: time.Now(), objects: make(map[key]objects.Object, len(snapshot.Objects)),
		oldestVersion: s.oldestVersion, version: s.version,
		catalog: s.catalog.update(snapshot.Objects), policy: rbac.New(snapshot.Objects),
	}
	out.Objects = nil // only the changed ones are retained
	out.history, out.dropped = s.trimmedHistory()
	record := func(k key, before, after objects.Object) {
		out.version++
		if after != nil {
			after.SetResourceVersion(formatVersion(out.version))
		}
		if s.objects != nil { // no client has a version from before the first snapshot
			out.history = append(out.history, change{k.kind, out.version, before, after, jsonSize(before, after)})
		}
	}
	for _, o := range snapshot.Objects {
		k := keyOf(o)
		before := s.objects[k]
		if before != nil && before.GetUID() != o.GetUID() {
			record(k, before, nil)
			before = nil
		}
		if before != nil {
			o.SetResourceVersion(before.GetResourceVersion())
			if reflect.DeepEqual(before, o) {
				out.objects[k] = before
				continue
			}
		}
		record(k, before, o)
		out.objects[k] = o
	}
	for k, before := range s.objects {
		if out.objects[k] == nil {
			record(k, before, nil)
		}
	}
	if s.objects == nil {
		out.oldestVersion = out.version
	}
	return out
}

// jsonSize returns the size of the newer object, or of the deleted one.
func jsonSize(before, after objects.Object) int {
	text, _ := json.Marshal(cmp.Or(after, before)) // API types always encode
	return len(text)
}

// trimmedHistory returns copies of history and dropped within historyBytes.
func (s *state) trimmedHistory() ([]change, map[string]uint64) {
	dropped, keep := maps.Clone(s.dropped), len(s.history)
	for size := 0; keep > 0 && size+s.history[keep-1].size <= historyBytes; keep-- {
		size += s.history[keep-1].size
	}
	for _, c := range s.history[:keep] {
		dropped[c.kind] = c.version
	}
	return slices.Clone(s.history[keep:]), dropped
}

// list returns the objects of a kind by namespace and name.
func (s *state) list(kind string) (out []objects.Object) {
	for k, o := range s.objects {
		if k.kind == kind {
			out = append(out, o)
		}
	}
	slices.SortFunc(out, func(a, b objects.Object) int { return pod.CompareKeys(pod.KeyOf(a), pod.KeyOf(b)) })
	return out
}

// since returns the changes of a kind after a version.
func (s *state) since(kind string, version uint64) (out []change, err error) {
	if version < max(s.oldestVersion, s.dropped[kind]) || version > s.version {
		return nil, s.expired(version)
	}
	for _, c := range s.history {
		if c.kind == kind && c.version > version {
			out = append(out, c)
		}
	}
	return out, nil
}

func (s *state) expired(version uint64) error {
	return apierrors.NewResourceExpired("too old resource version: " + formatVersion(version) + " (" + formatVersion(s.version) + ")")
}

func formatVersion(v uint64) string { return strconv.FormatUint(v, 10) }
