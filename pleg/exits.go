package pleg

import (
	"maps"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// containerd publishes an exit before its CRI plugin records it. The lag is usually tens of milliseconds, but seconds
// on a busy node, so the PLEG polls the pod until CRI shows the exit.
const (
	minExitPollInterval = 5 * time.Millisecond
	maxExitPollInterval = time.Second
	// Within usualExitLag, polling adds at most a quarter to the lag. Afterwards the interval doubles.
	usualExitLag = 200 * time.Millisecond
	// After exitPollTimeout, polling stops, and a later relist finds the exit.
	exitPollTimeout = time.Minute
	// expectedExitTimeout is how long an exit stays expected. The stop may have failed, and a later crash must not be delayed.
	expectedExitTimeout = time.Minute
)

// pendingExits holds the arrival time of each exit event that CRI has yet to confirm, by container or sandbox ID.
type pendingExits map[string]time.Time

// prune drops the exits that status confirms and the exits that timed out. If the inspection raced with an event, a missing
// container confirms nothing, because the container may have been created after the inspection began.
func (e pendingExits) prune(status PodStatus, raced bool, now time.Time) {
	states := status.States()
	maps.DeleteFunc(e, func(id string, receivedAt time.Time) bool {
		state, exists := states[id]
		return !exists && !raced || state == pod.StateExited || now.Sub(receivedAt) >= exitPollTimeout
	})
}

// nextPoll returns when to inspect the pod again, or the zero time if no exit is pending.
func (e pendingExits) nextPoll(now time.Time) (next time.Time) {
	for _, receivedAt := range e {
		interval := now.Sub(receivedAt)
		if interval < usualExitLag {
			interval /= 4
		}
		next = pod.EarliestTime(next, now.Add(min(max(interval, minExitPollInterval), maxExitPollInterval)))
	}
	return next
}

// exitDelay returns how long the inspection for an exit can wait.
func (p *PLEG) exitDelay(id string) time.Duration {
	if _, expected := p.expectedExits[id]; expected {
		return eventDelay
	}
	return 0
}

func (p *PLEG) expireExpectedExits(now time.Time) {
	maps.DeleteFunc(p.expectedExits, func(_ string, since time.Time) bool { return now.Sub(since) >= expectedExitTimeout })
}
