package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// probePeriod is the default periodSeconds.
const probePeriod = 10

// threeProbes returns the startup, liveness and readiness probes of every pod.
func threeProbes() string {
	return fmt.Sprintf(`    startupProbe: {exec: {command: ["true"]}, periodSeconds: %[1]d}
    livenessProbe: {exec: {command: ["true"]}, periodSeconds: %[1]d}
    readinessProbe: {exec: {command: ["true"]}, periodSeconds: %[1]d}
`, probePeriod)
}

// probeCost compares the CPU cost of a probe on a large node with direct ExecSync calls at the same rate. Both include the
// in-memory runtime. The agent's cost without probes is subtracted.
func probeCost(ctx context.Context, o options, dir string, r *results) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	p := &prober{n: o.probedPods, results: r}
	cri := fakecri.New(fakecri.Options{
		PullAny: true, JournalSize: 1000,
		Exec: func(context.Context, string, []string) (fakecri.ExecResult, bool) {
			p.execCalls.Add(1)
			return fakecri.ExecResult{}, true
		},
	})
	defer cri.Close()
	socket := filepath.Join(dir, "cri.sock")
	if err := cri.Listen(socket); err != nil {
		return err
	}
	for _, probes := range []string{"", threeProbes()} {
		p.agent = newNodelet(o, filepath.Join(dir, fmt.Sprint("n", len(probes))), "unix://"+socket)
		p.agent.probes = probes
		if err := p.agent.start(ctx); err != nil {
			return err
		}
		if err := errors.Join(p.measureIdle(ctx, probes != ""), p.agent.stop()); err != nil {
			return err
		}
	}
	return p.measureRawCRI(ctx, cri, "unix://"+socket)
}

// prober measures a node with many pods, with and without probes.
type prober struct {
	n         int
	agent     *agent
	results   *results
	execCalls atomic.Int64 // ExecSync calls received by the runtime
	idle      time.Duration
}

func (p *prober) record(subject string, spent time.Duration, probes int64) {
	p.results.addDuration(metric{
		key: fmt.Sprint("Probe", p.n), unit: unitTime,
		title: fmt.Sprintf("%d pods on a fake runtime, three probes each: CPU time of a probe, the runtime's included", p.n),
	}, subject, spent/time.Duration(max(probes, 1)))
}

// cpuTime is the CPU time of the agent and of the runtime, which is in this process.
func (p *prober) cpuTime() (time.Duration, error) {
	agent, err := cpu(p.agent.pid())
	if err != nil {
		return 0, err
	}
	own, err := cpu(os.Getpid())
	return agent + own, err
}

// measureIdle measures the CPU time of an otherwise idle node.
func (p *prober) measureIdle(ctx context.Context, probed bool) error {
	if _, err := p.agent.apply(numbered("pod", p.n)...); err != nil {
		return err
	}
	if err := p.agent.awaitReady(ctx, p.n); err != nil {
		return err
	}
	time.Sleep(5 * time.Second) // let it settle
	before, err := p.cpuTime()
	if err != nil {
		return err
	}
	execCalls := p.execCalls.Load()
	time.Sleep(idlePeriod)
	after, err := p.cpuTime()
	if err != nil {
		return err
	}
	if !probed {
		p.idle = after - before
		if _, err := p.agent.clear(); err != nil {
			return err
		}
		return p.agent.awaitReady(ctx, 0)
	}
	probes := p.execCalls.Load() - execCalls
	p.record(subjectNodelet, after-before-p.idle, probes)
	p.results.addDuration(metric{
		key: fmt.Sprint("ProbesIdle", p.n), unit: unitTime,
		title: fmt.Sprintf("CPU time excluding the %d probes of a minute", probes),
	}, subjectNodelet, p.idle)
	return nil
}

// measureRawCRI calls ExecSync directly at the probes' rate, for half the measurement period.
func (p *prober) measureRawCRI(ctx context.Context, cri *fakecri.Server, endpoint string) error {
	conn, err := grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	client, containers := runtimeapi.NewRuntimeServiceClient(conn), cri.Snapshot().Containers
	calls := 2 * p.n * int(idlePeriod/time.Second) / probePeriod / 2
	before, err := cpu(os.Getpid())
	if err != nil {
		return err
	}
	var all sync.WaitGroup
	var failed atomic.Pointer[error]
	pace := time.NewTicker(probePeriod * time.Second / time.Duration(2*p.n))
	for i := range calls {
		<-pace.C
		all.Go(func() {
			_, err := client.ExecSync(ctx, &runtimeapi.ExecSyncRequest{
				ContainerId: containers[i%len(containers)].ID, Cmd: []string{"true"},
				Timeout: 1,
			})
			if err != nil {
				failed.Store(&err)
			}
		})
	}
	pace.Stop()
	all.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	after, err := cpu(os.Getpid())
	p.record(subjectRawCRI, after-before, int64(calls))
	return err
}
