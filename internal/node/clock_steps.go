package node

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// WatchClockSteps calls stepped whenever the wall clock is set or the host resumes, until ctx is done.
func WatchClockSteps(ctx context.Context, stepped func()) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_REALTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("cannot create a timer: %w", err)
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer func() { _ = timer.Close() }()
	// The timer is not armed, but each step still fails one read with ECANCELED.
	if err := unix.TimerfdSettime(fd, unix.TFD_TIMER_ABSTIME|unix.TFD_TIMER_CANCEL_ON_SET, &unix.ItimerSpec{}, nil); err != nil {
		return fmt.Errorf("cannot subscribe to clock steps: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = timer.Close() })() // interrupts the read
	for {
		switch _, err := timer.Read(make([]byte, 8)); {
		case errors.Is(err, os.ErrClosed):
			return nil
		case err != nil && !errors.Is(err, unix.ECANCELED):
			return fmt.Errorf("cannot wait for a clock step: %w", err)
		}
		stepped()
	}
}
