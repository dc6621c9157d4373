package images

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// at returns a timestamp in minutes since boot.
func at(minutes int) pod.Timestamp {
	d := time.Duration(minutes) * time.Minute
	return pod.Timestamp{Wall: time.Unix(1_700_000_000, 0).Add(d), Boot: time.Hour + d, BootID: "boot"}
}

func img(id string, names ...string) runtime.StoredImage {
	return runtime.StoredImage{ID: "sha256:" + id, Names: names}
}

func ids(images []runtime.StoredImage) []string {
	out := []string{}
	for _, i := range images {
		out = append(out, i.ID[len("sha256:"):])
	}
	return out
}

func usageByID(list map[string]ImageUse) map[string]ImageUse {
	out := map[string]ImageUse{}
	for id, u := range list {
		out["sha256:"+id] = u
	}
	return out
}

func TestRemovable(t *testing.T) {
	const digest = "@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	old := ImageUse{Detected: at(0)}
	pinned := img("a", "x/a:1")
	pinned.Pinned = true
	limits := gcLimits{HighPercent: 85, LowPercent: 80, MinAge: 2 * time.Minute}
	for name, tc := range map[string]struct {
		images  []runtime.StoredImage
		history map[string]ImageUse
		needed  []string
		expect  []string
	}{
		"no images":                       {expect: []string{}},
		"unused":                          {images: []runtime.StoredImage{img("a", "x/a:1")}, history: usageByID(map[string]ImageUse{"a": old}), expect: []string{"a"}},
		"untagged":                        {images: []runtime.StoredImage{img("a")}, history: usageByID(map[string]ImageUse{"a": old}), expect: []string{"a"}},
		"a container uses its ID":         {images: []runtime.StoredImage{img("a", "x/a:1")}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"sha256:a"}, expect: []string{}},
		"referenced by tag":               {images: []runtime.StoredImage{img("a", "docker.io/library/a:1")}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"a:1"}, expect: []string{}},
		"referenced by implicit latest":   {images: []runtime.StoredImage{img("a", "docker.io/library/a:latest")}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"a"}, expect: []string{}},
		"another tag does not protect it": {images: []runtime.StoredImage{img("a", "docker.io/library/a:1")}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"a:2"}, expect: []string{"a"}},
		"referenced by digest":            {images: []runtime.StoredImage{img("a", "x.io/a"+digest)}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"x.io/a" + digest}, expect: []string{}},
		"the digest overrides the tag":    {images: []runtime.StoredImage{img("a", "x.io/a"+digest)}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"x.io/a:7" + digest}, expect: []string{}},
		"one of several names is enough":  {images: []runtime.StoredImage{img("a", "x.io/a:1", "x.io/a:2")}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"x.io/a:2"}, expect: []string{}},
		"an invalid name matches literally": {
			images: []runtime.StoredImage{img("a", "<none>:<none>")}, history: usageByID(map[string]ImageUse{"a": old}), needed: []string{"<none>:<none>"}, expect: []string{},
		},
		"pinned":                   {images: []runtime.StoredImage{pinned}, history: usageByID(map[string]ImageUse{"a": old}), expect: []string{}},
		"younger than MinAge":      {images: []runtime.StoredImage{img("a")}, history: usageByID(map[string]ImageUse{"a": {Detected: at(9)}}), expect: []string{}},
		"exactly MinAge":           {images: []runtime.StoredImage{img("a")}, history: usageByID(map[string]ImageUse{"a": {Detected: at(8)}}), expect: []string{"a"}},
		"no usage history":         {images: []runtime.StoredImage{img("a")}, expect: []string{}},
		"the clock went backwards": {images: []runtime.StoredImage{img("a")}, history: usageByID(map[string]ImageUse{"a": {Detected: at(60)}}), expect: []string{}},
		"never-used images are removed first": {
			images: []runtime.StoredImage{img("a"), img("b")}, expect: []string{"b", "a"},
			history: usageByID(map[string]ImageUse{"a": {Detected: at(0), LastUsed: at(1)}, "b": {Detected: at(5)}}),
		},
		"least recently used first": {
			images: []runtime.StoredImage{img("a"), img("b"), img("c")}, expect: []string{"c", "a", "b"},
			history: usageByID(map[string]ImageUse{"a": {Detected: at(0), LastUsed: at(4)}, "b": {Detected: at(0), LastUsed: at(7)}, "c": {Detected: at(3), LastUsed: at(3)}}),
		},
		"ties are broken by detection time": {
			images: []runtime.StoredImage{img("a"), img("b")}, expect: []string{"b", "a"},
			history: usageByID(map[string]ImageUse{"a": {Detected: at(2), LastUsed: at(4)}, "b": {Detected: at(1), LastUsed: at(4)}}),
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := gcSnapshot{Images: tc.images, History: tc.history, Needed: newRefSet(tc.needed), Limits: limits, Now: at(10)}
			require.Equal(t, tc.expect, ids(c.Removable()))
		})
	}
}

func TestExpired(t *testing.T) {
	history := usageByID(map[string]ImageUse{"a": {Detected: at(0), LastUsed: at(10)}, "b": {Detected: at(0)}, "c": {Detected: at(50)}})
	for name, tc := range map[string]struct {
		maxAge, uptime time.Duration
		now            int
		needed         []string
		expect         []string
	}{
		"MaxAge disabled":         {uptime: 100 * time.Hour, now: 600},
		"uptime below MaxAge":     {maxAge: time.Hour, uptime: 59 * time.Minute, now: 600},
		"unused and never used":   {maxAge: time.Hour, uptime: time.Hour, now: 71, expect: []string{"b", "a"}},
		"idle for exactly MaxAge": {maxAge: time.Hour, uptime: time.Hour, now: 70, expect: []string{"b"}},
		"needed":                  {maxAge: time.Hour, uptime: time.Hour, now: 600, needed: []string{"sha256:a", "sha256:b"}, expect: []string{"c"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := gcSnapshot{
				Images: []runtime.StoredImage{img("a"), img("b"), img("c")}, History: history, Needed: newRefSet(tc.needed),
				Limits: gcLimits{HighPercent: 100, MaxAge: tc.maxAge, MinAge: 2 * time.Minute}, Now: at(tc.now), Uptime: tc.uptime,
			}
			require.Equal(t, append([]string{}, tc.expect...), ids(c.Expired()))
		})
	}
}

func TestImageLimits(t *testing.T) {
	usage := func(available uint64) host.FileSystem { return host.FileSystem{Total: 1000, Free: available} }
	for name, tc := range map[string]struct {
		limits gcLimits
		usage  host.FileSystem
		toFree int64
		off    bool
	}{
		"below the threshold":   {limits: gcLimits{HighPercent: 85, LowPercent: 80}, usage: usage(160)},
		"at the threshold":      {limits: gcLimits{HighPercent: 85, LowPercent: 80}, usage: usage(150), toFree: 50},
		"full":                  {limits: gcLimits{HighPercent: 85, LowPercent: 80}, usage: usage(0), toFree: 200},
		"zero thresholds":       {limits: gcLimits{HighPercent: 0, LowPercent: 0}, usage: usage(400), toFree: 600},
		"off":                   {limits: gcLimits{HighPercent: 100}, usage: usage(0), off: true},
		"off for space only":    {limits: gcLimits{HighPercent: 100, MaxAge: time.Hour}, usage: usage(0)},
		"zero-size file system": {limits: gcLimits{HighPercent: 85}, usage: host.FileSystem{}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.toFree, tc.limits.BytesToFree(tc.usage))
			require.Equal(t, tc.off, tc.limits.Disabled())
		})
	}
}

func TestUpdateUse(t *testing.T) {
	images := []runtime.StoredImage{img("a", "x.io/a:1"), img("b")}
	history, changed := updateUse(nil, images, newRefSet([]string{"x.io/a:1"}), at(0))
	require.True(t, changed)
	require.Equal(t, usageByID(map[string]ImageUse{"a": {Detected: at(0), LastUsed: at(0), InUse: true}, "b": {Detected: at(0)}}), history)

	history, changed = updateUse(history, images, newRefSet([]string{"sha256:a"}), at(5))
	require.False(t, changed, "nothing is written without a change")
	require.Equal(t, at(5), history["sha256:a"].LastUsed)

	// After a restart the image is unused, and the end of its use is unknown.
	stored := usageByID(map[string]ImageUse{"a": {Detected: at(0), LastUsed: at(0), InUse: true}, "b": {Detected: at(0)}})
	history, changed = updateUse(stored, images, newRefSet(), at(60))
	require.True(t, changed)
	require.Equal(t, ImageUse{Detected: at(0), LastUsed: at(60)}, history["sha256:a"])

	history, changed = updateUse(history, images[1:], newRefSet(), at(65))
	require.True(t, changed)
	require.Len(t, history, 1, "removed images are dropped")
	history, _ = updateUse(history, images, newRefSet(), at(70))
	require.Equal(t, ImageUse{Detected: at(70)}, history["sha256:a"], "a re-pulled image is new")
}

// TestNeededImagesAreNeverRemovable checks random snapshots.
func TestNeededImagesAreNeverRemovable(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var c gcSnapshot
		c.Now, c.Uptime = at(100), time.Duration(r.IntN(200))*time.Minute
		c.Limits = gcLimits{HighPercent: r.IntN(101), MinAge: time.Duration(r.IntN(50)) * time.Minute, MaxAge: time.Duration(r.IntN(90)) * time.Minute}
		c.History = map[string]ImageUse{}
		var needed []string
		for n := range r.IntN(8) {
			i := runtime.StoredImage{ID: fmt.Sprintf("sha256:%d", n), Names: []string{fmt.Sprintf("r.io/x:%d", n)}, Pinned: r.IntN(4) == 0}
			c.Images = append(c.Images, i)
			c.History[i.ID] = ImageUse{Detected: at(r.IntN(100)), LastUsed: at(r.IntN(100))}
			needed = append(needed, [][]string{{i.ID}, i.Names, nil, nil}[r.IntN(4)]...)
		}
		c.Needed = newRefSet(needed)
		removable := c.Removable()
		for _, i := range append(c.Expired(), removable...) {
			require.False(t, i.Pinned)
			require.False(t, slices.Contains(needed, i.ID) || slices.Contains(needed, i.Names[0]))
			require.GreaterOrEqual(t, c.History[i.ID].Detected.Since(c.Now), c.Limits.MinAge)
		}
		require.True(t, slices.IsSortedFunc(removable, func(a, b runtime.StoredImage) int {
			return int(c.History[b.ID].LastUsed.Since(c.Now) - c.History[a.ID].LastUsed.Since(c.Now))
		}))
	}
}
