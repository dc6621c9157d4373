package main

import (
	"cmp"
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
	cri     *rawCRIClient
	results *results
	agent   *agent
	runtime *testenv.Containerd
	// settings, if set, are applied with a restart of containerd, before the agent starts.
	settings *testenv.Settings
}

// stage is one measurement of a running agent.
type stage struct {
	name        string
	run         func(context.Context) error
	once        bool // only in the first round
	onlyNodelet bool
	crun        bool // also with crun
	baselines   bool // also with the earlier versions
}

// measures reports whether a stage applies to a subject.
func (b *bench) measures(s stage, subject string) bool {
	switch {
	case subject == subjectKubelet:
		return !s.onlyNodelet
	case subject == subjectCrun:
		return s.crun
	case b.o.baselines[subject] != "":
		return s.baselines
	}
	return true
}

// stages returns the selected stages of a subject in a round.
func (b *bench) stages(subject string, round int) []stage {
	return slices.DeleteFunc([]stage{
		{name: "empty", run: b.memoryIdle},
		{name: "typical", run: b.typical, baselines: true},
		{name: "single", run: b.singlePod, crun: true, baselines: true},
		{name: "restart", run: b.restart},
		{name: "swap", run: b.imageUpdate, onlyNodelet: true, crun: true},
		{name: "hot", run: b.hotUpgrade, onlyNodelet: true},
		{name: "burst", run: b.burst, crun: true, baselines: true},
		{name: "idle", run: b.idle, once: true},
		{name: "flushes", run: b.flushes, once: true, onlyNodelet: true},
		{name: "workloads", run: b.workloads, once: true, onlyNodelet: true},
		{name: "rollback", run: b.rollback, once: true, onlyNodelet: true}, // after the stages that measure memory
		{name: "release", run: b.release, once: true, onlyNodelet: true},
		{name: "copy", run: b.claimCopy, onlyNodelet: true},
		{name: "cluster", run: b.cluster, once: true}, // last: it restarts the agent as a node
	}, func(s stage) bool {
		done := s.once && round > 0
		return !b.o.stages.MatchString(s.name) || done || !b.measures(s, subject)
	})
}

// measuresRawCRI reports whether the raw CRI baseline is measured alongside this agent. A kubelet would delete the
// baseline's pods.
func (b *bench) measuresRawCRI() bool { return b.agent.subject == subjectNodelet }

// isNodelet reports whether the agent is nodelet, on any OCI runtime.
func (b *bench) isNodelet() bool { return b.agent.subject != subjectKubelet }

// onContainerd runs the selected stages of each agent.
func onContainerd(ctx context.Context, o options, dir string, r *results) error {
	subjects := append([]string{subjectNodelet}, o.baselineSubjects()...)
	if o.crun != "" {
		subjects = append(subjects, subjectCrun)
	}
	if o.kubelet != "" {
		subjects = append(subjects, subjectKubelet)
	}
	return takeTurns(o.rounds, subjects, func(subject string, round int) error {
		b := &bench{o: o, results: r}
		if len(b.stages(subject, round)) == 0 {
			return nil
		}
		return b.onNewContainerd(ctx, subject, filepath.Join(dir, fmt.Sprint(subject, round)), func() error { return b.runStages(ctx, round) })
	})
}

// takeTurns measures each subject once in each round, in an order that alternates between rounds.
func takeTurns(rounds int, subjects []string, measure func(subject string, round int) error) error {
	subjects = slices.Clone(subjects)
	for round := range rounds {
		for _, subject := range subjects {
			if err := measure(subject, round); err != nil {
				return err
			}
		}
		slices.Reverse(subjects)
	}
	return nil
}

// onNewContainerd measures one agent on a fresh containerd, so that earlier runs do not affect its memory.
func (b *bench) onNewContainerd(ctx context.Context, subject, dir string, measure func() error) (err error) {
	images, err := buildUpgradeImages(ctx)
	if err != nil {
		return err
	}
	o := testenv.Options{Dir: filepath.Join(dir, "c"), Flavor: testenv.Flavor(b.o.flavor)}
	if subject == subjectCrun {
		o.OCIRuntime = b.o.crun
	}
	if b.runtime, err = testenv.Start(ctx, o); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.runtime.Stop(context.WithoutCancel(ctx))) }() //nolint:forbidigo // to clean up after an interrupt
	if err := b.runtime.Import(ctx, images); err != nil {
		return err
	}
	if b.settings != nil {
		if err := b.runtime.Reconfigure(ctx, *b.settings); err != nil {
			return err
		}
	}
	conn, err := b.runtime.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if b.cri, err = newDirectClient(conn, filepath.Join(dir, "r"), b.o.hostNetwork); err != nil {
		return err
	}
	if subject == subjectKubelet {
		b.agent = newKubelet(b.o.kubelet, filepath.Join(dir, "a"), b.runtime.Endpoint())
	} else {
		b.agent = newNodelet(b.o, filepath.Join(dir, "a"), b.runtime.Endpoint())
		b.agent.subject, b.agent.args[0] = subject, cmp.Or(b.o.baselines[subject], b.o.nodelet)
	}
	return b.withAgent(ctx, measure)
}

// withAgent starts the agent, measures it, and leaves the runtime empty.
func (b *bench) withAgent(ctx context.Context, measure func() error) (err error) {
	b.agent.hostNetwork = b.o.hostNetwork
	if err := b.agent.start(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.agent.stop(), b.cri.removeSandboxes(ctx)) }()
	// A first pod shows that the agent is ready.
	if _, err := b.agent.apply("first"); err != nil {
		return err
	}
	if err := b.awaitRunning(ctx, 1); err != nil {
		return err
	}
	if err := b.clear(ctx); err != nil {
		return err
	}
	return measure()
}

func (b *bench) runStages(ctx context.Context, round int) error {
	for _, s := range b.stages(b.agent.subject, round) {
		fmt.Fprintf(os.Stderr, "round %d: %s: %s\n", round+1, b.agent.subject, s.name)
		if err := s.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}
