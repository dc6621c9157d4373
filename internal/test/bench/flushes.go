package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/node/housekeeping"
)

// commitsMetric counts state file commits. Each commit flushes twice: the data pages, then the meta page.
const (
	commitsMetric    = "nodelet_state_write_duration_seconds_count "
	flushesPerCommit = 2
)

// commitWait exceeds the time until nodelet has stored the result of a release: the next housekeeping, and the batching of writes.
const commitWait = housekeeping.Period + 10*time.Second

// flushes counts nodelet's disk flushes during a pod start and the following minute. It excludes the runtime's flushes.
func (b *bench) flushes(ctx context.Context) error {
	time.Sleep(commitWait)
	before, err := b.agent.commits(ctx)
	if err != nil {
		return err
	}
	if _, err := b.agent.apply("flushes"); err != nil {
		return err
	}
	time.Sleep(commitWait)
	started, err := b.agent.commits(ctx)
	if err != nil {
		return err
	}
	time.Sleep(time.Minute)
	idle, err := b.agent.commits(ctx)
	if err != nil {
		return err
	}
	b.results.add(metric{key: "StartFlushes", title: "disk flushes to start a pod", unit: unitFlushes},
		subjectNodelet, flushesPerCommit*(started-before))
	b.results.add(metric{key: "IdleFlushes", title: "disk flushes in an idle minute", unit: unitFlushes}, subjectNodelet,
		flushesPerCommit*(idle-started))
	return b.clear(ctx)
}

// commits returns how often nodelet has committed to its state file.
func (a *agent) commits(ctx context.Context) (n float64, err error) {
	err = a.get(ctx, "/metrics", func(r io.Reader) error {
		lines := bufio.NewScanner(r)
		for lines.Scan() {
			if value, is := strings.CutPrefix(lines.Text(), commitsMetric); is {
				n, err = strconv.ParseFloat(value, 64)
				return err
			}
		}
		return errors.Join(lines.Err(), errors.New("the metrics of nodelet lack "+commitsMetric))
	})
	return n, err
}
