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
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// lifecycleFlags are the flags that stop, start and restart share.
type lifecycleFlags struct {
	cli.TargetFlags

	noWait  bool
	timeout time.Duration
}

func (f *lifecycleFlags) add(cmd *cobra.Command, noWait string) {
	cmd.Args, cmd.PreRun = cli.TargetArgs(0), cli.WarnIfDiskFull
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, noWait)
	cmd.Flags().DurationVar(&f.timeout, "timeout", 5*time.Minute, "how long to wait for each pod or workload; 0 means no limit")
	f.Applications = true
	f.Add(cmd)
}

// podRequest sends a request for one pod to the agent.
type podRequest func(ctx context.Context, key types.NamespacedName) error

func stopCommand() *cobra.Command {
	var f lifecycleFlags
	var grace int64
	cmd := &cobra.Command{
		Use:   "stop TARGET",
		Short: "Stop pods and keep them stopped",
		Long: `Stop a pod until nodelet start, even across agent restarts and reboots. Its containers stop in the
normal order and run their preStop hooks. The pod keeps its manifest, volumes and logs.
For a workload, a Service or a selector, this stops the pods that exist now.
It skips a pod that is being deleted, and continues after an error.`,
		Example: `  nodelet stop web
  nodelet stop deploy/web -n shop --grace-period 5`,
	}
	f.add(cmd, "do not wait for the pod to stop")
	cmd.Flags().Int64Var(&grace, "grace-period", -1, "grace period in seconds; the pod's own if not given")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var graceSeconds *int64
		if cmd.Flags().Changed("grace-period") {
			if grace < 0 {
				return cli.WithExitCode(cli.ExitUsage, fmt.Errorf("invalid --grace-period %d: must not be negative", grace))
			}
			graceSeconds = &grace
		}
		stop := func(ctx context.Context, key types.NamespacedName) error {
			return cli.ClientFor(cmd).StopPod(ctx, key, graceSeconds)
		}
		return f.stopOrStart(cmd, args, stop, target.IsStopped, "stopped")
	}
	return cmd
}

func startCommand() *cobra.Command {
	var f lifecycleFlags
	cmd := &cobra.Command{
		Use:   "start TARGET",
		Short: "Start stopped pods",
		Long: `Start pods that nodelet stop has stopped. After a rollback they start with the previous version,
and nodelet restart tries the release again.`,
		Example: `  nodelet start web
  nodelet start deploy/web -n shop --no-wait`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.stopOrStart(cmd, args, cli.ClientFor(cmd).StartPod, isReadyOrTerminal, "started")
		},
	}
	f.add(cmd, "do not wait for the pod to become ready")
	return cmd
}

// stopOrStart asks the agent to stop or start the selected pods, and then waits until each has reached that state.
func (f *lifecycleFlags) stopOrStart(
	cmd *cobra.Command, args []string, send podRequest, reached func(*corev1.Pod) bool, done string,
) error {
	q, err := f.Query(cmd, args)
	if err != nil {
		return err
	}
	t, err := cli.ClientFor(cmd).Resolve(cmd.Context(), q)
	if err != nil {
		return err
	}
	if t.IsApplication() { // its finished Jobs are not worth a warning
		t.Pods = slices.DeleteFunc(t.Pods, func(p corev1.Pod) bool { return status.Terminal(p.Status.Phase) })
	}
	if err := checkCommandJobs(cmd, t.Pods); err != nil {
		return err
	}
	changing, failures := requestAll(cmd, t, send)
	starts := len(changing) > 0 && cmd.Name() == "start"
	if starts {
		warnOfRollbacks(cmd, t.Pods, changing)
	}
	if starts && isDrained(cmd) {
		err := errors.New("the node is drained, so the pods will start only after nodelet undrain")
		if !f.noWait {
			return errors.Join(failures, err)
		}
		cli.PrintWarnings(cmd, err.Error())
		return failures
	}
	return errors.Join(failures, f.awaitAll(cmd, t, changing, reached, done))
}

// requestAll sends a request for each pod of a target, whatever happens to the other pods, and returns the pods for which the agent
// has accepted it. A pod that is terminating, or whose state conflicts with the request, is skipped with a warning. That is an
// error only if no request is accepted.
func requestAll(cmd *cobra.Command, t target.Target, send podRequest) (accepted []types.NamespacedName, failures error) {
	pods, err := t.CurrentPods()
	if err != nil {
		return nil, err
	}
	var skipped []error
	for _, p := range pods {
		// Only the agent knows whether a terminating pod has a successor, for which the request must still be recorded.
		switch key, err := pod.KeyOf(p), send(cmd.Context(), pod.KeyOf(p)); {
		case err == nil:
			accepted = append(accepted, key)
		case client.IsNotFound(err):
			skipped = append(skipped, fmt.Errorf("skipped pod %s, which is terminating or has been deleted", key))
		case client.IsConflict(err):
			skipped = append(skipped, err)
		case affectsAllPods(cmd, err):
			return nil, errors.Join(failures, err)
		default:
			failures = errors.Join(failures, fmt.Errorf("pod %s: %w", key, err))
		}
	}
	if len(accepted) == 0 {
		return nil, errors.Join(failures, errors.Join(skipped...))
	}
	for _, why := range skipped {
		cli.PrintWarnings(cmd, why.Error())
	}
	return accepted, failures
}

// affectsAllPods reports whether the remaining pods would only repeat an error.
func affectsAllPods(cmd *cobra.Command, err error) bool {
	return cmd.Context().Err() != nil || client.IsUnreachable(err)
}

// awaitAll waits for each pod in turn, and prints the pods that have reached the state.
func (f *lifecycleFlags) awaitAll(
	cmd *cobra.Command, t target.Target, pods []types.NamespacedName, reached func(*corev1.Pod) bool, done string,
) (failures error) {
	for _, key := range pods {
		var err error
		if !f.noWait {
			err = f.await(cmd, key, reached, done)
		}
		switch {
		case err == nil:
			fmt.Fprintf(cmd.OutOrStdout(), "pod %s %s\n", key, done)
		case target.IsNotFound(err) && !t.IsPod(): // such as a surge pod whose rollout has just ended
			cli.PrintWarnings(cmd, fmt.Sprintf("pod %s has been deleted", key))
		case affectsAllPods(cmd, err):
			return errors.Join(failures, err)
		default:
			failures = errors.Join(failures, err)
		}
	}
	return failures
}

func (f *lifecycleFlags) await(cmd *cobra.Command, key types.NamespacedName, reached func(*corev1.Pod) bool, done string) error {
	c, subject := cli.ClientFor(cmd), fmt.Sprintf("pod %s to be %s", key, done)
	return cli.AwaitRequest(cmd.Context(), f.timeout, subject, func(ctx context.Context) (bool, string, error) {
		p, err := c.Pod(ctx, key)
		if err != nil {
			return false, "", err
		}
		row := diagnosis.RowOf(p)
		return reached(p), cli.WithDetail(row.Status, row.Why), nil
	})
}

// checkCommandJobs refuses to stop or start a one-off command, and warns if a workload starts while a command uses its volumes.
func checkCommandJobs(cmd *cobra.Command, selected []corev1.Pod) error {
	owners := map[string]bool{}
	for i := range selected {
		p := &selected[i]
		if p.Annotations[pod.CommandOfAnnotation] != "" && len(selected) == 1 {
			job, _ := apps.OwnerOf(p)
			return fmt.Errorf("%s runs its command only once; nodelet delete %[1]s cancels it", job)
		}
		owners[p.Namespace+"/"+p.Annotations[apps.Annotation]] = true
	}
	if cmd.Name() != "start" {
		return nil
	}
	all, err := cli.ClientFor(cmd).Pods(cmd.Context())
	for i := range all {
		p := &all[i]
		if from := p.Annotations[pod.CommandOfAnnotation]; from != "" && owners[p.Namespace+"/"+from] && !status.Terminal(p.Status.Phase) {
			job, _ := apps.OwnerOf(p)
			cli.PrintWarnings(cmd, job.String()+" is still running with the same volumes")
		}
	}
	return err
}

// warnOfRollbacks names each workload whose started pods get the good revision instead of the manifests. The user may have
// converted its data for the release meanwhile.
func warnOfRollbacks(cmd *cobra.Command, selected []corev1.Pod, started []types.NamespacedName) {
	owners := map[apps.Key]bool{}
	for i := range selected {
		if owner, owned := apps.OwnerOf(&selected[i]); owned && slices.Contains(started, pod.KeyOf(&selected[i])) {
			owners[owner] = true
		}
	}
	if len(owners) == 0 {
		return
	}
	st, _ := cli.ClientFor(cmd).Status(cmd.Context()) // the pods start in any case
	for i := range st.Workloads {
		key, s := target.KeyOf(&st.Workloads[i]), &st.Workloads[i].Status
		if !owners[key] || s.Rollback.State != revision.Restored.String() {
			continue
		}
		tryAgain := "edit its manifest"
		if s.Rollback.Restart != "" {
			tryAgain = "run " + s.Rollback.Restart
		}
		cli.PrintWarnings(cmd,
			key.String()+" starts with the previous version, because its release has failed; to try the release again, "+tryAgain,
		)
	}
}

// isDrained reports whether the node is known to be drained.
func isDrained(cmd *cobra.Command) bool {
	state, err := cli.ClientFor(cmd).DrainState(cmd.Context())
	return err == nil && state.Drained
}

func isReadyOrTerminal(p *corev1.Pod) bool {
	row := diagnosis.RowOf(p)
	return status.Terminal(p.Status.Phase) || row.Total > 0 && row.Ready == row.Total
}
