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

// hotVersions are the images that a sidecar is upgraded to, in turn; its empty slot runs
// the image of all other pods.
func hotVersions() []string { return []string{"nodelet.local/busybox:2", "nodelet.local/busybox:3"} }

// hotImages builds these images.
func hotImages(ctx context.Context) (map[string]v1.Image, error) {
	images := map[string]v1.Image{}
	for i, name := range hotVersions() {
		image, err := testenv.Busybox(ctx, strconv.Itoa(i+2))
		if err != nil {
			return nil, err
		}
		images[name] = image
	}
	return images, nil
}

// hotSet is a set with one sidecar that is upgraded hot.
func hotSet(image string) string {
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

const hotPod = `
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

// hot upgrades a sidecar hot, and compares it with the calls that it needs: in both slots
// a container is stopped, made and started.
func (b *bench) hot(ctx context.Context) error {
	m := measure{key: "HotUpgrade", title: "SidecarSet written to hot upgrade done", unit: unitTime, goal: "direct + 100 ms"}
	if err := b.agent.write("hot-set", hotSet(hotVersions()[0])); err != nil {
		return err
	}
	if err := b.agent.write("hot", hotPod); err != nil {
		return err
	}
	if err := b.slotsStarted(ctx, time.Time{}, new(time.Time)); err != nil {
		return err
	}
	time.Sleep(2 * time.Second) // it is to be found ready with what it has
	for i := range b.o.samples {
		took, err := b.raw.hot(ctx)
		if err != nil {
			return err
		}
		b.results.took(m, subjectRaw, took)
		began := time.Now()
		if err := b.agent.write("hot-set", hotSet(hotVersions()[(i+1)%2])); err != nil {
			return err
		}
		var at time.Time
		if err := b.slotsStarted(ctx, began, &at); err != nil {
			return err
		}
		b.results.took(m, b.agent.subject, at.Sub(began))
	}
	return b.clear(ctx)
}

// slotsStarted waits until both slots were started since a moment, and returns when the
// second one was.
func (b *bench) slotsStarted(ctx context.Context, since time.Time, at *time.Time) error {
	return b.agent.await(ctx, pollCoarse, func() (bool, error) {
		list, err := b.raw.instances(ctx, "hot")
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

// hot does to one container twice what a hot upgrade does to two of them.
func (r *raw) hot(ctx context.Context) (took time.Duration, err error) {
	p, err := r.pod(ctx, r.name())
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
