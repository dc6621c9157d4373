package images

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// machine is an image store of 1000 bytes in which each image takes 100.
type machine struct {
	images  []gcImage
	used    []string
	held    []string
	known   bool // which image sandboxes need
	others  uint64
	removed []string
	fails   map[string]error
	saved   map[string]ImageUse
	saves   int
}

func (m *machine) Images(context.Context) ([]gcImage, error) {
	return slices.Clone(m.images), m.fails["images"]
}

func (m *machine) ImagesInUse(context.Context) ([]string, error) { return m.used, m.fails["in use"] }

func (m *machine) Held(context.Context) ([]string, bool, error) {
	return m.held, m.known, m.fails["held"]
}

func (m *machine) ImageUsage(context.Context) (host.FileSystem, error) {
	return host.FileSystem{Total: 1000, Free: 1000 - m.others - uint64(100*len(m.images))}, m.fails["usage"]
}

func (m *machine) RemoveImage(_ context.Context, id string) error {
	if err := m.fails[id]; err != nil {
		return err
	}
	m.removed = append(m.removed, id[len("sha256:"):])
	m.images = slices.DeleteFunc(m.images, func(i gcImage) bool { return i.ID == id })
	return nil
}

func (m *machine) LoadImageUse() (map[string]ImageUse, error) { return m.saved, m.fails["load"] }

func (m *machine) SaveImageUse(seen map[string]ImageUse) error {
	m.saved = seen
	m.saves++
	return m.fails["save"]
}

// collect is a collector of a machine on which all images are old.
type collect struct {
	*machine
	garbageCollector

	wanted   []string
	unknown  bool
	dead     int
	whenDead func()
	now      pod.Timestamp
	events   []string
	counted  map[string]int
}

func newCollect(images ...string) *collect {
	m := &machine{known: true, fails: map[string]error{}, saved: map[string]ImageUse{}}
	for n, id := range images {
		m.images = append(m.images, img(id, "r.io/"+id+":1"))
		m.saved["sha256:"+id] = ImageUse{Detected: at(n)}
	}
	c := &collect{machine: m, now: at(100), counted: map[string]int{}, whenDead: func() {}}
	c.garbageCollector = garbageCollector{
		Runtime: m, Store: m, Wanted: func(context.Context) ([]string, bool) { return c.wanted, !c.unknown },
		Limits:     func() gcLimits { return gcLimits{HighPercent: 85, LowPercent: 60, MinAge: 2 * time.Minute} },
		RemoveDead: func(context.Context) error { c.dead++; c.whenDead(); return nil },
		Now:        func() pod.Timestamp { return c.now },
		Event:      func(_, reason, _ string) { c.events = append(c.events, reason) },
		Removed:    func(reason string) { c.counted[reason]++ },
	}
	return c
}

func TestImageRound(t *testing.T) {
	nine := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	for name, tc := range map[string]struct {
		images  []string
		change  func(*collect)
		removed []string
		err     string
		events  []string
		dead    int
	}{
		"there is room":                {images: nine[:8]},
		"down to the low threshold":    {images: nine, removed: []string{"a", "b", "c"}, events: []string{"ImagesRemoved"}, dead: 1},
		"what containers use stays":    {images: nine, change: func(c *collect) { c.used = []string{"sha256:a"} }, removed: []string{"b", "c", "d"}, events: []string{"ImagesRemoved"}, dead: 1},
		"what pods want stays":         {images: nine, change: func(c *collect) { c.wanted = []string{"r.io/b:1"} }, removed: []string{"a", "c", "d"}, events: []string{"ImagesRemoved"}, dead: 1},
		"pins and the sandboxes' stay": {images: nine, change: func(c *collect) { c.held = []string{"r.io/a:1", "r.io/c:1"} }, removed: []string{"b", "d", "e"}, events: []string{"ImagesRemoved"}, dead: 1},
		"dead containers hold nothing": {images: nine[:4], change: func(c *collect) {
			c.used = []string{"sha256:a", "sha256:b", "sha256:c", "sha256:d"}
			c.others = 500
			c.whenDead = func() { c.used = nil }
		}, removed: []string{"a", "b", "c"}, events: []string{"ImagesRemoved"}, dead: 1},
		"dead containers were enough":    {images: nine[:5], change: func(c *collect) { c.others = 400; c.whenDead = func() { c.others = 0 } }, dead: 1},
		"not all pods are known":         {images: nine, change: func(c *collect) { c.unknown = true }, err: "not all pods are known"},
		"the sandboxes' is not known":    {images: nine, change: func(c *collect) { c.known = false }, err: "does not tell which image its sandboxes need", dead: 1},
		"the runtime pins, so it is":     {images: nine, change: func(c *collect) { c.known = false; c.machine.images[0].Pinned = true }, removed: []string{"b", "c", "d"}, events: []string{"ImagesRemoved"}, dead: 1},
		"the pins cannot be asked for":   {images: nine, change: func(c *collect) { c.fails["held"] = errors.New("cannot ask") }, err: "cannot ask", dead: 1},
		"the containers cannot be known": {images: nine, change: func(c *collect) { c.fails["in use"] = errors.New("cannot list") }, err: "cannot list"},
		"what was seen cannot be stored": {images: nine, change: func(c *collect) { c.fails["save"] = errors.New("disk full"); c.used = []string{"sha256:a"} }, err: "disk full"},
		"one cannot be removed": {
			images: nine, change: func(c *collect) { c.fails["sha256:b"] = errors.New("cannot remove b") },
			removed: []string{"a", "c", "d"}, err: "cannot remove b", events: []string{"ImagesRemoved"}, dead: 1,
		},
		"others fill the disk": {
			images: nine[:3], change: func(c *collect) { c.others = 700; c.wanted = []string{"r.io/c:1"} },
			removed: []string{"a", "b"}, err: "200 B of 400 B are still to be freed", events: []string{"FreeDiskSpaceFailed", "ImagesRemoved"}, dead: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCollect(tc.images...)
			if tc.change != nil {
				tc.change(c)
			}
			err := c.Round(t.Context())
			if tc.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tc.err)
			}
			require.Equal(t, tc.removed, c.removed)
			require.Equal(t, tc.events, c.events)
			require.Equal(t, tc.dead, c.dead)
			require.Equal(t, len(tc.removed), c.counted[removedForSpace])
		})
	}
}

// TestImageRoundAsksAgain: a pod that comes while images are being removed keeps
// its image.
func TestImageRoundAsksAgain(t *testing.T) {
	c := newCollect("a", "b", "c", "d", "e", "f", "g", "h", "i")
	c.Removed = func(string) { c.wanted = []string{"r.io/b:1"} }
	require.NoError(t, c.Round(t.Context()))
	require.Equal(t, []string{"a", "c", "d"}, c.removed)
}

// TestImageRoundByAge: only after the agent itself has run for that long.
func TestImageRoundByAge(t *testing.T) {
	c := newCollect("a", "b")
	c.Limits = func() gcLimits {
		return gcLimits{HighPercent: 100, MaxAge: 10 * time.Minute, MinAge: 2 * time.Minute}
	}
	require.NoError(t, c.Round(t.Context()))
	require.Empty(t, c.removed)
	c.now, c.used = at(111), []string{"sha256:b"}
	require.NoError(t, c.Round(t.Context()))
	require.Equal(t, []string{"a"}, c.removed)
	require.Equal(t, 1, c.counted[removedForAge])
	require.Zero(t, c.dead, "there is room")
}

func TestImageRunTellsTheSecondFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCollect("a", "b", "c", "d", "e", "f", "g", "h", "i")
		c.unknown = true
		c.fails["usage"] = errors.New("cannot tell how full it is")
		kick := make(chan struct{})
		c.Kick = kick
		round := func() {
			kick <- struct{}{}
			synctest.Wait()
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx) }()
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Empty(t, c.events, "waiting for the pods is no failure")
		c.unknown = false
		round()
		require.Empty(t, c.events, "one failure may be chance")
		round()
		require.Equal(t, []string{"ImageGCFailed"}, c.events)
		delete(c.fails, "usage")
		round()
		require.Equal(t, []string{"ImageGCFailed", "ImagesRemoved"}, c.events)
		round() // what is gone is forgotten
		saves := c.saves
		round()
		require.Equal(t, saves, c.saves, "a disk is not woken while nothing changes")
		cancel()
		require.NoError(t, <-ended)
	})
}

// TestPurge: all that nothing needs goes, however much room there is.
func TestPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCollect("a", "b", "c", "d")
		c.wanted, c.held = []string{"r.io/b:1"}, []string{"r.io/c:1"}
		asks := make(chan chan<- error)
		c.Purge = asks
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx) }()
		ask := func() error {
			answer := make(chan error, 1)
			asks <- answer
			return <-answer
		}
		require.NoError(t, ask())
		require.Equal(t, []string{"a", "d"}, c.removed)
		require.Equal(t, []string{"ImagesRemoved"}, c.events)
		require.NoError(t, ask(), "there is nothing left to remove")
		c.held, c.fails["held"] = nil, errors.New("cannot ask")
		require.ErrorContains(t, ask(), "cannot ask")
		c.unknown = true
		require.ErrorContains(t, ask(), "not all pods are known")
		require.Len(t, c.removed, 2)
		cancel()
		require.NoError(t, <-ended)
	})
}
