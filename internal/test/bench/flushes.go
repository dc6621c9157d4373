package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"
)

// commitsMetric counts the commits of nodelet's state file, and flushesOfCommit is how often
// one flushes the disk: the data, then what says that they count.
const (
	commitsMetric   = "nodelet_state_write_duration_seconds_count "
	flushesOfCommit = 2
)

// settling is longer than nodelet lets a write wait for company.
const settling = 10 * time.Second

// flushes counts how often nodelet flushes the disk for the start of a pod, and in the
// minute after that. The runtime's own flushes are not in it.
func (b *bench) flushes(ctx context.Context) error {
	time.Sleep(settling)
	before, err := b.agent.commits(ctx)
	if err != nil {
		return err
	}
	if _, err := b.agent.apply("flushes"); err != nil {
		return err
	}
	time.Sleep(settling)
	started, err := b.agent.commits(ctx)
	if err != nil {
		return err
	}
	time.Sleep(time.Minute)
	idle, err := b.agent.commits(ctx)
	if err != nil {
		return err
	}
	b.results.add(measure{key: "StartFlushes", title: "disk flushes to start a pod", unit: unitFlushes, goal: "4"},
		subjectNodelet, flushesOfCommit*(started-before))
	b.results.add(measure{key: "IdleFlushes", title: "disk flushes in an idle minute", unit: unitFlushes, goal: "0"}, subjectNodelet,
		flushesOfCommit*(idle-started))
	return b.clear(ctx)
}

// commits returns how often nodelet has committed to its state file.
func (a *agent) commits(ctx context.Context) (n float64, err error) {
	err = a.ask(ctx, "/metrics", func(r io.Reader) error {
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
