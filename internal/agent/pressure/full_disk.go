package pressure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/host/reserve"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/runtime"
)

const (
	// diskCheckPeriod is short because containerd backs off exponentially while it cannot record an exit.
	diskCheckPeriod = 2 * time.Second
	// refillPeriod is how often the reserves are replenished.
	refillPeriod = time.Minute
	// runtimeTimeout limits the runtime calls of one check.
	runtimeTimeout = 5 * time.Second
	// initialReleaseDelay is the first delay before more of a reserve is released for the same cause.
	initialReleaseDelay = 15 * time.Second
	maxReleaseDelay     = 365 * 24 * time.Hour
	// maxCauses limits how many causes are remembered.
	maxCauses = 1024
)

// imagesDirKey is the store key of the runtime's image directory. A runtime that cannot start cannot report it.
const imagesDirKey = "imagesDir"

// DiskRecovery unblocks termination and garbage collection when nodefs or imagefs is completely full. It preallocates
// space (the reserve) on each, and releases it only for blocked operations: a pod that is still writing would consume
// it.
type DiskRecovery struct {
	Root    string
	Runtime *runtime.Client
	Pods    *cache.Cache
	Volumes *volumes.Manager
	Store   *store.Store
	Events  *events.Log
	Now     func() pod.Timestamp

	imagesDir      atomic.Pointer[string] // nil unless it is on another file system than Root
	gcFailed       atomic.Bool            // set by the evictor
	imagesDirKnown bool                   // the runtime has reported its image directory
	refillAt       time.Time
	backoff        releaseBackoff
}

// Run checks the disks until ctx is done.
func (d *DiskRecovery) Run(ctx context.Context) error {
	if dir, err := d.Store.Meta(imagesDirKey); err == nil {
		d.setImagesDir(string(dir))
	}
	ticker := time.NewTicker(diskCheckPeriod)
	defer ticker.Stop()
	for reported := false; ; {
		full := d.fullDirs()
		switch {
		case len(full) > 0:
			if !reported {
				d.Events.Node(corev1.EventTypeWarning, "DiskFull", FullDiskMessage(full[0]))
			}
			d.unblock(ctx, full)
		case time.Now().After(d.refillAt):
			d.refillReserves(ctx)
		default:
			d.removeLeakedContainers(ctx)
		}
		reported = len(full) > 0
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// FullDiskMessage tells the user what to do about the full file system of dir.
func FullDiskMessage(dir string) string {
	return fmt.Sprintf("The disk of %s is out of space or inodes, so pods cannot start and may be slow to terminate; "+
		"if it stays full, delete files there or unused claims (see nodelet claims)", dir)
}

func (d *DiskRecovery) setImagesDir(dir string) {
	if same, err := host.SameFileSystem(d.Root, dir); err == nil && !same {
		d.imagesDir.Store(&dir)
	}
}

// dirs returns one directory for each file system.
func (d *DiskRecovery) dirs() []string {
	if images := d.imagesDir.Load(); images != nil {
		return []string{d.Root, *images}
	}
	return []string{d.Root}
}

// fullDirs returns the directories whose file systems are full. It is safe for concurrent use, and d may be nil.
func (d *DiskRecovery) fullDirs() []string {
	if d == nil {
		return nil
	}
	return slices.DeleteFunc(d.dirs(), func(dir string) bool { return !reserve.DiskFull(dir) })
}

func (d *DiskRecovery) refillReserves(ctx context.Context) {
	d.refillAt = time.Now().Add(refillPeriod)
	if !d.imagesDirKnown {
		stored, _ := d.Store.Meta(imagesDirKey)
		ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
		defer cancel()
		dir, err := d.Runtime.ImageFilesystem(ctx)
		if d.imagesDirKnown = err == nil; d.imagesDirKnown && dir != string(stored) {
			d.setImagesDir(dir)
			_ = d.Store.Async().PutMeta(imagesDirKey, []byte(dir)) // it fails only after Close
		}
	}
	var errs []error
	for _, dir := range d.dirs() {
		errs = append(errs, reserve.Fill(dir))
	}
	if err := errors.Join(errs...); err != nil {
		klog.V(2).InfoS("Cannot replenish the disk reserve", "err", err)
		return
	}
	d.backoff = releaseBackoff{}
}

// unblock frees space in the full directories if any work is waiting for it.
func (d *DiskRecovery) unblock(ctx context.Context, full []string) {
	d.refillAt = time.Now().Add(monitoringPeriod) // soon after the recovery, but not right after a release
	causes, exited := d.blockedWork(ctx)
	if d.backoff.allow(causes, time.Now()) {
		for _, dir := range full {
			klog.InfoS("Releasing reserved space on a full disk", "dir", dir, "causes", sets.List(causes), "released", reserve.Release(dir))
		}
		return
	}
	// The reserve did not suffice. These volumes can be emptied without the runtime (the exception to INV-15).
	for _, p := range exited {
		for _, name := range eviction.ReclaimableVolumes(p, eviction.NodeFS) {
			if !reserve.DiskFull(d.Root) {
				return
			}
			if err := d.Volumes.Empty(ctx, p, name); err != nil {
				klog.V(2).InfoS("Cannot empty a volume on a full disk", "pod", klog.KObj(p), "err", err)
			}
		}
	}
}

// blockedWork returns a key for each operation that needs disk space, and the deleted or evicted pods that have exited.
func (d *DiskRecovery) blockedWork(ctx context.Context) (causes sets.Set[string], exited []*corev1.Pod) {
	ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
	defer cancel()
	if _, err := d.Runtime.ImageFilesystem(ctx); err != nil {
		return sets.New("runtime startup"), nil
	}
	causes = sets.New(d.removeLeakedContainers(ctx)...)
	if d.gcFailed.Load() {
		causes.Insert("garbage collection")
	}
	for _, r := range d.Pods.Started() {
		running := r.Observed.TakenAt.IsZero()
		for _, c := range r.Observed.Containers {
			switch {
			case !c.Live():
			case !d.Runtime.ProcessExited(ctx, c.ID):
				running = true
			case r.Record.Stop != nil || r.Record.Suspension != nil:
				causes.Insert("stop of container " + c.ID)
			default: // one key per pod, or a crash-looping writer would drain the reserve
				causes.Insert("exit in pod " + string(r.Pod.UID))
			}
		}
		if deadline, terminating := terminationDeadline(r); terminating && !running {
			causes.Insert(fmt.Sprintf("cleanup of pod %s (deleted: %t)", r.Pod.UID, r.Deletion != nil))
			if deadline.Before(d.Now()) { // processes that the agent cannot see may run until the grace period ends
				exited = append(exited, r.Pod)
			}
		}
	}
	return causes, exited
}

// removeLeakedContainers removes the containers that a runtime dropped when it started on a full disk, and returns their IDs.
func (d *DiskRecovery) removeLeakedContainers(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
	defer cancel()
	found, err := d.Runtime.RemoveLeakedContainers(ctx)
	if len(found) > 0 {
		klog.InfoS("Removing containers that the runtime failed to load", "containerIDs", found, "err", err)
	}
	return found
}

// terminationDeadline returns the end of the grace period of a pod that is terminating or evicted.
func terminationDeadline(r *podsync.Report) (deadline pod.Timestamp, terminating bool) {
	if stop := r.Record.Stop; stop != nil {
		return stop.Deadline, true
	}
	if s := r.Record.Suspension; s != nil && s.Reason == pod.ReasonEvicted {
		return s.Deadline, true
	}
	return deadline, false
}

// releaseBackoff keeps a writer that the agent cannot stop from draining the reserve.
type releaseBackoff struct {
	causes sets.Set[string] // of earlier releases
	count  int              // releases since the last new cause
	last   time.Time
}

// allow permits a release at once for a new cause, and after a doubling delay for known ones.
func (b *releaseBackoff) allow(causes sets.Set[string], now time.Time) bool {
	switch {
	case !b.causes.IsSuperset(causes):
		b.count = 1
	case len(causes) == 0 || now.Sub(b.last) < backoff.Delay(b.count, initialReleaseDelay, maxReleaseDelay):
		return false
	default:
		b.count++
	}
	if len(b.causes) > maxCauses {
		b.causes = nil
	}
	b.causes, b.last = causes.Union(b.causes), now
	return true
}
