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
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func restartCommand() *cobra.Command {
	var f lifecycleFlags
	var containers []string
	cmd := &cobra.Command{
		Use:   "restart TARGET",
		Short: "Restart containers of a pod, or the pods of a workload, in place",
		Long: `Restart the containers of a pod in place and run their lifecycle hooks. Each container must be
ready before the next restarts. The pod keeps its sandbox, addresses and volumes. Without
--container, sidecars restart first, then regular containers. The pods of a workload, such
as deployment/web, restart according to its update strategy. Those of a Service or a selector
restart one after another. A SidecarSet restarts only its sidecars, as it would update them.`,
		Example: `  nodelet restart web
  nodelet restart shop/web -c app,cache
  nodelet restart deployment/web
  nodelet restart web --no-wait`,
	}
	cmd.Flags().StringSliceVarP(&containers, "container", "c", nil, "containers to restart, in order")
	f.SidecarSets = true
	f.add(cmd, "do not wait for the containers to become ready")
	cmd.Annotations = map[string]string{allPodsAdvice: "to restart all pods, run nodelet drain and then nodelet undrain"}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := f.query(cmd, args)
		if err != nil {
			return err
		}
		q.PreferWorkload = true
		t, err := clientFor(cmd).resolve(cmd.Context(), q)
		switch {
		case t.IsWorkload() && len(containers) > 0:
			return &exitError{exitUsage, errors.New("cannot restart: --container is for a pod, not for a workload")}
		case t.IsSidecarSet() && (len(containers) > 0 || t.Namespace != ""):
			return usageError(cmd, "a SidecarSet restarts all its sidecars in all namespaces: omit --container and the namespace")
		case t.IsSidecarSet(): // ignore err: the agent also accepts a SidecarSet that was just applied and is not listed yet
			return restartSidecarSet(cmd, &f, t.Query)
		case err != nil:
			return err
		case t.IsWorkload():
			return restartWorkload(cmd, &f, t.Query)
		}
		query := url.Values{"container": containers}
		return requestEach(cmd, t, "restart", query, func(key types.NamespacedName, accepted agentapi.RestartAccepted) error {
			if f.noWait {
				fmt.Fprintf(cmd.OutOrStdout(), "restart of %s requested (request %s)\n", key, accepted.Token)
				return nil
			}
			return awaitRestart(cmd, key, accepted.Token, f.timeout)
		})
	}
	return cmd
}

// restartSidecarSet restarts the sidecars of a set and waits for the rollout.
func restartSidecarSet(cmd *cobra.Command, f *lifecycleFlags, q target.Query) error {
	w := rolloutWaiter{client: clientFor(cmd), out: cmd.OutOrStdout()}
	var accepted agentapi.RestartAccepted
	if err := w.client.post(cmd.Context(), "restart", "/sidecarsets/"+url.PathEscape(q.Name)+"/restart", &accepted); err != nil {
		return err
	}
	if f.noWait {
		fmt.Fprintf(w.out, "restart of %s requested (request %s)\n", q, accepted.Token)
		return nil
	}
	if err := w.wait(cmd.Context(), []manifests.Ref{manifests.NewRef(q.Kind, "", q.Name)}, f.timeout); err != nil {
		return err
	}
	if r := w.rollouts[0]; r.state.Phase == apps.RolloutPaused {
		return r.failure("was not restarted in all pods")
	}
	fmt.Fprintf(w.out, "%s restarted\n", q)
	return nil
}

// awaitRestart polls the pod's ContainersRestarted condition until the restart finishes.
func awaitRestart(cmd *cobra.Command, key types.NamespacedName, token string, timeout time.Duration) error {
	c, last := clientFor(cmd), ""
	err := waitFor(cmd.Context(), timeout, func(ctx context.Context) (bool, error) {
		pods, err := c.pods(ctx)
		if err != nil {
			return false, err
		}
		r := restartCondition(pods, key)
		if r == nil || !strings.HasPrefix(r.Message, "request "+token+":") {
			return false, nil
		}
		last = strings.TrimPrefix(r.Message, "request "+token+": ")
		if r.Reason == "Failed" && r.Status != corev1.ConditionTrue {
			return false, fmt.Errorf("cannot restart pod %s: %s", key, last)
		}
		return r.Status == corev1.ConditionTrue, nil
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("timed out waiting for the restart of pod %s, still in progress: %s", key, last)
	}
	if err == nil {
		fmt.Fprintln(cmd.OutOrStdout(), last)
	}
	return err
}

func restartCondition(pods []corev1.Pod, key types.NamespacedName) *corev1.PodCondition {
	p, err := target.FindPod(pods, key)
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
