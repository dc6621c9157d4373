package debugging

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/pod"
)

// connectFlags select the one pod that a command connects to.
type connectFlags struct {
	cli.TargetFlags

	runningTimeout time.Duration
}

func (f *connectFlags) add(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&f.runningTimeout, "pod-running-timeout", time.Minute, "how long to wait for a starting pod of a group")
	f.Add(cmd)
}

// pickPod returns the best pod of the selection. As with kubectl, it waits for a pod to start unless the user named that
// pod.
func (f *connectFlags) pickPod(cmd *cobra.Command, args []string) (t target.Target, best *corev1.Pod, err error) {
	q, err := f.Query(cmd, args)
	if err != nil {
		return t, nil, err
	}
	if f.runningTimeout <= 0 {
		return t, nil, cli.UsageError(cmd, "--pod-running-timeout %s is not positive", f.runningTimeout)
	}
	c := cli.ClientFor(cmd)
	usable := func(ctx context.Context) (bool, error) {
		resolved, pods, err := c.ResolvePods(ctx, q)
		if err != nil {
			return false, err
		}
		t, best = resolved, target.BestPod(pods)
		return t.IsPod() || !target.Starting(best) || pod.HasRunningContainer(best), nil
	}
	if ok, err := usable(cmd.Context()); ok || err != nil {
		return t, best, err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "waiting for pod %s to start\n", best.Name)
	if err = cli.WaitFor(cmd.Context(), f.runningTimeout, usable); errors.Is(err, cli.ErrTimeout) {
		err = fmt.Errorf("no pod of %s is running yet; see nodelet status %s/%s", t.Query, best.Namespace, best.Name)
	}
	return t, best, err
}
