package pressure

import (
	"context"
	"slices"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/eviction"
)

// recoveryPercent is how far a low disk must recover beyond its mark, so that temporary files do not report it again and again.
const recoveryPercent = 5

// readAfterImageCollection measures the node. A standalone node that is short of disk space first removes images: a shortage that
// only old images or a download cause must not be reported, cost the kept logs, or keep new pods out for minutes.
func (e *Evictor) readAfterImageCollection(ctx context.Context) eviction.Readings {
	readings := e.takeSample(ctx).Readings
	if e.Config.Load().JoinsCluster() {
		return readings
	}
	switch met := e.evaluate(readings).Met; {
	case len(met) > 0 && e.imagesGoFirst(ctx, met[0].Signal):
		e.reclaimUnusedImages(ctx, met[0])
	case len(met) == 0 && len(e.findLowDisks(readings)) > len(e.lowDisks):
		// If low memory interrupts the collection, the next measurement shows that.
		_ = e.runInterruptible(ctx, func(ctx context.Context) {
			if err := e.CollectImages(ctx); err != nil {
				klog.InfoS("Cannot collect images on a low disk", "err", err)
			}
		})
	default:
		return readings
	}
	return e.takeSample(ctx).Readings
}

// imagesGoFirst reports whether to remove images before a met threshold becomes a condition. If a pod has filled the disk to the
// last byte, relieve must find it so, or it would select a victim from stale statistics.
func (e *Evictor) imagesGoFirst(ctx context.Context, s eviction.Signal) bool {
	if !s.IsDiskPressure() || !imagesRelieve(s, e.Stats.HasSeparateImageFS(ctx)) {
		return false
	}
	return e.IsDownloading() || len(e.Disk.fullDirs()) == 0
}

// findLowDisks returns the file systems that are low on space.
func (e *Evictor) findLowDisks(readings eviction.Readings) (low []eviction.LowDisk) {
	c := e.Config.Load()
	check := func(path string, r eviction.Reading, signals ...string) {
		mark := c.LowDiskBytes(r.Capacity, signals...)
		if slices.ContainsFunc(e.lowDisks, func(d eviction.LowDisk) bool { return d.Path == path }) {
			mark += mark * recoveryPercent / 100
		}
		if measured := r.Capacity > 0; measured && r.Available < mark {
			low = append(low, eviction.LowDisk{Path: path, FreeBytes: r.Available, EvictionBytes: c.EvictionBytes(r.Capacity, signals...)})
		}
	}
	if e.Disk == nil || e.Disk.imagesDir.Load() == nil {
		check(c.RootDirectory, readings[eviction.NodeFS], config.SignalNodeFS, config.SignalImageFS)
		return low
	}
	check(c.RootDirectory, readings[eviction.NodeFS], config.SignalNodeFS)
	check(*e.Disk.imagesDir.Load(), readings[eviction.ImageFS], config.SignalImageFS)
	return low
}
