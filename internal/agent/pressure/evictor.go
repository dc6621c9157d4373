package pressure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

const (
	monitoringPeriod = 10 * time.Second
	// memoryPollPeriod is how often memory is polled between syncs. Kernel threshold notifications need cgroup v1 and
	// count reclaimable cache. slowPollPeriod applies while memory is plentiful: a process that exhausts it faster
	// could not be evicted in time anyway.
	memoryPollPeriod, slowPollPeriod = time.Second, 4 * time.Second
	// evictionTimeout limits the wait for an evicted pod to terminate, which is polled every exitPollPeriod.
	evictionTimeout = 30 * time.Second
	exitPollPeriod  = time.Second
	// exitRetryTimeout exceeds containerd's longest delay between two attempts to record an exit.
	exitRetryTimeout = 6 * time.Minute
	// limitCheckFactor is the minimum ratio of the interval between storage limit checks to their duration.
	limitCheckFactor = 50
)

// pressureHistoryKey is the store key of the threshold history.
const pressureHistoryKey store.Value[eviction.History] = "pressure"

// limitBackoffsKey is the store key of the back-offs of pods that exceeded their storage limits.
const limitBackoffsKey store.Value[eviction.LimitBackoffs] = "limitBackoffs"

// Loop is the goroutine that owns the pod manager.
type Loop interface {
	// Do runs f on the loop, and handles the event that f returns unless it is nil or f fails.
	Do(ctx context.Context, f func(*podmanager.Manager) (podmanager.Event, error)) error
}

// Options are the dependencies of an Evictor. Only Stats and Disk are optional.
type Options struct {
	Config  *config.Current
	Store   *store.Store
	Events  *events.Log
	Metrics *metrics.Metrics
	Volumes *volumes.Manager
	Now     func() pod.Timestamp
	Loop    Loop
	// SetConditions publishes the node's active pressure conditions.
	SetConditions func([]eviction.Pressure)
	// SetLowDisks publishes the file systems that are low on space.
	SetLowDisks func([]eviction.LowDisk)
	// Stats measures the node. It is nil with a fake runtime.
	Stats StatsSource
	// RemoveDeadContainers removes as many dead containers as possible, and PurgeImages all unused images.
	RemoveDeadContainers, PurgeImages func(ctx context.Context) error
	// CollectImages runs the routine image garbage collection ahead of its schedule.
	CollectImages func(ctx context.Context) error
	// CancelDownloads undoes the downloads that IsDownloading reports. RemoveRollbackImage removes one image that only a
	// rollback needs.
	IsDownloading       func() bool
	CancelDownloads     func(ctx context.Context)
	RemoveRollbackImage func(ctx context.Context) (removed bool, err error)
	// ReclaimLogs removes the large logs of exited containers from the file system of a directory.
	ReclaimLogs func(dir string) (removed bool, err error)
	// ReclaimKeptLogs removes the kept logs of removed containers from the file system of a directory.
	ReclaimKeptLogs func(dir string) (removed bool, err error)
	// RemoveClaimCopy erases one copy of a claim that is no longer restorable, from the file system of a directory.
	RemoveClaimCopy func(ctx context.Context, dir string) (removed bool, err error)
	// Disk is nil when tests fake the node's stats.
	Disk *DiskRecovery
}

// Evictor is the eviction manager. Only the goroutine of Run may use it.
type Evictor struct {
	Options
	history eviction.History
	// nextLimitCheck is when the pods' storage limits are next checked.
	nextLimitCheck time.Time
	limitBackoffs  eviction.LimitBackoffs
	pressures      []eviction.Pressure
	lowDisks       []eviction.LowDisk
	// evictionDeferred means that an eviction for a full disk is waiting for fresh measurements.
	evictionDeferred bool
	// fullDiskVictims are the pods that were evicted for a full disk, and victimExitDeadline limits the wait for their exits.
	fullDiskVictims    []*corev1.Pod
	victimExitDeadline time.Time
}

// New returns an Evictor with the pressure conditions stored by the previous agent.
func New(o Options) *Evictor {
	e := &Evictor{Options: o}
	var err error
	if e.history, err = pressureHistoryKey.Load(o.Store); err != nil {
		klog.ErrorS(err, "Cannot load the node pressure history")
	}
	if e.limitBackoffs, err = limitBackoffsKey.Load(o.Store); err != nil {
		klog.ErrorS(err, "Cannot load the back-offs of evicted pods")
	}
	v := e.evaluate(nil)
	e.history = v.History
	e.pressures = v.Pressures
	o.SetConditions(v.Pressures)
	return e
}

// evaluate compares readings with the configured thresholds.
func (e *Evictor) evaluate(readings eviction.Readings) eviction.Result {
	c := e.Config.Load()
	return eviction.Evaluate(e.history, thresholdsOf(c), readings, e.Now(), c.EvictionPressureTransitionPeriod.Duration)
}

// Pressures returns the conditions restored at startup. It must be called before Run.
func (e *Evictor) Pressures() []eviction.Pressure { return e.pressures }

func thresholdsOf(c *config.Configuration) []eviction.Threshold {
	var out []eviction.Threshold
	for _, t := range c.EvictionThresholds() {
		out = append(out, eviction.Threshold{
			Signal: eviction.Signal(t.Signal), Hard: t.Hard, Below: t.Below, Grace: t.Grace, Reclaim: t.Reclaim,
		})
	}
	return eviction.WithAllocatable(out)
}

// Run monitors the node until ctx is done.
func (e *Evictor) Run(ctx context.Context) error {
	if e.Stats == nil {
		return nil
	}
	ticker, memoryPoll := time.NewTicker(monitoringPeriod), time.NewTicker(memoryPollPeriod)
	defer ticker.Stop()
	defer memoryPoll.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		case <-memoryPoll.C:
			readings := e.Stats.Memory(ctx)
			next := memoryPollPeriod
			if eviction.HasHeadroom(readings) {
				next = slowPollPeriod
			}
			memoryPoll.Reset(next)
			if !e.memoryCritical(readings) {
				continue
			}
			ticker.Reset(monitoringPeriod)
		}
		if err := e.synchronize(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, errLowMemory) {
			klog.ErrorS(err, "Cannot relieve node pressure")
		}
	}
}

// memoryCritical reports whether a hard memory threshold was just crossed, which triggers an immediate sync.
func (e *Evictor) memoryCritical(readings eviction.Readings) bool {
	return eviction.MemoryCritical(e.history, thresholdsOf(e.Config.Load()), readings)
}

// errLowMemory means that slow work was canceled to handle memory pressure.
var errLowMemory = errors.New("the node is low on memory")

// runInterruptible runs work whose duration depends on the number of files in pods. It keeps polling memory, and
// cancels the work if memory becomes critical.
func (e *Evictor) runInterruptible(ctx context.Context, work func(ctx context.Context)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		work(ctx)
	}()
	memoryPoll := time.NewTicker(memoryPollPeriod)
	defer memoryPoll.Stop()
	for {
		select {
		case <-done:
			return ctx.Err()
		case <-memoryPoll.C:
			if e.memoryCritical(e.Stats.Memory(ctx)) {
				cancel()
				<-done
				return errLowMemory
			}
		}
	}
}

func (e *Evictor) measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) (out []eviction.Pod, err error) {
	err = e.runInterruptible(ctx, func(ctx context.Context) { out = e.Stats.Measure(ctx, pods, s) })
	return out, err
}

// synchronize measures the node and evicts the pods that exceed their storage limits. It then either relieves node pressure or
// resumes evicted pods.
func (e *Evictor) synchronize(ctx context.Context) error {
	v, err := e.updateConditions(ctx, e.readAfterImageCollection(ctx))
	if err != nil {
		return err
	}
	if e.Config.Load().IsolatesLocalStorage() {
		// An eviction may have relieved the met thresholds, so they wait for the next measurement.
		if changed, err := e.enforceLimits(ctx); changed && len(v.Met) > 0 || err != nil {
			return err
		}
	}
	if len(v.Met) > 0 {
		return e.relieve(ctx, v.Met[0])
	}
	e.evictionDeferred, e.fullDiskVictims = false, nil
	return e.resume(ctx)
}

func (e *Evictor) takeSample(ctx context.Context) sample {
	m := sample{at: time.Now()}
	if len(thresholdsOf(e.Config.Load())) > 0 {
		m.Readings = e.Stats.Readings(ctx)
	}
	return m
}

// updateConditions stores and publishes the changes of the node's pressure conditions that a measurement shows.
func (e *Evictor) updateConditions(ctx context.Context, readings eviction.Readings) (eviction.Result, error) {
	e.lowDisks = e.findLowDisks(readings)
	e.SetLowDisks(e.lowDisks)
	v := e.evaluate(readings)
	if v.Changed {
		if err := pressureHistoryKey.Save(e.Store.Async(), v.History); err != nil {
			klog.ErrorS(err, "Cannot store the node pressure history")
		}
	}
	e.history = v.History
	before := e.pressures
	e.pressures = v.Pressures
	e.SetConditions(v.Pressures)
	if e.recordChanges(before, v.Pressures) {
		return v, e.Loop.Do(ctx, func(*podmanager.Manager) (podmanager.Event, error) {
			return podmanager.PressureChanged{Pressures: v.Pressures}, nil
		})
	}
	return v, nil
}

// sample holds readings and the start time of their measurement.
type sample struct {
	eviction.Readings
	at time.Time
}

// recordChanges records the kubelet's event for each condition transition, and reports whether there was any.
func (e *Evictor) recordChanges(before, after []eviction.Pressure) bool {
	reasons := []struct {
		condition                corev1.NodeConditionType
		setReason, clearedReason string
	}{
		{corev1.NodeMemoryPressure, "NodeHasInsufficientMemory", "NodeHasSufficientMemory"},
		{corev1.NodeDiskPressure, "NodeHasDiskPressure", "NodeHasNoDiskPressure"},
		{corev1.NodePIDPressure, "NodeHasInsufficientPID", "NodeHasSufficientPID"},
	}
	changed := false
	for _, w := range reasons {
		matches := func(p eviction.Pressure) bool { return p.Condition == w.condition }
		was, now := slices.ContainsFunc(before, matches), slices.IndexFunc(after, matches)
		switch {
		case !was && now >= 0:
			changed = true
			e.Events.Node(corev1.EventTypeWarning, w.setReason, fmt.Sprintf("The node has %s: %s", w.condition, after[now].Message))
		case was && now < 0:
			changed = true
			e.Events.Node(corev1.EventTypeNormal, w.clearedReason, fmt.Sprintf("The node has no %s any more; evicted pods restart one at a time",
				w.condition))
		}
	}
	return changed
}

// candidates returns the evictable pods.
func (e *Evictor) candidates(ctx context.Context) (pods []*corev1.Pod, err error) {
	err = e.query(ctx, func(m *podmanager.Manager) { pods = m.Evictable() })
	return pods, err
}

// query runs a read-only function on the sync loop.
func (e *Evictor) query(ctx context.Context, read func(*podmanager.Manager)) error {
	return e.Loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		read(m)
		return nil, nil
	})
}

// evict evicts a pod if it is still evictable, and reports whether it did.
func (e *Evictor) evict(ctx context.Context, p *corev1.Pod, record podmanager.Eviction, measuredAt time.Time) (evicted bool, err error) {
	record.UID, record.At = p.UID, e.Now()
	err = e.Loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if !m.MayEvict(p) {
			return nil, nil
		}
		key := pod.KeyOf(p)
		if err := e.storeEviction(key, record); err != nil {
			return nil, err
		}
		evicted = true
		return podmanager.Evict{Key: key, Eviction: record}, nil
	})
	if evicted {
		klog.InfoS("Evicting a pod", "pod", klog.KObj(p), "podUID", p.UID, "signal", record.Signal, "message", record.Message)
		e.Metrics.Evicted(string(record.Signal), time.Since(measuredAt))
	}
	return evicted, err
}

// storeEviction flushes an eviction. A full disk must not block it, so the store then retries in the background (INV-42).
func (e *Evictor) storeEviction(key types.NamespacedName, record podmanager.Eviction) error {
	err := e.Store.PutEntry(podmanager.ReasonEvicted, key.String(), record)
	if errors.As(err, new(*store.FullError)) {
		return e.Store.Async().PutEntry(podmanager.ReasonEvicted, key.String(), record)
	}
	return err
}

// awaitTermination waits up to evictionTimeout for evicted pods to terminate.
func (e *Evictor) awaitTermination(ctx context.Context, pods ...*corev1.Pod) error {
	deadline := time.Now().Add(evictionTimeout)
	ticker := time.NewTicker(exitPollPeriod)
	defer ticker.Stop()
	for {
		terminated := false
		err := e.query(ctx, func(m *podmanager.Manager) { terminated = m.AllStopped(pods) })
		if err != nil || terminated {
			return err
		}
		if time.Now().After(deadline) {
			klog.InfoS("Evicted pods are still terminating; continuing without them", "pods", klog.KObjSlice(pods))
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

// enforceLimits evicts pods that exceed their ephemeral storage limits.
func (e *Evictor) enforceLimits(ctx context.Context) (changed bool, err error) {
	began := time.Now()
	if began.Before(e.nextLimitCheck) {
		return false, nil
	}
	pods, err := e.candidates(ctx)
	pods = slices.DeleteFunc(pods, func(p *corev1.Pod) bool { return pod.Critical(p) || !eviction.HasStorageLimit(p) })
	if err != nil || len(pods) == 0 {
		return false, err
	}
	all, err := e.measure(ctx, pods, "")
	e.nextLimitCheck = began.Add(limitCheckFactor * time.Since(began))
	if err != nil {
		return false, err
	}
	var out []*corev1.Pod
	for _, m := range all {
		exceeded := eviction.ExceededLimit(m)
		if exceeded == nil {
			continue
		}
		evicted, err := e.evictForLimit(ctx, m.Pod, exceeded, began)
		if err != nil {
			return len(out) > 0, err
		}
		if evicted {
			out = append(out, m.Pod)
		}
	}
	if len(out) == 0 {
		return false, nil
	}
	if err := e.awaitTermination(ctx, out...); err != nil {
		return true, err
	}
	return true, e.RemoveDeadContainers(ctx)
}

// evictForLimit evicts a pod that exceeds its own limit. The node has no pressure to wait out, so a standalone node restarts the pod
// after a back-off.
func (e *Evictor) evictForLimit(ctx context.Context, p *corev1.Pod, limit *eviction.LimitViolation, measuredAt time.Time) (bool, error) {
	record := podmanager.Eviction{Signal: limit.Signal, Message: limit.Message, Volumes: limit.Volumes, GraceSeconds: 1}
	if e.Config.Load().JoinsCluster() {
		return e.evict(ctx, p, record, measuredAt)
	}
	backoffs := e.limitBackoffs.With(p.UID, e.Now())
	record.Backoff = new(backoffs[p.UID].Delay())
	if *record.Backoff > 0 {
		record.Message += fmt.Sprintf(" The pod was evicted before, and restarts after a back-off of %s.", *record.Backoff)
	}
	evicted, err := e.evict(ctx, p, record, measuredAt)
	if !evicted || err != nil {
		return evicted, err
	}
	e.limitBackoffs = backoffs
	return true, limitBackoffsKey.Save(e.Store.Async(), backoffs)
}

// StatsSource measures available node resources and pod usage.
type StatsSource interface {
	// Readings measures the signals of the node; it is cheap.
	Readings(ctx context.Context) eviction.Readings
	// Memory measures only the memory signals, which is cheaper.
	Memory(ctx context.Context) eviction.Readings
	// HasSeparateImageFS reports whether imagefs is separate from nodefs.
	HasSeparateImageFS(ctx context.Context) bool
	// Measure returns the usage needed to rank pods for a signal or, with an empty signal, to check their storage
	// limits. It may be slow, and Memory may be called concurrently.
	Measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) []eviction.Pod
}
