package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"nodelet.dev/nodelet/internal/host"
)

// The pause between two polls is a tenth of the time waited, so a wait ends at most a tenth late, and a long wait costs the agent little.
const (
	pauseDivisor       = 10
	minPause, maxPause = 10 * time.Millisecond, 200 * time.Millisecond
)

// ErrTimeout means that a wait has reached its timeout.
var ErrTimeout = errors.New("timed out")

// WaitFor polls a condition until it is true or fails. It returns ErrTimeout after the timeout, of which 0 means no
// limit, and ErrInterrupted if ctx is canceled. Every command waits with it.
func WaitFor(ctx context.Context, timeout time.Duration, condition wait.ConditionWithContextFunc) error {
	limited, cancel := context.WithTimeout(ctx, cmp.Or(timeout, math.MaxInt64))
	defer cancel()
	switch err := poll(limited, condition); {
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

func poll(ctx context.Context, condition wait.ConditionWithContextFunc) error {
	for began := time.Now(); ; {
		if done, err := condition(ctx); done || err != nil {
			return err
		}
		if !host.Sleep(ctx, min(max(time.Since(began)/pauseDivisor, minPause), maxPause)) {
			return ctx.Err()
		}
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
