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

// disk is a store that may fail; the process that uses it can die.
type disk struct {
	*store.Store

	path string
	full bool
}

func newDisk(t *testing.T) *disk {
	t.Helper()
	d := &disk{path: filepath.Join(t.TempDir(), "state.db")}
	d.open(t)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

func (d *disk) open(t *testing.T) {
	t.Helper()
	s, err := store.Open(d.path)
	require.NoError(t, err)
	d.Store = s
}

func (d *disk) SaveNotes(kind string, put map[string][]byte, drop []string) error {
	if d.full {
		return errors.New("no space left on device")
	}
	return d.Store.SaveNotes(kind, put, drop)
}

func (d *disk) keeper(t *testing.T) *Keeper {
	t.Helper()
	k, err := Open(d, d, now(0))
	require.NoError(t, err)
	return k
}

// restart is the end of the agent and the next one.
func (d *disk) restart(t *testing.T) *Keeper {
	t.Helper()
	require.NoError(t, d.Close())
	d.open(t)
	return d.keeper(t)
}

func now(minutes int) func() pod.Timestamp {
	return func() pod.Timestamp {
		d := time.Duration(minutes) * time.Minute
		return pod.Timestamp{Wall: time.Unix(1_700_000_000, 0).Add(d), Boot: d, BootID: "boot"}
	}
}

func ask(k *Keeper, have ...Credential) bool {
	return k.MayUse(ref, Question{Image: image, Policy: NeverVerifyPreloadedImages, Have: have})
}

func TestKeeperRemembersAcrossAgents(t *testing.T) {
	d := newDisk(t)
	k := d.keeper(t)
	require.True(t, ask(k), "it was there before")
	mine := secret("mine", "1", k.Hash("user", "password"))
	require.NoError(t, k.Begin(image, ""))
	require.False(t, ask(k), "it is being pulled with something")
	require.NoError(t, k.Done(image, ref, &mine))
	for range 2 {
		require.Empty(t, k.Leftover())
		require.False(t, ask(k))
		require.False(t, ask(k, secret("other", "2", k.Hash("user", "guess"))))
		require.True(t, ask(k, mine))
		require.Equal(t, mine.Hash, k.Hash("user", "password"), "hashes outlive the agent")
		k = d.restart(t)
	}
	copied := secret("copy", "3", mine.Hash)
	require.True(t, ask(k, copied), "and is learned")
	k = d.restart(t)
	require.True(t, ask(k, secret("copy", "3", "rotated")))

	require.NotEqual(t, k.Hash("ab", "c"), k.Hash("a", "bc"))
	require.NotEqual(t, mine.Hash, newDisk(t).keeper(t).Hash("user", "password"), "a hash says nothing elsewhere")
}

// TestKeeperAfterCrash: INV-18.
func TestKeeperAfterCrash(t *testing.T) {
	d := newDisk(t)
	mine := secret("mine", "1", "hash")
	for name, tc := range map[string]struct {
		before, after string
		use           bool
	}{
		"nothing came of the pull":          {after: "", use: true}, // nothing to use; what comes later is preloaded
		"the image came":                    {after: ref},
		"the tag moved":                     {before: "sha256:old", after: ref},
		"what was preloaded is what it was": {before: ref, after: ref, use: true},
	} {
		t.Run(name, func(t *testing.T) {
			k := d.restart(t)
			require.NoError(t, k.Begin(image, tc.before))
			k = d.restart(t)
			require.Equal(t, []string{image}, k.Leftover())
			require.Equal(t, tc.before == ref, ask(k, mine), "until that is found out")
			require.NoError(t, k.Failed(image, tc.after))
			require.Empty(t, k.Leftover())
			k = d.restart(t)
			require.Empty(t, k.Leftover())
			require.Equal(t, tc.use, ask(k, mine))
			require.NoError(t, k.Prune(nil, now(1)()))
			require.True(t, ask(k), "what was removed is forgotten")
		})
	}
}

// TestKeeperKnowsOtherNames: INV-18. What is being pulled cannot be used under another
// spelling of its name either, and what has another name is not held up.
func TestKeeperKnowsOtherNames(t *testing.T) {
	const digest, other = "sha256:1111111111111111111111111111111111111111111111111111111111111111", "sha256:2222222222222222222222222222222222222222222222222222222222222222"
	for _, c := range []struct {
		pulled, asked string
		use           bool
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
		d := newDisk(t)
		k := d.keeper(t)
		require.NoError(t, k.Begin(c.pulled, ""))
		for range 2 {
			require.Equal(t, c.use, k.MayUse(ref, Question{Image: c.asked, Policy: NeverVerifyPreloadedImages}), "%s while %s is pulled", c.asked, c.pulled)
			k = d.restart(t)
		}
	}
}

// TestKeeperCountsPulls: an intent lasts as long as one pull of the name does.
func TestKeeperCountsPulls(t *testing.T) {
	k := newDisk(t).keeper(t)
	mine := secret("mine", "1", "hash")
	require.NoError(t, k.Begin(image, ""))
	require.NoError(t, k.Begin(image, ""))
	require.NoError(t, k.Failed(image, ""))
	require.False(t, ask(k), "one goes on")
	require.NoError(t, k.Done(image, ref, &mine))
	require.Empty(t, k.intents)
	require.True(t, ask(k, mine))
	require.NoError(t, k.Failed("r.io/never:1", ref), "one that did not begin")
}

func TestKeeperOnFullDisk(t *testing.T) {
	d := newDisk(t)
	k := d.keeper(t)
	d.full = true
	require.ErrorContains(t, k.Begin(image, ""), "no space left")
	d.full = false
	require.NoError(t, k.Begin(image, ""))
	d.full = true
	require.ErrorContains(t, k.Done(image, ref, nil), "no space left")
	require.False(t, ask(k), "without a record the intent stays")
	d.full = false
	require.False(t, ask(d.restart(t)))
}

func TestKeeperPrunes(t *testing.T) {
	d := newDisk(t)
	k := d.keeper(t)
	mine := secret("mine", "1", "hash")
	for i, name := range []string{"a", "b", "c"} {
		k.now = now(i)
		require.NoError(t, k.Begin(name, ""))
		require.NoError(t, k.Done(name, "sha256:"+name, &mine))
	}
	require.NoError(t, k.Prune(map[string]bool{"sha256:a": true}, now(2)()))
	require.Len(t, k.records, 2, "b is gone; c came later than the look at the images")
	require.Len(t, d.restart(t).records, 2)
}

// TestKeeperBlind: what cannot be read lets nobody in.
func TestKeeperBlind(t *testing.T) {
	d := newDisk(t)
	require.NoError(t, d.Store.SaveNotes(kindRecord, map[string][]byte{ref: []byte("?")}, nil))
	k, err := Open(d, d, now(0))
	require.ErrorContains(t, err, "cannot read who pulled image "+ref)
	require.False(t, ask(k))
	k, err = Open(unreadable{d}, d, now(0))
	require.ErrorContains(t, err, "cannot load")
	require.False(t, k.MayUse("sha256:other", Question{Image: "r.io/x:1", Policy: NeverVerifyPreloadedImages}))
}

type unreadable struct{ *disk }

func (unreadable) LoadNotes(string) (map[string][]byte, error) { return nil, errors.New("bad sector") }

// TestKeeperWithManyPulls: all at once, and none is lost.
func TestKeeperWithManyPulls(t *testing.T) {
	d := newDisk(t)
	k := d.keeper(t)
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			c := secret(strconv.Itoa(i), "u", strconv.Itoa(i))
			for _, err := range []error{k.Begin(image, ""), k.Done(image, ref, &c)} {
				if err != nil {
					t.Error(err)
				}
			}
			ask(k, c)
		})
	}
	all.Wait()
	k = d.restart(t)
	require.Empty(t, k.Leftover())
	for i := range 20 {
		require.True(t, ask(k, secret(strconv.Itoa(i), "u", strconv.Itoa(i))))
	}
}
