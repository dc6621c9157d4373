package pod

import "fmt"

// Phase is the lifecycle state of a pod worker, like the kubelet's PodWorkerState. It only moves forward, and is
// distinct from status.phase.
type Phase uint8

// The phases, in order.
const (
	PhaseSyncing     Phase = iota // reconcile the pod with its spec
	PhaseTerminating              // stop all containers and start none
	PhaseTerminated               // all containers have stopped; release the pod's resources
	PhaseFinished                 // cleanup is complete, and this UID never runs again
)

// String returns the phase in lower case.
func (p Phase) String() string {
	switch p {
	case PhaseSyncing:
		return "syncing"
	case PhaseTerminating:
		return "terminating"
	case PhaseTerminated:
		return "terminated"
	case PhaseFinished:
		return "finished"
	}
	return fmt.Sprintf("phase(%d)", uint8(p))
}

// To returns the phase after a transition to next. Staying is allowed, as is
// one step forward; anything else is a bug and panics.
func (p Phase) To(next Phase) Phase {
	if next != p && next != p+1 {
		panic(fmt.Sprintf("illegal transition %v -> %v", p, next))
	}
	return next
}
