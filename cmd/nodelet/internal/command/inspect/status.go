package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// statusView is the output of status -o json and -o yaml.
type statusView struct {
	agentapi.Status `json:",inline"`

	Pods []corev1.Pod `json:"pods"`
}

// applicationView is the same for an application.
type applicationView struct {
	Name      string                   `json:"name"`
	Workloads []agentapi.WorkloadState `json:"workloads"`
	Pods      []corev1.Pod             `json:"pods"`
}

func statusCommand() *cobra.Command {
	var f cli.TargetFlags
	var watch, problems bool
	cmd := &cobra.Command{
		Use:   "status [TARGET]",
		Short: "Show the agent, its sources and its pods, or one pod or workload",
		Long: `Show the agent, its sources and its pods, or one pod or workload. -o wide adds addresses and images,
and lists the warnings about manifests, which a terminal otherwise only counts.
--watch checks twice a second, and prints the rows that have changed. The output begins with
the problems that need a person, if there are any; see nodelet help monitoring.`,
		Example: `  nodelet status
  nodelet status --problems
  nodelet status shop/web
  nodelet status deployment/web -w
  nodelet status -l app=web -o wide
  nodelet status -o json | jq '.pods[].status.phase'`,
		Args: cli.TargetArgs(0),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep printing changes until interrupted")
	cmd.Flags().BoolVar(&problems, "problems", false, "print only the problems, and exit with 1 if there are any")
	out := cli.AddOutput(cmd, cli.OutputWide)
	f.SidecarSets, f.Applications = true, true
	f.AddForList(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := f.Query(cmd, args)
		switch {
		case err != nil:
			return err
		case problems && (watch || q.Kind != "" || q.Namespace != "" || q.Selector != nil):
			return cli.UsageError(cmd, "--problems covers the whole node, and cannot be combined with a selection or --watch")
		case problems:
			return withConfigError(cmd, runProblems(cmd, out))
		}
		q.PreferWorkload = true
		c := cli.ClientFor(cmd)
		s, err := takeSnapshot(cmd.Context(), c, q)
		switch {
		case err != nil:
			return withConfigError(cmd, err)
		case watch:
			err := watchStatus(cmd.Context(), cmd.OutOrStdout(), c, out, s)
			if cmd.Context().Err() == nil {
				return err
			}
			return nil
		case out.Structured():
			return out.Print(cmd.OutOrStdout(), s.document())
		}
		if s.IsWorkload() && len(s.Workloads) > 0 && cli.WidthOf(cmd.OutOrStdout()) > 0 {
			s.hookLog = rolloutwatch.ReadHookLog(cmd.Context(), c, s.Workloads[0].Status.Verdict)
		}
		err = s.print(cmd.OutOrStdout(), podTable{now: time.Now(), wide: out.Format == cli.OutputWide, width: cli.WidthOf(cmd.OutOrStdout())})
		if q.Kind != "" {
			printIgnoredProblems(cmd.OutOrStdout(), s.Objects)
		}
		return err
	}
	return cmd
}

// snapshot is the data for one status output.
type snapshot struct {
	target.Target

	agent agentapi.Status // for a workload or a SidecarSet, only its FollowedTags
	// hookLog is the log of the failed hook that the selected workload is, or waits for. It is read only for a terminal.
	hookLog []string
}

func takeSnapshot(ctx context.Context, c *client.Client, q target.Query) (s snapshot, err error) {
	if q.Kind != "" {
		switch s.Target, err = c.Resolve(ctx, q); {
		case err != nil:
		case s.IsPod():
			s.agent, err = c.Status(ctx)
		case s.IsWorkload() || s.IsSidecarSet():
			s.agent.FollowedTags, err = followedTags(ctx, c, s.Query)
		}
		return s, err
	}
	if s.agent, err = c.Status(ctx); err != nil {
		return s, err
	}
	pods, err := c.Pods(ctx)
	if err == nil {
		s.Target, err = q.Resolve(target.Objects{Pods: pods, Workloads: s.agent.Workloads})
		s.agent.Workloads = s.Workloads
	}
	return s, err
}

// sidecarSet returns the target set. The rollout from /rollouts takes precedence, because it reports a rejected manifest.
func (s *snapshot) sidecarSet() agentapi.SidecarSetState {
	set := s.SidecarSets[0]
	if len(s.Rollouts) > 0 {
		set.Rollout = s.Rollouts[0]
	}
	return set
}

// document returns the value for -o json and -o yaml.
func (s *snapshot) document() any {
	switch {
	case s.Kind == "":
		return statusView{Status: s.agent, Pods: s.Pods}
	case s.IsPod():
		return s.Pods[0]
	case len(s.SidecarSets) > 0:
		return s.sidecarSet()
	case s.IsApplication():
		return applicationView{Name: s.Name, Workloads: s.Workloads, Pods: s.Pods}
	}
	view := struct {
		*agentapi.WorkloadState `json:",inline"`

		Service *corev1.Service `json:"service,omitempty"`
		Pods    []corev1.Pod    `json:"pods"`
	}{Service: s.Service, Pods: s.Pods}
	if len(s.Workloads) > 0 {
		view.WorkloadState = &s.Workloads[0]
	}
	return view
}

func (s *snapshot) print(w io.Writer, table podTable) error {
	switch {
	case s.IsPod():
		return printPod(w, &s.Pods[0], s.agent.NetworkPolicies, table.now)
	case s.IsSidecarSet():
		if err := printSidecarSet(w, s.sidecarSet(), table.now); err != nil {
			return err
		}
		printFollowedTags(w, s.agent.FollowedTags, table.now)
		fmt.Fprintln(w)
	case s.Kind == "" && (s.Namespace == "" && s.Selector == nil || s.agent.Problem != ""):
		return printStatus(w, s.agent, s.Pods, table)
	case s.IsWorkload() && len(s.Workloads) > 0:
		rolloutwatch.PrintVerdictOf(w, rolloutOf(&s.Workloads[0]), s.hookLog)
		return printWorkload(w, &s.Workloads[0], s.agent.FollowedTags, s.Pods, table)
	}
	return table.print(w, s.Workloads, s.Pods)
}

// withConfigError adds the errors of the configuration to the error that the agent is not running. The exit code stays the same.
func withConfigError(cmd *cobra.Command, err error) error {
	if errors.Is(err, client.ErrNotRunning) {
		if _, invalid := cli.LoadConfig(cmd); cli.ExitCode(invalid) == cli.ExitConfig {
			return fmt.Errorf("%w\nThe agent cannot start until you correct this: %s", err, invalid.Error())
		}
	}
	return err
}
