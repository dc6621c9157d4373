package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

func imageUpdateMetrics() (downtime, total metric) {
	return metric{key: "Swap", title: "image update: old exit to new start", unit: unitTime},
		metric{key: "SwapTotal", title: "image update: manifest written to new start", unit: unitTime}
}

func imageUpdateManifest(image string, hostNetwork bool) string {
	return strings.Replace(manifest("swap", hostNetwork), testenv.BusyboxImage, image, 1)
}

// imageUpdate measures the downtime of an in-place image update. A standalone kubelet replaces the whole pod instead.
func (b *bench) imageUpdate(ctx context.Context) error {
	downtime, total := imageUpdateMetrics()
	if _, err := b.agent.apply("swap"); err != nil {
		return err
	}
	if err := b.awaitRunning(ctx, 1); err != nil {
		return err
	}
	for i := range b.o.samples {
		time.Sleep(pollCoarse) // let the shell install its SIGTERM trap
		if b.measuresRawCRI() {
			down, err := b.cri.updateImage(ctx)
			if err != nil {
				return err
			}
			b.results.addDuration(downtime, subjectRawCRI, down)
		}
		began := time.Now()
		if err := b.agent.write("swap", imageUpdateManifest(upgradeImageNames()[i%2], b.o.hostNetwork)); err != nil {
			return err
		}
		down, err := b.downtime(ctx, "swap", began)
		if err != nil {
			return err
		}
		started, err := b.cri.startTime(ctx, "swap")
		if err != nil {
			return err
		}
		b.results.addDuration(downtime, b.agent.subject, down)
		b.results.addDuration(total, b.agent.subject, started.Sub(began))
	}
	return b.clear(ctx)
}

// updateImage creates a replacement container, stops the old one and starts the replacement. It returns the downtime.
func (r *rawCRIClient) updateImage(ctx context.Context) (time.Duration, error) {
	p, err := r.runPod(ctx, r.nextPodName())
	if err != nil {
		return 0, err
	}
	time.Sleep(pollCoarse) // let the shell install its SIGTERM trap
	old := p.container
	p.main.Metadata.Attempt++
	if err := r.create(ctx, &p); err != nil {
		return 0, err
	}
	if _, err := r.rt.StopContainer(ctx, &runtimeapi.StopContainerRequest{ContainerId: old, Timeout: 2}); err != nil {
		return 0, fmt.Errorf("cannot stop a container: %w", err)
	}
	if _, err := r.rt.StartContainer(ctx, &runtimeapi.StartContainerRequest{ContainerId: p.container}); err != nil {
		return 0, fmt.Errorf("cannot start a container: %w", err)
	}
	exited, err := r.rt.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: old})
	if err != nil {
		return 0, err
	}
	at, err := r.started(ctx, p.container)
	if err != nil {
		return 0, err
	}
	return at.Sub(time.Unix(0, exited.GetStatus().GetFinishedAt())), r.remove(ctx, p)
}
