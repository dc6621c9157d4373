//go:build !race

package agent

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestWorkloadsMatchKubernetes(t *testing.T) {
	needs.Long(t)
	for _, sc := range loadScenarios(t) {
		t.Run(sc.Kind+"/"+sc.Name, func(t *testing.T) {
			t.Parallel()
			t.Run("image", func(t *testing.T) { runFromFiles(t, &sc, false) })
			if !sc.isJobOrCronJob() {
				t.Run("annotation", func(t *testing.T) { runFromFiles(t, &sc, true) })
			}
		})
	}
}

// runFromFiles runs a scenario on a complete agent in virtual time.
func runFromFiles(t *testing.T, sc *scenario, annotate bool) {
	t.Helper()
	write := manifestDirectory(t)
	withAgent(t, scenarioRuntime(), fileSource, func(s *testAgent) {
		due := time.Now().Add(12 * time.Hour)
		for i, step := range sc.Steps {
			since := time.Now()
			s.advance(time.Millisecond)
			if step.Due || step.Missed {
				due = since.Add(70 * time.Second)
			}
			set := write(s, sc.manifest(s, i, due, annotate))
			s.sendSet(set)
			switch {
			case step.Exit != nil:
				p := step.target(s, s.a.Pods(s.Context()).Items)
				key := fakecri.ContainerKey{UID: string(p.UID), Name: slices.Concat(p.Spec.InitContainers, p.Spec.Containers)[0].Name}
				require.NoError(s, s.cri.ExitNamed(key, *step.Exit, ""))
			case step.Delete:
				require.NoError(s, s.a.DeletePod(s.Context(), pod.KeyOf(step.target(s, s.a.Pods(s.Context()).Items)), false))
			case step.Missed:
				s.stop()
				s.advance(15 * time.Minute)
				s.start()
				s.sendSet(set)
			}
			if strings.HasSuffix(step.Nodelet, apps.ReasonRolledBack) {
				s.advance(time.Minute) // before the first retry
			} else if !step.SkipTerminationWait {
				s.advance(90 * time.Second)
			}
			got := sc.observe(since, lifespansFromCalls(s.cri.Calls(), sc.minReady(i)), s.a.Pods(s.Context()).Items, s.workloadResult(set))
			if want := sc.expectedAt(i); got != want {
				s.Errorf("step %d: got %q, want %q", i, got, want)
			}
		}
	})
}

// expectedAt returns nodelet's observation after a step. Hold leaves the same pods as Kubernetes does, but reports a
// crashing update at its third exit instead of at a deadline.
func (sc *scenario) expectedAt(step int) string {
	const failed = " " + apps.ReasonProgressDeadlineExceeded
	want := cmp.Or(sc.Steps[step].Nodelet, sc.Steps[step].Kubernetes)
	isHeldUpdate := sc.holds() && sc.Steps[0].Version != crashingVersion
	if isHeldUpdate && strings.Contains(want, crashingVersion+":unready") {
		return strings.TrimSuffix(want, failed) + failed
	}
	return want
}

// manifestDirectory runs the file source outside the synctest bubble, where inotify can block. The returned function
// writes the manifest and returns what the source has read.
func manifestDirectory(t *testing.T) func(testing.TB, []byte) objects.Set {
	t.Helper()
	dir, tempFile := t.TempDir(), filepath.Join(t.TempDir(), "draft")
	sets, done := make(chan objects.Set), make(chan error)
	go func() { done <- (&source.File{Path: dir}).Run(t.Context(), sets) }()
	t.Cleanup(func() { assert.NoError(t, <-done) })
	set, last, timeout := <-sets, []byte(nil), time.After(5*time.Minute)
	return func(tb testing.TB, manifest []byte) objects.Set {
		tb.Helper()
		if bytes.Equal(manifest, last) {
			return set
		}
		last = manifest
		require.NoError(tb, os.WriteFile(tempFile, manifest, 0o600))
		require.NoError(tb, os.Rename(tempFile, filepath.Join(dir, "app.yaml")))
		select {
		case set = <-sets:
		case <-timeout:
			tb.Fatalf("the source found no change in\n%s", manifest)
		}
		return set
	}
}

// scenarioRuntime simulates containers that are slow to stop. The first pod is the slowest.
func scenarioRuntime() fakecri.Options {
	serve := func(ctx context.Context, p *fakecri.Process) int {
		select {
		case <-p.Terminated():
		case <-ctx.Done():
		}
		if p.Sleep(2*time.Second) && strings.HasSuffix(p.Pod, "-0") {
			p.Sleep(5 * time.Second)
		}
		return 143
	}
	crash := func(context.Context, *fakecri.Process) int { return 1 }
	return fakecri.Options{
		Programs: map[string]fakecri.Program{"app:v1": serve, "app:v2": serve, "app:" + crashingVersion: crash},
		Latency:  map[string]time.Duration{"": time.Millisecond}, // so that cause and effect have different times
	}
}

// lifespansFromCalls reconstructs the lifespans of all pods from the recorded CRI calls.
func lifespansFromCalls(calls []fakecri.Call, minReady time.Duration) []*lifespan {
	var history []*lifespan
	current, versions := map[string]*lifespan{}, map[string]string{}
	for _, c := range calls {
		l := current[c.UID]
		switch request, creates := c.Request.(*runtimeapi.CreateContainerRequest); {
		case creates:
			versions[c.ID] = tagOf(request.GetConfig().GetImage().GetUserSpecifiedImage())
		case c.RPC == "StartContainer":
			version := versions[c.ID]
			if l != nil && l.version == version && (l.stopping.IsZero() || version == crashingVersion) {
				// This is a restart after a crash. After a failed swap, the same pod has also got a new sandbox.
				l.stopping, l.gone = time.Time{}, time.Time{}
				continue
			}
			if l != nil {
				l.end(c.Began)
			}
			current[c.UID] = &lifespan{pod: c.Pod, version: version, started: c.Began}
			history = append(history, current[c.UID])
		case l == nil:
		case c.RPC == "ExecSync" && c.Err == nil: // the readiness probe
			setOnce(&l.available, availableAt(c.Began, c.Began, minReady))
		case c.RPC == "StopContainer", c.RPC == "StopPodSandbox":
			setOnce(&l.stopping, c.Began)
			setOnce(&l.gone, c.Ended)
		}
	}
	return history
}
