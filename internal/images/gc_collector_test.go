package images

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// gcFixture is a collector on a disk of 1000 bytes, with old images of 100 bytes each.
type gcFixture struct {
	garbageCollector

	t   *testing.T
	cri *fakecri.Server

	needed, protected           []string
	podsUnknown, sandboxUnknown bool
	otherBytes                  uint64
	usageErr, protectedErr      error
	onRemoveDead                func()
	now                         pod.Timestamp

	removeDeadCalls int
	commits         atomic.Int64
	events          []string
	counted         map[string]int
}

func newGCFixture(t *testing.T, images ...string) *gcFixture {
	t.Helper()
	c := &gcFixture{t: t, cri: fakecri.New(fakecri.Options{}), now: at(100), counted: map[string]int{}, onRemoveDead: func() {}}
	t.Cleanup(c.cri.Close)
	history := map[string]ImageUse{}
	for n, id := range images {
		c.addImage(id, false)
		history["sha256:"+id] = ImageUse{Detected: at(n)}
	}
	db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, db.PutEntry(kindImageUse, keyImageUse, history))
	db.Observe(func(time.Duration, error) { c.commits.Add(1) })

	client := runtime.New(runtime.Options{RuntimeEndpoint: "fake", Dialer: c.cri.Bufconn()})
	stopped := make(chan error, 1)
	go func() { stopped <- client.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	require.NoError(t, client.Connect(t.Context()))

	c.garbageCollector = garbageCollector{
		Runtime: client, Store: db, Needed: func(context.Context) ([]string, bool) { return c.needed, !c.podsUnknown },
		DiskUsage: func(context.Context) (host.FileSystem, error) {
			return host.FileSystem{Total: 1000, Free: 1000 - c.otherBytes - uint64(100*(len(images)-len(c.removed())))}, c.usageErr
		},
		Protected:  func(context.Context) ([]string, bool, error) { return c.protected, !c.sandboxUnknown, c.protectedErr },
		Limits:     func() gcLimits { return gcLimits{HighPercent: 85, LowPercent: 60, MinAge: 2 * time.Minute} },
		RemoveDead: func(context.Context) error { c.removeDeadCalls++; c.onRemoveDead(); return nil },
		Now:        func() pod.Timestamp { return c.now },
		Event:      func(_, reason, _ string) { c.events = append(c.events, reason) },
		Removed:    func(reason string) { c.counted[reason]++ },
	}
	return c
}

func (c *gcFixture) addImage(id string, pinned bool) {
	c.cri.SetImage(fakecri.Image{Ref: "r.io/" + id + ":1", ID: "sha256:" + id, Present: true, Pinned: pinned})
}

// createContainers creates a container for each image, and returns a function that removes them.
func (c *gcFixture) createContainers(images ...string) (remove func()) {
	ctx := c.t.Context()
	config := &runtimeapi.PodSandboxConfig{Metadata: &runtimeapi.PodSandboxMetadata{Name: "p", Namespace: "n", Uid: "u"}}
	sandbox, err := c.cri.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{Config: config})
	require.NoError(c.t, err)
	for _, id := range images {
		_, err := c.cri.CreateContainer(ctx, &runtimeapi.CreateContainerRequest{
			PodSandboxId: sandbox.GetPodSandboxId(), SandboxConfig: config,
			Config: &runtimeapi.ContainerConfig{Metadata: &runtimeapi.ContainerMetadata{Name: id}, Image: &runtimeapi.ImageSpec{Image: "sha256:" + id}},
		})
		require.NoError(c.t, err)
	}
	return func() { require.NoError(c.t, c.Runtime.RemoveSandbox(ctx, sandbox.GetPodSandboxId())) }
}

// removed returns the removed images in order.
func (c *gcFixture) removed() (ids []string) {
	for _, call := range c.cri.Calls() {
		if r, ok := call.Request.(*runtimeapi.RemoveImageRequest); ok && call.Err == nil {
			ids = append(ids, strings.TrimPrefix(r.GetImage().GetImage(), "sha256:"))
		}
	}
	return ids
}

func TestCollect(t *testing.T) {
	nine := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	for name, tc := range map[string]struct {
		images          []string
		change          func(*gcFixture)
		removed         []string
		err             string
		events          []string
		removeDeadCalls int
	}{
		"below the high threshold":  {images: nine[:8]},
		"down to the low threshold": {images: nine, removed: []string{"a", "b", "c"}, events: []string{"ImagesRemoved"}, removeDeadCalls: 1},
		"used by a container":       {images: nine, change: func(c *gcFixture) { c.createContainers("a") }, removed: []string{"b", "c", "d"}, events: []string{"ImagesRemoved"}, removeDeadCalls: 1},
		"needed by a pod":           {images: nine, change: func(c *gcFixture) { c.needed = []string{"r.io/b:1"} }, removed: []string{"a", "c", "d"}, events: []string{"ImagesRemoved"}, removeDeadCalls: 1},
		"pinned and sandbox images": {images: nine, change: func(c *gcFixture) { c.protected = []string{"r.io/a:1", "r.io/c:1"} }, removed: []string{"b", "d", "e"}, events: []string{"ImagesRemoved"}, removeDeadCalls: 1},
		"dead containers are removed first": {images: nine[:4], change: func(c *gcFixture) {
			c.otherBytes = 500
			c.onRemoveDead = c.createContainers("a", "b", "c", "d")
		}, removed: []string{"a", "b", "c"}, events: []string{"ImagesRemoved"}, removeDeadCalls: 1},
		"removing dead containers suffices":  {images: nine[:5], change: func(c *gcFixture) { c.otherBytes = 400; c.onRemoveDead = func() { c.otherBytes = 0 } }, removeDeadCalls: 1},
		"not all pods are known":             {images: nine, change: func(c *gcFixture) { c.podsUnknown = true }, err: "not all pods are known"},
		"unknown sandbox image":              {images: nine, change: func(c *gcFixture) { c.sandboxUnknown = true }, err: "does not report its sandbox image", removeDeadCalls: 1},
		"the runtime pins its sandbox image": {images: nine, change: func(c *gcFixture) { c.sandboxUnknown = true; c.addImage("a", true) }, removed: []string{"b", "c", "d"}, events: []string{"ImagesRemoved"}, removeDeadCalls: 1},
		"listing pins fails":                 {images: nine, change: func(c *gcFixture) { c.protectedErr = errors.New("no connection") }, err: "no connection", removeDeadCalls: 1},
		"listing containers fails":           {images: nine, change: func(c *gcFixture) { c.cri.Inject(fakecri.Fault{RPC: "ListContainers", Times: -1}) }, err: "cannot list"},
		"storing the history fails": {images: nine, change: func(c *gcFixture) {
			require.NoError(c.t, errors.Join(c.load(), c.Store.Close()))
			c.createContainers("a")
		}, err: "the store is closed"},
		"one removal fails": {
			images: nine, change: func(c *gcFixture) {
				c.cri.Inject(fakecri.Fault{RPC: "RemoveImage", Nth: 2, Err: errors.New("cannot remove b")})
			},
			removed: []string{"a", "c", "d"}, err: "cannot remove b", events: []string{"ImagesRemoved"}, removeDeadCalls: 1,
		},
		"a standalone disk stays above the thresholds": {
			images: nine[:1], change: func(c *gcFixture) { c.otherBytes, c.BestEffort = 870, true },
			removed: []string{"a"}, events: []string{"ImagesRemoved"},
		},
		"disk filled by non-image data": {
			images: nine[:3], change: func(c *gcFixture) { c.otherBytes = 700; c.needed = []string{"r.io/c:1"} },
			removed: []string{"a", "b"}, err: "200 B of 400 B remain to be freed", events: []string{"FreeDiskSpaceFailed", "ImagesRemoved"}, removeDeadCalls: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newGCFixture(t, tc.images...)
			if tc.change != nil {
				tc.change(c)
			}
			err := c.Collect(t.Context())
			if tc.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tc.err)
			}
			require.Equal(t, tc.removed, c.removed())
			require.Equal(t, tc.events, c.events)
			require.Equal(t, tc.removeDeadCalls, c.removeDeadCalls)
			require.Equal(t, len(tc.removed), c.counted[removedForSpace])
		})
	}
}

// TestCollectRechecksPods checks that a pod added during garbage collection keeps its image.
func TestCollectRechecksPods(t *testing.T) {
	c := newGCFixture(t, "a", "b", "c", "d", "e", "f", "g", "h", "i")
	c.Removed = func(string) { c.needed = []string{"r.io/b:1"} }
	require.NoError(t, c.Collect(t.Context()))
	require.Equal(t, []string{"a", "c", "d"}, c.removed())
}

// TestCollectByAge checks that MaxAge applies only after the agent has run that long.
func TestCollectByAge(t *testing.T) {
	c := newGCFixture(t, "a", "b")
	c.Limits = func() gcLimits {
		return gcLimits{HighPercent: 100, MaxAge: 10 * time.Minute, MinAge: 2 * time.Minute}
	}
	require.NoError(t, c.Collect(t.Context()))
	require.Empty(t, c.removed())
	c.now = at(111)
	c.createContainers("b")
	require.NoError(t, c.Collect(t.Context()))
	require.Equal(t, []string{"a"}, c.removed())
	require.Equal(t, 1, c.counted[removedForAge])
	require.Zero(t, c.removeDeadCalls, "disk usage is below the threshold")
}

func TestImageRunReportsTheSecondFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newGCFixture(t, "a", "b", "c", "d", "e", "f", "g", "h", "i")
		c.podsUnknown = true
		c.usageErr = errors.New("statfs failed")
		trigger := make(chan struct{})
		c.Trigger = trigger
		collect := func() {
			trigger <- struct{}{}
			synctest.Wait()
		}
		ctx, cancel := context.WithCancel(t.Context())
		errCh := make(chan error, 1)
		go func() { errCh <- c.Run(ctx) }()
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Empty(t, c.events, "an incomplete pod list is not a failure")
		c.podsUnknown = false
		collect()
		require.Empty(t, c.events, "one failure may be transient")
		collect()
		require.Equal(t, []string{"ImageGCFailed"}, c.events)
		c.usageErr = nil
		collect()
		require.Equal(t, []string{"ImageGCFailed", "ImagesRemoved"}, c.events)
		collect() // drops removed images from the history
		saves := c.commits.Load()
		collect()
		require.Equal(t, saves, c.commits.Load(), "nothing is written without a change")
		cancel()
		require.NoError(t, <-errCh)
	})
}

// TestPurge checks that all unused images are removed, regardless of free space.
func TestPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newGCFixture(t, "a", "b", "c", "d")
		c.needed, c.protected = []string{"r.io/b:1"}, []string{"r.io/c:1"}
		requests := make(chan purgeRequest)
		c.Purge = requests
		ctx, cancel := context.WithCancel(t.Context())
		errCh := make(chan error, 1)
		go func() { errCh <- c.Run(ctx) }()
		purge := func() error {
			result := make(chan error, 1)
			requests <- purgeRequest{(*garbageCollector).purge, result}
			return <-result
		}
		require.NoError(t, purge())
		require.Equal(t, []string{"a", "d"}, c.removed())
		require.Equal(t, []string{"ImagesRemoved"}, c.events)
		require.NoError(t, purge(), "there is nothing left to remove")
		c.protected, c.protectedErr = nil, errors.New("no connection")
		require.ErrorContains(t, purge(), "no connection")
		c.podsUnknown = true
		require.ErrorContains(t, purge(), "not all pods are known")
		require.Len(t, c.removed(), 2)
		cancel()
		require.NoError(t, <-errCh)
	})
}

func TestRollbackImagesAreRemovedOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newGCFixture(t, "old", "declared", "running", "pinned", "older")
		c.needed = []string{"sha256:old", "r.io/declared:1", "sha256:running", "sha256:pinned", "sha256:older"}
		c.protected = []string{"r.io/pinned:1"}
		c.createContainers("running")
		remove := func() error {
			return c.removeRollbackImage(t.Context(), func(context.Context) ([]string, bool) { return []string{"r.io/declared:1"}, true })
		}
		require.NoError(t, remove())
		require.Equal(t, []string{"RollbackImageRemoved"}, c.events)
		require.NoError(t, remove())
		require.ErrorIs(t, remove(), errNoneRemoved)
		require.Equal(t, []string{"old", "older"}, c.removed())
	})
}
