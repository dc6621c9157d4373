package images

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// Image is an image that is on the machine.
type Image struct {
	ID        string
	Names     []string // with tags and with digests
	SizeBytes int64    // what the runtime says; what a removal frees differs, since images share layers
	Pinned    bool
}

// percent returns the used part of a file system, with what only root may use counted as used.
func percent(fs host.FileSystem) int {
	if fs.Total == 0 {
		return 0
	}
	return 100 - int(fs.Free*100/fs.Total)
}

// ImageLimits say when images are collected.
type ImageLimits struct {
	// HighPercent of the image file system in use makes images go until
	// LowPercent is reached.
	HighPercent, LowPercent int
	// MinAge is how long an image stays whatever happens.
	MinAge time.Duration
	// MaxAge is how long an image stays unused; zero means for ever.
	MaxAge time.Duration
}

// Off reports whether no image is ever chosen.
func (l ImageLimits) Off() bool { return l.HighPercent >= 100 && l.MaxAge <= 0 }

// ToFree returns how many bytes must become available; zero when there is no
// need to.
func (l ImageLimits) ToFree(fs host.FileSystem) int64 {
	if fs.Total == 0 || l.HighPercent >= 100 || percent(fs) < l.HighPercent {
		return 0
	}
	return l.missing(fs)
}

// missing returns how many bytes LowPercent is away.
func (l ImageLimits) missing(fs host.FileSystem) int64 {
	return max(0, int64(fs.Total)*int64(100-l.LowPercent)/100-int64(fs.Free))
}

// ImageUse is what is remembered of an image. The kubelet forgets it with each
// restart, and then takes old images for new ones.
type ImageUse struct {
	// Detected is when the image was seen first.
	Detected pod.Timestamp `json:"detected"`
	// LastUsed is when something needed it last, as far as it was written down:
	// it is written when that ends, not while it lasts. Zero means never.
	LastUsed pod.Timestamp `json:"lastUsed,omitzero"`
	// InUse says that something needed it at the last look.
	InUse bool `json:"inUse,omitempty"`
}

// idle returns how long nothing has needed the image.
func (u ImageUse) idle(now pod.Timestamp) time.Duration {
	if u.LastUsed.IsZero() {
		return u.Detected.Since(now)
	}
	return u.LastUsed.Since(now)
}

// Names are names and IDs of images that something needs.
type Names map[string]bool

// NamesOf collects names as people and runtimes write them.
func NamesOf(lists ...[]string) Names {
	n := Names{}
	for _, list := range lists {
		for _, name := range list {
			if name != "" {
				n[fullName(name)] = true
			}
		}
	}
	return n
}

// Hold reports whether an image has one of the names.
func (n Names) Hold(i Image) bool {
	return n[i.ID] || slices.ContainsFunc(i.Names, func(name string) bool { return n[fullName(name)] })
}

// fullName completes a name as runtimes do: of one with tag and digest the
// digest counts. What is no name, such as an ID, stays as it is.
func fullName(name string) string {
	if strings.HasPrefix(name, "sha256:") {
		return name
	}
	full, err := reference.ParseDockerRef(name)
	if err != nil {
		return name
	}
	return full.String()
}

// Sight brings what is remembered of images up to date with a look at them, and
// reports whether any of it must be written down. Images that are gone are
// forgotten.
func Sight(seen map[string]ImageUse, images []Image, needed Names, now pod.Timestamp) (next map[string]ImageUse, changed bool) {
	next = make(map[string]ImageUse, len(images))
	for _, i := range images {
		before, known := seen[i.ID]
		u := before
		if !known {
			u.Detected = now
		}
		u.InUse = needed.Hold(i)
		if u.InUse || before.InUse { // it ended at some time since the last look
			u.LastUsed = now
		}
		next[i.ID] = u
		changed = changed || !known || u.InUse != before.InUse
	}
	return next, changed || len(next) != len(seen)
}

// ImageChoice is what a choice among images is made from.
type ImageChoice struct {
	Images []Image
	Seen   map[string]ImageUse
	// Needed are the names of all that containers, pods, pins, the list of images
	// to pull ahead and the runtime itself need.
	Needed Names
	Limits ImageLimits
	Now    pod.Timestamp
	// Uptime is how long the agent has looked at images.
	Uptime time.Duration
}

// Spare returns the images that may go for space, in the order in which they go:
// the one that was used longest ago first, of those the one that came first.
func (c ImageChoice) Spare() []Image {
	var out []Image
	for _, i := range c.Images {
		seen, known := c.Seen[i.ID]
		if known && !i.Pinned && !c.Needed.Hold(i) && seen.Detected.Since(c.Now) >= c.Limits.MinAge {
			out = append(out, i)
		}
	}
	slices.SortFunc(out, func(a, b Image) int {
		x, y := c.Seen[a.ID], c.Seen[b.ID]
		return cmp.Or(cmp.Compare(y.lastUsedAgo(c.Now), x.lastUsedAgo(c.Now)),
			cmp.Compare(y.Detected.Since(c.Now), x.Detected.Since(c.Now)), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// never is longer ago than any use.
const never = time.Duration(1<<63 - 1)

func (u ImageUse) lastUsedAgo(now pod.Timestamp) time.Duration {
	if u.LastUsed.IsZero() {
		return never
	}
	return u.LastUsed.Since(now)
}

// Aged returns the images that go because nothing has needed them for too long.
// Nothing is too long before the agent itself has looked for that long:
// it cannot know what ran while it was away.
func (c ImageChoice) Aged() []Image {
	if c.Limits.MaxAge <= 0 || c.Uptime < c.Limits.MaxAge {
		return nil
	}
	return slices.DeleteFunc(c.Spare(), func(i Image) bool { return c.Seen[i.ID].idle(c.Now) <= c.Limits.MaxAge })
}
