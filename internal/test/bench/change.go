package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

const (
	changes = 25
	// changeInterval keeps the agent from handling two changes together.
	changeInterval = 400 * time.Millisecond
)

// fakeNode is nodelet on an in-memory runtime.
type fakeNode struct {
	*agent
	cri *fakecri.Server
}

// onFakeNode runs a measurement. prepare, if not nil, precedes the start of the agent.
func onFakeNode(ctx context.Context, o options, dir string, prepare, measure func(fakeNode) error) error {
	socket := filepath.Join(dir, "cri.sock")
	cri := fakecri.New(fakecri.Options{PullAny: true, JournalSize: 1000})
	n := fakeNode{newNodelet(o, filepath.Join(dir, "n"), "unix://"+socket), cri}
	defer n.cri.Close()
	err := errors.Join(os.MkdirAll(n.path("manifests"), 0o700), n.cri.Listen(socket))
	if err == nil && prepare != nil {
		err = prepare(n)
	}
	if err == nil {
		err = n.start(ctx)
	}
	if err != nil {
		return err
	}
	return errors.Join(measure(n), n.stop())
}

// scalingTest runs a measurement at baseSize and at ten times that.
type scalingTest struct {
	key, what string
	baseSize  int
}

func (s scalingTest) run(dir string, r *results, cost func(dir string, size int) ([]time.Duration, error)) error {
	title := fmt.Sprintf("one label change with %d or %d %s", s.baseSize, 10*s.baseSize, s.what)
	m := metric{key: "Change" + s.key, title: title, unit: unitTime}
	for subject, size := range map[string]int{subjectBaseSize: s.baseSize, subjectTenfold: 10 * s.baseSize} {
		fmt.Fprintf(os.Stderr, "one change with %d %s\n", size, s.what)
		took, err := cost(filepath.Join(dir, fmt.Sprint(s.key, size)), size)
		if err != nil {
			return fmt.Errorf("with %d %s: %w", size, s.what, err)
		}
		for _, sample := range took {
			r.addDuration(m, subject, sample)
		}
	}
	return nil
}

// changeCost returns the agent's CPU time for each label change of the pod "changed", on a node with the given number
// of ready pods. Some samples include periodic work.
func (n fakeNode) changeCost(ctx context.Context, o options, pods int, setLabel func(value string) error) ([]time.Duration, error) {
	if err := n.awaitReady(ctx, pods); err != nil {
		return nil, err
	}
	time.Sleep(15 * time.Second) // for deferred writes and the first round of housekeeping
	profiled := make(chan error, 1)
	go func() {
		profiled <- n.profile(ctx, o, fmt.Sprint("profile?seconds=", int(changes*changeInterval/time.Second)))
	}()
	samples := make([]time.Duration, changes)
	var err error
	for i := 0; i < changes && err == nil; i++ {
		samples[i], err = cpuDuring(n.pid(), func() error {
			defer time.Sleep(changeInterval)
			return setLabel(fmt.Sprint("v", i))
		})
	}
	if err := errors.Join(err, <-profiled); err != nil {
		return nil, err
	}
	return samples, n.awaitPods(ctx, 1, func(p *corev1.Pod) bool { return p.Labels["step"] == fmt.Sprint("v", changes-1) })
}

// profile saves a profile if -profiles is set. Profiling adds to the measured cost.
func (n fakeNode) profile(ctx context.Context, o options, query string) error {
	if o.profiles == "" {
		return nil
	}
	return n.get(ctx, "/debug/pprof/"+query, func(r io.Reader) error {
		data, err := io.ReadAll(r)
		return errors.Join(err, os.WriteFile(filepath.Join(o.profiles, filepath.Base(filepath.Dir(n.dir))+".pprof"), data, 0o600))
	})
}

func labelled(value string) string {
	return strings.Replace(manifest("changed", false), "namespace: bench", "namespace: bench, labels: {step: "+value+"}", 1)
}

// standaloneCost runs changeCost on a standalone node with these additional manifest files. around, if not nil, wraps
// the measurement.
func standaloneCost(
	ctx context.Context, o options, dir string, files map[string]string, pods int, around func(fakeNode, func() error) error,
) (cost []time.Duration, err error) {
	files["changed"] = labelled("first")
	err = onFakeNode(ctx, o, dir, func(n fakeNode) (err error) {
		for name, text := range files {
			err = errors.Join(err, n.write(name, text))
		}
		return err
	}, func(n fakeNode) error {
		measure := func() (err error) {
			cost, err = n.changeCost(ctx, o, pods+1, func(value string) error { return n.write("changed", labelled(value)) })
			return err
		}
		if around != nil {
			return around(n, measure)
		}
		return measure()
	})
	return cost, err
}

func changeWithPods(ctx context.Context, o options, dir string, r *results) error {
	deployments := scalingTest{"Pods", "pods of Deployments", 200}.run(dir, r, func(dir string, size int) ([]time.Duration, error) {
		return standaloneCost(ctx, o, dir, map[string]string{"workloads": workloads(size/10, 10, 0)}, size, nil)
	})
	bare := scalingTest{"Bare", "pods with a file each", 200}.run(dir, r, func(dir string, size int) ([]time.Duration, error) {
		files := map[string]string{}
		for _, name := range numbered("pod", size) {
			files[name] = manifest(name, false)
		}
		return standaloneCost(ctx, o, dir, files, size, nil)
	})
	return errors.Join(deployments, bare)
}

func changeWithFiles(ctx context.Context, o options, dir string, r *results) error {
	return scalingTest{"Files", "files with a ConfigMap each", 100}.run(dir, r, func(dir string, size int) ([]time.Duration, error) {
		files := map[string]string{}
		for _, name := range numbered("settings", size) {
			files[name] = fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {text: %s}\n", name, strings.Repeat("x", 1000))
		}
		return standaloneCost(ctx, o, dir, files, 0, nil)
	})
}

func changeWithWatchers(ctx context.Context, o options, dir string, r *results) error {
	const pods = 100
	return scalingTest{"Watchers", "watches of 100 pods", 10}.run(dir, r, func(dir string, size int) ([]time.Duration, error) {
		files := map[string]string{"workloads": workloads(pods/10, 10, 0)}
		return standaloneCost(ctx, o, dir, files, pods, func(n fakeNode, measure func() error) error {
			var readers sync.WaitGroup
			defer readers.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			if err := errors.Join(n.awaitReady(ctx, pods+1), n.watchPods(ctx, size, &readers)); err != nil {
				return err
			}
			return measure()
		})
	})
}

// watchPods opens watches on the read-only Kubernetes API, and reads them until ctx is done.
func (n fakeNode) watchPods(ctx context.Context, count int, readers *sync.WaitGroup) error {
	api, err := n.podAPI(ctx)
	if err != nil {
		return err
	}
	for range count {
		events, err := api.watch(ctx, "")
		if err != nil {
			return err
		}
		readers.Go(func() { _, _ = io.Copy(io.Discard, events); _ = events.Close() })
	}
	return nil
}

func changeWithServices(ctx context.Context, o options, dir string, r *results) error {
	return scalingTest{"Services", "Services of a cluster", 200}.run(dir, r, func(dir string, size int) (cost []time.Duration, err error) {
		plane, err := startCluster(ctx, filepath.Join(dir, "controlplane"))
		if err != nil {
			return nil, err
		}
		defer plane.Stop()
		err = onFakeNode(ctx, o, dir, func(n fakeNode) error {
			n.args = append(n.args, "--kubeconfig", plane.node)
			return plane.kubectl(ctx, services(size, 1)+"---\n"+labelled("first"), "create", "-f", "-")
		}, func(n fakeNode) (err error) {
			cost, err = n.changeCost(ctx, o, 1, func(value string) error {
				return plane.kubectl(ctx, "", "label", "-n", "bench", "--overwrite", "pod/changed", "step="+value)
			})
			return err
		})
		return cost, err
	})
}

// job measures the memory that a finished Job keeps.
func job(ctx context.Context, o options, dir string, r *results) error {
	const completions = 500
	return onFakeNode(ctx, o, filepath.Join(dir, "Job"), nil, func(n fakeNode) error {
		footprint := func(key, title string) error {
			time.Sleep(10 * time.Second) // for deferred writes
			_, anonymous, err := memory(n.pid())
			r.add(metric{key: key, title: title, unit: unitBytes}, subjectNodelet, anonymous)
			return err
		}
		if err := errors.Join(n.awaitReady(ctx, 0), footprint("JobBefore", "anonymous memory before a Job")); err != nil {
			return err
		}
		if err := n.write("job", fmt.Sprintf(`{apiVersion: batch/v1, kind: Job, metadata: {name: job}, spec: {completions: %d, parallelism: 10,
  template: {spec: {restartPolicy: Never, containers: [{name: main, image: "app:1"}]}}}}`, completions)); err != nil {
			return err
		}
		done := 0
		if err := n.await(ctx, pollPerPod, func() (_ bool, err error) {
			for _, c := range n.cri.Snapshot().Containers {
				if c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
					done, err = done+1, errors.Join(err, n.cri.Exit(c.ID, 0, "Completed"))
				}
			}
			return done >= completions, err
		}); err != nil {
			return err
		}
		title := fmt.Sprintf("the same, after its %d completions", completions)
		return errors.Join(footprint("JobAfter", title), n.profile(ctx, o, "heap?gc=1"))
	})
}
