package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/logs"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// logFlags are the flags of the logs command.
type logFlags struct {
	cli.TargetFlags

	printer                               logs.Printer
	follow, previous, history, timestamps bool
	tail, limitBytes                      int64
	since                                 time.Duration
	sinceTime                             string
}

func logsCommand() *cobra.Command {
	var f logFlags
	cmd := &cobra.Command{
		Use:   "logs TARGET [CONTAINER]",
		Short: "Show the logs of a pod, or of all pods of a workload",
		Long: `Show container logs, including rotated files. --follow continues across rotations and restarts.
For a workload, a Service or a selector, it also follows pods that start later.
--history also shows the kept logs of earlier containers and pods, even after they were deleted.`,
		Example: `  nodelet logs web --previous
  nodelet logs shop/web -c app -f --tail 20
  nodelet logs deploy/web -f
  nodelet logs shop --history --since 24h
  nodelet logs -l app=web --all-containers --since 10m`,
		Args: cli.TargetArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.printer.Container, "container", "c", "", "container name, if the pod has several")
	flags.BoolVar(&f.printer.AllContainers, "all-containers", false, "show the logs of all containers")
	flags.BoolVarP(&f.follow, "follow", "f", false, "stream new lines")
	flags.BoolVarP(&f.previous, "previous", "p", false, "show the log from before the last restart")
	flags.BoolVar(&f.history, "history", false, "show the kept and current logs of all containers, oldest first")
	flags.Int64Var(&f.tail, "tail", -1, "number of recent lines to show; -1 for all")
	flags.DurationVar(&f.since, "since", 0, "show only lines newer than a duration, such as 5m")
	flags.StringVar(&f.sinceTime, "since-time", "", "show only lines after a time (RFC 3339)")
	flags.BoolVar(&f.timestamps, "timestamps", false, "prefix each line with its timestamp")
	flags.BoolVar(&f.printer.Prefix, "prefix", false, "prefix lines with pod and container (default: for several pods)")
	flags.Int64Var(&f.limitBytes, "limit-bytes", 0, "maximum bytes per log; 0 means no limit")
	flags.IntVar(&f.printer.MaxRequests, "max-log-requests", 100, "maximum number of logs to follow at once")
	f.SidecarSets, f.Applications = true, true
	f.Add(cmd)
	cmd.ValidArgsFunction = f.CompleteWithContainer
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		names, rest := f.Split(cmd, args)
		if err := cli.MaxArgs(1)(cmd, rest); err != nil {
			return err
		}
		q, err := f.Query(cmd, names)
		if err != nil {
			return err
		}
		if err = f.takeContainer(rest); err == nil {
			f.printer.Request, err = f.request()
		}
		if err != nil {
			return cli.WithExitCode(cli.ExitUsage, err)
		}
		if f.history {
			return f.printHistory(cmd, q)
		}
		err = f.run(cmd, q)
		if f.follow && cmd.Context().Err() != nil {
			err = nil // an interrupt is the normal end of --follow
		}
		return err
	}
	return cmd
}

// takeContainer accepts the container as an argument after the target, and checks for mutually exclusive flags.
func (f *logFlags) takeContainer(args []string) error {
	p := &f.printer
	if len(args) > 0 {
		if p.Container != "" {
			return fmt.Errorf("cannot show logs: the container is given twice, as %s and as --container %s", args[0], p.Container)
		}
		p.Container = args[0]
	}
	switch {
	case p.AllContainers && p.Container != "":
		return errors.New("cannot show logs: --all-containers and a container cannot be combined")
	case f.follow && f.previous:
		return errors.New("cannot show logs: --follow and --previous cannot be combined")
	}
	return nil
}

// request returns the flags as a request that names no container yet.
func (f *logFlags) request() (agentapi.LogRequest, error) {
	q := agentapi.LogRequest{
		Options: corev1.PodLogOptions{Follow: f.follow, Previous: f.previous, Timestamps: f.timestamps}, FollowRestarts: f.follow,
	}
	switch {
	case f.tail < -1:
		return q, fmt.Errorf("invalid --tail %d: must be a number of lines, or -1 for all", f.tail)
	case f.tail >= 0:
		q.Options.TailLines = &f.tail
	}
	switch {
	case f.limitBytes < 0:
		return q, fmt.Errorf("invalid --limit-bytes %d: must not be negative", f.limitBytes)
	case f.limitBytes > 0:
		q.Options.LimitBytes = &f.limitBytes
	}
	switch {
	case f.since != 0 && f.sinceTime != "":
		return q, errors.New("cannot show logs: --since and --since-time cannot be combined")
	case f.since < 0:
		return q, fmt.Errorf("invalid --since %s: must not be negative", f.since)
	case f.since > 0:
		q.Options.SinceSeconds = new(int64((f.since + time.Second - 1) / time.Second))
	case f.sinceTime != "":
		since, err := time.Parse(time.RFC3339, f.sinceTime)
		if err != nil {
			return q, fmt.Errorf("cannot show logs: --since-time %q is not a time such as 2026-01-02T03:04:05Z", f.sinceTime)
		}
		q.Options.SinceTime = &metav1.Time{Time: since}
	}
	return q, nil
}

// printWithCauses prints logs, and then why their pods are not ready. A script that gets a log gets nothing else.
func printWithCauses(ctx context.Context, p *logs.Printer, pods []*corev1.Pod) error {
	out := &watchedWriter{Writer: p.Stdout}
	p.Stdout = out
	err := p.Print(ctx, pods)
	if !out.written || cli.WidthOf(p.Stderr) > 0 {
		printCauses(p.Stderr, pods)
	}
	return err
}

type watchedWriter struct {
	io.Writer
	written bool
}

func (w *watchedWriter) Write(text []byte) (int, error) {
	w.written = w.written || len(text) > 0
	return w.Writer.Write(text)
}

// printCauses says why pods are not ready, because their logs may be empty or end without a word.
func printCauses(w io.Writer, pods []*corev1.Pod) {
	for _, p := range pods {
		if row := diagnosis.RowOf(p); row.Why != "" && row.Ready < row.Total {
			fmt.Fprintf(w, "pod %s: %s: %s\n", p.Name, row.Status, row.Why+row.Expiry.Countdown(time.Now()))
		}
	}
}

func (f *logFlags) run(cmd *cobra.Command, q target.Query) error {
	ctx, c, p := cmd.Context(), cli.ClientFor(cmd), &f.printer
	t, err := c.Resolve(ctx, q)
	if err != nil {
		return withHistoryHint(q, err)
	}
	pods, noPods := t.CurrentPods()
	p.Open, p.Stdout, p.Stderr = c.Logs, cmd.OutOrStdout(), cmd.ErrOrStderr()
	p.StderrWidth = cli.WidthOf(p.Stderr)
	if !cmd.Flags().Changed("prefix") {
		p.Prefix = len(pods) > 1 || t.IsSidecarSet()
	}
	if t.IsSidecarSet() {
		p.Sidecars = t.Sidecars
	}
	if f.follow {
		printCauses(p.Stderr, pods)
	}
	switch {
	case noPods != nil && (!f.follow || t.Finished()):
		return noPods
	case !f.follow:
		return printWithCauses(ctx, p, pods)
	case t.IsPod() && injection.ServingContainer(pods[0], p.Container) == p.Container: // the serving hot-upgrade slot can change
		return p.FollowPod(ctx, pods[0])
	case noPods != nil:
		fmt.Fprintf(logging.Printable(p.Stderr), "%v; waiting\n", noPods)
	}
	return p.FollowGroup(ctx, func(ctx context.Context) ([]*corev1.Pod, bool, error) {
		now, err := c.Resolve(ctx, t.Query)
		if target.IsNotFound(err) { // it was deleted
			return nil, true, nil
		}
		pods, _ := now.CurrentPods()
		return pods, now.Finished(), err
	})
}
