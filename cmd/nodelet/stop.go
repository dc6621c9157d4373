package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// lifecycleFlags are the flags that stop, start and restart share.
type lifecycleFlags struct {
	targetFlags

	noWait  bool
	timeout time.Duration
}

func (f *lifecycleFlags) add(cmd *cobra.Command, noWait string) {
	cmd.Args, cmd.PreRun = targetArgs(0), warnIfDiskFull
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, noWait)
	cmd.Flags().DurationVar(&f.timeout, "timeout", 5*time.Minute, "how long to wait for each pod or workload")
	f.targetFlags.add(cmd)
}

// requestEach sends a request for each pod of a target, and passes each response to accepted. Pods whose state
// conflicts with the request are skipped with a warning; it is an error only if all of them do.
func requestEach[Response any](
	cmd *cobra.Command, t target.Target, verb string, query url.Values, accepted func(types.NamespacedName, Response) error,
) error {
	pods, err := t.CurrentPods()
	if err != nil {
		return err
	}
	c, changed := clientFor(cmd), false
	for i, p := range pods {
		var response Response
		err := c.do(cmd.Context(), http.MethodPost, "/"+verb+"/"+pathOf(pod.KeyOf(p))+"?"+query.Encode(), &response)
		switch {
		case hasStatus(err, http.StatusConflict) && (changed || i < len(pods)-1):
			fmt.Fprintln(cmd.ErrOrStderr(), "Warning:", operationError(verb, err))
		case err != nil:
			return operationError(verb, err)
		default:
			changed = true
			if err := accepted(pod.KeyOf(p), response); err != nil {
				return err
			}
		}
	}
	return nil
}

func stopCommand() *cobra.Command {
	var f lifecycleFlags
	var grace int64
	cmd := &cobra.Command{
		Use:   "stop TARGET",
		Short: "Stop pods and keep them stopped",
		Long: `Stop a pod until nodelet start, even across agent restarts and reboots. Its containers stop in the
normal order and run their preStop hooks. The pod keeps its manifest, volumes and logs.
For a workload, a Service or a selector, this stops the pods that exist now.`,
		Example: `  nodelet stop web
  nodelet stop deploy/web -n shop --grace-period 5`,
	}
	f.add(cmd, "do not wait for the pod to stop")
	cmd.Annotations = map[string]string{allPodsAdvice: "to stop all pods, run nodelet drain"}
	cmd.Flags().Int64Var(&grace, "grace-period", -1, "grace period in seconds; the pod's own if not given")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{}
		if cmd.Flags().Changed("grace-period") {
			if grace < 0 {
				return &exitError{exitUsage, fmt.Errorf("invalid --grace-period %d: must not be negative", grace)}
			}
			query.Set("graceSeconds", strconv.FormatInt(grace, 10))
		}
		return f.stopOrStart(cmd, "stop", args, query, isStopped, "stopped")
	}
	return cmd
}

func startCommand() *cobra.Command {
	var f lifecycleFlags
	cmd := &cobra.Command{
		Use:   "start TARGET",
		Short: "Start stopped pods",
		Long:  "Start pods that nodelet stop has stopped.",
		Example: `  nodelet start web
  nodelet start deploy/web -n shop --no-wait`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.stopOrStart(cmd, "start", args, nil, isReadyOrTerminal, "started")
		},
	}
	f.add(cmd, "do not wait for the pod to become ready")
	cmd.Annotations = map[string]string{allPodsAdvice: "to start all pods after a drain, run nodelet undrain"}
	return cmd
}

// stopOrStart asks the agent to stop or start the selected pods, and then waits until each has reached that state.
func (f *lifecycleFlags) stopOrStart(
	cmd *cobra.Command, verb string, args []string, query url.Values, reached func(*corev1.Pod) bool, done string,
) error {
	q, err := f.query(cmd, args)
	if err != nil {
		return err
	}
	t, err := clientFor(cmd).resolve(cmd.Context(), q)
	if err != nil {
		return err
	}
	var changing []types.NamespacedName
	err = requestEach(cmd, t, verb, query, func(key types.NamespacedName, _ struct{}) error {
		changing = append(changing, key)
		return nil
	})
	if err != nil {
		return err
	}
	if verb == "start" && clientFor(cmd).isDrained(cmd.Context()) {
		err := errors.New("the node is drained, so the pods will start only after nodelet undrain")
		if !f.noWait {
			return err
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "Warning:", err)
		return nil
	}
	for _, key := range changing {
		if !f.noWait {
			if err := f.await(cmd, key, reached, done); err != nil {
				return err
			}
		}
		fmt.Fprintf(cmd.OutOrStdout(), "pod %s %s\n", key, done)
	}
	return nil
}

func (f *lifecycleFlags) await(cmd *cobra.Command, key types.NamespacedName, reached func(*corev1.Pod) bool, done string) error {
	c, why := clientFor(cmd), "requested"
	err := waitFor(cmd.Context(), f.timeout, func(ctx context.Context) (bool, error) {
		p, err := c.pod(ctx, key)
		if err != nil {
			return false, err
		}
		row := status.RowOf(p)
		why = withDetail(row.Status, row.Why)
		return reached(p), nil
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("timed out waiting for pod %s to be %s, still in progress: %s", key, done, why)
	}
	return err
}

// isDrained reports whether the node is known to be drained.
func (c *client) isDrained(ctx context.Context) bool {
	var state agentapi.DrainState
	return c.get(ctx, "/drain", &state) == nil && state.Drained
}

// isStopped reports whether a pod has stopped or terminated.
func isStopped(p *corev1.Pod) bool {
	return p.DeletionTimestamp == nil && (status.Terminal(p.Status.Phase) || p.Status.Phase == corev1.PodPending && p.Status.Reason != "")
}

func isReadyOrTerminal(p *corev1.Pod) bool {
	row := status.RowOf(p)
	return status.Terminal(p.Status.Phase) || row.Total > 0 && row.Ready == row.Total
}
