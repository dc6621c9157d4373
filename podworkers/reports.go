package podworkers

import (
	"maps"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host"
)

// reportQueue holds the latest report of each worker for the sync loop. Its methods do not block.
type reportQueue struct {
	ready chan struct{}

	mu       sync.Mutex // guards the fields below
	latest   map[types.UID]Report
	finished []types.UID
}

func newReportQueue() *reportQueue {
	return &reportQueue{ready: make(chan struct{}, 1), latest: map[types.UID]Report{}}
}

func (q *reportQueue) add(r Report) { q.modify(func() { q.latest[r.Pod.UID] = r }) }

func (q *reportQueue) addFinished(uid types.UID) {
	q.modify(func() { q.finished = append(q.finished, uid) })
}

func (q *reportQueue) modify(change func()) {
	q.mu.Lock()
	change()
	q.mu.Unlock()
	host.Notify(q.ready)
}

func (q *reportQueue) take() (reports []Report, finished []types.UID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, uid := range slices.Sorted(maps.Keys(q.latest)) {
		reports = append(reports, q.latest[uid])
	}
	clear(q.latest)
	finished, q.finished = q.finished, nil
	return reports, finished
}
