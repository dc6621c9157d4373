package pressure

import (
	"context"
	"encoding/json"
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

// Periods of evictions.
const (
	period = 10 * time.Second
	// glancePeriod is how often the memory alone is looked at. The kernel could tell of
	// it, but with cgroup v1 only, and it counts what it would give up first. calmPeriod is for a
	// node that has plenty: a process that takes so much in that time is out of reach anyway.
	glancePeriod, calmPeriod = time.Second, 4 * time.Second
	// evictionTimeout is how long one pod that gives way may take before the next one
	// is looked for, and lookPeriod how often it is looked at meanwhile.
	evictionTimeout = 30 * time.Second
	lookPeriod      = time.Second
	// exitRetryTimeout exceeds containerd's longest delay between two attempts to record an exit.
	exitRetryTimeout = 6 * time.Minute
	// limitsShare bounds what it costs to look at the limits of pods: the time between
	// two looks is at least so many times what one takes.
	limitsShare = 50
)

// metaPressure is the key in the state file under which the history of the thresholds
// is.
const metaPressure = "pressure"

// Pods is the subset of the queries of [podmanager.Manager] that evictions need.
type Pods interface {
	Evictable() []*corev1.Pod
	MayEvict(*corev1.Pod) bool
	Down([]*corev1.Pod) bool
	Holding(eviction.Signal) []*corev1.Pod
	Eviction(types.NamespacedName) (podmanager.Eviction, bool)
	NextRestored(now pod.Timestamp, hold time.Duration) (types.NamespacedName, podmanager.Eviction, *corev1.Pod, bool)
}

// Loop is the goroutine that owns the pod manager.
type Loop interface {
	// Do runs f on the loop, and handles the event that f returns unless it is nil or f fails.
	Do(ctx context.Context, f func(Pods) (podmanager.Event, error)) error
}

// Options are what an Evictor works with. All of them are needed but Gauge and Disk.
type Options struct {
	Config  *config.Current
	Store   *store.Store
	Events  *events.Log
	Metrics *metrics.Metrics
	Volumes *volumes.Manager
	Now     func() pod.Timestamp
	Loop    Loop
	// Show is told which conditions of the node hold.
	Show func([]eviction.Pressure)
	// Gauge measures the node; nil where nothing runs for real.
	Gauge Gauge
	// RemoveDead removes dead containers, as many as possible, and PurgeImages all images that
	// nothing needs.
	RemoveDead, PurgeImages func(ctx context.Context) error
	// ReclaimLogs removes the large logs of exited containers from the file system of a directory.
	ReclaimLogs func(dir string) (removed bool, err error)
	// Disk is nil if the disks are not real.
	Disk *DiskRecovery
}

// Evictor belongs to the goroutine of Run.
type Evictor struct {
	Options
	history eviction.History
	// limitsAt is when the limits of pods are looked at next.
	limitsAt  time.Time
	pressures []eviction.Pressure
	// deferred means that an eviction for a full disk is waiting for fresh measurements.
	deferred bool
	// victims are the pods that were evicted for a full disk, and victimsUntil limits the wait for their exits.
	victims      []*corev1.Pod
	victimsUntil time.Time
}

// New returns an Evictor that knows which pressures there were before the agent started.
func New(o Options) *Evictor {
	e := &Evictor{Options: o}
	raw, err := o.Store.Meta(metaPressure)
	if err == nil && len(raw) > 0 {
		err = json.Unmarshal(raw, &e.history)
	}
	if err != nil {
		klog.ErrorS(err, "Cannot load which pressures the node was under")
		e.history = nil
	}
	v := e.verdict(nil)
	e.history = v.History
	e.pressures = v.Pressures
	o.Show(v.Pressures)
	return e
}

// verdict judges readings by the configuration that is in force.
func (e *Evictor) verdict(readings eviction.Readings) eviction.Verdict {
	c := e.Config.Load()
	return eviction.Judge(e.history, thresholdsOf(c), readings, e.Now(), c.EvictionPressureTransitionPeriod.Duration)
}

// Pressures are the conditions of the node that held before the agent started. It is called before
// Run.
func (e *Evictor) Pressures() []eviction.Pressure { return e.pressures }

// thresholdsOf returns the thresholds that are in force.
func thresholdsOf(c *config.Configuration) []eviction.Threshold {
	var out []eviction.Threshold
	for _, t := range c.EvictionThresholds() {
		out = append(out, eviction.Threshold{
			Signal: eviction.Signal(t.Signal), Hard: t.Hard, Below: eviction.Amount(t.Below), Grace: t.Grace, Reclaim: eviction.Amount(t.Reclaim),
		})
	}
	return eviction.WithAllocatable(out)
}

// Run works until ctx ends.
func (e *Evictor) Run(ctx context.Context) error {
	if e.Gauge == nil {
		return nil
	}
	ticker, glance := time.NewTicker(period), time.NewTicker(glancePeriod)
	defer ticker.Stop()
	defer glance.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		case <-glance.C:
			readings := e.Gauge.Memory(ctx)
			next := glancePeriod
			if eviction.Plenty(readings) {
				next = calmPeriod
			}
			glance.Reset(next)
			if !e.sudden(readings) {
				continue
			}
			ticker.Reset(period)
		}
		if err := e.round(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, errSudden) {
			klog.ErrorS(err, "Cannot keep the node from running short")
		}
	}
}

// sudden reports whether the next round is to be now.
func (e *Evictor) sudden(readings eviction.Readings) bool {
	return eviction.Sudden(e.history, thresholdsOf(e.Config.Load()), readings)
}

// errSudden is why something was given up: the node runs short of memory.
var errSudden = errors.New("the node runs short of memory")

// unlessSudden does what may take long, since pods decide how many files they have. The
// memory is looked at meanwhile, and the work is given up when that runs short: the next
// round is about it.
func (e *Evictor) unlessSudden(ctx context.Context, work func(ctx context.Context)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		work(ctx)
	}()
	glance := time.NewTicker(glancePeriod)
	defer glance.Stop()
	for {
		select {
		case <-done:
			return ctx.Err()
		case <-glance.C:
			if e.sudden(e.Gauge.Memory(ctx)) {
				cancel()
				<-done
				return errSudden
			}
		}
	}
}

// measure measures pods.
func (e *Evictor) measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) (out []eviction.Pod, err error) {
	err = e.unlessSudden(ctx, func(ctx context.Context) { out = e.Gauge.Measure(ctx, pods, s) })
	return out, err
}

// round looks once and does one thing about what it sees: pods that passed limits of
// their own give way, or one that the node cannot carry, or one of those goes on.
func (e *Evictor) round(ctx context.Context) error {
	v, _, err := e.judge(ctx)
	if err != nil {
		return err
	}
	if e.Config.Load().IsolatesLocalStorage() {
		if some, err := e.keepLimits(ctx); some || err != nil {
			return err
		}
	}
	if len(v.Met) > 0 {
		return e.relieve(ctx, v.Met[0])
	}
	e.deferred, e.victims = false, nil
	return e.resume(ctx)
}

// judge measures the node and tells what has changed.
func (e *Evictor) judge(ctx context.Context) (eviction.Verdict, sample, error) {
	m := sample{at: time.Now()}
	if len(thresholdsOf(e.Config.Load())) > 0 {
		m.Readings = e.Gauge.Readings(ctx)
	}
	v := e.verdict(m.Readings)
	if v.Changed {
		raw, err := json.Marshal(v.History)
		if err != nil {
			return v, m, fmt.Errorf("cannot encode the pressures of the node: %w", err)
		}
		if err := e.Store.Soon().PutMeta(metaPressure, raw); err != nil {
			klog.ErrorS(err, "Cannot store which pressures the node is under")
		}
	}
	e.history = v.History
	before := e.pressures
	e.pressures = v.Pressures
	e.Show(v.Pressures)
	if e.recordChanges(before, v.Pressures) {
		return v, m, e.Loop.Do(ctx, func(Pods) (podmanager.Event, error) {
			return podmanager.Pressured{Pressures: v.Pressures}, nil
		})
	}
	return v, m, nil
}

// sample is readings, and when they were begun.
type sample struct {
	eviction.Readings
	at time.Time
}

// recordChanges records which conditions began and ended, in the kubelet's words, and reports
// whether any did.
func (e *Evictor) recordChanges(before, after []eviction.Pressure) bool {
	words := []struct {
		condition    corev1.NodeConditionType
		begins, ends string
	}{
		{corev1.NodeMemoryPressure, "NodeHasInsufficientMemory", "NodeHasSufficientMemory"},
		{corev1.NodeDiskPressure, "NodeHasDiskPressure", "NodeHasNoDiskPressure"},
		{corev1.NodePIDPressure, "NodeHasInsufficientPID", "NodeHasSufficientPID"},
	}
	some := false
	for _, w := range words {
		is := func(p eviction.Pressure) bool { return p.Condition == w.condition }
		was, now := slices.ContainsFunc(before, is), slices.IndexFunc(after, is)
		switch {
		case !was && now >= 0:
			some = true
			e.Events.Node(corev1.EventTypeWarning, w.begins, fmt.Sprintf("The node has %s: %s", w.condition, after[now].Message))
		case was && now < 0:
			some = true
			e.Events.Node(corev1.EventTypeNormal, w.ends, fmt.Sprintf("The node has no %s any more; evicted pods restart one at a time",
				w.condition))
		}
	}
	return some
}

// candidates are the pods that could give way.
func (e *Evictor) candidates(ctx context.Context) (pods []*corev1.Pod, err error) {
	err = e.ask(ctx, func(m Pods) { pods = m.Evictable() })
	return pods, err
}

// ask runs a query on the loop.
func (e *Evictor) ask(ctx context.Context, question func(Pods)) error {
	return e.Loop.Do(ctx, func(m Pods) (podmanager.Event, error) {
		question(m)
		return nil, nil
	})
}

// evict has a pod give way. It reports whether it does.
func (e *Evictor) evict(ctx context.Context, p *corev1.Pod, why podmanager.Eviction, measuredAt time.Time) (does bool, err error) {
	why.UID, why.At = p.UID, e.Now()
	err = e.Loop.Do(ctx, func(m Pods) (podmanager.Event, error) {
		if !m.MayEvict(p) {
			return nil, nil
		}
		key := pod.KeyOf(p)
		if err := e.storeEviction(key, why); err != nil {
			return nil, err
		}
		does = true
		return podmanager.Evict{Key: key, Eviction: why}, nil
	})
	if does {
		klog.InfoS("Evicting a pod", "pod", klog.KObj(p), "podUID", p.UID, "signal", why.Signal, "message", why.Message)
		e.Metrics.Evicted(string(why.Signal), time.Since(measuredAt))
	}
	return does, err
}

// storeEviction flushes an eviction. A full disk must not block it, so the store then retries in the background (INV-42).
func (e *Evictor) storeEviction(key types.NamespacedName, why podmanager.Eviction) error {
	err := e.Store.PutNote(podmanager.ReasonEvicted, key.String(), why)
	if errors.As(err, new(*store.FullError)) {
		return e.Store.Soon().PutNote(podmanager.ReasonEvicted, key.String(), why)
	}
	return err
}

// await waits until nothing runs of pods that give way, within a bound.
func (e *Evictor) await(ctx context.Context, pods ...*corev1.Pod) error {
	deadline := time.Now().Add(evictionTimeout)
	ticker := time.NewTicker(lookPeriod)
	defer ticker.Stop()
	for {
		down := false
		err := e.ask(ctx, func(m Pods) { down = m.Down(pods) })
		if err != nil || down {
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

// keepLimits has pods give way that passed limits of their own.
func (e *Evictor) keepLimits(ctx context.Context) (some bool, err error) {
	began := time.Now()
	if began.Before(e.limitsAt) {
		return false, nil
	}
	pods, err := e.candidates(ctx)
	pods = slices.DeleteFunc(pods, func(p *corev1.Pod) bool { return pod.Critical(p) || !eviction.Limited(p) })
	if err != nil || len(pods) == 0 {
		return false, err
	}
	all, err := e.measure(ctx, pods, "")
	e.limitsAt = began.Add(limitsShare * time.Since(began))
	if err != nil {
		return false, err
	}
	var out []*corev1.Pod
	for _, m := range all {
		over := eviction.Over(m)
		if over == nil {
			continue
		}
		does, err := e.evict(ctx, m.Pod, podmanager.Eviction{Signal: over.Signal, Message: over.Message, Volumes: over.Volumes, GraceSeconds: 1},
			began)
		if err != nil {
			return len(out) > 0, err
		}
		if does {
			out = append(out, m.Pod)
		}
	}
	if len(out) == 0 {
		return false, nil
	}
	if err := e.await(ctx, out...); err != nil {
		return true, err
	}
	return true, e.RemoveDead(ctx)
}

// Gauge measures what the node has left and what its pods use.
type Gauge interface {
	// Readings measures the signals of the node; it is cheap.
	Readings(ctx context.Context) eviction.Readings
	// Memory measures the signals that are about memory; it is cheaper still.
	Memory(ctx context.Context) eviction.Readings
	// Split reports whether images and what containers write are on another file
	// system than the directories of pods.
	Split(ctx context.Context) bool
	// Measure measures pods, as far as it is needed to choose one for a signal; for
	// none, what their limits on disk are about. It may take long, and Memory may be
	// called meanwhile.
	Measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) []eviction.Pod
}
