package images

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/images/pullprogress"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// usedPercent returns the usage of a file system. Blocks reserved for root count as used.
func usedPercent(fs host.FileSystem) int {
	if fs.Total == 0 {
		return 0
	}
	return 100 - int(fs.Free*100/fs.Total)
}

// gcLimits are the thresholds of image garbage collection.
type gcLimits struct {
	// When the image file system reaches HighPercent, images are removed until it is down to LowPercent.
	HighPercent, LowPercent int
	// MinAge protects newly detected images from any removal.
	MinAge time.Duration
	// MaxAge is how long an unused image is kept; zero means no limit.
	MaxAge time.Duration
}

// Disabled reports whether garbage collection is disabled.
func (l gcLimits) Disabled() bool { return l.HighPercent >= 100 && l.MaxAge <= 0 }

// BytesToFree returns the number of bytes to free, or zero below HighPercent.
func (l gcLimits) BytesToFree(fs host.FileSystem) int64 {
	if fs.Total == 0 || l.HighPercent >= 100 || usedPercent(fs) < l.HighPercent {
		return 0
	}
	return l.bytesToLowThreshold(fs)
}

// bytesToLowThreshold returns the number of bytes to free to reach LowPercent.
func (l gcLimits) bytesToLowThreshold(fs host.FileSystem) int64 {
	return max(0, int64(fs.Total)*int64(100-l.LowPercent)/100-int64(fs.Free))
}

// ImageUse is the stored usage history of an image. The kubelet loses it on restart and then treats old images as new.
type ImageUse struct {
	// Detected is when the image was first seen.
	Detected pod.Timestamp `json:"detected"`
	// LastUsed is when the image was last needed; zero means never. It is stored when the use ends, not continuously.
	LastUsed pod.Timestamp `json:"lastUsed,omitzero"`
	// InUse means that the image was needed in the last garbage collection pass.
	InUse bool `json:"inUse,omitempty"`
}

// idle returns how long the image has been unused.
func (u ImageUse) idle(now pod.Timestamp) time.Duration {
	if u.LastUsed.IsZero() {
		return u.Detected.Age(now)
	}
	return u.LastUsed.Age(now)
}

// refSet is a set of normalized image names and IDs.
type refSet map[string]bool

// newRefSet normalizes and collects image references.
func newRefSet(lists ...[]string) refSet {
	s := refSet{}
	for _, list := range lists {
		for _, name := range list {
			if name != "" {
				s[fullName(name)] = true
			}
		}
	}
	return s
}

// contains reports whether the set has the ID or any name of an image.
func (s refSet) contains(i runtime.StoredImage) bool {
	return s[i.ID] || slices.ContainsFunc(i.Names, func(name string) bool { return s[fullName(name)] })
}

// fullName normalizes a reference as runtimes do: a digest overrides a tag. IDs and invalid references are unchanged.
func fullName(name string) string {
	if strings.HasPrefix(name, "sha256:") {
		return name
	}
	return pullprogress.FullName(name)
}

// updateUse returns the usage history updated from a listing, and whether it must be saved. It drops images that
// no longer exist.
func updateUse(
	history map[string]ImageUse, images []runtime.StoredImage, needed refSet, now pod.Timestamp,
) (next map[string]ImageUse, changed bool) {
	next = make(map[string]ImageUse, len(images))
	for _, i := range images {
		before, known := history[i.ID]
		u := before
		u.Detected, u.LastUsed = u.Detected.AdjustedForClockSteps(now), u.LastUsed.AdjustedForClockSteps(now)
		changed = changed || u != before
		if !known {
			u.Detected = now
		}
		u.InUse = needed.contains(i)
		if u.InUse || before.InUse { // a use may have ended at any time since the last pass
			u.LastUsed = u.LastUsed.AdvanceTo(now)
		}
		next[i.ID] = u
		changed = changed || !known || u.InUse != before.InUse
	}
	return next, changed || len(next) != len(history)
}

// gcSnapshot is the input for selecting images to remove.
type gcSnapshot struct {
	Images  []runtime.StoredImage
	History map[string]ImageUse
	// Needed are the images required by containers, pods, pins, the pre-pull list and the runtime itself.
	Needed refSet
	Limits gcLimits
	Now    pod.Timestamp
	// Uptime is the time since the first garbage collection pass.
	Uptime time.Duration
}

// Removable returns the removable images, least recently used first, and then oldest first.
func (s gcSnapshot) Removable() []runtime.StoredImage {
	var out []runtime.StoredImage
	for _, i := range s.Images {
		history, known := s.History[i.ID]
		if known && !i.Pinned && !s.Needed.contains(i) && history.Detected.Age(s.Now) >= s.Limits.MinAge {
			out = append(out, i)
		}
	}
	slices.SortFunc(out, func(a, b runtime.StoredImage) int {
		x, y := s.History[a.ID], s.History[b.ID]
		return cmp.Or(cmp.Compare(y.lastUsedAgo(s.Now), x.lastUsedAgo(s.Now)),
			cmp.Compare(y.Detected.Age(s.Now), x.Detected.Age(s.Now)), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// never sorts images that were never used before all others.
const never = time.Duration(1<<63 - 1)

func (u ImageUse) lastUsedAgo(now pod.Timestamp) time.Duration {
	if u.LastUsed.IsZero() {
		return never
	}
	return u.LastUsed.Age(now)
}

// Expired returns the images that have been unused for longer than MaxAge. It returns none until the agent has run
// for that long, because usage during its downtime is unknown.
func (s gcSnapshot) Expired() []runtime.StoredImage {
	if s.Limits.MaxAge <= 0 || s.Uptime < s.Limits.MaxAge {
		return nil
	}
	return slices.DeleteFunc(s.Removable(), func(i runtime.StoredImage) bool { return s.History[i.ID].idle(s.Now) <= s.Limits.MaxAge })
}
