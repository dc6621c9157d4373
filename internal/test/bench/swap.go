package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// swap measures the downtime of an in-place image swap. A standalone kubelet replaces the whole pod instead.
func (b *bench) swap(ctx context.Context) error {
	pause := measure{key: "Swap", title: "image swap: old exit to new start", unit: unitTime}
	start := measure{key: "SwapStart", title: "the same, against StartContainer alone", unit: unitTime, goal: "1.5 x direct"}
	if _, err := b.agent.apply("swap"); err != nil {
		return err
	}
	if err := b.running(ctx, 1); err != nil {
		return err
	}
	for i := range b.o.samples {
		down, starting, err := b.raw.swap(ctx)
		if err != nil {
			return err
		}
		b.results.took(pause, subjectRaw, down)
		b.results.took(start, subjectRaw, starting)
		began := time.Now()
		text := strings.Replace(manifest("swap", b.o.hostNetwork), testenv.BusyboxImage, hotVersions()[i%2], 1)
		if err := b.agent.write("swap", text); err != nil {
			return err
		}
		if down, err = b.downtime(ctx, "swap", began); err != nil {
			return err
		}
		b.results.took(pause, subjectNodelet, down)
		b.results.took(start, subjectNodelet, down)
	}
	return b.clear(ctx)
}

// swap creates a successor, stops the container and starts the successor. It returns the downtime, and the duration
// of the last call.
func (r *raw) swap(ctx context.Context) (down, starting time.Duration, err error) {
	p, err := r.pod(ctx, r.name())
	if err != nil {
		return 0, 0, err
	}
	time.Sleep(pollCoarse) // the shell must install its trap
	old := p.container
	p.main.Metadata.Attempt++
	if err := r.create(ctx, &p); err != nil {
		return 0, 0, err
	}
	if _, err := r.rt.StopContainer(ctx, &runtimeapi.StopContainerRequest{ContainerId: old, Timeout: 2}); err != nil {
		return 0, 0, fmt.Errorf("cannot stop a container: %w", err)
	}
	began := time.Now()
	if _, err := r.rt.StartContainer(ctx, &runtimeapi.StartContainerRequest{ContainerId: p.container}); err != nil {
		return 0, 0, fmt.Errorf("cannot start a container: %w", err)
	}
	starting = time.Since(began)
	ended, err := r.rt.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: old})
	if err != nil {
		return 0, 0, err
	}
	at, err := r.started(ctx, p.container)
	if err != nil {
		return 0, 0, err
	}
	return at.Sub(time.Unix(0, ended.GetStatus().GetFinishedAt())), starting, r.remove(ctx, p)
}
