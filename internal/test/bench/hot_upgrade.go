package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// upgradeImageNames returns the images that upgrades alternate between. The idle hot-upgrade container runs the default busybox image.
func upgradeImageNames() []string {
	return []string{"nodelet.local/busybox:2", "nodelet.local/busybox:3"}
}

// buildUpgradeImages builds the images of upgradeImageNames.
func buildUpgradeImages(ctx context.Context) (map[string]v1.Image, error) {
	images := map[string]v1.Image{}
	for i, name := range upgradeImageNames() {
		image, err := testenv.Busybox(ctx, strconv.Itoa(i+2))
		if err != nil {
			return nil, err
		}
		images[name] = image
	}
	return images, nil
}

// hotUpgradeSidecarSet returns a SidecarSet with one hot upgrade container.
func hotUpgradeSidecarSet(image string) string {
	return fmt.Sprintf(`
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: hot}
spec:
  selector: {matchLabels: {app: hot}}
  containers:
  - name: mesh
    image: %s
    command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
    upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: %q}
`, image, testenv.BusyboxImage)
}

const hotUpgradePod = `
apiVersion: v1
kind: Pod
metadata: {name: hot, namespace: bench, labels: {app: hot}}
spec:
  terminationGracePeriodSeconds: 2
  containers:
  - name: main
    image: "nodelet.local/busybox:1"
    command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
`

// hotUpgrade compares a hot upgrade with the equivalent raw CRI calls: a stop, create and start of both containers.
func (b *bench) hotUpgrade(ctx context.Context) error {
	m := metric{key: "HotUpgrade", title: "SidecarSet written to hot upgrade done", unit: unitTime}
	if err := b.agent.write("hot-set", hotUpgradeSidecarSet(upgradeImageNames()[0])); err != nil {
		return err
	}
	if err := b.agent.write("hot", hotUpgradePod); err != nil {
		return err
	}
	if err := b.awaitBothStarted(ctx, time.Time{}, new(time.Time)); err != nil {
		return err
	}
	time.Sleep(2 * time.Second) // let the agent observe the first version as ready
	for i := range b.o.samples {
		took, err := b.cri.hotUpgrade(ctx)
		if err != nil {
			return err
		}
		b.results.addDuration(m, subjectRawCRI, took)
		began := time.Now()
		if err := b.agent.write("hot-set", hotUpgradeSidecarSet(upgradeImageNames()[(i+1)%2])); err != nil {
			return err
		}
		var at time.Time
		if err := b.awaitBothStarted(ctx, began, &at); err != nil {
			return err
		}
		b.results.addDuration(m, b.agent.subject, at.Sub(began))
	}
	return b.clear(ctx)
}

// awaitBothStarted waits until both hot-upgrade containers have started after since, and stores the later start time in at.
func (b *bench) awaitBothStarted(ctx context.Context, since time.Time, at *time.Time) error {
	return b.agent.await(ctx, pollCoarse, func() (bool, error) {
		list, err := b.cri.containerStatuses(ctx, "hot")
		started := map[string]bool{}
		for _, s := range list {
			when, name := time.Unix(0, s.GetStartedAt()), s.GetMetadata().GetName()
			if name == "main" || s.GetState() != runtimeapi.ContainerState_CONTAINER_RUNNING || !when.After(since) {
				continue
			}
			started[name] = true
			if when.After(*at) {
				*at = when
			}
		}
		return len(started) == 2, err
	})
}

// hotUpgrade replaces one container twice, which takes the same CRI calls as a hot upgrade.
func (r *rawCRIClient) hotUpgrade(ctx context.Context) (took time.Duration, err error) {
	p, err := r.runPod(ctx, r.nextPodName())
	if err != nil {
		return 0, err
	}
	began := time.Now()
	for range 2 {
		if _, err := r.rt.StopContainer(ctx, &runtimeapi.StopContainerRequest{ContainerId: p.container, Timeout: 2}); err != nil {
			return 0, fmt.Errorf("cannot stop a container: %w", err)
		}
		p.main.Metadata.Attempt++
		if err := r.start(ctx, &p); err != nil {
			return 0, err
		}
	}
	at, err := r.started(ctx, p.container)
	if err != nil {
		return 0, err
	}
	return at.Sub(began), r.remove(ctx, p)
}
