package node

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/pod"
)

// Clock returns timestamps that stay valid across agent restarts and steps of the wall clock.
type Clock struct {
	bootID string
	boot   time.Duration // time since boot at start
	start  time.Time     // the same moment, with a monotonic reading
}

// NewClock returns a Clock that extrapolates the boot clock from Go's monotonic clock, so that it also works in a
// synctest bubble.
func NewClock(bootID string) (Clock, error) {
	boot, err := sinceBoot()
	return Clock{bootID: bootID, boot: boot, start: time.Now()}, err
}

// Now returns the current time.
func (c Clock) Now() pod.Timestamp {
	t := time.Now()
	elapsed := t.Sub(c.start)
	now := pod.Timestamp{Wall: t.Round(0), Boot: c.boot + elapsed, BootID: c.bootID}
	// The monotonic clock stops while the host is suspended, which must not be mistaken for a step.
	if (now.Wall.Sub(c.start) - elapsed).Abs() > pod.MinClockStep {
		if boot, err := sinceBoot(); err == nil {
			now.Boot = boot
		}
	}
	return now
}

func sinceBoot() (time.Duration, error) {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return 0, fmt.Errorf("cannot read the boot clock: %w", err)
	}
	return time.Duration(ts.Nano()), nil
}
