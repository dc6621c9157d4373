package podworkers

import (
	"cmp"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Update is a change for a pod's worker. Every update triggers a sync, even if the update is empty. Updates that the worker
// has not processed yet are coalesced: unless noted, the latest value of each field wins.
type Update struct {
	// Pod is the desired pod, with its allocated resources. The caller must not modify it afterwards.
	Pod *corev1.Pod
	// If Resize is set, PendingResize replaces the state of the pod's resize. A nil PendingResize means that all requested
	// resources are allocated.
	Resize        bool
	PendingResize *PendingResize
	// Stop terminates the pod. The shortest grace period wins.
	Stop *StopRequest
	// Suspend stops the pod's containers until an update sets Resume.
	Suspend *SuspendRequest
	Resume  bool
	// Restart restarts containers in place.
	Restart *RestartRequest
	// Retry ends the back-off of failed actions, because a missing object or image may have arrived.
	Retry bool
	// AllowSandbox lets a restored pod create a sandbox. Set it once no other pod with the same name can be running.
	AllowSandbox bool
	// InspectAfter requests a report that is based on an inspection at or after this time.
	InspectAfter Timestamp
	// Status is the result of an inspection by the PLEG. The inspection that began last wins.
	Status *PodStatus
}

func (u *Update) merge(next Update) {
	u.Pod, u.Restart = cmp.Or(next.Pod, u.Pod), cmp.Or(next.Restart, u.Restart)
	u.Retry, u.AllowSandbox = u.Retry || next.Retry, u.AllowSandbox || next.AllowSandbox
	u.InspectAfter = cmp.Or(next.InspectAfter, u.InspectAfter)
	if next.Resize {
		u.Resize, u.PendingResize = true, next.PendingResize
	}
	if u.Stop != nil && next.Stop != nil {
		next.Stop = new(u.Stop.Merge(*next.Stop))
	}
	u.Stop = cmp.Or(next.Stop, u.Stop)
	if next.Suspend != nil || next.Resume {
		u.Suspend, u.Resume = next.Suspend, next.Resume
	}
	if next.Status != nil && (u.Status == nil || u.Status.TakenAt.Before(next.Status.TakenAt)) {
		u.Status = next.Status
	}
}

// pendingWork is everything that happened since a worker last woke up.
type pendingWork struct {
	update       Update
	probeResults map[string]pod.ProbeResults // by container ID
	// completions apply the results of the worker's goroutines to its state.
	completions    []func()
	refreshVolumes bool
	// needsSync is set whenever work is added to a field above.
	needsSync bool
	// relisted is the pod's part of the latest relist, which has only states. It triggers a sync only if the states differ
	// from the cached status, which is rare.
	relisted *PodStatus
}

// updateQueue is the only part of a worker that other goroutines use. Adding never blocks.
type updateQueue struct {
	wakeup Signal
	start  func() // starts the worker's goroutine

	mu      sync.Mutex // guards the fields below
	pending pendingWork
	// parkedWorker is set while the worker has no goroutine. The worker's state can then be read under mu.
	parkedWorker *podWorker
}

func (q *updateQueue) add(u Update) {
	q.modify(true, func(p *pendingWork) { p.update.merge(u) })
}

func (q *updateQueue) addResync(refreshVolumes bool) {
	q.modify(true, func(p *pendingWork) { p.refreshVolumes = p.refreshVolumes || refreshVolumes })
}

func (q *updateQueue) addRelisted(s PodStatus) {
	q.mu.Lock()
	unchanged := q.parkedWorker != nil && !q.parkedWorker.cache.isOutdatedBy(s)
	q.mu.Unlock()
	if !unchanged {
		q.modify(false, func(p *pendingWork) { p.relisted = new(s) })
	}
}

// complete runs f on the worker's goroutine.
func (q *updateQueue) complete(f func()) {
	q.modify(true, func(p *pendingWork) { p.completions = append(p.completions, f) })
}

// PutProbeResults implements probes.Inbox. It keeps the latest result of each probe.
func (q *updateQueue) PutProbeResults(r pod.ProbeResults) {
	q.modify(true, func(p *pendingWork) {
		if p.probeResults == nil {
			p.probeResults = map[string]pod.ProbeResults{}
		}
		if old, ok := p.probeResults[r.ContainerID]; ok {
			r = old.Merge(r)
		}
		p.probeResults[r.ContainerID] = r
	})
}

func (q *updateQueue) modify(needsSync bool, change func(*pendingWork)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change(&q.pending)
	q.pending.needsSync = q.pending.needsSync || needsSync
	q.wakeup.Notify()
	if q.parkedWorker != nil {
		q.parkedWorker = nil
		q.start() // under the lock, so that Workers.Stop cannot miss the goroutine
	}
}

// park marks the worker as having no goroutine, unless work is pending. It reports whether the goroutine may return.
func (q *updateQueue) park(w *podWorker) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pending.needsSync || q.pending.relisted != nil {
		return false
	}
	q.parkedWorker = w
	return true
}

// isTerminated reports whether the pod has terminated and its worker has nothing left to do.
func (q *updateQueue) isTerminated() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.parkedWorker != nil && q.parkedWorker.podState.Phase == pod.PhaseTerminated
}

func (q *updateQueue) take() pendingWork {
	q.mu.Lock()
	defer q.mu.Unlock()
	work := q.pending
	q.pending = pendingWork{}
	return work
}
