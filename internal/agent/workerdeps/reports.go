package workerdeps

import (
	"maps"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/podworkers"
)

// Reports queues the newest report of each worker for the sync loop. Its methods do not block.
type Reports struct {
	Ready chan struct{} // signals that Take has something

	mu       sync.Mutex // guards the fields below
	newest   map[types.UID]podworkers.Report
	finished []types.UID
}

// NewReports returns an empty queue.
func NewReports() *Reports {
	return &Reports{Ready: make(chan struct{}, 1), newest: map[types.UID]podworkers.Report{}}
}

// Put replaces the queued report of a pod.
func (r *Reports) Put(report podworkers.Report) {
	r.mu.Lock()
	r.newest[report.Pod.UID] = report
	r.mu.Unlock()
	host.Notify(r.Ready)
}

// Finish reports that a pod's worker has exited.
func (r *Reports) Finish(uid types.UID) {
	r.mu.Lock()
	r.finished = append(r.finished, uid)
	r.mu.Unlock()
	host.Notify(r.Ready)
}

// Take empties the queue.
func (r *Reports) Take() []podmanager.Event {
	r.mu.Lock()
	newest, finished := r.newest, r.finished
	r.newest, r.finished = map[types.UID]podworkers.Report{}, nil
	r.mu.Unlock()
	var out []podmanager.Event
	for _, uid := range slices.Sorted(maps.Keys(newest)) {
		out = append(out, podmanager.Reported{Report: newest[uid]})
	}
	for _, uid := range finished {
		out = append(out, podmanager.Finished{UID: uid})
	}
	return out
}
