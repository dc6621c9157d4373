package images

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// newCollector returns the image garbage collector. A configuration change triggers it at once.
func (m *Manager) newCollector(counts *metrics.Metrics, removeDead func(context.Context) error) *garbageCollector {
	return &garbageCollector{
		Runtime: m.runtime, Store: m.Store.Async(), DiskUsage: m.diskUsage, Protected: m.protectedImages,
		Needed: m.NeededImages, RemoveDead: removeDead, BestEffort: !m.Config.Load().JoinsCluster(),
		Now: m.Now, Trigger: m.Config.Notify(make(chan struct{}, 1)), Purge: m.purges,
		Limits: func() gcLimits { return limits(m.Config.Load()) },
		Event:  m.Events.Node, Removed: counts.ImageRemoved,
		DropDownloads: func(ctx context.Context, all bool) error {
			needed, _ := m.NeededImages(ctx) // the collector has checked that they are known
			return m.drop(ctx, all, needed)
		},
		Prune: func(present map[string]bool, before pod.Timestamp) {
			if err := m.records.Prune(present, before); err != nil {
				klog.ErrorS(err, "Cannot prune the image pull records")
			}
		},
	}
}

func limits(c *config.Configuration) gcLimits {
	high, low := c.ImageThresholds()
	return gcLimits{HighPercent: high, LowPercent: low, MinAge: c.ImageMinimumGCAge.Duration, MaxAge: c.ImageMaximumGCAge.Duration}
}

// Collect runs a routine garbage collection pass now.
func (m *Manager) Collect(ctx context.Context) error {
	return m.onCollector(ctx, (*garbageCollector).Collect)
}

// Purge removes all unused images.
func (m *Manager) Purge(ctx context.Context) error {
	return m.onCollector(ctx, (*garbageCollector).purge)
}

// IsDownloading reports whether CancelDownloads would undo anything.
func (m *Manager) IsDownloading() bool { return m.guard != nil && m.guard.isBusy() }

func (m *Manager) remainingBytes(image string) int64 {
	sample := m.Progress()[fullName(image)]
	return sample.TotalBytes - sample.DoneBytes
}

// CancelDownloads undoes the running downloads.
func (m *Manager) CancelDownloads(ctx context.Context) {
	if m.guard != nil {
		m.guard.cancelAll(ctx)
	}
}

// errNoneRemoved is the result of a removal that has found no image.
var errNoneRemoved = errors.New("no image is kept only for a rollback")

// RemoveRollbackImage removes one image that is kept only for a rollback, and reports whether there was one.
func (m *Manager) RemoveRollbackImage(ctx context.Context) (removed bool, err error) {
	err = m.onCollector(ctx, func(c *garbageCollector, ctx context.Context) error {
		return c.removeRollbackImage(ctx, func(ctx context.Context) ([]string, bool) { return m.neededImages(ctx, false) })
	})
	if errors.Is(err, errNoneRemoved) {
		return false, nil
	}
	return err == nil, err
}

// onCollector runs a removal on the collector's goroutine.
func (m *Manager) onCollector(ctx context.Context, remove func(*garbageCollector, context.Context) error) error {
	result := make(chan error, 1)
	select {
	case m.purges <- purgeRequest{remove, result}:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// NeededImages returns the images that pods need or that are pre-pulled. known is false while that list is incomplete.
func (m *Manager) NeededImages(ctx context.Context) (names []string, known bool) {
	return m.neededImages(ctx, true)
}

func (m *Manager) neededImages(ctx context.Context, forRollbacks bool) (names []string, known bool) {
	needed, err := m.Needed(ctx)
	if err != nil || !needed.ImagesComplete() {
		return nil, false
	}
	names = m.prepullImages()
	for name, users := range needed.Images {
		if forRollbacks || slices.ContainsFunc(users, func(u objects.Referrer) bool { return u.Use != objects.InRevision }) {
			names = append(names, name)
		}
	}
	return names, true
}

// headroom returns how many bytes can be written to the image file system before an eviction threshold is met.
func (m *Manager) headroom(ctx context.Context) (int64, error) {
	fs, err := m.diskUsage(ctx)
	if err != nil {
		return 0, err
	}
	c := m.Config.Load()
	signals := []string{config.SignalImageFS}
	if holdsRoot, _ := host.SameFileSystem(c.RootDirectory, fs.Mount); holdsRoot { // in doubt, only its own threshold applies
		signals = append(signals, config.SignalNodeFS)
	}
	return int64(fs.Free) - c.EvictionBytes(int64(fs.Total), signals...), nil
}

func (m *Manager) diskUsage(ctx context.Context) (host.FileSystem, error) {
	dir, err := m.runtime.ImageFilesystem(ctx)
	if err != nil {
		return host.FileSystem{}, err
	}
	fs, err := host.FileSystemOf(dir)
	if err == nil && fs.Total == 0 {
		err = fmt.Errorf("cannot get the usage of the image file system: %s reports a size of zero", dir)
	}
	return fs, err
}

// protectedImages returns the pinned images and the sandbox image. containerd 1.6 and 1.7 name the latter in their
// verbose status; later versions pin it.
func (m *Manager) protectedImages(ctx context.Context) (names []string, known bool, err error) {
	st, err := m.runtime.Status(ctx)
	if err != nil {
		return nil, false, err
	}
	if st.SandboxImage != "" {
		names = append(names, st.SandboxImage)
	}
	if st.Name != "containerd" || m.FakeRuntime {
		return names, st.SandboxImage != "", nil
	}
	client, err := m.connect(ctx)
	if err != nil {
		return nil, false, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	pinned, sandboxes, err := client.ProtectedImages(ctx)
	names = append(append(names, pinned...), sandboxes...)
	return names, st.SandboxImage != "" || len(sandboxes) > 0, err
}
