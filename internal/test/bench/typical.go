package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// typicalPod has two emptyDir volumes, an init container and two more containers.
type typicalPod struct {
	hostNetwork           bool
	initImage, initScript string
	image, program        string // of the main container
	main                  string // more fields of the main container
	mounts, volumes       string // more mounts of the main container, and their volumes
}

// typicalContainers is the number of containers that keep running in a [typicalPod].
const typicalContainers = 2

func newTypicalPod() typicalPod {
	return typicalPod{initImage: testenv.BusyboxImage, initScript: "touch /work/done", image: testenv.BusyboxImage, program: "sleep infinity"}
}

// spec returns the pod's spec in flow style, which fits a Pod and a template alike.
func (p typicalPod) spec() string {
	const work, logs = "{name: work, mountPath: /work}", "{name: logs, mountPath: /logs}"
	container := func(name, image, script, mounts, more string) string {
		return fmt.Sprintf("{name: %s, image: %q, command: [sh, -c, %q], volumeMounts: [%s], %s}", name, image, script, mounts, more)
	}
	untilSIGTERM := func(program string) string { return "trap 'exit 0' TERM; " + program + " & wait" }
	return fmt.Sprintf("{terminationGracePeriodSeconds: 2, hostNetwork: %t, "+
		"volumes: [{name: work, emptyDir: {}}, {name: logs, emptyDir: {}}, %s], initContainers: [%s], containers: [%s, %s]}",
		p.hostNetwork, p.volumes,
		container("init", p.initImage, p.initScript, work, ""),
		container("main", p.image, untilSIGTERM(p.program), work+", "+logs+", "+p.mounts, p.main),
		container("helper", testenv.BusyboxImage, untilSIGTERM("sleep infinity"), logs, ""))
}

func typicalManifest(name string, hostNetwork bool) string {
	p := newTypicalPod()
	p.hostNetwork = hostNetwork
	return fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s, namespace: bench}\nspec: %s\n", name, p.spec())
}

func typicalMetric() metric {
	return metric{key: "Typical", title: "typical pod: manifest written to all containers started", unit: unitTime}
}

// pauseBeforeSample lets the work of the previous sample end. The kubelet notices an exit at its next relist, which runs every
// second, so a fixed pause would start each sample at the same point of that period.
func pauseBeforeSample(ctx context.Context) error { return sleep(ctx, time.Second+rand.N(time.Second)) }

// typical starts one [typicalPod] at a time. It alternates with the raw CRI calls, so that both see the same noise.
func (b *bench) typical(ctx context.Context) error {
	for _, name := range numbered("typical", 2*b.o.samples) {
		if b.measuresRawCRI() {
			if err := b.startTypicalDirectly(ctx); err != nil {
				return err
			}
		}
		if err := b.startTypical(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// startTypicalDirectly records the start of a pod by raw CRI calls, and removes the pod.
func (b *bench) startTypicalDirectly(ctx context.Context) error {
	if err := pauseBeforeSample(ctx); err != nil {
		return err
	}
	began := time.Now()
	p, err := b.cri.runManifest(ctx, typicalManifest(b.cri.nextPodName(), b.o.hostNetwork))
	if err != nil {
		return err
	}
	if err := b.recordTypical(ctx, subjectRawCRI, p.name, began); err != nil {
		return err
	}
	return b.cri.remove(ctx, p)
}

// startTypical records the start of a pod by the agent, and removes the pod.
func (b *bench) startTypical(ctx context.Context, name string) error {
	if err := pauseBeforeSample(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := b.agent.write(name, typicalManifest(name, b.o.hostNetwork)); err != nil {
		return err
	}
	if err := b.recordTypical(ctx, b.agent.subject, name, began); err != nil {
		return err
	}
	return b.clear(ctx)
}

// recordTypical waits until all containers of a pod run, and records the last start, by the runtime's clock.
func (b *bench) recordTypical(ctx context.Context, subject, name string, began time.Time) error {
	var last int64
	err := b.agent.await(ctx, pollCoarse, func() (bool, error) {
		list, err := b.cri.containerStatuses(ctx, name)
		running := 0
		for _, s := range list {
			if s.GetState() == runtimeapi.ContainerState_CONTAINER_RUNNING {
				running, last = running+1, max(last, s.GetStartedAt())
			}
		}
		return running == typicalContainers, err
	})
	if err == nil {
		b.results.addDuration(typicalMetric(), subject, time.Unix(0, last).Sub(began))
	}
	return err
}
