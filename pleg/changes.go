package pleg

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host"
)

// Change is a changed pod with its latest status, which is empty if the pod is gone.
type Change struct {
	UID      types.UID
	Observed PodStatus
}

// Changes is the set of changed pods. It keeps the latest status of each pod, so a slow consumer never blocks the PLEG.
type Changes struct {
	wake chan struct{}

	mu             sync.Mutex
	set            map[types.UID]Change
	relistSnapshot *Listed
}

// Listed is the result of a relist. Each pod worker must compare the result with the worker's cached status. A worker can
// know of a container that the PLEG missed, such as a container that was created and removed between two inspections.
type Listed struct {
	// TakenAt is when the relist started.
	TakenAt time.Time
	// Pods holds every pod in the runtime. A pod with a pending inspection has the zero status.
	Pods Listing
}

func newChanges() *Changes {
	return &Changes{wake: make(chan struct{}, 1), set: map[types.UID]Change{}}
}

// Wait returns a channel that receives when Take or TakeListed has a new result.
func (c *Changes) Wait() <-chan struct{} { return c.wake }

// Take empties the set and returns its pods, sorted by UID.
func (c *Changes) Take() []Change {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := slices.AppendSeq(make([]Change, 0, len(c.set)), maps.Values(c.set))
	clear(c.set)
	slices.SortFunc(out, func(a, b Change) int { return cmp.Compare(a.UID, b.UID) })
	return out
}

// TakeListed returns the latest relist, or nil if it has already been taken.
func (c *Changes) TakeListed() *Listed {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.relistSnapshot
	c.relistSnapshot = nil
	return out
}

func (c *Changes) putRelistSnapshot(l Listed) {
	c.mu.Lock()
	c.relistSnapshot = &l
	c.mu.Unlock()
	host.Notify(c.wake)
}

func (c *Changes) put(change Change) {
	c.mu.Lock()
	c.set[change.UID] = change
	c.mu.Unlock()
	host.Notify(c.wake)
}
