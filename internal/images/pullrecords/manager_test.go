package pullrecords

import (
	"errors"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

const (
	image = "r.io/shop/web:1"
	ref   = "sha256:one"
)

// faultyStore is a store that can fail and be reopened.
type faultyStore struct {
	*store.Store

	path string
	full bool
}

func newFaultyStore(t *testing.T) *faultyStore {
	t.Helper()
	d := &faultyStore{path: filepath.Join(t.TempDir(), "state.db")}
	d.open(t)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

func (d *faultyStore) open(t *testing.T) {
	t.Helper()
	s, err := store.Open(d.path)
	require.NoError(t, err)
	d.Store = s
}

func (d *faultyStore) SaveEntries(kind string, put map[string][]byte, drop []string) error {
	if d.full {
		return errors.New("no space left on device")
	}
	return d.Store.SaveEntries(kind, put, drop)
}

func (d *faultyStore) manager(t *testing.T) *Manager {
	t.Helper()
	k, err := Open(d, d, now(0))
	require.NoError(t, err)
	return k
}

// restart simulates an agent restart.
func (d *faultyStore) restart(t *testing.T) *Manager {
	t.Helper()
	require.NoError(t, d.Close())
	d.open(t)
	return d.manager(t)
}

func now(minutes int) func() pod.Timestamp {
	return func() pod.Timestamp {
		d := time.Duration(minutes) * time.Minute
		return pod.Timestamp{Wall: time.Unix(1_700_000_000, 0).Add(d), Boot: d, BootID: "boot"}
	}
}

func mayUse(k *Manager, creds ...Credential) bool {
	return k.MayUse(ref, Request{Image: image, Policy: NeverVerifyPreloadedImages, Credentials: creds})
}

func TestRecordsSurviveRestart(t *testing.T) {
	d := newFaultyStore(t)
	k := d.manager(t)
	require.True(t, mayUse(k), "an image without a record counts as preloaded")
	podSecret := secret("mine", "1", k.Hash("user", "password"))
	require.NoError(t, k.Begin(image, ""))
	require.False(t, mayUse(k), "a pull is in progress")
	require.NoError(t, k.Done(image, ref, &podSecret))
	for range 2 {
		require.Empty(t, k.Interrupted())
		require.False(t, mayUse(k))
		require.False(t, mayUse(k, secret("other", "2", k.Hash("user", "guess"))))
		require.True(t, mayUse(k, podSecret))
		require.Equal(t, podSecret.Hash, k.Hash("user", "password"), "hashes are stable across restarts")
		k = d.restart(t)
	}
	copied := secret("copy", "3", podSecret.Hash)
	require.True(t, mayUse(k, copied), "a copy of the secret is accepted and recorded")
	k = d.restart(t)
	require.True(t, mayUse(k, secret("copy", "3", "rotated")))

	require.NotEqual(t, k.Hash("ab", "c"), k.Hash("a", "bc"))
	require.NotEqual(t, podSecret.Hash, newFaultyStore(t).manager(t).Hash("user", "password"), "hashes are specific to a store")
}

// TestInterruptedPull checks that an image from a pull interrupted by a restart is not treated as preloaded (INV-18).
func TestInterruptedPull(t *testing.T) {
	d := newFaultyStore(t)
	podSecret := secret("mine", "1", "hash")
	for name, tc := range map[string]struct {
		before, after string
		use           bool
	}{
		"the pull had no effect":           {after: "", use: true}, // an image that appears later counts as preloaded
		"the image was downloaded":         {after: ref},
		"the tag moved":                    {before: "sha256:old", after: ref},
		"the preloaded image is unchanged": {before: ref, after: ref, use: true},
	} {
		t.Run(name, func(t *testing.T) {
			k := d.restart(t)
			require.NoError(t, k.Begin(image, tc.before))
			k = d.restart(t)
			require.Equal(t, []string{image}, k.Interrupted())
			require.Equal(t, tc.before == ref, mayUse(k, podSecret), "while the result is unknown")
			require.NoError(t, k.Failed(image, tc.after))
			require.Empty(t, k.Interrupted())
			k = d.restart(t)
			require.Empty(t, k.Interrupted())
			require.Equal(t, tc.use, mayUse(k, podSecret))
			require.NoError(t, k.Prune(nil, now(1)()))
			require.True(t, mayUse(k), "the record was pruned")
		})
	}
}

// TestIntentCoversEquivalentNames checks INV-18: a pull intent applies to all equivalent image references, and to no
// other.
func TestIntentCoversEquivalentNames(t *testing.T) {
	const digest, other = "sha256:1111111111111111111111111111111111111111111111111111111111111111", "sha256:2222222222222222222222222222222222222222222222222222222222222222"
	for _, c := range []struct {
		pulled, requested string
		use               bool
	}{
		{"docker.io/shop/web:1", "shop/web:1", false},
		{"shop/web", "docker.io/shop/web:latest", false},
		{"shop/web:1", "docker.io/shop/web@" + digest, false},
		{"shop/web@" + digest, "shop/web:1", false},
		{"shop/web@" + digest, "shop/web:1@" + digest, false},
		{"shop/web@" + digest, "shop/web@" + other, true},
		{"shop/web:1", "shop/web:2", true},
		{"shop/web:1", "r.io/shop/web:1", true},
	} {
		d := newFaultyStore(t)
		k := d.manager(t)
		require.NoError(t, k.Begin(c.pulled, ""))
		for range 2 {
			require.Equal(t, c.use, k.MayUse(ref, Request{Image: c.requested, Policy: NeverVerifyPreloadedImages}), "%s while %s is pulled", c.requested, c.pulled)
			k = d.restart(t)
		}
	}
}

// TestIntentCountsPulls checks that a pull intent remains until the last concurrent pull of the image finishes.
func TestIntentCountsPulls(t *testing.T) {
	k := newFaultyStore(t).manager(t)
	podSecret := secret("mine", "1", "hash")
	require.NoError(t, k.Begin(image, ""))
	require.NoError(t, k.Begin(image, ""))
	require.NoError(t, k.Failed(image, ""))
	require.False(t, mayUse(k), "the second pull is still running")
	require.NoError(t, k.Done(image, ref, &podSecret))
	require.Empty(t, k.intents)
	require.True(t, mayUse(k, podSecret))
	require.NoError(t, k.Failed("r.io/never:1", ref), "a pull without an intent is ignored")
}

func TestFullDisk(t *testing.T) {
	d := newFaultyStore(t)
	k := d.manager(t)
	d.full = true
	require.ErrorContains(t, k.Begin(image, ""), "no space left")
	d.full = false
	require.NoError(t, k.Begin(image, ""))
	d.full = true
	require.ErrorContains(t, k.Done(image, ref, nil), "no space left")
	require.False(t, mayUse(k), "without a record the intent stays")
	d.full = false
	require.False(t, mayUse(d.restart(t)))
}

func TestPrune(t *testing.T) {
	d := newFaultyStore(t)
	k := d.manager(t)
	podSecret := secret("mine", "1", "hash")
	for i, name := range []string{"a", "b", "c"} {
		k.now = now(i)
		require.NoError(t, k.Begin(name, ""))
		require.NoError(t, k.Done(name, "sha256:"+name, &podSecret))
	}
	require.NoError(t, k.Prune(map[string]bool{"sha256:a": true}, now(2)()))
	require.Len(t, k.records, 2, "b is gone; c is newer than the listing")
	require.Len(t, d.restart(t).records, 2)
}

// TestUnreadableRecords checks that an unreadable record denies access.
func TestUnreadableRecords(t *testing.T) {
	d := newFaultyStore(t)
	require.NoError(t, d.Store.SaveEntries(kindRecord, map[string][]byte{ref: []byte("?")}, nil))
	k, err := Open(d, d, now(0))
	require.ErrorContains(t, err, `cannot load ImagePullRecord "`+ref)
	require.False(t, mayUse(k))
	k, err = Open(unreadable{d}, d, now(0))
	require.ErrorContains(t, err, "cannot load")
	require.False(t, k.MayUse("sha256:other", Request{Image: "r.io/x:1", Policy: NeverVerifyPreloadedImages}))
}

type unreadable struct{ *faultyStore }

func (unreadable) LoadEntries(string) (map[string][]byte, error) {
	return nil, errors.New("bad sector")
}

// TestConcurrentPulls checks that concurrent pulls lose no record.
func TestConcurrentPulls(t *testing.T) {
	d := newFaultyStore(t)
	k := d.manager(t)
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			c := secret(strconv.Itoa(i), "u", strconv.Itoa(i))
			for _, err := range []error{k.Begin(image, ""), k.Done(image, ref, &c)} {
				if err != nil {
					t.Error(err)
				}
			}
			mayUse(k, c)
		})
	}
	all.Wait()
	k = d.restart(t)
	require.Empty(t, k.Interrupted())
	for i := range 20 {
		require.True(t, mayUse(k, secret(strconv.Itoa(i), "u", strconv.Itoa(i))))
	}
}
