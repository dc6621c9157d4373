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
func (s Timestamp) IsZero() bool { return s.Wall.IsZero() && s.Boot == 0 && s.BootID == "" }

// Since returns how long before now the timestamp was: by the boot clock within one
// boot, by the wall clock across boots, and never less than zero.
func (s Timestamp) Since(now Timestamp) time.Duration { return max(now.diff(s), 0) }

// Until returns how long after now the timestamp is; zero when it has passed.
func (s Timestamp) Until(now Timestamp) time.Duration { return max(s.diff(now), 0) }

// Add returns the timestamp moved by d.
func (s Timestamp) Add(d time.Duration) Timestamp {
	return Timestamp{Wall: s.Wall.Add(d), Boot: s.Boot + d, BootID: s.BootID}
}

// Reached reports whether s is set and not after now.
func (s Timestamp) Reached(now Timestamp) bool { return !s.IsZero() && s.Until(now) == 0 }

// Stepped returns how far the wall clock was stepped between two timestamps of one boot.
func (s Timestamp) Stepped(now Timestamp) time.Duration { return now.Wall.Sub(s.Wall) - now.diff(s) }

// Rebase converts a past timestamp to the boot clock of now. Its age comes from the wall clock and is never negative.
// Wall is unchanged.
func (s Timestamp) Rebase(now Timestamp) Timestamp {
	if s.IsZero() || s.BootID == now.BootID {
		return s
	}
	return Timestamp{Wall: s.Wall, Boot: now.Boot - s.Since(now), BootID: now.BootID}
}

// RebaseAhead is Rebase for a deadline. The result is at most maxDelay after now.
func (s Timestamp) RebaseAhead(now Timestamp, maxDelay time.Duration) Timestamp {
	if s.IsZero() || s.BootID == now.BootID {
		return s
	}
	return now.Add(min(s.Until(now), maxDelay))
}

// Before reports whether s comes before other.
func (s Timestamp) Before(other Timestamp) bool { return s.diff(other) < 0 }

// FromWallTime converts a past wall-clock time, such as one from the runtime, to a Timestamp. A zero time becomes now,
// as does a future one, which a clock step can produce.
func FromWallTime(wall time.Time, now Timestamp) Timestamp {
	if wall.IsZero() || wall.After(now.Wall) {
		return now
	}
	return now.Add(-now.Wall.Sub(wall))
}

func (s Timestamp) diff(other Timestamp) time.Duration {
	if s.BootID == other.BootID {
		return s.Boot - other.Boot
	}
	return s.Wall.Sub(other.Wall)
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
