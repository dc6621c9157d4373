package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/runtime"
)

// newCollector returns who removes images that nothing needs. It looks at once when the
// configuration changed: nobody wants to wait for minutes to see that work.
func (m *Manager) newCollector(counts *metrics.Metrics, removeDead func(context.Context) error) *garbageCollector {
	return &garbageCollector{
		Runtime: collectorRuntime{m.runtime, m.Sources}, Store: useStore{m.Store.Soon()}, Wanted: m.Wanted, RemoveDead: removeDead,
		Now: m.Now, Kick: m.Config.Notify(make(chan struct{}, 1)), Purge: m.purges,
		Limits: func() gcLimits { return limits(m.Config.Load()) },
		Event:  m.Events.Node, Removed: counts.ImageRemoved,
		Prune: func(present map[string]bool, before pod.Timestamp) {
			if err := m.records.Prune(present, before); err != nil {
				klog.ErrorS(err, "Cannot prune the records of pulls")
			}
		},
	}
}

func limits(c *config.Configuration) gcLimits {
	high, low := c.ImageThresholds()
	return gcLimits{HighPercent: high, LowPercent: low, MinAge: c.ImageMinimumGCAge.Duration, MaxAge: c.ImageMaximumGCAge.Duration}
}

// Purge removes all images that nothing needs.
func (m *Manager) Purge(ctx context.Context) error {
	answer := make(chan error, 1)
	select {
	case m.purges <- answer:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Wanted returns the images that are needed or pulled ahead. known is false while that list is incomplete.
func (m *Manager) Wanted(ctx context.Context) (names []string, known bool) {
	needed, err := m.Needed(ctx)
	if err != nil || !needed.ImagesComplete() {
		return nil, false
	}
	return slices.AppendSeq(m.ahead(), maps.Keys(needed.Images)), true
}

// collectorRuntime is the runtime as the collector of images asks for it.
type collectorRuntime struct {
	*runtime.Client
	sources *Sources
}

var _ gcRuntime = collectorRuntime{}

// Images implements gcRuntime.
func (r collectorRuntime) Images(ctx context.Context) ([]gcImage, error) {
	list, err := r.Client.Images(ctx)
	out := make([]gcImage, 0, len(list))
	for _, i := range list {
		out = append(out, gcImage(i))
	}
	return out, err
}

// ImageUsage implements gcRuntime.
func (r collectorRuntime) ImageUsage(ctx context.Context) (host.FileSystem, error) {
	dir, err := r.ImageFilesystem(ctx)
	if err != nil {
		return host.FileSystem{}, err
	}
	fs, err := host.FileSystemOf(dir)
	if err == nil && fs.Total == 0 {
		err = fmt.Errorf("cannot tell how full the file system of the images is: the one of %s has no size", dir)
	}
	return fs, err
}

// Held implements gcRuntime. The image of the sandboxes is in the verbose
// status of containerd 1.6 and 1.7, and pinned by those that do not say.
func (r collectorRuntime) Held(ctx context.Context) (names []string, known bool, err error) {
	st, err := r.Status(ctx)
	if err != nil {
		return nil, false, err
	}
	if st.SandboxImage != "" {
		names = append(names, st.SandboxImage)
	}
	if st.Name != "containerd" || r.sources.NoSocket {
		return names, st.SandboxImage != "", nil
	}
	client, err := r.sources.connect(ctx)
	if err != nil {
		return nil, false, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	pinned, sandboxes, err := client.Held(ctx)
	names = append(append(names, pinned...), sandboxes...)
	return names, st.SandboxImage != "" || len(sandboxes) > 0, err
}

// What is remembered of images is one note in the store: it is small, and written as a whole.
const (
	kindImageUse = "ImageUse"
	keyImageUse  = "all"
)

// useStore keeps what is remembered of images.
type useStore struct{ *store.Store }

// LoadImageUse implements gcStore.
func (s useStore) LoadImageUse() (map[string]ImageUse, error) {
	notes, err := s.LoadNotes(kindImageUse)
	if err != nil || notes[keyImageUse] == nil {
		return nil, err
	}
	var seen map[string]ImageUse
	if err := json.Unmarshal(notes[keyImageUse], &seen); err != nil {
		// Losing it makes old images look new, and costs no more.
		klog.ErrorS(err, "Cannot read when images were used last; it is counted anew")
		return nil, nil
	}
	return seen, nil
}

// SaveImageUse implements gcStore.
func (s useStore) SaveImageUse(seen map[string]ImageUse) error {
	return s.PutNote(kindImageUse, keyImageUse, seen)
}
