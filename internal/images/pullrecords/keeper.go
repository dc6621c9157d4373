package pullrecords

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// Store keeps notes by kind and key.
type Store interface {
	LoadNotes(kind string) (map[string][]byte, error)
	SaveNotes(kind string, put map[string][]byte, drop []string) error
	// RandomKey returns the key of a name, which no other store has.
	RandomKey(name string) ([]byte, error)
}

// What the store calls them.
const (
	kindIntent = "ImagePullIntent" // by name of the image
	kindRecord = "ImagePullRecord" // by what the runtime resolved it to
	metaSalt   = "pullRecordSalt"
)

// intent says that a pull began. Pulls counts those of one name that go on; after
// a crash it is one that nobody waits for.
type intent struct {
	// Before is what the name meant before the pull, empty for nothing: if it still
	// does, the pull changed nothing.
	Before string `json:"before,omitempty"`

	pulls int
}

// Keeper keeps the records, and a copy of them in memory. Its methods are safe
// for concurrent use.
type Keeper struct {
	store Store // has on disk what it took
	soon  Store // will have it there
	now   func() pod.Timestamp
	salt  []byte
	turn  chan struct{} // held by who changes records, also while it writes
	blind bool          // not all of the store could be read

	mu      sync.Mutex // guards the maps for a few lines
	intents map[string]intent
	records map[string]Record
}

// Open loads the records. What soon takes may be lost in a crash, but not without all that it
// took later; it may be the same store. Open returns a keeper whatever happens, and what is wrong
// with the store: what cannot be read counts as pulled with credentials that
// nobody has, so it costs pulls and lets nobody in.
func Open(s, soon Store, now func() pod.Timestamp) (*Keeper, error) {
	k := &Keeper{store: s, soon: soon, now: now, turn: make(chan struct{}, 1), intents: map[string]intent{}, records: map[string]Record{}}
	var failed error
	if k.salt, failed = s.RandomKey(metaSalt); failed != nil {
		failed = fmt.Errorf("cannot keep the key for hashes of credentials: %w", failed)
	}
	intents, err := s.LoadNotes(kindIntent)
	if err != nil {
		k.blind, failed = true, errors.Join(failed, fmt.Errorf("cannot load what was being pulled: %w", err))
	}
	for image, raw := range intents {
		var i intent
		if err := json.Unmarshal(raw, &i); err != nil {
			failed = errors.Join(failed, fmt.Errorf("cannot read that image %q was being pulled: %w", image, err))
		}
		k.intents[image] = i
	}
	records, err := s.LoadNotes(kindRecord)
	if err != nil {
		k.blind, failed = true, errors.Join(failed, fmt.Errorf("cannot load who pulled images: %w", err))
	}
	for ref, raw := range records {
		var r Record
		if err := json.Unmarshal(raw, &r); err != nil {
			failed = errors.Join(failed, fmt.Errorf("cannot read who pulled image %s: %w", ref, err))
			r = Record{Updated: now()}
		}
		k.records[ref] = r
	}
	return k, failed
}

// Hash returns the hash of the parts of a credential.
func (k *Keeper) Hash(parts ...string) string {
	h := hmac.New(sha256.New, k.salt)
	for _, p := range parts {
		_, _ = fmt.Fprintf(h, "%d:%s", len(p), p) // it never fails
	}
	return hex.EncodeToString(h.Sum(nil))
}

// MayUse decides for an image that is present, and learns from it. The name and
// what it means are the runtime's; policy, list and credentials come with q.
func (k *Keeper) MayUse(ref string, q Question) bool {
	k.mu.Lock()
	if r, ok := k.records[ref]; ok {
		q.Record = &r
	}
	q.Intent = k.blind
	for name, i := range k.intents {
		q.Intent = q.Intent || i.Before != ref && mayBring(name, q.Image)
	}
	k.mu.Unlock()
	a := Decide(q)
	for _, c := range a.Learn {
		if err := k.put(ref, q.Image, &c); err != nil {
			klog.ErrorS(err, "Cannot record that a pod may use an image", "image", q.Image)
		}
	}
	return a.Use
}

// Begin writes down that a pull begins; before is what the name means now.
func (k *Keeper) Begin(image, before string) error {
	defer k.take()()
	k.mu.Lock()
	i, begun := k.intents[image]
	k.mu.Unlock()
	if !begun {
		i.Before = before
		if err := k.write(k.store, kindIntent, image, i); err != nil {
			return err
		}
	}
	i.pulls++
	k.mu.Lock()
	defer k.mu.Unlock()
	k.intents[image] = i
	return nil
}

// Done writes down that a pull succeeded, and by which credential: nil means one
// of the node, or none. When that cannot be written the intent stays.
func (k *Keeper) Done(image, ref string, by *Credential) error {
	if err := k.put(ref, image, by); err != nil {
		return err
	}
	return k.end(image)
}

// Failed tells what a name means after a pull that failed, empty for nothing. If
// it means something new, somebody pulled it and nobody knows with what.
func (k *Keeper) Failed(image, ref string) error {
	k.mu.Lock()
	i, begun := k.intents[image]
	_, recorded := k.records[ref]
	k.mu.Unlock()
	if !begun {
		return nil
	}
	if ref != "" && ref != i.Before && !recorded {
		defer k.take()()
		r := Record{Updated: k.now(), Names: map[string]Access{Repository(image): {}}}
		if err := k.write(k.soon, kindRecord, ref, r); err != nil {
			return err
		}
		k.mu.Lock()
		k.records[ref] = r
		k.mu.Unlock()
		return k.endLocked(image)
	}
	return k.end(image)
}

// Leftover returns the names whose pulls an earlier agent began and did not see
// end.
func (k *Keeper) Leftover() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []string
	for image, i := range k.intents {
		if i.pulls == 0 {
			out = append(out, image)
		}
	}
	return out
}

// Prune forgets records of images that are gone, unless they are newer than
// before.
func (k *Keeper) Prune(present map[string]bool, before pod.Timestamp) error {
	defer k.take()()
	k.mu.Lock()
	var gone []string
	for ref, r := range k.records {
		if !present[ref] && r.Updated.Before(before) {
			gone = append(gone, ref)
		}
	}
	k.mu.Unlock()
	if len(gone) == 0 {
		return nil
	}
	if err := k.soon.SaveNotes(kindRecord, nil, gone); err != nil {
		return fmt.Errorf("cannot forget who pulled images that are gone: %w", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.records, func(ref string, _ Record) bool {
		return !present[ref] && k.records[ref].Updated.Before(before)
	})
	return nil
}

// take waits for its turn to change records and returns what gives it on.
func (k *Keeper) take() func() {
	k.turn <- struct{}{}
	return func() { <-k.turn }
}

func (k *Keeper) put(ref, image string, by *Credential) error {
	defer k.take()()
	k.mu.Lock()
	r := k.records[ref].With(image, by, k.now())
	k.mu.Unlock()
	if err := k.write(k.soon, kindRecord, ref, r); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.records[ref] = r
	return nil
}

func (k *Keeper) end(image string) error {
	defer k.take()()
	return k.endLocked(image)
}

// endLocked ends one pull of a name; the last one takes the intent away.
func (k *Keeper) endLocked(image string) error {
	k.mu.Lock()
	i, begun := k.intents[image]
	i.pulls--
	if begun && i.pulls > 0 {
		k.intents[image] = i
	}
	k.mu.Unlock()
	if !begun || i.pulls > 0 {
		return nil
	}
	if err := k.soon.SaveNotes(kindIntent, nil, []string{image}); err != nil {
		return fmt.Errorf("cannot write down that the pull of image %q ended: %w", image, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.intents, image)
	return nil
}

func (k *Keeper) write(to Store, kind, key string, value any) error {
	raw, err := json.Marshal(value)
	if err == nil {
		err = to.SaveNotes(kind, map[string][]byte{key: raw}, nil)
	}
	if err != nil {
		return fmt.Errorf("cannot write down who pulls image %q: %w", key, err)
	}
	return nil
}
