package podworkers_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// TestPodLifecycle checks every runtime call and event from a pod's creation to its removal.
func TestPodLifecycle(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web", container("main"), container("side"))
		p.Spec.InitContainers = []corev1.Container{container("first")}
		queue := b.start(p)
		b.settle() // the later images are pulled meanwhile
		b.exit(p.UID, "first", 0)
		b.sendStatus(queue, p)
		b.settle()
		require.Equal(b, map[string]string{"first": "exited", "main": "running", "side": "running"}, b.states(p.UID))
		require.ElementsMatch(b, []string{
			"create-sandbox web", "pull first:1", "create first", "start first", "pull main:1", "pull side:1",
			"resolve-image main:1", "resolve-image side:1", "create main", "create side", "start main", "start side",
		}, b.ops())
		require.ElementsMatch(b, []string{
			`Normal Pulling first: Pulling image "first:1"`,
			`Normal Pulled first: Successfully pulled image "first:1" in 0s (0s including waiting). Image size: 4096 bytes.`,
			"Normal Created first: Container created", "Normal Started first: Container started",
			`Normal Pulling main: Pulling image "main:1"`,
			`Normal Pulled main: Successfully pulled image "main:1" in 0s (0s including waiting). Image size: 4096 bytes.`,
			`Normal Pulling side: Pulling image "side:1"`,
			`Normal Pulled side: Successfully pulled image "side:1" in 0s (0s including waiting). Image size: 4096 bytes.`,
			`Normal Pulled main: Container image "main:1" already present on machine and can be accessed by the pod`,
			`Normal Pulled side: Container image "side:1" already present on machine and can be accessed by the pod`,
			"Normal Created main: Container created", "Normal Created side: Container created",
			"Normal Started main: Container started", "Normal Started side: Container started",
		}, b.sink.takeEvents())
		require.Equal(b, corev1.PodRunning, b.sink.lastPublished(p.UID).Status.Phase)
		require.Empty(b, b.sink.waitingReasons(p.UID))

		before := len(b.ops())
		b.exitDelay["main"], b.exitDelay["side"] = 2*time.Second, 5*time.Second
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		require.EqualValues(b, 30, b.sink.lastPublished(p.UID).Deletion.GraceSeconds)
		time.Sleep(10 * time.Second)
		b.settle()
		require.ElementsMatch(b, []string{
			"stop main 30s", "stop side 30s", "stop-sandbox sandbox-0", "remove first", "remove main", "remove side", "remove-sandbox sandbox-0",
		}, b.ops()[before:])
		require.ElementsMatch(b, []string{
			"Normal Killing main: Stopping container main", "Normal Killing side: Stopping container side",
		}, b.sink.takeEvents())
		require.Equal(b, []types.UID{p.UID}, b.volumes.tornDown)
		require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		require.Equal(b, pod.PhaseTerminated, b.disk.latestState(p.UID).Phase, "the last stored phase before removal")
		require.Empty(b, b.podStatus(p.UID).Sandboxes)
	})
}

// A pod in its desired state causes no runtime calls or disk writes.
func TestIdle(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		for i := range 20 {
			b.start(newPod(fmt.Sprint("idle", i)))
		}
		b.settle()
		calls, writes := b.totalCalls(), b.disk.flushCount()
		time.Sleep(time.Hour)
		require.Equal(b, calls, b.totalCalls())
		require.Equal(b, writes, b.disk.flushCount())
		b.workers.Resync() // the sync loop's periodic resync
		b.settle()
		require.Equal(b, calls, b.totalCalls())
	})
}

func TestOneWorkerPerUID(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		queue := b.start(p)
		require.PanicsWithValue(b, "a second worker for one UID", func() { b.start(p) })
		require.Same(b, queue, b.workers.Queue(p.UID))
		require.Len(b, b.workers.UIDs(), 1)
		require.False(b, b.workers.Dispatch("unknown", podworkers.Update{}))
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		b.workers.Forget(p.UID)
		require.Empty(b, b.workers.UIDs())
		b.start(p) // the same UID again, once the first is finished
		b.settle()
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
	})
}

// Updates that arrive while a worker is busy are coalesced into the latest.
func TestUpdatesAreCoalesced(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["create-sandbox"] = 10 * time.Second
		p := newPod("web")
		queue := b.start(p)
		b.settle()
		for i := range 100 {
			next := p.DeepCopy()
			next.Spec.Containers[0].Image = fmt.Sprint("main:", i)
			queue.Add(podworkers.Update{Pod: next})
			queue.Add(podworkers.Update{Status: &podworkers.PodStatus{TakenAt: b.startedAt.Add(time.Duration(i))}})
			queue.Add(podworkers.Update{})
		}
		time.Sleep(20 * time.Second)
		b.settle()
		require.Equal(b, 1, b.callCount("create-sandbox"))
		require.Equal(b, 1, b.callCount("pull", "main:99"))
		require.Equal(b, 1, b.callCount("create"))
		require.LessOrEqual(b, b.callCount("pull"), 2)
		require.Equal(b, "main:99", b.podStatus(p.UID).Containers[0].Image)
	})
}

// A PLEG inspection that overlaps the worker's may be newer although it started earlier. The worker inspects once more,
// but only if the two differ (invariant INV-22).
func TestOverlappingInspections(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["inspect"] = time.Second
		p := newPod("web")
		queue := b.start(p)
		time.Sleep(10 * time.Second)
		b.settle()
		inspections := b.callTimes("inspect")
		startedAt := inspections[len(inspections)-1]
		overlapping := func() podworkers.PodStatus {
			o := b.podStatus(p.UID)
			o.TakenAt, o.DoneAt = startedAt.Add(-time.Millisecond), startedAt.Add(2*time.Second)
			return o
		}
		before := b.callCount("inspect")
		queue.Add(podworkers.Update{Status: new(overlapping())})
		time.Sleep(10 * time.Second)
		b.settle()
		require.Equal(b, before, b.callCount("inspect"), "the statuses are equal")

		b.exit(p.UID, "main", 1)
		queue.Add(podworkers.Update{Status: new(overlapping())})
		time.Sleep(10 * time.Second)
		b.settle()
		require.Equal(b, 2, b.callCount("start"))
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
	})
}

// A relist reveals a missed event. An unchanged or outdated relist triggers no sync.
func TestRelistCatchesMissedEvent(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		queue := b.start(p)
		b.settle()
		old := b.podStatus(p.UID)
		time.Sleep(time.Second)
		b.exit(p.UID, "main", 1)
		queue.AddRelisted(b.relistStatus(p.UID))
		b.settle()
		require.Equal(b, 2, b.callCount("start"))
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))

		before, computed := b.totalCalls(), b.syncCount.Load()
		queue.AddRelisted(old)
		b.settle()
		time.Sleep(time.Second)
		queue.AddRelisted(b.relistStatus(p.UID))
		b.settle()
		require.Equal(b, before, b.totalCalls())
		require.Equal(b, computed, b.syncCount.Load(), "no sync runs")
		queue.Add(podworkers.Update{})
		b.settle()
		require.Greater(b, b.syncCount.Load(), computed)
	})
}

// A status that predates the end of the last batch must not cause a duplicate start (invariant INV-13).
func TestStaleRuntimeStatus(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		stale := b.podStatus(p.UID)
		time.Sleep(time.Second)
		queue := b.start(p)
		b.settle()
		before := b.totalCalls()
		queue.Add(podworkers.Update{Status: new(stale)})
		b.settle()
		require.Equal(b, before, b.totalCalls(), "the status predates the worker's own inspection")

		// A status taken during a batch is newer than the cached one, but still stale.
		b.delay["start"] = time.Minute
		b.exit(p.UID, "main", 1)
		queue.Add(podworkers.Update{Status: new(b.podStatus(p.UID))})
		time.Sleep(10 * time.Second)
		dead := b.podStatus(p.UID)
		time.Sleep(time.Minute)
		queue.Add(podworkers.Update{Status: new(dead)})
		b.settle()
		require.Equal(b, 2, b.callCount("create"))
		require.Equal(b, 2, b.callCount("start"))
	})
}

// When a pod completes, its sandbox is stopped. Its containers and worker remain until the pod is deleted.
func TestRunsToCompletion(t *testing.T) {
	for code, phase := range map[int32]corev1.PodPhase{0: corev1.PodSucceeded, 3: corev1.PodFailed} {
		withWorkers(t, func(b *fixture) {
			p := newPod("job")
			p.Spec.RestartPolicy = corev1.RestartPolicyNever
			b.crashes["main"] = code
			b.volumes.messages = map[string]string{"main0": "all counted"}
			queue := b.start(p)
			b.settle()
			r := b.sink.lastPublished(p.UID)
			require.Equal(b, phase, r.Status.Phase)
			require.Equal(b, "all counted", r.Status.ContainerStatuses[0].State.Terminated.Message)
			require.Nil(b, r.Deletion)
			require.Equal(b, pod.PhaseTerminated, r.Phase)
			require.Equal(b, 1, b.callCount("stop-sandbox"))
			require.Zero(b, b.callCount("remove"))
			require.Equal(b, []types.UID{p.UID}, b.volumes.tornDown)
			require.Empty(b, b.sink.finishedPods())
			require.Equal(b, []string{b.containerID(p.UID, "main")}, b.volumes.messageReads, "the termination message is read once")
			time.Sleep(time.Hour)
			require.Equal(b, 1, b.callCount("start"))
			queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
			b.settle()
			require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
			require.Len(b, b.volumes.messageReads, 1)
		})
	}
}

// A worker that resumes a running pod from its record takes no action (invariant INV-7).
func TestResume(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		p.Spec.InitContainers = []corev1.Container{container("first")}
		b.crashes["first"] = 0
		queue := b.start(p)
		b.settle()
		rec := b.disk.latestState(p.UID)
		require.Equal(b, b.podStatus(p.UID).Sandboxes[0].ID, rec.Initialized.SandboxID)
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()

		// Repeat with an agent restart.
		q := newPod("again")
		q.Spec.InitContainers = p.Spec.InitContainers
		b.start(q)
		b.settle()
		b.shutdown()
		rec = b.disk.latestState(q.UID)
		ops := len(b.ops())
		b.sink.takeEvents()
		require.NoError(b, b.client.RemoveContainer(b.Context(), b.containerID(q.UID, "first"))) // garbage collected
		b.restart()
		b.resume(q, rec)
		b.settle()
		require.Empty(b, b.ops()[ops:])
		require.Empty(b, b.sink.takeEvents())
		require.Equal(b, corev1.PodRunning, b.sink.lastPublished(q.UID).Status.Phase)
	})
}

// A worker's first actions depend on the stored record and the runtime's state.
func TestFirstSync(t *testing.T) {
	stop := func(del bool) *pod.Stop {
		return &pod.Stop{GraceSeconds: 7, Deadline: pod.Timestamp{Boot: 7 * time.Second, BootID: "boot"}, Delete: del}
	}
	for _, c := range []struct {
		name     string
		record   pod.Record
		running  bool
		want     []string
		finished bool
	}{
		{name: "new", want: []string{"create-sandbox p", "resolve-image main:1", "create main", "start main"}},
		{name: "running already: adopted", running: true},
		{
			name: "termination resumes with its stored deadline", running: true, record: pod.Record{Phase: pod.PhaseTerminating, Stop: stop(true)},
			want: []string{"stop main 7s", "stop-sandbox sandbox-0", "remove main", "remove-sandbox sandbox-0"}, finished: true,
		},
		{
			name: "stop requested but not started", running: true, record: pod.Record{Stop: stop(true)},
			want: []string{"stop main 7s", "stop-sandbox sandbox-0", "remove main", "remove-sandbox sandbox-0"}, finished: true,
		},
		{name: "terminating and never started", record: pod.Record{Phase: pod.PhaseTerminating, Stop: stop(true)}, finished: true},
		{
			name:   "completed and garbage collected",
			record: pod.Record{Phase: pod.PhaseTerminated, Stop: stop(false), Outcome: &pod.Outcome{Phase: corev1.PodSucceeded}},
		},
		{
			name: "completed but still running: stopped", running: true,
			record: pod.Record{Phase: pod.PhaseTerminated, Stop: stop(false), Outcome: &pod.Outcome{Phase: corev1.PodSucceeded}},
			want:   []string{"stop main 7s", "stop-sandbox sandbox-0"},
		},
		{name: "finished: nothing to do", record: pod.Record{Phase: pod.PhaseFinished, Stop: stop(true)}, finished: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorkers(t, func(b *fixture) {
				p := newPod("p")
				b.addImage("main:1")
				if c.running {
					b.runUnmanaged(p)
				}
				b.calls = nil
				b.resume(p, c.record)
				b.settle()
				require.ElementsMatch(b, c.want, b.ops())
				require.Equal(b, c.finished, len(b.sink.finishedPods()) == 1)
			})
		})
	}
}

// Each failure is recorded with the kubelet's event reason.
func TestFailureEvents(t *testing.T) {
	for _, c := range []struct {
		fails string
		err   error
		want  string
	}{
		{"create-sandbox", errors.New("no bridge"), "Warning FailedCreatePodSandBox : no bridge"},
		{"create-sandbox", pod.Errorf(pod.ClassNetwork, "", "no network"), "Warning NetworkNotReady : no network"},
		{"create", errors.New("bad config"), "Warning Failed main: Error: bad config"},
		{"start", errors.New("no such file"), "Warning Failed main: Error: no such file"},
		{"pull", pod.Errorf(pod.ClassNotFound, "ErrImagePull", "not there"), `Warning Failed main: Failed to pull image "main:1": not there`},
		{"pull", pod.Errorf(pod.ClassInvalid, "ErrImageNeverPull", "not there"), `Warning ErrImageNeverPull main: Failed to pull image "main:1": not there`},
		{"pull", pod.Errorf(pod.ClassInvalid, "InvalidImageName", "bad name"), `Warning InspectFailed main: Failed to pull image "main:1": bad name`},
	} {
		withWorkers(t, func(b *fixture) {
			b.fails[c.fails] = []error{c.err}
			p := newPod("web")
			b.start(p)
			b.settle()
			got := b.sink.takeEvents()
			require.Contains(b, got, c.want)
			require.Len(b, warnings(got), 1)
			time.Sleep(time.Minute)
			b.settle()
			require.Equal(b, "running", b.states(p.UID)["main"], c.want)
			require.Empty(b, warnings(b.sink.takeEvents()))
		})
	}
	withWorkers(t, func(b *fixture) {
		b.volumes.fails = []error{errors.New("no such volume")}
		b.start(newPod("web"))
		b.settle()
		require.Contains(b, b.sink.takeEvents(), "Warning FailedMount : no such volume")
		time.Sleep(time.Minute)
		b.settle()
		require.Equal(b, 2, b.volumes.setUps)
	})
}

func warnings(events []string) []string {
	var list []string
	for _, e := range events {
		if e[:4] == "Warn" {
			list = append(list, e)
		}
	}
	return list
}

// A pod with a host port conflict reports the port's holder, and starts once the port is free.
func TestHostPorts(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		c := container("main")
		c.Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: 8080, Protocol: corev1.ProtocolTCP}}
		first, second := newPod("first", c), newPod("second", c)
		queue := b.start(first)
		b.settle()
		b.start(second)
		b.settle()
		require.Zero(b, b.callCount("create-sandbox", "second"))
		require.Contains(b, b.sink.takeEvents(), "Warning FailedCreatePodSandBox : cannot use port 8080: uid-first has it")
		why := b.sink.waitingReasons(second.UID)
		const message = "cannot use port 8080: uid-first has it"
		require.Contains(b, why, pod.Wait{Reason: "HostPortConflict", Message: message, Cause: pod.Cause{Text: message}})
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(2 * time.Minute)
		b.settle()
		require.Equal(b, map[string]string{"main": "running"}, b.states(second.UID))
	})
}

func TestTerminatingPodKeepsItsHostPort(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"] = 20 * time.Second
		c := container("main")
		c.Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: 8080, Protocol: corev1.ProtocolTCP}}
		first, second := newPod("first", c), newPod("second", c)
		queue := b.start(first)
		b.settle()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		b.start(second)
		time.Sleep(19 * time.Second)
		require.Equal(b, map[string]string{"main": "running"}, b.states(first.UID))
		require.Zero(b, b.callCount("create-sandbox", "second"))

		time.Sleep(2 * time.Minute)
		require.Equal(b, map[string]string{"main": "running"}, b.states(second.UID))
	})
}
