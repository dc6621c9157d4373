package podworkers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/pleg"
)

// Workers manages one worker per pod UID. Its methods must be called from one goroutine, the sync loop.
type Workers struct {
	config    *Config
	defaults  defaults
	ownership ownership
	pods      map[types.UID]*podEntry
	reports   *reportQueue
	group     *sched.Group

	// Workers exit when workerCtx is done. Their actions in flight continue until actionCtx is done.
	workerCtx, actionCtx       context.Context //nolint:containedctx // they outlive the calls that start workers
	stopWorkers, cancelActions context.CancelFunc
}

// podEntry is the sync loop's view of a worker.
type podEntry struct {
	updates   *updateQueue
	pod       *corev1.Pod // the latest desired pod
	submitted *corev1.Pod // pod before defaulting, if it came from UpdatePod
	deleted   bool
	// adoptedAt is when the client began to report all of the pod's sandboxes and containers; see ownership.
	adoptedAt time.Time
	release   func()
}

// Open returns workers that run until [Workers.Stop] is called or ctx is done. It resumes the pods of the default state
// file, and sets a default owner on a [runtime.Client] that has no owner. The PLEG must use the same client.
func Open(ctx context.Context, c Config) (*Workers, error) {
	c.setDefaults()
	w := &Workers{config: &c, pods: map[types.UID]*podEntry{}, reports: newReportQueue(), group: sched.NewGroup(c.Scheduler)}
	w.actionCtx, w.cancelActions = context.WithCancel(ctx)
	w.workerCtx, w.stopWorkers = context.WithCancel(w.actionCtx)
	if err := w.open(ctx); err != nil {
		w.Stop(ctx)
		return nil, fmt.Errorf("cannot start the pod workers: %w", err)
	}
	return w, nil
}

func (w *Workers) open(ctx context.Context) error {
	if err := w.defaults.open(ctx, w.config); err != nil {
		return err
	}
	stored := w.defaults.storedPods()
	if err := w.claimOwner(len(stored) > 0); err != nil {
		return err
	}
	w.resume(stored)
	return nil
}

// StartWorker starts the worker of a pod that the caller has defaulted, validated and stored. Most callers use
// [Workers.UpdatePod] instead. specHash, which may be empty, labels the pod's sandboxes. If observed is not zero, the worker uses it
// instead of a first inspection. StartWorker panics if the pod already has a worker.
func (w *Workers) StartWorker(p *corev1.Pod, specHash string, rec Record, observed PodStatus) {
	w.start(newPodWorker(w.config, w.reports, p, specHash, rec), observed)
}

func (w *Workers) start(worker *podWorker, observed PodStatus) {
	p, rec := worker.pod, worker.podState
	if w.pods[p.UID] != nil {
		panic("a second worker for one UID")
	}
	worker.ignored.find = w.defaults.ignoredFields
	entry := &podEntry{updates: worker.updates, pod: p, submitted: p, deleted: rec.Deletion() != nil}
	entry.adoptedAt, entry.release = w.ownership.adopt(p)
	w.pods[p.UID] = entry
	worker.updates.start = func() { w.group.Go(func() { worker.run(w.workerCtx, w.actionCtx) }) }
	worker.updates.parkedWorker = worker
	worker.checkpoint.mayHaveStaleState = rec.Sandbox.Attempts == 0 && len(observed.Sandboxes) > 0
	var first Update
	if !observed.TakenAt.IsZero() {
		first.Status = &observed
	}
	worker.updates.add(first)
}

// Dispatch queues an update for a pod's worker without blocking. It returns false if there is no worker.
func (w *Workers) Dispatch(uid types.UID, u Update) bool {
	entry := w.pods[uid]
	if entry == nil {
		return false
	}
	entry.pod, entry.deleted = cmp.Or(u.Pod, entry.pod), entry.deleted || u.Stop != nil && u.Stop.Delete
	entry.updates.add(u)
	return true
}

// HandlePLEG dispatches the PLEG's pending changes, and returns them. It also returns the orphans. An orphan is a pod of
// this owner that exists in the runtime but has no worker, as after the loss of the state file. Every relist reports the
// orphans again, by default at least once a minute.
//
// To adopt an orphan, pass its pod to [Workers.UpdatePod]. To remove an orphan, pass a pod with its UID and a deletion
// timestamp. An orphan's status lacks the sandbox if the sandbox has no owner label of this program; see [runtime.Client.Adopt].
func (w *Workers) HandlePLEG(changes *pleg.Changes) (changed, orphans []pleg.Change) {
	changed = slices.DeleteFunc(changes.Take(), func(c pleg.Change) bool {
		entry := w.pods[c.UID]
		return c.Observed.TakenAt.Before(w.ownership.since) || entry != nil && c.Observed.TakenAt.Before(entry.adoptedAt)
	})
	for _, c := range changed {
		w.Dispatch(c.UID, Update{Status: &c.Observed})
	}
	relist := changes.TakeListed()
	if relist == nil || relist.TakenAt.Before(w.ownership.since) {
		return changed, nil
	}
	// A worker may have seen a container that was created and removed between two relists, so every worker compares the
	// relist with its cached status.
	for _, uid := range w.UIDs() {
		switch listed, exists := relist.Pods[uid]; {
		case !exists:
			w.pods[uid].updates.addRelisted(PodStatus{TakenAt: relist.TakenAt})
		case !listed.TakenAt.IsZero():
			w.pods[uid].updates.addRelisted(listed)
		}
	}
	for _, uid := range slices.Sorted(maps.Keys(relist.Pods)) {
		if listed := relist.Pods[uid]; w.pods[uid] == nil && !listed.TakenAt.IsZero() {
			orphans = append(orphans, pleg.Change{UID: uid, Observed: listed})
		}
	}
	return changed, orphans
}

// Resync makes every worker sync its pod, and updates the default volumes from their ConfigMaps and Secrets.
func (w *Workers) Resync() {
	for _, uid := range w.UIDs() {
		w.pods[uid].updates.addResync(w.defaults.volumes)
	}
}

// ResyncActive is the periodic form of [Workers.Resync]: it skips the pods that have terminated and been cleaned up.
func (w *Workers) ResyncActive() {
	for _, uid := range w.UIDs() {
		if updates := w.pods[uid].updates; !updates.isTerminated() {
			updates.addResync(w.defaults.volumes)
		}
	}
}

// ReportsReady signals that [Workers.TakeReports] has new pod status updates.
func (w *Workers) ReportsReady() <-chan struct{} { return w.reports.ready }

// TakeReports returns the latest status of each pod that synced since the last call, and the deleted pods whose workers have
// finished. The caller must call [Workers.Forget] for each finished pod.
func (w *Workers) TakeReports() (reports []Report, finished []types.UID) { return w.reports.take() }

// Forget removes a finished worker, so that its UID can be used again.
func (w *Workers) Forget(uid types.UID) {
	if entry := w.pods[uid]; entry != nil {
		w.defaults.forget(entry.pod)
		entry.release()
		delete(w.pods, uid)
	}
}

// UIDs returns the pods that have a worker, sorted.
func (w *Workers) UIDs() []types.UID { return slices.Sorted(maps.Keys(w.pods)) }

// Stop stops all workers and leaves their pods running. It waits for actions in flight, and cancels them when ctx is done.
func (w *Workers) Stop(ctx context.Context) {
	defer w.cancelActions()
	scheduler := w.config.Scheduler
	stopped := scheduler.NewSignal()
	defer stopped.Notify()
	scheduler.Go(func() {
		stopped.Wait(ctx, sched.Forever)
		w.cancelActions()
	})
	w.stopWorkers()
	w.Resync() // wakes the idle workers, so that they see the stop and exit
	w.group.Wait()
	w.defaults.close()
}
