package housekeeping

import (
	"cmp"
	"context"
	"maps"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// adoptionWait is how long callers wait for an inventory that makes no progress, so that a pod whose inspection hangs
// blocks no other (INV-23).
const adoptionWait = time.Second

// Adoption shares the first inventory with the pod workers and the PLEG, so that each pod is inspected once at startup.
// It is safe for concurrent use.
type Adoption struct {
	pending atomic.Pointer[SharedInventory] // nil once the inventory has started
}

// SharedInventory is the future result of the first inventory.
type SharedInventory struct {
	done  chan struct{}
	steps atomic.Int64 // finished runtime operations
	pods  map[types.UID]pod.Observation
}

// NewAdoption returns an Adoption whose inventory has yet to start.
func NewAdoption() *Adoption {
	a := &Adoption{}
	a.pending.Store(&SharedInventory{done: make(chan struct{})})
	return a
}

// Join returns the inventory, or nil if it has started: its statuses must be newer than the caller's actions (INV-13).
func (a *Adoption) Join() *SharedInventory { return a.pending.Load() }

// begin must be called before the runtime is listed. Only the first attempt has callers that wait for it.
func (a *Adoption) begin() *SharedInventory {
	s := cmp.Or(a.pending.Swap(nil), &SharedInventory{done: make(chan struct{})})
	s.steps.Add(1)
	return s
}

func (s *SharedInventory) publish(pods map[types.UID]pod.Observation) {
	s.pods = maps.Clone(pods) // the pod manager owns the original
	close(s.done)
}

// Wait returns the read-only statuses, or nil if s is nil or the inventory fails or stalls. The caller must inspect a
// pod whose TakenAt is zero.
func (s *SharedInventory) Wait(ctx context.Context) map[types.UID]pod.Observation {
	if s == nil {
		return nil
	}
	for seen := int64(-1); seen != s.steps.Load() && ctx.Err() == nil; {
		seen = s.steps.Load()
		select {
		case <-s.done:
			return s.pods
		case <-time.After(adoptionWait):
		case <-ctx.Done():
		}
	}
	return nil
}
