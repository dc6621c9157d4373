package pressure

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// relieve reclaims unused resources for a met threshold, and evicts one pod if that is not enough (INV-30).
func (e *Evictor) relieve(ctx context.Context, t eviction.Threshold) error {
	e.Events.Node(corev1.EventTypeWarning, "EvictionThresholdMet",
		"Attempting to reclaim "+t.Signal.Resource())
	full := t.Signal.IsDiskPressure() && len(e.Disk.fullDirs()) > 0
	enough, latest, err := e.reclaim(ctx, t)
	if enough || err != nil || t.Signal.IsDiskPressure() && e.deferEviction(ctx, full) {
		return err
	}
	reading := latest.Readings[t.Signal]
	pods, err := e.candidates(ctx)
	if err != nil {
		return err
	}
	separateImageFS := e.Stats.HasSeparateImageFS(ctx)
	measured, err := e.measure(ctx, pods, t.Signal)
	if err != nil {
		return err
	}
	victim, found := eviction.Victim(t.Signal, separateImageFS, measured)
	if !found {
		klog.InfoS("An eviction threshold is met, but no pod can be evicted", "signal", t.Signal)
		return nil
	}
	record := podmanager.Eviction{
		Signal: t.Signal, Message: eviction.Message(t, reading, victim), GraceSeconds: 1,
		Annotations: eviction.Annotations(t.Signal, victim),
	}
	if !t.Hard {
		record.GraceSeconds = min(int64(e.Config.Load().EvictionMaxPodGracePeriod), pod.GracePeriod(victim.Pod))
	}
	evicted, err := e.evict(ctx, victim.Pod, record, latest.at)
	if err != nil || !evicted {
		return err
	}
	if full {
		e.fullDiskVictims, e.victimExitDeadline = append(e.fullDiskVictims, victim.Pod), time.Now().Add(exitRetryTimeout)
	}
	if err := e.awaitTermination(ctx, victim.Pod); err != nil {
		return err
	}
	if err := e.RemoveDeadContainers(ctx); err != nil {
		klog.InfoS("Cannot remove all dead containers", "err", err)
	}
	return e.reclaimEmptyDirs(ctx, t, separateImageFS)
}

// deferEviction reports whether to skip this sync, because a full disk would make it evict the wrong pod.
func (e *Evictor) deferEviction(ctx context.Context, full bool) bool {
	if full { // the runtime's sample of the writable layers may predate the writes
		first := !e.evictionDeferred
		e.evictionDeferred = true
		return first
	}
	if len(e.fullDiskVictims) == 0 {
		return false
	}
	// Released space has stayed free, so the writers have exited. Their files are removed once the runtime records that.
	terminated := false
	err := e.query(ctx, func(m *podmanager.Manager) { terminated = m.AllStopped(e.fullDiskVictims) })
	if err != nil || terminated || time.Now().After(e.victimExitDeadline) {
		e.fullDiskVictims = nil
	}
	return true
}

// thresholdMet measures again and reports whether a threshold is still met.
func (e *Evictor) thresholdMet(ctx context.Context, t eviction.Threshold) (bool, sample, error) {
	m := e.takeSample(ctx)
	v, err := e.updateConditions(ctx, m.Readings)
	return slices.Contains(v.Met, t), m, err
}

// reclaim frees, in order, the kept logs, dead containers, unused images and running downloads, the emptyDirs of evicted pods, large
// logs of exited containers, the images for rollbacks, and the copies of claims that are no longer restorable. It reports whether
// that was enough, and the latest measurement.
func (e *Evictor) reclaim(ctx context.Context, t eviction.Threshold) (enough bool, newest sample, err error) {
	separateImageFS := e.Stats.HasSeparateImageFS(ctx)
	if e.reclaimKeptLogs(t.Signal, separateImageFS) {
		if stillMet, newest, err := e.thresholdMet(ctx, t); !stillMet || err != nil {
			return !stillMet, newest, err
		}
	}
	imagesHelp := imagesRelieve(t.Signal, separateImageFS)
	if imagesHelp {
		e.reclaimUnusedImages(ctx, t)
		e.reclaimKeptLogs(t.Signal, separateImageFS) // the logs of the dead containers have just been kept
	}
	if err := e.reclaimEmptyDirs(ctx, t, separateImageFS); err != nil {
		return false, newest, err
	}
	stillMet, newest, err := e.thresholdMet(ctx, t)
	if err == nil && stillMet && e.reclaimLogs(t.Signal, separateImageFS) {
		stillMet, newest, err = e.thresholdMet(ctx, t)
	}
	removeNext := func() bool {
		return (imagesHelp && e.removeRollbackImage(ctx)) || e.removeClaimCopy(ctx, t.Signal, separateImageFS)
	}
	for err == nil && stillMet && removeNext() {
		stillMet, newest, err = e.thresholdMet(ctx, t)
	}
	if err == nil && !stillMet {
		klog.InfoS("Relieved node pressure without an eviction", "signal", t.Signal)
	}
	return !stillMet, newest, err
}

// metThresholds measures the node without changing its conditions.
func (e *Evictor) metThresholds(ctx context.Context) []eviction.Threshold {
	return e.evaluate(e.Stats.Readings(ctx)).Met
}

// imagesRelieve reports whether images are on the file system of a signal.
func imagesRelieve(s eviction.Signal, separateImageFS bool) bool {
	return concernsImages(s) || s.IsDiskPressure() && !separateImageFS
}

func concernsImages(s eviction.Signal) bool {
	return s == eviction.ImageFS || s == eviction.ImageFSInodes
}

func (e *Evictor) reclaimUnusedImages(ctx context.Context, t eviction.Threshold) {
	err := errors.Join(e.RemoveDeadContainers(ctx), e.PurgeImages(ctx))
	if err != nil {
		klog.InfoS("Cannot remove all dead containers and unused images", "err", err)
	}
	if e.Disk != nil {
		e.Disk.gcFailed.Store(err != nil)
	}
	if e.IsDownloading() && slices.Contains(e.metThresholds(ctx), t) {
		e.CancelDownloads(ctx)
	}
}

func (e *Evictor) removeRollbackImage(ctx context.Context) bool {
	removed, err := e.RemoveRollbackImage(ctx)
	if err != nil {
		klog.InfoS("Cannot remove an image that is kept for a rollback", "err", err)
	}
	return removed
}

// removeClaimCopy removes one copy of a claim if that relieves a signal, and reports whether there was one.
func (e *Evictor) removeClaimCopy(ctx context.Context, s eviction.Signal, separateImageFS bool) (removed bool) {
	if !concernsNodeFS(s, separateImageFS) {
		return false
	}
	// If low memory interrupts the erasure, the next measurement shows that, and housekeeping erases the rest.
	_ = e.runInterruptible(ctx, func(ctx context.Context) {
		var err error
		if removed, err = e.RemoveClaimCopy(ctx, e.Config.Load().RootDirectory); err != nil {
			klog.InfoS("Cannot remove a copy of a claim", "err", err)
		}
		removed = removed && ctx.Err() == nil
	})
	return removed
}

// concernsNodeFS reports whether a signal measures the file system of the agent's directory.
func concernsNodeFS(s eviction.Signal, separateImageFS bool) bool {
	return s.IsDiskPressure() && (!concernsImages(s) || !separateImageFS)
}

// reclaimKeptLogs removes the kept logs if that relieves a signal, and reports whether there were any.
func (e *Evictor) reclaimKeptLogs(s eviction.Signal, separateImageFS bool) bool {
	if !concernsNodeFS(s, separateImageFS) {
		return false
	}
	removed, err := e.ReclaimKeptLogs(e.Config.Load().RootDirectory)
	if err != nil {
		klog.InfoS("Cannot remove the kept logs", "err", err)
	}
	return removed
}

// reclaimLogs removes logs if that relieves a signal, and reports whether there were any.
func (e *Evictor) reclaimLogs(s eviction.Signal, separateImageFS bool) bool {
	if s != eviction.NodeFS && (s != eviction.ImageFS || separateImageFS) {
		return false
	}
	removed, err := e.ReclaimLogs(e.Config.Load().RootDirectory)
	if err != nil {
		klog.InfoS("Cannot remove the logs of exited containers", "err", err)
	}
	return removed
}

// reclaimEmptyDirs clears the emptyDirs of evicted pods while the threshold is met. The kubelet always deletes them;
// here a resumed pod keeps its data if possible.
func (e *Evictor) reclaimEmptyDirs(ctx context.Context, t eviction.Threshold, separateImageFS bool) error {
	if concernsImages(t.Signal) && separateImageFS {
		return nil // emptyDirs are on nodefs
	}
	var pods []*corev1.Pod
	if err := e.query(ctx, func(m *podmanager.Manager) { pods = m.EvictedPodsWithVolumes(t.Signal) }); err != nil {
		return err
	}
	for _, p := range pods {
		if stillMet, _, err := e.thresholdMet(ctx, t); !stillMet || err != nil {
			return err
		}
		volumes := eviction.ReclaimableVolumes(p, t.Signal)
		if err := e.emptyVolumes(ctx, p, volumes); err != nil {
			return err
		}
		if err := e.recordEmptied(ctx, p, volumes); err != nil {
			return err
		}
	}
	return nil
}

func (e *Evictor) emptyVolumes(ctx context.Context, p *corev1.Pod, volumes []string) error {
	var failed []error
	interrupted := e.runInterruptible(ctx, func(ctx context.Context) {
		for _, name := range volumes {
			failed = append(failed, e.Volumes.Empty(ctx, p, name))
		}
	})
	if interrupted != nil {
		return interrupted // a later sync removes the rest
	}
	return errors.Join(failed...)
}

// recordEmptied persists that the emptyDir volumes of an evicted pod have been cleared.
func (e *Evictor) recordEmptied(ctx context.Context, p *corev1.Pod, volumes []string) error {
	key := pod.KeyOf(p)
	return e.Loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if record, evicted := m.Eviction(key); evicted && record.UID == p.UID {
			record.Emptied = true
			if err := e.storeEviction(key, record); err != nil {
				return nil, err
			}
		}
		return podmanager.VolumesEmptied{Key: key, Volumes: volumes}, nil
	})
}

// resume resumes the eligible evicted pods. It stops after a pod that waited for the node, because that pod may bring the pressure back.
func (e *Evictor) resume(ctx context.Context) error {
	transitionPeriod := e.Config.Load().EvictionPressureTransitionPeriod.Duration
	for {
		var key types.NamespacedName
		var record podmanager.Eviction
		var current *corev1.Pod
		var found bool
		err := e.query(ctx, func(m *podmanager.Manager) {
			key, record, current, found = m.NextEvictedToResume(e.Now(), transitionPeriod)
		})
		if err != nil || !found {
			return err
		}
		if err := e.resumePod(ctx, key, record, current); err != nil || record.Backoff == nil {
			return err
		}
	}
}

// resumePod ends an eviction. current is the evicted instance, or nil if it is gone.
func (e *Evictor) resumePod(ctx context.Context, key types.NamespacedName, record podmanager.Eviction, current *corev1.Pod) error {
	clearVolumes := current != nil && len(record.Volumes) > 0
	if clearVolumes { // safe: the pod is stopped, and only the evictor resumes it
		if err := e.emptyVolumes(ctx, current, record.Volumes); errors.Is(err, errLowMemory) {
			return err
		} else if err != nil {
			e.Events.Pod(current, "", corev1.EventTypeWarning, "FailedEmptyVolumes", err.Error())
			return err
		}
	}
	return e.Loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if latest, evicted := m.Eviction(key); !evicted || latest.At != record.At {
			return nil, nil // it was evicted again meanwhile, or is gone
		}
		// A stale store entry would evict the pod again when the agent restarts.
		if err := e.Store.SaveEntries(podmanager.ReasonEvicted, nil, []string{key.String()}); err != nil {
			return nil, err
		}
		if clearVolumes {
			e.Events.Pod(current, "", corev1.EventTypeWarning, "VolumesEmptied",
				"The pod exceeded its limits and restarts with empty volumes: "+strings.Join(record.Volumes, ", "))
		}
		return podmanager.ResumeEvicted{Key: key}, nil
	})
}
