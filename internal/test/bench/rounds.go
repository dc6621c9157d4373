package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// bench measures one agent at a time on a private containerd.
type bench struct {
	o       options
	raw     *raw
	results *results
	agent   *agent
}

// stage is one measurement of a running agent.
type stage struct {
	name        string
	run         func(context.Context) error
	once        bool // only in the first round
	onlyNodelet bool
}

func (b *bench) stages() []stage {
	return slices.DeleteFunc([]stage{
		{name: "empty", run: b.memoryIdle},
		{name: "single", run: b.single},
		{name: "restart", run: b.restart},
		{name: "swap", run: b.swap, onlyNodelet: true},
		{name: "hot", run: b.hot, onlyNodelet: true},
		{name: "burst", run: b.burst},
		{name: "idle", run: b.idle},
		{name: "flushes", run: b.flushes, once: true, onlyNodelet: true},
		{name: "workloads", run: b.workloads, once: true, onlyNodelet: true},
		{name: "cluster", run: b.cluster, once: true}, // last: it restarts the agent as a node
	}, func(s stage) bool { return !b.o.stages.MatchString(s.name) })
}

// direct reports whether the direct calls are measured now. A kubelet would delete their pods.
func (b *bench) direct() bool { return b.agent.subject == subjectNodelet }

// onContainerd gives the agents turns on one containerd, in an order that alternates between rounds.
func onContainerd(ctx context.Context, o options, dir string, r *results) (err error) {
	b := &bench{o: o, results: r}
	if len(b.stages()) == 0 {
		return nil
	}
	c, err := testenv.Start(ctx, testenv.Options{Dir: filepath.Join(dir, "c"), Flavor: testenv.Flavor(o.flavor)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Stop(context.WithoutCancel(ctx))) }() //nolint:forbidigo // to clean up after an interrupt
	if err := importHot(ctx, c); err != nil {
		return err
	}
	conn, err := c.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if b.raw, err = newRaw(conn, filepath.Join(dir, "r"), o.hostNetwork); err != nil {
		return err
	}
	for round := range o.rounds {
		agents := []*agent{newNodelet(o.nodelet, filepath.Join(dir, fmt.Sprint("n", round)), c.Endpoint())}
		if o.kubelet != "" {
			agents = append(agents, newKubelet(o.kubelet, filepath.Join(dir, fmt.Sprint("k", round)), c.Endpoint()))
		}
		if round%2 == 1 {
			slices.Reverse(agents)
		}
		for _, b.agent = range agents {
			if err := b.turn(ctx, round); err != nil {
				return err
			}
		}
	}
	return nil
}

// turn starts the agent, runs its stages, and leaves the runtime empty.
func (b *bench) turn(ctx context.Context, round int) (err error) {
	b.agent.hostNetwork = b.o.hostNetwork
	if err := b.agent.start(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.agent.stop(), b.raw.sweep(ctx)) }()
	// A first pod shows that the agent is ready.
	if _, err := b.agent.apply("first"); err != nil {
		return err
	}
	if err := b.running(ctx, 1); err != nil {
		return err
	}
	if err := b.clear(ctx); err != nil {
		return err
	}
	for _, s := range b.stages() {
		if s.once && round > 0 || s.onlyNodelet && !b.direct() {
			continue
		}
		fmt.Fprintf(os.Stderr, "round %d: %s: %s\n", round+1, b.agent.subject, s.name)
		if err := s.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}
