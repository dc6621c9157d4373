package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// exitCount is the number of container exits whose cost is measured.
const exitCount = 200

// idlePeriod is how long a large idle node is measured. It covers one PLEG relist.
const idlePeriod = 60 * time.Second

// scale measures many pods on an in-memory runtime, which isolates the agent's own cost.
func scale(ctx context.Context, o options, dir string, r *results) error {
	for _, text := range strings.FieldsFunc(o.scale, func(c rune) bool { return c == ',' }) {
		n, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("cannot read the number of pods: %w", err)
		}
		if err := scaleTo(ctx, o, filepath.Join(dir, "s"+text), n, r); err != nil {
			return fmt.Errorf("with %d pods: %w", n, err)
		}
	}
	return nil
}

func scaleTo(ctx context.Context, o options, dir string, n int, r *results) error {
	return onFakeNode(ctx, o, dir, nil, func(node fakeNode) error {
		s := &largeNode{n: n, cri: node.cri, agent: node.agent, results: r}
		for _, step := range []func(context.Context) error{s.measureStart, s.measureExits, s.measureIdle} {
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// largeNode is a node with many pods.
type largeNode struct {
	n       int
	cri     *fakecri.Server
	agent   *agent
	results *results
}

func (n *largeNode) add(key, title, unit string, value float64) {
	n.results.add(metric{key: fmt.Sprintf("%s%d", key, n.n), title: fmt.Sprintf("%d pods on a fake runtime: %s", n.n, title), unit: unit},
		subjectNodelet, value)
}

// attempts counts the running containers, and how many of them have restarted.
func (n *largeNode) attempts() (running, restarted int) {
	for _, c := range n.cri.Snapshot().Containers {
		if c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
			running++
			if c.Attempt > 0 {
				restarted++
			}
		}
	}
	return running, restarted
}

// measureStart starts all pods.
func (n *largeNode) measureStart(ctx context.Context) error {
	if err := n.agent.awaitReady(ctx, 0); err != nil {
		return err
	}
	time.Sleep(2 * time.Second) // let it settle
	_, empty, err := memory(n.agent.pid())
	if err != nil {
		return err
	}
	before, err := cpu(n.agent.pid())
	if err != nil {
		return err
	}
	began, err := n.agent.apply(numbered("pod", n.n)...)
	if err != nil {
		return err
	}
	if err := n.agent.await(ctx, pollCoarse, func() (bool, error) { running, _ := n.attempts(); return running == n.n, nil }); err != nil {
		return err
	}
	took := time.Since(began)
	time.Sleep(5 * time.Second) // let it settle
	after, err := cpu(n.agent.pid())
	if err != nil {
		return err
	}
	_, full, err := memory(n.agent.pid())
	if err != nil {
		return err
	}
	n.add("FakeFill", "time to start them all", unitTime, float64(took))
	n.add("FakeStart", "CPU time of the agent for the start of one", unitTime, float64(after-before)/float64(n.n))
	n.add("FakeMemory", "anonymous memory of each", unitBytes, (full-empty)/float64(n.n))
	return nil
}

// measureExits measures the CPU time of a container exit and restart.
func (n *largeNode) measureExits(ctx context.Context) error {
	before, err := cpu(n.agent.pid())
	if err != nil {
		return err
	}
	exited := 0
	for _, c := range n.cri.Snapshot().Containers {
		if exited == exitCount {
			break
		}
		if err := n.cri.Exit(c.ID, 1, "Error"); err != nil {
			return err
		}
		exited++
	}
	err = n.agent.await(ctx, pollCoarse, func() (bool, error) {
		running, restarted := n.attempts()
		return running == n.n && restarted == exited, nil
	})
	if err != nil {
		return err
	}
	time.Sleep(2 * time.Second) // let it settle
	after, err := cpu(n.agent.pid())
	n.add("FakeExit", "CPU time of the agent for an exit and the restart", unitTime, float64(after-before)/float64(exited))
	return err
}

// measureIdle measures an idle node, which only relists.
func (n *largeNode) measureIdle(context.Context) error {
	spent, err := cpuDuring(n.agent.pid(), func() error { time.Sleep(idlePeriod); return nil })
	n.add("FakeIdle", "CPU time of the agent in an idle minute, its relist included", unitTime, float64(spent))
	return err
}

// simulate runs the simulator's benchmark and records its rate.
func simulate(ctx context.Context, o options, _ string, r *results) error {
	out, err := exec.CommandContext(ctx, "go", "test", "./internal/test/sim", "-run", "^$", "-bench", "^BenchmarkSimulator$", "-benchtime",
		fmt.Sprintf("%dx", o.sim)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot run the simulator: %w\n%s", err, out)
	}
	f := strings.Fields(string(out))
	for i, word := range f {
		if word != unitRate {
			continue
		}
		v, err := strconv.ParseFloat(f[i-1], 64)
		if err != nil {
			return fmt.Errorf("cannot read the speed of the simulator: %w", err)
		}
		r.add(metric{key: "Simulator", title: "simulator, with a check of all invariants after each step", unit: unitRate}, subjectNodelet, v)
		return nil
	}
	return fmt.Errorf("the simulator benchmark reported no rate:\n%s", out)
}
