package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func createCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "create",
		Short:   "Run a CronJob now",
		Long:    "Create a Job from a CronJob. For all other objects, write a manifest and use nodelet apply.",
		Example: "  nodelet create job --from cronjob/backup",
		Args:    cobra.ArbitraryArgs,
		RunE:    runGroup,
	}
	cmd.AddCommand(createJobCommand())
	return cmd
}

func createJobCommand() *cobra.Command {
	var from, namespace string
	cmd := &cobra.Command{
		Use:   "job [NAME] --from cronjob/NAME",
		Short: "Start a Job of a CronJob now",
		Long: `Start a Job of a CronJob now, even if the CronJob is suspended. The schedule does not change.
The concurrencyPolicy and history limits apply as to a scheduled Job. See nodelet help workloads.`,
		Example: `  nodelet create job --from cronjob/backup
  nodelet create job before-upgrade --from cronjob/backup -n shop`,
		Args:   maxArgs(1),
		PreRun: warnIfDiskFull,
	}
	addRunDir(cmd)
	cmd.Flags().StringVar(&from, "from", "", "the CronJob, as `cronjob/NAME`")
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "namespace of the CronJob (default: default)")
	completeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := target.Parse([]string{from}, target.Options{Namespace: namespace})
		switch {
		case from != "" && err != nil:
			return usageError(cmd, "--from: %v", err)
		case q.Kind != "CronJob":
			return usageError(cmd, "--from cronjob/NAME is required; for any other Job, write a manifest and use %s", adviceApply)
		}
		var name string
		if len(args) > 0 {
			name = args[0]
		}
		if name, err = clientFor(cmd).RunCronJob(cmd.Context(), q.Key(), name); err != nil {
			return err
		}
		job := manifests.NewRef("Job", q.Namespace, name)
		fmt.Fprintln(cmd.OutOrStdout(), job, "created")
		printNotes(cmd, fmt.Sprintf("to follow it, run nodelet logs -f %s", job))
		return nil
	}
	return cmd
}
