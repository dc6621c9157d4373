package main

import (
	"context"
	"errors"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// waitPoll is the polling interval of waitFor.
const waitPoll = 200 * time.Millisecond

var errTimeout = errors.New("timed out")

// waitFor polls a condition until it is true or fails. It returns errTimeout after the timeout, or if ctx is canceled.
func waitFor(ctx context.Context, timeout time.Duration, condition wait.ConditionWithContextFunc) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := wait.PollUntilContextCancel(ctx, waitPoll, true, condition)
	if ctx.Err() != nil {
		return errTimeout
	}
	return err
}
