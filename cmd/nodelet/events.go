package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/printable"
)

// eventFlags are the flags of the events command.
type eventFlags struct {
	targetFlags

	watch bool
	types string
	out   *output
}

func eventsCommand() *cobra.Command {
	var f eventFlags
	cmd := &cobra.Command{
		Use:   "events [TARGET]",
		Short: "Show the events of the node, a pod or a workload",
		Long: `Show up to 1000 events of the last hour, oldest first. Those of a workload or a Service include
its pods. Events survive agent restarts, and are also written to the journal.`,
		Example: `  nodelet events
  nodelet events deploy/web --watch
  nodelet events shop/web --type Warning -o json`,
		Args: targetArgs(0),
	}
	cmd.Flags().BoolVarP(&f.watch, "watch", "w", false, "stream new events until interrupted")
	cmd.Flags().StringVar(&f.types, "type", "", "show only events of this type: Normal or Warning")
	f.out = addOutput(cmd)
	f.SidecarSets = true
	f.addForList(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{}
		switch f.types {
		case "":
		case corev1.EventTypeNormal, corev1.EventTypeWarning:
			query.Set("fieldSelector", "type="+f.types)
		default:
			return &exitError{exitUsage, fmt.Errorf("invalid --type %q: must be Normal or Warning", f.types)}
		}
		q, err := f.query(cmd, args)
		if err != nil {
			return err
		}
		err = f.run(cmd, q, query)
		if f.watch && cmd.Context().Err() != nil {
			err = nil // an interrupt is the normal end of a watch
		}
		return err
	}
	return cmd
}

func (f *eventFlags) run(cmd *cobra.Command, q target.Query, query url.Values) error {
	ctx, w, c := cmd.Context(), cmd.OutOrStdout(), clientFor(cmd)
	var list corev1.EventList
	if err := c.get(ctx, "/events?"+query.Encode(), &list); err != nil {
		return err
	}
	t, err := c.resolve(ctx, q)
	if err != nil && !isTargetNotFound(err) {
		return err
	}
	list.Items = slices.DeleteFunc(list.Items, func(e corev1.Event) bool { return !t.MatchesEventObject(e.InvolvedObject) })
	if err != nil && len(list.Items) == 0 && q.CanHavePods() { // not a failure, because events outlive their objects
		fmt.Fprintln(cmd.ErrOrStderr(), "Warning:", err)
	}
	switch {
	case f.out.structured() && !f.watch:
		return f.out.print(w, list)
	case !f.watch && len(list.Items) == 0:
		_, err := fmt.Fprintln(w, "no events in the last hour")
		return err
	}
	if err := f.print(w, list.Items, true); err != nil || !f.watch {
		return err
	}
	query.Set("watch", "true")
	query.Set("resourceVersion", list.ResourceVersion)
	body, err := c.open(ctx, "/events?"+query.Encode())
	if err != nil {
		return err
	}
	return errors.Join(f.follow(ctx, w, c, t, body), body.Close())
}

// follow prints the target's events from a watch until ctx is canceled or the agent stops.
func (f *eventFlags) follow(ctx context.Context, w io.Writer, c *client, t target.Target, watch io.Reader) error {
	changes := json.NewDecoder(watch) //nolint:forbidigo // an unbounded stream from the trusted agent
	for {
		var change agentapi.WatchEvent
		err := changes.Decode(&change)
		if err != nil {
			return fmt.Errorf("lost the connection: the agent at %s has stopped: %w", c.socket, err)
		}
		object := change.Object.InvolvedObject
		if t.IsStaleFor(object) {
			if t, err = c.resolve(ctx, t.Query); err != nil && !isTargetNotFound(err) {
				return err
			}
		}
		if !t.MatchesEventObject(object) {
			continue
		}
		if err := f.print(w, []corev1.Event{change.Object}, false); err != nil {
			return err
		}
	}
}

// print prints events as table rows, or as one document each.
func (f *eventFlags) print(w io.Writer, list []corev1.Event, header bool) error {
	if !f.out.structured() {
		return printEvents(w, list, header, time.Now())
	}
	for i := range list {
		if err := f.out.printDocument(w, list[i]); err != nil {
			return err
		}
	}
	return nil
}

// printEvents prints events as a table. Columns have a minimum width, so that the later rows of a watch roughly align.
func printEvents(w io.Writer, list []corev1.Event, header bool, now time.Time) error {
	if len(list) == 0 && !header {
		return nil
	}
	table := tabwriter.NewWriter(w, 12, 8, 3, ' ', 0)
	if header {
		fmt.Fprintln(table, "NAMESPACE\tLAST SEEN\tTYPE\tREASON\tOBJECT\tMESSAGE")
	}
	for i := range list {
		e := &list[i]
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", printable.Line(e.InvolvedObject.Namespace), lastSeen(e, now), e.Type, e.Reason,
			printable.Line(objectName(e.InvolvedObject)), printable.Line(strings.TrimSpace(e.Message)))
	}
	return table.Flush()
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
