package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/podsync/status"
)

func restartCommand() *cobra.Command {
	var f changeFlags
	var containers []string
	cmd := &cobra.Command{
		Use:   "restart POD | NAMESPACE/POD | KIND/NAME",
		Short: "Restart containers of a pod, or the pods of a workload, in place",
		Long: `Restart the containers of a pod in place and run their lifecycle hooks. Each container must be
ready before the next restarts. The pod keeps its sandbox, addresses and volumes. Without
--container, sidecars restart first, then regular containers. The pods of a workload, such
as deployment/web, restart according to its update strategy.`,
		Example: `  nodelet restart web
  nodelet restart shop/web -c app,cache
  nodelet restart deployment/web
  nodelet restart web --no-wait`,
	}
	cmd.Flags().StringSliceVarP(&containers, "container", "c", nil, "containers to restart, in order")
	f.add(cmd, "do not wait for the containers to become ready")
	cmd.ValidArgsFunction = completePodOrWorkload
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if key, is := resolveWorkload(cmd, args[0], f.namespace); is {
			if len(containers) > 0 {
				return &exitError{exitUsage, errors.New("cannot restart: --container is for a pod, not for a workload")}
			}
			return restartWorkload(cmd, &f, key)
		}
		var accepted agentapi.RestartAccepted
		key, err := f.ask(cmd, "restart", args[0], url.Values{"container": containers}, &accepted)
		if err != nil {
			return err
		}
		if f.noWait {
			fmt.Fprintf(cmd.OutOrStdout(), "restart of %s/%s is asked for (request %s)\n", key.namespace, key.name, accepted.Token)
			return nil
		}
		return awaitRestart(cmd, key, accepted.Token, f.timeout)
	}
	return cmd
}

// awaitRestart follows the pod's condition until the restart is over.
func awaitRestart(cmd *cobra.Command, key podName, token string, timeout time.Duration) error {
	c, last := agentOf(cmd), ""
	err := waitFor(cmd.Context(), timeout, func(ctx context.Context) (bool, error) {
		var list corev1.PodList
		if err := c.get(ctx, "/pods", &list); err != nil {
			return false, err
		}
		r := restartOf(list.Items, key)
		if r == nil || !strings.HasPrefix(r.Message, "request "+token+":") {
			return false, nil
		}
		last = strings.TrimPrefix(r.Message, "request "+token+": ")
		if r.Reason == "Failed" && r.Status != corev1.ConditionTrue {
			return false, fmt.Errorf("cannot restart pod %s/%s: %s", key.namespace, key.name, last)
		}
		return r.Status == corev1.ConditionTrue, nil
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("timed out waiting for the restart of pod %s/%s, still in progress: %s", key.namespace, key.name, last)
	}
	if err == nil {
		fmt.Fprintln(cmd.OutOrStdout(), last)
	}
	return err
}

func restartOf(pods []corev1.Pod, key podName) *corev1.PodCondition {
	p, err := podCalled(pods, key)
	if err != nil {
		return nil
	}
	for i := range p.Status.Conditions {
		if c := &p.Status.Conditions[i]; c.Type == status.ContainersRestarted {
			return c
		}
	}
	return nil
}
