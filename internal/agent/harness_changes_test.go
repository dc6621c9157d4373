package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// fakeDataChecker stands for the volumes and the TCP counters of all pods. Real files do not follow the virtual clock, and the sandboxes of
// the fake runtime have no network.
type fakeDataChecker struct {
	mu          sync.Mutex
	changedAt   time.Time
	connections map[string]int64 // by sandbox ID
	checks      int
	checkTime   time.Duration
	// listed has the result of each ListVolumes, and checkedListings what each FindChange has got.
	listed, checkedListings []string
}

// changeFile changes a file in every lasting volume.
func (f *fakeDataChecker) changeFile() { f.changeFileIn(0) }

// changeFileIn schedules that change, in place of any earlier change.
func (f *fakeDataChecker) changeFileIn(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changedAt = time.Now().Add(d)
}

// sandboxID returns the newest sandbox of a pod.
func (s *testAgent) sandboxID(name string) string {
	created := s.calls("RunPodSandbox", name)
	return created[len(created)-1].ID
}

// connect opens a connection from a pod.
func (s *testAgent) connect(name string) {
	id := s.sandboxID(name)
	s.dataChecker.mu.Lock()
	defer s.dataChecker.mu.Unlock()
	if s.dataChecker.connections == nil {
		s.dataChecker.connections = map[string]int64{}
	}
	s.dataChecker.connections[id]++
}

func (f *fakeDataChecker) checkCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.checks
}

// delayChecks makes each check take some time. A check misses the changes of that time, as a real check may.
func (f *fakeDataChecker) delayChecks(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.checkTime = d
}

func (f *fakeDataChecker) CountConnections(_ context.Context, sandboxID string) (pod.Connections, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return pod.Connections{Opened: f.connections[sandboxID], Segments: f.connections[sandboxID]}, nil
}

// ListVolumes returns the pod's name and the number of the listing.
func (f *fakeDataChecker) ListVolumes(_ context.Context, p *corev1.Pod, _ string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listed = append(f.listed, fmt.Sprint(p.Name, "#", len(f.listed)+1))
	return f.listed[len(f.listed)-1]
}

func (f *fakeDataChecker) listings() (listed, checked []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.listed), slices.Compact(slices.Clone(f.checkedListings))
}

func (f *fakeDataChecker) FindChange(ctx context.Context, p *corev1.Pod, container string, since time.Time, listing pod.Listing) pod.DataChange {
	f.mu.Lock()
	f.checkedListings = append(f.checkedListings, listing.Hashes)
	f.checks++
	hasChanged, checkTime := !f.changedAt.Before(since) && !f.changedAt.After(time.Now()), f.checkTime
	f.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(checkTime):
	}
	c, _ := pod.Find(&p.Spec, container)
	if !hasChanged || !pod.WritesDurableVolume(&p.Spec, c) {
		return pod.DataChange{}
	}
	return pod.DataChange{Kind: pod.ChangeInFile, Name: pod.WrittenDurableVolumes(&p.Spec)[0].Name, File: "private.db"}
}

// checkFixture runs web with the good image app:1, and releases one of these images:
//
//	new:crash  exits after two seconds
//	new:hang   runs until it is stopped, and never passes its readiness probe
//
// Both call onStart after a second, and new:hang calls onTerm when it gets the stop signal. The image task:1 completes after
// 15 seconds.
type checkFixture struct {
	*rolloutFixture
	isStatefulSet   bool // send web as a StatefulSet
	onStart, onTerm func(p *fakecri.Process)
	starts          []string     // guarded by mu
	hanging         atomic.Int32 // the running instances of new:hang
}

// withDataChecker runs a test on a Deployment with one pod, which has no volume and is updated in place. web is not installed yet.
func withDataChecker(t *testing.T, test func(f *checkFixture)) {
	t.Helper()
	f := &checkFixture{onStart: func(*fakecri.Process) {}, onTerm: func(*fakecri.Process) {}}
	r := &rolloutFixture{web: deploymentOf(1, "app:1").(*appsv1.Deployment), serving: map[string]string{}}
	programs := map[string]fakecri.Program{
		"app:1": f.version("1"), "app:2": r.program("2"), "new:crash": f.version("crash"), "new:hang": f.version("hang"),
		"task:1": crashAfter(15*time.Second, 0),
	}
	withAgent(t, fakecri.Options{Programs: programs, Exec: f.exec, LogFiles: true}, fileSource, func(s *testAgent) {
		f.rolloutFixture, r.testAgent = r, s
		r.setMaxUnavailable(1)
		r.web.Spec.Template.Labels, r.web.Spec.ProgressDeadlineSeconds = map[string]string{"app": "web"}, new(int32(60))
		test(f)
	})
}

func (f *checkFixture) version(tag string) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		f.mu.Lock()
		f.starts = append(f.starts, tag)
		f.mu.Unlock()
		if tag == "1" {
			return idle(ctx, p)
		}
		if tag == "hang" {
			f.hanging.Add(1)
			defer f.hanging.Add(-1)
		}
		p.Stderr("cannot open the database\n")
		time.Sleep(time.Second)
		f.onStart(p)
		if tag == "crash" {
			p.Sleep(time.Second)
			return 1
		}
		idle(ctx, p)
		if ctx.Err() == nil {
			f.onTerm(p)
		}
		return 0
	}
}

// started returns the tags of the images that have started since the last call.
func (f *checkFixture) started() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	tags := strings.Join(f.starts, ",")
	f.starts = nil
	return tags
}

// deliver sends the manifests, and waits.
func (f *checkFixture) deliver(wait time.Duration) {
	if !f.isStatefulSet {
		f.applyFor(wait)
		return
	}
	set, spec := f.set, f.web.Spec.DeepCopy()
	set.Source, set.Workloads = "file", []apps.Object{apis.DefaultWorkload(&appsv1.StatefulSet{
		ObjectMeta: f.web.ObjectMeta, Spec: appsv1.StatefulSetSpec{Replicas: spec.Replicas, Template: spec.Template},
	})}
	f.sendSet(set)
	f.advance(wait)
}

func (f *checkFixture) install() {
	f.deliver(time.Minute)
	require.Equal(f, apps.ReasonAvailable, f.rollout("web").Reason)
	f.started()
}

// release gives the container main a new image, and waits.
func (f *checkFixture) release(tag string, wait time.Duration) {
	f.mainContainer().Image = "new:" + tag
	if tag == "hang" {
		f.useProbe()
	}
	f.deliver(wait)
}

// useProbe adds a readiness probe that only new:hang fails. A release that adds the probe replaces the pod.
func (f *checkFixture) useProbe() {
	f.mainContainer().ReadinessProbe = execProbe("is-ready")
	f.mainContainer().ReadinessProbe.PeriodSeconds = 10
}

// exec runs the command of that probe.
func (f *checkFixture) exec(_ context.Context, _ string, command []string) (result fakecri.ExecResult, handled bool) {
	if f.hanging.Load() > 0 {
		result = fakecri.ExecResult{ExitCode: 1, Stdout: "migrating"}
	}
	return result, command[0] == "is-ready"
}

// await advances the time until a condition holds.
func (s *testAgent) await(what string, holds func() bool) {
	s.Helper()
	for start := time.Now(); !holds(); s.advance(time.Second) {
		require.Less(s, time.Since(start), 15*time.Minute, "waiting for %s", what)
	}
}

// awaitVerdict waits until the release of a workload or SidecarSet has failed, and until its pods have acted on that.
func (s *testAgent) awaitVerdict(name string) {
	s.Helper()
	s.await("the verdict", func() bool { return s.rollout(name).Verdict != nil })
	s.advance(20 * time.Second)
}

// expectOutcome requires that the release of web fails, and then stays because of a change. Without a change, web-0 must go back.
func (r *rolloutFixture) expectOutcome(change string) {
	r.Helper()
	r.awaitVerdict("web")
	rollout, image := r.rollout("web"), r.getPod("web-0").Spec.Containers[0].Image
	if change == "" {
		require.Equal(r, apps.ReasonRolledBack, rollout.Reason, rollout.Message)
		require.Contains(r, r.images("web-0"), "main=app:1")
		require.True(r, r.ready("web-0"))
		return
	}
	require.Contains(r, rollout.Verdict.Line(), "not rolled back, because it may have migrated data: "+change)
	require.Equal(r, isHeld, rollout.Reason)
	require.Contains(r, []string{r.mainContainer().Image, newBuild}, image)
	require.NotContains(r, strings.Fields(r.images("web-0")), "main=app:1")
}

// The changes, as a verdict names them.
const (
	fileChange       = "a file in volume data has changed"
	connectionChange = "the pod has opened a TCP connection"
)

func (f *checkFixture) writesFile(*fakecri.Process) { f.dataChecker.changeFile() }

func (f *checkFixture) connects(p *fakecri.Process) { f.connect(p.Pod) }

func (f *checkFixture) useRecreate() {
	f.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
}

func (f *checkFixture) useClaim() { f.mountClaim("data") }

func (f *checkFixture) useStatefulSet() { f.isStatefulSet = true }
