package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func restartCommand() *cobra.Command {
	var f lifecycleFlags
	var containers []string
	cmd := &cobra.Command{
		Use:   "restart TARGET",
		Short: "Restart containers of a pod, or the pods of a workload",
		Long: `Restart the containers of a pod in place and run their lifecycle hooks. Each container must be
ready before the next restarts. The pod keeps its sandbox, addresses and volumes. Without
--container, sidecars restart first, then regular containers. The pods of a workload, such
as deployment/web, restart according to its update strategy. Those of a Service or a selector
restart one after another. A SidecarSet restarts only its sidecars, as it would update them.
If all containers of a workload's pod restart, and it has an init container or a privileged or
NET_ADMIN container, it gets a new sandbox and address: its init containers run again, and its
native sidecars stop last. An init container that writes to an emptyDir runs again only in the
restart of the workload, which replaces the pod and its emptyDirs. The pods of Jobs, and those
with nodelet.dev/keep-empty-dirs, restart in place. A new build of a tag waits for upgrade hooks.
The restart of a pod never applies a pending template, as of an OnDelete workload.
For a Helm hook that has failed, or a Job that was skipped because of a restore,
job/NAME runs it again.`,
		Example: `  nodelet restart web
  nodelet restart shop/web -c app,cache
  nodelet restart deployment/web
  nodelet restart web --no-wait`,
	}
	cmd.Flags().StringSliceVarP(&containers, "container", "c", nil, "containers to restart, in order")
	f.SidecarSets = true
	f.add(cmd, "do not wait for the containers to become ready")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := f.Query(cmd, args)
		if err != nil {
			return err
		}
		q.PreferWorkload = true
		t, err := cli.ClientFor(cmd).Resolve(cmd.Context(), q)
		switch {
		case (t.IsWorkload() || t.IsApplication()) && len(containers) > 0:
			return cli.WithExitCode(cli.ExitUsage, errors.New("cannot restart: --container is for a pod, not for a workload"))
		case t.IsSidecarSet() && (len(containers) > 0 || t.Namespace != ""):
			return cli.UsageError(cmd, "a SidecarSet restarts all its sidecars in all namespaces: omit --container and the namespace")
		case t.IsSidecarSet(): // ignore err: the agent also accepts a SidecarSet that was just applied and is not listed yet
			return restartSidecarSet(cmd, &f, t.Query)
		case err != nil:
			return err
		case t.IsWorkload():
			return restartWorkload(cmd, &f, t.Query)
		case t.IsApplication():
			return restartApplication(cmd, &f, t)
		}
		return restartPods(cmd, &f, t, containers)
	}
	return cmd
}

// restartPods restarts the pods of a target one after another. Pods whose state conflicts with the request are skipped with a
// warning; it is an error only if all of them do. Any other error ends the command, so that a restart that fails does not take the
// next pod down too.
func restartPods(cmd *cobra.Command, f *lifecycleFlags, t target.Target, containers []string) error {
	pods, err := t.CurrentPods()
	if err != nil {
		return err
	}
	changed := false
	for i, p := range pods {
		switch err := restartPod(cmd, f, pod.KeyOf(p), containers); {
		case client.IsConflict(err) && (changed || i < len(pods)-1):
			cli.PrintWarnings(cmd, err.Error())
		case err != nil:
			return err
		default:
			changed = true
		}
	}
	return nil
}

// restartPod never deletes a pod, because its workload would create the successor from a template that may be pending.
func restartPod(cmd *cobra.Command, f *lifecycleFlags, key types.NamespacedName, containers []string) error {
	token, err := cli.ClientFor(cmd).RestartPod(cmd.Context(), key, containers)
	if err != nil {
		return err
	}
	if f.noWait {
		fmt.Fprintf(cmd.OutOrStdout(), "restart of %s requested (request %s)\n", key, token)
		return nil
	}
	return awaitRestart(cmd, key, token, f.timeout)
}

// restartApplication restarts the workloads of an application one after another, and then its bare Pods. It skips those that run
// to completion.
func restartApplication(cmd *cobra.Command, f *lifecycleFlags, t target.Target) error {
	t.Workloads = slices.DeleteFunc(t.Workloads, func(w agentapi.WorkloadState) bool { return apps.RunsToCompletion(w.Kind) })
	t.Pods = slices.DeleteFunc(t.Pods, func(p corev1.Pod) bool { return pod.FromWorkload(&p) || status.Terminal(p.Status.Phase) })
	if len(t.Workloads)+len(t.Pods) == 0 {
		return fmt.Errorf("cannot restart %s: all its pods run to completion", t.Query)
	}
	for _, w := range t.Workloads {
		err := restartWorkload(cmd, f, target.Query{Kind: w.Kind, Namespace: w.Namespace, Name: w.Name})
		if client.IsConflict(err) { // it is paused, for example
			cli.PrintWarnings(cmd, err.Error())
		} else if err != nil {
			return err
		}
	}
	if len(t.Pods) == 0 {
		return nil
	}
	return restartPods(cmd, f, t, nil)
}

// restartWorkload restarts the pods of a workload, and waits until they are available again. It does not wait for stopped pods.
func restartWorkload(cmd *cobra.Command, f *lifecycleFlags, q target.Query) error {
	out, key := cmd.OutOrStdout(), apps.Key{Kind: q.Kind, NamespacedName: q.Key()}
	wasStopped := f.noWait && awaitsStart(cmd, q) // the restart may replace a stopped pod, which is then briefly missing
	token, err := cli.ClientFor(cmd).RestartWorkload(cmd.Context(), key)
	if err != nil {
		return err
	}
	stoppedNote := fmt.Sprintf("%s has stopped pods; the restart takes effect at nodelet start %s", q, key)
	if f.noWait {
		fmt.Fprintf(out, "restart of %s requested (request %s)\n", q, token)
		if wasStopped {
			fmt.Fprintln(out, stoppedNote)
		}
		return nil
	}
	switch s, err := rolloutwatch.NewWaiter(cmd).AwaitRestart(cmd.Context(), q, token, f.timeout); {
	case err == nil:
		fmt.Fprintf(out, "%s restarted\n", q)
	case s.Reason == apps.ReasonStopped && awaitsStart(cmd, q):
		fmt.Fprintln(out, stoppedNote)
	default:
		return err
	}
	return nil
}

// awaitsStart reports whether a workload is known to have a pod that nodelet stop has stopped. A drain and the annotation also stop
// pods, but nodelet start does not undo those.
func awaitsStart(cmd *cobra.Command, q target.Query) bool {
	t, err := cli.ClientFor(cmd).Resolve(cmd.Context(), q)
	return err == nil && slices.ContainsFunc(t.Pods, func(p corev1.Pod) bool {
		return p.Status.Reason == podmanager.ReasonStopped && !pod.Stopped(&p)
	})
}

// restartSidecarSet restarts the sidecars of a set and waits for the rollout.
func restartSidecarSet(cmd *cobra.Command, f *lifecycleFlags, q target.Query) error {
	out := cmd.OutOrStdout()
	token, err := cli.ClientFor(cmd).RestartSidecarSet(cmd.Context(), q.Name)
	if err != nil {
		return err
	}
	if f.noWait {
		fmt.Fprintf(out, "restart of %s requested (request %s)\n", q, token)
		return nil
	}
	w := rolloutwatch.NewWaiter(cmd)
	if err := w.Wait(cmd.Context(), []manifests.Ref{manifests.NewRef(q.Kind, "", q.Name)}, f.timeout); err != nil {
		return err
	}
	if err := w.HeldError(cmd.Context()); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s restarted\n", q)
	return nil
}

// awaitRestart waits until the restart request with the given token has finished.
func awaitRestart(cmd *cobra.Command, key types.NamespacedName, token string, timeout time.Duration) error {
	c := cli.ClientFor(cmd)
	return cli.AwaitRequest(cmd.Context(), timeout, "the restart of pod "+key.String(), func(ctx context.Context) (bool, string, error) {
		state, err := c.RestartState(ctx, key)
		switch {
		case err != nil || state.Token != token:
			return false, "", err
		case state.Failed:
			return false, "", fmt.Errorf("cannot restart pod %s: %s", key, state.Steps)
		case state.Succeeded:
			fmt.Fprintln(cmd.OutOrStdout(), state.Steps)
		}
		return state.Succeeded, state.Steps, nil
	})
}
