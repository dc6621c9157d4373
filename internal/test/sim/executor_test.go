package sim

import (
	"cmp"
	"reflect"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/node/volumecheck"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
)

// executorDeps implements the dependencies of the production executor, and passes its calls to the invariant checks.
type executorDeps struct {
	a *agent
	w *simulation
}

func newExecutor(a *agent) *executor.Executor {
	p := executorDeps{a, a.w}
	return &executor.Executor{
		Controllers: countingManager{a.controllers, a.w, &controller.Status{}}, Manager: a.manager,
		Workers: a.podWorkers, Now: a.w.timestamp, Clock: a.w.monotonic,
		PodStore: podStore(p), Entries: a.w.disk, Node: p, Pods: p, View: p, Cluster: p, Recorder: p,
	}
}

// countingManager records which kinds of events a simulation run sends, and checks the manager's caches after each.
type countingManager struct {
	*controller.Manager
	w         *simulation
	published *controller.Status
}

func (m countingManager) Handle(now pod.Timestamp, e podmanager.Event) []podmanager.Effect {
	m.w.sentEvents[reflect.TypeOf(e).Name()] = true
	effects := m.Manager.Handle(now, e)
	for _, effect := range effects {
		switch p := effect.(type) {
		case controller.Publish:
			m.published.Apply(p.Status)
			m.checkRolloutsAwaitRegularPass(p.Status)
		case controller.PublishPod:
			m.published.BarePods[p.Key] = p.Progress
		}
	}
	if err := m.CheckCaches(m.published.BarePods); err != nil {
		m.w.violate("INV-43", "after %T: %v", e, err)
	}
	return effects
}

type podStore executorDeps

func (s podStore) Put(in pod.Instance) error {
	if u := s.w.updates; u != nil {
		u.checks.checkFailedVersionNotAssigned(in.Pod)
	}
	s.a.lastAddedPod = in.UID()
	s.w.disk.put(in)
	return nil
}

func (s podStore) PutSpecs(in pod.Instance) error {
	if u := s.w.updates; u != nil {
		u.checks.checkFailedVersionNotAssigned(in.Pod)
		u.checks.recordStopDecision(in.UID(), in.Pod)
	}
	s.w.disk.updateSpecs(in)
	s.w.rollouts.onSpecStored(in)
	return nil
}

func (s podStore) Delete(uid types.UID) error {
	s.w.disk.remove(uid)
	return nil
}

func (p executorDeps) PullImages(needed, _ map[string]prereq.PrePullOptions) { p.a.prepull(needed) }

func (p executorDeps) WatchListeners(checks map[apps.Key]apps.ListenerCheck) {
	p.a.sockets.watch(checks)
}

func (p executorDeps) CheckPaths(paths []prereq.RequiredPath) {
	for _, path := range paths {
		p.w.after(time.Millisecond, func() {
			if p.a.alive() {
				p.a.handle(podmanager.PathChecked{Path: path, Err: volumecheck.CheckPath(path)})
			}
		})
	}
}

func (p executorDeps) RunClaimTasks(tasks []claims.Task) { p.w.claim.run(p.a, tasks) }

func (p executorDeps) PutPending(pending *corev1.Pod, why pod.Wait) {
	p.w.logf("%s waits: %s: %s", pod.KeyOf(pending), why.Reason, why.Message)
	if u := p.w.updates; u != nil {
		u.checks.checkReplacementPodFits(pending, why)
	}
}

func (p executorDeps) Publish(s controller.Status) {
	p.a.sidecarSets = s.SidecarSets
	p.w.stalls.published = s
	p.w.rollouts.onStatus(s.SidecarSets)
	p.w.workloads.onStatus(s.Workloads)
	p.w.releases.onStatus(s)
	if u := p.w.updates; u != nil {
		u.checks.onStatus(s.Workloads)
	}
}

func (p executorDeps) RecordEvent(e podmanager.RecordEvent) {
	p.w.logf("%s: %s: %s", cmp.Or(string(e.Object.UID), e.Object.Name), e.Reason, e.Message)
	p.w.rollouts.onEvent(e)
	p.w.workloads.onEvent(e)
	p.w.claim.onEvent(e)
	p.w.commands.onEvent(e)
	if u := p.w.updates; u != nil && e.Reason == "SurgeSkipped" {
		u.checks.onSurgeSkipped(u.app)
	}
	if u := p.w.updates; u != nil && e.Reason == "RolloutStarted" && strings.HasSuffix(e.Message, " again") {
		u.checks.onRetry(u.checks.workloadOf(e.Object.Name + "-"))
	}
}

func (p executorDeps) RecordProblem(problem objects.Problem) {
	p.w.violate("INV-6", "a manifest is refused: %s", problem.Message)
}

func (p executorDeps) PodsStopped(podmanager.NodeSuspensionFinished) {
	p.w.commands.suspensions.podsStoppedReported = true
}

func (p executorDeps) PutRejected(rejected *corev1.Pod, _ pod.Wait) {
	p.w.cluster.report(rejected, &corev1.PodStatus{Phase: corev1.PodFailed})
}

func (p executorDeps) ReportPending(waiting *corev1.Pod, _ pod.Wait) {
	p.w.cluster.report(waiting, &corev1.PodStatus{Phase: corev1.PodPending})
}

func (p executorDeps) Deleted(deleted *corev1.Pod) { p.w.cluster.confirmDeletion(deleted) }

// No check reads the remaining outputs.

func (executorDeps) AddPod(_ *corev1.Pod, rec pod.Record) pod.Record  { return rec }
func (executorDeps) ClaimPorts(*corev1.Pod)                           {}
func (executorDeps) SetSuspended(string)                              {}
func (executorDeps) Put(podsync.Report) podsync.Report                { return podsync.Report{} }
func (executorDeps) Describe(types.UID, pod.StatusOverlay)            {}
func (executorDeps) DropPending(pod.ObjectKey)                        {}
func (executorDeps) Forget(types.UID)                                 {}
func (executorDeps) PublishPod(pod.ObjectKey, podmanager.PodProgress) {}
func (executorDeps) CountRejection(string)                            {}
func (executorDeps) CountResize(_, _ *corev1.Pod)                     {}
func (executorDeps) DeleteMetrics(types.NamespacedName, types.UID)    {}
func (executorDeps) LastProbeAnswer(types.UID, string) string         { return "" }
func (executorDeps) LastLogLines(string) []string                     { return nil }
