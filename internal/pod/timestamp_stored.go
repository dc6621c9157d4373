package pod

import "time"

// This file has the rules for stored times. A host without a clock battery boots in the past and is stepped forward
// later, so a stored wall time is never replaced with an earlier one, and no timeout depends on the wall clock alone.

// MinClockStep is the largest difference between the wall clock and the boot clock that does not count as a step.
const MinClockStep = time.Second

// Latest returns the wall time to store in place of stored: next, unless that is earlier.
func Latest(stored, next time.Time) time.Time {
	if next.Before(stored) {
		return stored
	}
	return next
}

// AdvanceTo returns now as the replacement for s, without moving the wall time back.
func (s Timestamp) AdvanceTo(now Timestamp) Timestamp {
	now.Wall = Latest(s.Wall, now.Wall)
	return now
}

// AdjustedForClockSteps adds later forward steps of the clock to a timestamp of the current boot. Only the wall time survives a
// reboot, after which an uncorrected step would count as elapsed time.
func (s Timestamp) AdjustedForClockSteps(now Timestamp) Timestamp {
	if step := s.Stepped(now); !s.IsZero() && step > MinClockStep {
		s.Wall = s.Wall.Add(step)
	}
	return s
}

// Age is Since for a past event. One from an earlier boot is at least as old as this boot, even if the clock is behind.
func (s Timestamp) Age(now Timestamp) time.Duration {
	if s.BootID != now.BootID {
		return max(s.Since(now), now.Boot)
	}
	return s.Since(now)
}

// Expiry returns when the Age of s reaches limit.
func (s Timestamp) Expiry(limit time.Duration, now Timestamp) Timestamp {
	return now.Add(limit - s.Age(now))
}
