package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// waitPoll is the polling interval of WaitFor.
const waitPoll = 200 * time.Millisecond

// ErrTimeout means that a wait has reached its timeout.
var ErrTimeout = errors.New("timed out")

// WaitFor polls a condition until it is true or fails. It returns ErrTimeout after the timeout, of which 0 means no
// limit, and ErrInterrupted if ctx is canceled. Every command waits with it.
func WaitFor(ctx context.Context, timeout time.Duration, condition wait.ConditionWithContextFunc) error {
	limited, cancel := context.WithTimeout(ctx, cmp.Or(timeout, math.MaxInt64))
	defer cancel()
	switch err := wait.PollUntilContextCancel(limited, waitPoll, true, condition); {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.Canceled):
		return WithExitCode(ExitInterrupted, ErrInterrupted)
	case limited.Err() != nil:
		return ErrTimeout
	default:
		return err
	}
}

// progressFunc reports whether a request has finished, and otherwise what remains.
type progressFunc func(ctx context.Context) (done bool, remaining string, err error)

// AwaitRequest is WaitFor for a request that the agent has accepted. A timeout names the subject and what remains.
func AwaitRequest(ctx context.Context, timeout time.Duration, subject string, progress progressFunc) error {
	last := "requested"
	err := WaitFor(ctx, timeout, func(ctx context.Context) (bool, error) {
		done, remaining, err := progress(ctx)
		last = cmp.Or(remaining, last)
		return done, err
	})
	if errors.Is(err, ErrTimeout) {
		return fmt.Errorf("%w waiting for %s, still in progress: %s", err, subject, last)
	}
	return err
}
