package deploy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/logs"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/telemetry/logging"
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
	log := &commandLog{out: logging.Unwrap(w.cmd.OutOrStdout())} // unescaped, as in nodelet logs
	var logErr error
	if err == nil {
		logErr = w.printLog(ctx, p, log)
		p, err = w.awaitPod(ctx, 0, hasEnded)
	}
	if err == nil && logErr != nil { // as after a restart of the agent
		logErr = w.printLog(ctx, p, log)
	}
	switch {
	case errors.Is(err, cli.ErrInterrupted):
		return fmt.Errorf("%w, but the command continues: nodelet logs -f %s follows it, and nodelet delete %[2]s cancels it", err, w.job)
	case err != nil:
		return err
	case p.DeletionTimestamp != nil:
		return fmt.Errorf("%s was deleted", w.job)
	case p.Status.Phase != corev1.PodSucceeded:
		return w.failure(p)
	case logErr != nil: // a script must not take the output for a whole dump
		return fmt.Errorf("%s has succeeded, but its output is incomplete: %s", w.job, logErr.Error())
	case log.isBinary:
		return fmt.Errorf("%s has succeeded, but a log does not preserve binary output; %s", w.job, adviceForData)
	}
	return nil
}

func (w commandWaiter) failure(p *corev1.Pod) error {
	code, why := cli.ExitFailure, describePodState(p) // a command that was stopped has failed even if it exits with 0
	if exit := pod.StatusOf(&p.Status, p.Spec.Containers[0].Name).State.Terminated; exit != nil && exit.ExitCode > 0 {
		code = int(exit.ExitCode)
		if diagnosis.RowOf(p).Status == "Error" {
			why = fmt.Sprintf("exit code %d", code) // the pod's state would repeat the last line of the log
		}
	}
	return cli.WithExitCode(code, fmt.Errorf("%s has failed: %s", w.job, why))
}

func hasEnded(p *corev1.Pod) bool { return status.Terminal(p.Status.Phase) }

func describePodState(p *corev1.Pod) string {
	if p == nil {
		return "it has no pod"
	}
	row := diagnosis.RowOf(p)
	return cli.WithDetail(row.Status, row.Why)
}

// awaitStart waits until the command has started. It deletes a Job that cannot start, which could otherwise run much later.
func (w commandWaiter) awaitStart(ctx context.Context, timeout time.Duration) (*corev1.Pod, error) {
	hasStarted := func(p *corev1.Pod) bool {
		return pod.HasRunningContainer(p) || p.Status.Phase == corev1.PodRunning || hasEnded(p)
	}
	p, err := w.awaitPod(ctx, timeout, func(p *corev1.Pod) bool { return hasStarted(p) || diagnosis.FaultsOf(p).Has(diagnosis.CannotStart) })
	failure := "cannot start"
	if errors.Is(err, cli.ErrTimeout) {
		failure = fmt.Sprintf("has not started within --pod-running-timeout %s", timeout)
	} else if err != nil || hasStarted(p) {
		return p, err
	}
	if err := w.client.DeleteOwned(ctx, w.job, false); err != nil {
		return nil, fmt.Errorf("%s %s (%s), and may start later: %w", w.job, failure, describePodState(p), err)
	}
	return nil, fmt.Errorf("%s %s, and was deleted: %s", w.job, failure, describePodState(p))
}

// printLog follows the log from its beginning, and prints the part that is new.
func (w commandWaiter) printLog(ctx context.Context, p *corev1.Pod, log *commandLog) error {
	log.read = logPosition{}
	printer := logs.Printer{Open: w.client.Logs, Stdout: log, Stderr: w.cmd.ErrOrStderr()}
	printer.Request.Options.Follow = true
	if err := printer.FollowPod(ctx, p); err != nil {
		return err
	}
	return log.checkComplete()
}

// awaitPod waits until the Job's pod has reached a state, also across a restart of the agent. It returns the pod as last seen, or nil.
func (w commandWaiter) awaitPod(ctx context.Context, timeout time.Duration, reached func(*corev1.Pod) bool) (last *corev1.Pod, err error) {
	err = cli.WaitFor(ctx, timeout, func(ctx context.Context) (bool, error) {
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
