package deploy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

func createCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "create",
		Short:   "Run a one-off command or a CronJob now",
		Long:    "Create a Job from a workload. For all other objects, write a manifest and use nodelet apply.",
		Example: "  nodelet create job --from cronjob/backup",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.RunGroup,
	}
	cmd.AddCommand(createJobCommand())
	return cmd
}

// jobFlags are the flags of create job.
type jobFlags struct {
	from, namespace, container string
	user, image                string
	wait                       bool
	runningTimeout             time.Duration
}

func createJobCommand() *cobra.Command {
	var f jobFlags
	cmd := &cobra.Command{
		Use:   "job [NAME] --from KIND/NAME [-- COMMAND [ARG...]]",
		Short: "Run a command in a copy of a workload, or a CronJob now",
		Long: `Run a command once with the image, variables and volumes of a Deployment, StatefulSet or DaemonSet,
even if the workload is stopped. The pod has one container, no probes and no ports, and no Service
selects it. Ctrl-C ends only the wait; nodelet delete job/NAME cancels the command. The command has
no input, and its log cannot carry a file. See nodelet help maintenance.

With --from cronjob/NAME, start its Job now, even if it is suspended. The schedule does not change.
The concurrencyPolicy and history limits apply as to a scheduled Job. --wait waits through the Job's
retries, and exits with 0 if the Job completes, and otherwise with 1. See nodelet help workloads.`,
		Example: `  nodelet create job --from deployment/web --wait -- ./manage.py migrate
  nodelet create job --from statefulset/db --user 999 --wait -- pg_controldata
  nodelet create job --from cronjob/backup
  nodelet create job before-upgrade --from cronjob/backup -n shop --wait`,
		Args: func(cmd *cobra.Command, args []string) error {
			if names, _ := cli.SplitAtDash(cmd, args); len(names) > 1 {
				return cli.UsageError(cmd, "unexpected argument %q: put the command last, after --", names[1])
			}
			return nil
		},
		PreRun: cli.WarnIfDiskFull,
		RunE:   f.run,
	}
	cli.AddRunDir(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "the workload, as `KIND/NAME`")
	flags.StringVarP(&f.namespace, "namespace", "n", "", "namespace of the workload (default: default)")
	flags.StringVarP(&f.container, "container", "c", "", "container to copy, if the workload has several")
	flags.StringVar(&f.user, "user", "", "run the command as `UID[:GID]` (default: as the container runs)")
	flags.StringVar(&f.image, "image", "", "run the command in this `IMAGE` (default: the container's)")
	flags.BoolVar(&f.wait, "wait", false, "print the command's log, and exit with its exit code; for a CronJob, wait for the result")
	flags.DurationVar(&f.runningTimeout, "pod-running-timeout", time.Minute, "how long --wait lets the pod take to start")
	cli.CompleteFlags(cmd)
	return cmd
}

// workload returns the workload that --from names, and checks that the command and the other flags suit its kind.
func (f *jobFlags) workload(cmd *cobra.Command, command []string) (apps.Key, error) {
	q, err := target.Parse([]string{f.from}, target.Options{Namespace: f.namespace})
	isForCommand := len(command) > 0 || f.container != "" ||
		slices.ContainsFunc([]string{"user", "image", "pod-running-timeout"}, cmd.Flags().Changed)
	switch {
	case f.from != "" && err != nil:
		err = cli.UsageError(cmd, "--from: %v", err)
	case f.from != "" && !strings.Contains(f.from, "/"):
		err = cli.UsageError(cmd, "--from must be like deployment/%s; the other kinds are statefulset, daemonset and cronjob", f.from)
	case !q.IsWorkload() || q.Kind == "Job":
		err = cli.UsageError(cmd,
			"--from must be like deployment/NAME or cronjob/NAME; for any other Job, write a manifest and use nodelet apply -f FILE")
	case q.Kind == "CronJob" && isForCommand:
		err = cli.UsageError(cmd, "a CronJob runs as declared, without a command, --container, --user, --image or --pod-running-timeout")
	case q.Kind != "CronJob" && len(command) == 0:
		err = cli.UsageError(cmd, "no command specified: put it after --, as in nodelet create job --from %s --wait -- ls", f.from)
	case cmd.Flags().Changed("pod-running-timeout") && !f.wait:
		err = cli.UsageError(cmd, "--pod-running-timeout needs --wait")
	case f.runningTimeout <= 0:
		err = cli.UsageError(cmd, "--pod-running-timeout %s is not positive", f.runningTimeout)
	}
	return apps.Key{Kind: q.Kind, NamespacedName: q.Key()}, err
}

// overrides parses --user and --image. An empty value, as from an unset variable, must not select the container's own setting.
func (f *jobFlags) overrides(cmd *cobra.Command) (apps.CommandOverrides, error) {
	o := apps.CommandOverrides{Image: f.image}
	if cmd.Flags().Changed("image") && f.image == "" {
		return o, cli.UsageError(cmd, "--image is empty")
	}
	if cmd.Flags().Changed("user") {
		user, group, hasGroup := strings.Cut(f.user, ":")
		if o.RunAsUser, o.RunAsGroup = parseID(user), parseID(group); o.RunAsUser == nil || hasGroup && o.RunAsGroup == nil {
			return o, cli.UsageError(cmd, "--user %q must be numeric, as in 999 or 999:999; "+
				"to print the IDs of a name, run nodelet create job --from %s --wait -- id NAME", f.user, f.from)
		}
	}
	if err := o.Validate(); err != nil {
		return o, cli.UsageError(cmd, "%v", err)
	}
	return o, nil
}

// parseID returns nil if the text is not a number.
func parseID(text string) *int64 {
	id, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil
	}
	return &id
}

func (f *jobFlags) run(cmd *cobra.Command, args []string) error {
	names, command := cli.SplitAtDash(cmd, args)
	from, err := f.workload(cmd, command)
	if err != nil {
		return err
	}
	request := agentapi.CommandRequest{Container: f.container, Command: command}
	if request.CommandOverrides, err = f.overrides(cmd); err != nil {
		return err
	}
	if len(names) > 0 {
		request.Job = names[0]
	}
	if from.Kind == "CronJob" && f.wait {
		return runCronJobAndWait(cmd, from, request.Job)
	}
	var created agentapi.CreatedJob
	if from.Kind == "CronJob" {
		created.Name, err = cli.ClientFor(cmd).RunCronJob(cmd.Context(), from.NamespacedName, request.Job)
	} else {
		created, err = cli.ClientFor(cmd).RunCommand(cmd.Context(), from, request)
	}
	if err != nil {
		return err
	}
	job := apps.Key{Kind: "Job", Namespace: from.Namespace, Name: created.Name}
	if len(created.Omitted) > 0 {
		cli.PrintNotes(cmd, "the Job omits the other containers: "+strings.Join(created.Omitted, ", "))
	}
	if len(command) > 0 && hasPendingInput(cmd.InOrStdin()) { // no error, because the input may be the rest of a script
		cli.PrintWarnings(cmd, "the command does not get the standard input; to pass input, "+adviceForData)
	}
	if f.wait {
		fmt.Fprintln(cmd.ErrOrStderr(), job, "created") // standard output has only the log
		return commandWaiter{cmd: cmd, client: cli.ClientFor(cmd), job: job}.wait(f.runningTimeout)
	}
	fmt.Fprintln(cmd.OutOrStdout(), job, "created")
	cli.PrintNotes(cmd, fmt.Sprintf("to follow it, run nodelet logs -f %s", job))
	return nil
}
