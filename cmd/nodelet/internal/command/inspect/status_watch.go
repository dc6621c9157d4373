package inspect

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
)

// watchPeriod is the polling interval of status --watch.
const watchPeriod = 500 * time.Millisecond

// rows returns the table of a watch. A SidecarSet has a row before its pods.
func (s *snapshot) rows(table podTable) []string {
	rows := table.rows(s.Workloads, s.Pods)
	if len(s.SidecarSets) == 0 {
		return rows
	}
	counts, rollout := s.SidecarSets[0].Status, s.sidecarSet().Rollout
	cells := fmt.Sprintf("-\t%s\t%d/%d\t%s\t-\t-", s.Query, counts.ReadyPods, counts.MatchedPods, rollout.Reason)
	return slices.Insert(rows, 1, table.row(cells, "-\t-", printable.Line(rollout.Message)))
}

// watchStatus prints the table and then its changed rows, or a document for each change, until it fails or ctx is
// canceled.
func watchStatus(ctx context.Context, w io.Writer, c *client.Client, out *cli.Output, s snapshot) error {
	// Rows are compared at a fixed time, so that a growing age does not count as a change.
	fixed := podTable{now: time.Now(), wide: out.Format == cli.OutputWide}
	q := s.Query
	var before []string
	table := growingTable{width: cli.WidthOf(w)}
	for {
		rows := s.rows(fixed)
		var err error
		switch {
		case slices.Equal(rows, before):
		case !out.Structured():
			shown := s.rows(podTable{now: time.Now(), wide: fixed.wide})
			_, err = io.WriteString(w, table.changedRows(before, rows, shown))
		case len(s.Pods) == 0 && s.IsPod(): // a deleted pod has no document
		default:
			err = out.PrintDocument(w, s.document())
		}
		before = rows
		if err != nil || !host.Sleep(ctx, watchPeriod) {
			return err
		}
		if s, err = takeSnapshot(ctx, c, q); err != nil && !target.IsNotFound(err) {
			return err
		}
	}
}

// growingTable aligns successive tables. A column never shrinks, so later rows stay below their header.
type growingTable struct {
	widest []string
	width  int // of the terminal, or 0
}

func (t *growingTable) lines(rows []string) []string {
	for _, row := range rows {
		for i, cell := range strings.Split(row, "\t") {
			if i == len(t.widest) {
				t.widest = append(t.widest, "")
			}
			if len(cell) > len(t.widest[i]) {
				t.widest[i] = cell
			}
		}
	}
	return cli.TableLayout{Header: rows[0], Width: t.width}.Format(append([]string{strings.Join(t.widest, "\t")}, rows...))[1:]
}

// changedRows returns a line for each row that differs between before and after, and for each deleted object. shown has
// the rows of after with their current ages.
func (t *growingTable) changedRows(before, after, shown []string) string {
	objectOf := func(row string) string {
		cells := strings.SplitN(row, "\t", 3)
		return cells[0] + "\t" + cells[1]
	}
	for _, row := range before {
		if !slices.ContainsFunc(after, func(other string) bool { return objectOf(other) == objectOf(row) }) {
			shown = append(shown, objectOf(row)+"\t-\tDeleted\t")
		}
	}
	var text strings.Builder
	for i, line := range t.lines(shown) {
		if i >= len(after) || !slices.Contains(before, after[i]) {
			text.WriteString(line)
		}
	}
	return text.String()
}
