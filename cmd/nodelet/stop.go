package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/status"
)

// changeFlags are what the commands that change a pod, and wait for it, have in common.
type changeFlags struct {
	namespace string
	noWait    bool
	timeout   time.Duration
}

func (f *changeFlags) add(cmd *cobra.Command, noWait string) {
	cmd.Args, cmd.ValidArgsFunction = podAnd(0), completePod
	addRunDir(cmd)
	flags := cmd.Flags()
	flags.StringVarP(&f.namespace, "namespace", "n", "", "namespace of the pod (default: default)")
	flags.BoolVar(&f.noWait, "no-wait", false, noWait)
	flags.DurationVar(&f.timeout, "timeout", 5*time.Minute, "how long to wait")
	completeFlags(cmd)
}

// ask asks the agent to change the pod that an argument names, and returns which one that is.
func (f *changeFlags) ask(cmd *cobra.Command, verb, arg string, query url.Values, answer any) (podName, error) {
	key, err := resolvePodName(cmd, arg, f.namespace)
	if err != nil {
		return key, &exitError{exitUsage, fmt.Errorf("cannot %s: %w", verb, err)}
	}
	path := fmt.Sprintf("/%s/%s/%s?%s", verb, url.PathEscape(key.namespace), url.PathEscape(key.name), query.Encode())
	return key, agentOf(cmd).post(cmd.Context(), verb, path, answer)
}

func stopCommand() *cobra.Command {
	var f changeFlags
	var grace int64
	cmd := &cobra.Command{
		Use:   "stop POD | NAMESPACE/POD",
		Short: "Stop a pod and keep it stopped",
		Long: `Stop a pod until nodelet start, even across agent restarts and reboots. Its containers stop in the
normal order and run their preStop hooks. The pod keeps its manifest, volumes and logs.`,
		Example: `  nodelet stop web
  nodelet stop shop/web --grace-period 5`,
	}
	f.add(cmd, "do not wait for the pod to stop")
	cmd.Flags().Int64Var(&grace, "grace-period", -1, "grace period in seconds; the pod's own if not given")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{}
		if cmd.Flags().Changed("grace-period") {
			if grace < 0 {
				return &exitError{exitUsage, fmt.Errorf("cannot stop: --grace-period is %d, which is no number of seconds", grace)}
			}
			query.Set("graceSeconds", strconv.FormatInt(grace, 10))
		}
		return f.change(cmd, "stop", args[0], query, isDown, "stopped")
	}
	return cmd
}

func startCommand() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use:   "start POD | NAMESPACE/POD",
		Short: "Start a stopped pod",
		Example: `  nodelet start web
  nodelet start shop/web --no-wait`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.change(cmd, "start", args[0], nil, isUp, "started")
		},
	}
	f.add(cmd, "do not wait for the pod to become ready")
	return cmd
}

// change asks the agent to do something to a pod and waits until the pod is so.
func (f *changeFlags) change(cmd *cobra.Command, verb, arg string, query url.Values, so func(*corev1.Pod) bool, done string) error {
	key, err := f.ask(cmd, verb, arg, query, &struct{}{})
	if err != nil {
		return err
	}
	c, why := agentOf(cmd), "asked for"
	look := func(ctx context.Context) (bool, error) {
		var list corev1.PodList
		if err := c.get(ctx, "/pods", &list); err != nil {
			return false, err
		}
		p, err := podCalled(list.Items, key)
		if err != nil {
			return false, fmt.Errorf("cannot %s: %w", verb, err)
		}
		row := status.RowOf(p)
		why = row.Status
		if row.Why != "" {
			why += ": " + row.Why
		}
		return so(p), nil
	}
	if !f.noWait {
		err := waitFor(cmd.Context(), f.timeout, look)
		if errors.Is(err, errTimeout) {
			return fmt.Errorf("timed out waiting for pod %s/%s to be %s, still in progress: %s", key.namespace, key.name, done, why)
		}
		if err != nil {
			return err
		}
	}
	fmt.Fprintf(cmd.OutOrStdout(), "pod %s/%s %s\n", key.namespace, key.name, done)
	return nil
}

// isDown reports whether nothing of a pod runs, and isUp whether it is as ready as
// it gets.
func isDown(p *corev1.Pod) bool {
	return p.DeletionTimestamp == nil && (status.Terminal(p.Status.Phase) || p.Status.Phase == corev1.PodPending && p.Status.Reason != "")
}

func isUp(p *corev1.Pod) bool {
	row := status.RowOf(p)
	return status.Terminal(p.Status.Phase) || row.Total > 0 && row.Ready == row.Total
}
