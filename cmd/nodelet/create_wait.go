package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/logs"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// commandWaiter implements create job --wait.
type commandWaiter struct {
	cmd    *cobra.Command
	client *client.Client
	job    apps.Key
}

// wait prints the log of the command, and returns its failure. An interrupt leaves the command running, because half a repair
// can be worse than no repair.
func (w commandWaiter) wait(startTimeout time.Duration) error {
	ctx := w.cmd.Context()
	p, err := w.awaitStart(ctx, startTimeout)
	if err == nil {
		w.printLog(ctx, p)
		p, err = w.awaitPod(ctx, 0, hasEnded)
	}
	switch {
	case errors.Is(err, errInterrupted):
		return fmt.Errorf("%w, but the command continues: nodelet logs -f %s follows it, and nodelet delete %[2]s cancels it", err, w.job)
	case err != nil:
		return err
	case p.DeletionTimestamp != nil:
		return fmt.Errorf("%s was deleted", w.job)
	case p.Status.Phase == corev1.PodSucceeded:
		return nil
	}
	code := exitFailure // a command that was stopped has failed even if it exits with 0
	if exit := target.StatusOf(p, p.Spec.Containers[0].Name).State.Terminated; exit != nil && exit.ExitCode > 0 {
		code = int(exit.ExitCode)
	}
	return &exitError{code, fmt.Errorf("%s has failed: %s", w.job, describePodState(p))}
}

func hasEnded(p *corev1.Pod) bool { return status.Terminal(p.Status.Phase) }

func describePodState(p *corev1.Pod) string {
	if p == nil {
		return "it has no pod"
	}
	row := status.RowOf(p)
	return withDetail(row.Status, row.Why)
}

// awaitStart waits until the command has started. It deletes a Job that cannot start, which could otherwise run much later.
func (w commandWaiter) awaitStart(ctx context.Context, timeout time.Duration) (*corev1.Pod, error) {
	hasStarted := func(p *corev1.Pod) bool {
		return pod.HasRunningContainer(p) || p.Status.Phase == corev1.PodRunning || hasEnded(p)
	}
	p, err := w.awaitPod(ctx, timeout, func(p *corev1.Pod) bool { return hasStarted(p) || status.FaultsOf(p).Has(status.CannotStart) })
	failure := "cannot start"
	if errors.Is(err, errTimeout) {
		failure = fmt.Sprintf("has not started within --pod-running-timeout %s", timeout)
	} else if err != nil || hasStarted(p) {
		return p, err
	}
	if err := w.client.DeleteOwned(ctx, w.job, false); err != nil {
		return nil, fmt.Errorf("%s %s (%s), and may start later: %w", w.job, failure, describePodState(p), err)
	}
	return nil, fmt.Errorf("%s %s, and was deleted: %s", w.job, failure, describePodState(p))
}

func (w commandWaiter) printLog(ctx context.Context, p *corev1.Pod) {
	printer := logs.Printer{Open: w.client.Logs, Stdout: w.cmd.OutOrStdout(), Stderr: w.cmd.ErrOrStderr()}
	printer.Request.Options.Follow = true
	if err := printer.FollowPod(ctx, p); err != nil && ctx.Err() == nil {
		printWarnings(w.cmd, []string{fmt.Sprintf("%v; for the whole log, run nodelet logs %s", err, w.job)})
	}
}

// awaitPod waits until the Job's pod has reached a state, also across a restart of the agent. It returns the pod as last seen, or nil.
func (w commandWaiter) awaitPod(ctx context.Context, timeout time.Duration, reached func(*corev1.Pod) bool) (last *corev1.Pod, err error) {
	err = waitFor(ctx, timeout, func(ctx context.Context) (bool, error) {
		pods, err := w.client.Pods(ctx)
		for i := range pods {
			if owner, _ := apps.OwnerOf(&pods[i]); owner == w.job {
				last = &pods[i]
				return reached(last), nil
			}
		}
		if err == nil {
			err = w.client.DeleteOwned(ctx, w.job, true) // the dry run shows whether the Job still exists
		}
		switch {
		case client.IsNotFound(err):
			return false, fmt.Errorf("%s was deleted", w.job)
		case client.IsUnavailable(err):
			return false, nil
		}
		return false, err
	})
	return last, err
}
