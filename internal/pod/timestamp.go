package pod

import "time"

// Timestamp pairs the wall time with the time since boot, so that it stays valid across agent restarts, clock steps and
// reboots. Pure packages receive timestamps as input and never read a clock.
type Timestamp struct {
	// Wall is the wall clock, without a monotonic reading.
	Wall time.Time `json:"wall"`
	// Boot is the time since the host booted.
	Boot time.Duration `json:"boot"`
	// BootID names the boot that Boot counts from.
	BootID string `json:"bootID,omitempty"`
}

// IsZero reports whether the timestamp was never set.
func (t Timestamp) IsZero() bool { return t.Wall.IsZero() && t.Boot == 0 && t.BootID == "" }

// Since returns how long before now the timestamp was: by the boot clock within one
// boot, by the wall clock across boots, and never less than zero.
func (t Timestamp) Since(now Timestamp) time.Duration { return max(now.diff(t), 0) }

// Until returns how long after now the timestamp is; zero when it has passed.
func (t Timestamp) Until(now Timestamp) time.Duration { return max(t.diff(now), 0) }

// Add returns the timestamp moved by d.
func (t Timestamp) Add(d time.Duration) Timestamp {
	return Timestamp{Wall: t.Wall.Add(d), Boot: t.Boot + d, BootID: t.BootID}
}

// Reached reports whether t is set and not after now.
func (t Timestamp) Reached(now Timestamp) bool { return !t.IsZero() && t.Until(now) == 0 }

// Stepped returns how far the wall clock was stepped between two timestamps of one boot.
func (t Timestamp) Stepped(now Timestamp) time.Duration { return now.Wall.Sub(t.Wall) - now.diff(t) }

// Rebase converts a past timestamp to the boot clock of now. Its age comes from the wall clock and is never negative.
// Wall is unchanged.
func (t Timestamp) Rebase(now Timestamp) Timestamp {
	if t.IsZero() || t.BootID == now.BootID {
		return t
	}
	return Timestamp{Wall: t.Wall, Boot: now.Boot - t.Since(now), BootID: now.BootID}
}

// RebaseAhead is Rebase for a deadline. The result is at most maxDelay after now.
func (t Timestamp) RebaseAhead(now Timestamp, maxDelay time.Duration) Timestamp {
	if t.IsZero() || t.BootID == now.BootID {
		return t
	}
	return now.Add(min(t.Until(now), maxDelay))
}

// Before reports whether t comes before other.
func (t Timestamp) Before(other Timestamp) bool { return t.diff(other) < 0 }

// FromWallTime converts a past wall-clock time, such as one from the runtime, to a Timestamp. A zero time becomes now,
// as does a future one, which a clock step can produce.
func FromWallTime(wall time.Time, now Timestamp) Timestamp {
	if wall.IsZero() || wall.After(now.Wall) {
		return now
	}
	return now.Add(-now.Wall.Sub(wall))
}

func (t Timestamp) diff(other Timestamp) time.Duration {
	if t.BootID == other.BootID {
		return t.Boot - other.Boot
	}
	return t.Wall.Sub(other.Wall)
}

// Earliest returns the earlier of two timestamps, where a zero timestamp means never.
func Earliest(a, b Timestamp) Timestamp {
	switch {
	case a.IsZero():
		return b
	case b.IsZero():
		return a
	case b.Before(a):
		return b
	}
	return a
}

// EarliestTime is [Earliest] for wall times.
func EarliestTime(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
