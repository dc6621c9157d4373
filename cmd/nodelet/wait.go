package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// waitPoll is the polling interval of waitFor.
const waitPoll = 200 * time.Millisecond

var errTimeout = errors.New("timed out")

// waitFor polls a condition until it is true or fails. It returns errTimeout after the timeout, of which 0 means no
// limit, and errInterrupted if ctx is canceled. Every command waits with it.
func waitFor(ctx context.Context, timeout time.Duration, condition wait.ConditionWithContextFunc) error {
	limited, cancel := context.WithTimeout(ctx, cmp.Or(timeout, math.MaxInt64))
	defer cancel()
	switch err := wait.PollUntilContextCancel(limited, waitPoll, true, condition); {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.Canceled):
		return &exitError{exitInterrupted, errInterrupted}
	case limited.Err() != nil:
		return errTimeout
	default:
		return err
	}
}

// progressFunc reports whether a request has finished, and otherwise what remains.
type progressFunc func(ctx context.Context) (done bool, remaining string, err error)

// awaitRequest is waitFor for a request that the agent has accepted. A timeout names the subject and what remains.
func awaitRequest(ctx context.Context, timeout time.Duration, subject string, progress progressFunc) error {
	last := "requested"
	err := waitFor(ctx, timeout, func(ctx context.Context) (bool, error) {
		done, remaining, err := progress(ctx)
		last = cmp.Or(remaining, last)
		return done, err
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("%w waiting for %s, still in progress: %s", err, subject, last)
	}
	return err
}
