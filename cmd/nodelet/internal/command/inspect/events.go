package inspect

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// eventFlags are the flags of the events command.
type eventFlags struct {
	cli.TargetFlags

	watch bool
	types string
	out   *cli.Output
}

func eventsCommand() *cobra.Command {
	var f eventFlags
	cmd := &cobra.Command{
		Use:   "events [TARGET]",
		Short: "Show the events of the node, a pod, a workload or an application",
		Long: `Show up to 1000 events of the last hour, oldest first. Those of a workload or a Service include
its pods. Events survive agent restarts, and are also written to the journal.`,
		Example: `  nodelet events
  nodelet events deploy/web --watch
  nodelet events shop/web --type Warning -o json`,
		Args: cli.TargetArgs(0),
	}
	cmd.Flags().BoolVarP(&f.watch, "watch", "w", false, "stream new events until interrupted")
	cmd.Flags().StringVar(&f.types, "type", "", "show only events of this type: Normal or Warning")
	f.out = cli.AddOutput(cmd)
	f.SidecarSets, f.Applications = true, true
	f.NamesDeletedPods = true
	f.AddForList(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !slices.Contains([]string{"", corev1.EventTypeNormal, corev1.EventTypeWarning}, f.types) {
			return cli.WithExitCode(cli.ExitUsage, fmt.Errorf("invalid --type %q: must be Normal or Warning", f.types))
		}
		q, err := f.Query(cmd, args)
		if err != nil {
			return err
		}
		err = f.run(cmd, q)
		if f.watch && cmd.Context().Err() != nil {
			err = nil // an interrupt is the normal end of a watch
		}
		return err
	}
	return cmd
}

func (f *eventFlags) run(cmd *cobra.Command, q target.Query) error {
	ctx, w, c := cmd.Context(), cmd.OutOrStdout(), cli.ClientFor(cmd)
	list, err := c.Events(ctx, client.EventFilter{Type: f.types})
	if err != nil {
		return err
	}
	t, err := resolveForEvents(ctx, c, q)
	if err != nil && !target.IsNotFound(err) {
		return err
	}
	list.Items = slices.DeleteFunc(list.Items, func(e corev1.Event) bool { return !t.MatchesEventObject(e.InvolvedObject) })
	if err != nil && len(list.Items) == 0 && q.CanHavePods() { // not a failure, because events outlive their objects
		cli.PrintLabeled(cmd.ErrOrStderr(), "Warning:", err.Error())
	}
	switch {
	case f.out.Structured() && !f.watch:
		return f.out.Print(w, list)
	case !f.watch && len(list.Items) == 0:
		_, err := fmt.Fprintln(w, "no events in the last hour")
		return err
	}
	if err := f.print(w, list.Items, true); err != nil || !f.watch {
		return err
	}
	return f.follow(ctx, w, c, t, list.ResourceVersion)
}

// resolveForEvents resolves a query. Events outlive their pods, so a name without a kind means a workload only if no event is
// about a pod of that name. Events of all types count, so that --type does not change the meaning of the name.
func resolveForEvents(ctx context.Context, c *client.Client, q target.Query) (target.Target, error) {
	t, notFound := c.Resolve(ctx, q)
	if !q.KindOmitted || !target.IsNotFound(notFound) {
		return t, notFound
	}
	all, err := c.Events(ctx, client.EventFilter{})
	if err != nil {
		return t, err
	}
	if slices.ContainsFunc(all.Items, func(e corev1.Event) bool { return t.MatchesEventObject(e.InvolvedObject) }) {
		return t, notFound
	}
	return c.Resolve(ctx, q.WithWorkloads())
}

// follow prints the target's events after a resource version, until ctx is canceled or the agent stops.
func (f *eventFlags) follow(ctx context.Context, w io.Writer, c *client.Client, t target.Target, after string) error {
	for event, err := range c.WatchEvents(ctx, client.EventFilter{Type: f.types, After: after}) {
		if err != nil {
			return err
		}
		object := event.InvolvedObject
		if t.IsStaleFor(object) {
			if t, err = c.Resolve(ctx, t.Query); err != nil && !target.IsNotFound(err) {
				return err
			}
		}
		if !t.MatchesEventObject(object) {
			continue
		}
		if err := f.print(w, []corev1.Event{event}, false); err != nil {
			return err
		}
	}
	return nil
}

// print prints events as table rows, or as one document each.
func (f *eventFlags) print(w io.Writer, list []corev1.Event, header bool) error {
	if !f.out.Structured() {
		return printEvents(w, list, header, f.watch, time.Now())
	}
	for i := range list {
		if err := f.out.PrintDocument(w, list[i]); err != nil {
			return err
		}
	}
	return nil
}

// watchedEventsWidth is the width of a terminal on which a watch has room for the messages beside the other columns.
const watchedEventsWidth = 140

// printEvents prints events as a table. Columns have a minimum width, so that the later rows of a watch roughly align.
func printEvents(w io.Writer, list []corev1.Event, header, isWatch bool, now time.Time) error {
	table := cli.TableLayout{Header: "NAMESPACE\tLAST SEEN\tTYPE\tREASON\tOBJECT\tMESSAGE", Width: cli.WidthOf(w), CellMin: 12}
	if isWatch && table.Width < watchedEventsWidth { // the later rows are unknown, and all rows should look alike
		table.MovedMin = 1
	}
	var rows []string
	if header {
		rows = append(rows, table.Header)
	}
	for i := range list {
		e := &list[i]
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%s", printable.Line(e.InvolvedObject.Namespace), lastSeen(e, now), e.Type,
			e.Reason, printable.Line(objectName(e.InvolvedObject)), printable.Line(eventText(e))))
	}
	return table.Print(w, rows)
}

// eventText prefers the summary of an event, which begins with the cause.
func eventText(e *corev1.Event) string {
	return strings.TrimSpace(cmp.Or(e.Annotations[events.SummaryAnnotation], e.Message))
}

// lastSeen formats an event's age and count, as kubectl does.
func lastSeen(e *corev1.Event, now time.Time) string {
	age := func(t metav1.Time) string { return duration.HumanDuration(max(now.Sub(t.Time), 0)) }
	if e.Count > 1 {
		return fmt.Sprintf("%s (x%d over %s)", age(e.LastTimestamp), e.Count, age(e.FirstTimestamp))
	}
	return age(e.LastTimestamp)
}

// objectName formats an event's involved object, such as pod/web{app} or node/edge.
func objectName(o corev1.ObjectReference) string {
	name := strings.ToLower(o.Kind) + "/" + o.Name
	if at := strings.IndexByte(o.FieldPath, '{'); at >= 0 {
		name += o.FieldPath[at:]
	}
	return name
}
