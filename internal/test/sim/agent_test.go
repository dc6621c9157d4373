package sim

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
)

const (
	gcPeriod     = time.Minute
	resyncPeriod = 90 * time.Second
	relistPeriod = 30 * time.Second
)

// agent is one process of nodelet. The pod manager, executor, workers and PLEG are production code. Simulator events
// replace the sync loop's select statement.
type agent struct {
	w           *simulation
	scheduler   *scheduler
	manager     *podmanager.Manager
	controllers *controller.Manager
	executor    *executor.Executor
	podWorkers  *observedWorkers
	pleg        *pleg.PLEG
	onEvent     func(pod.ContainerEvent) // nil while the PLEG has no event stream

	timer          int // identifies the manager's current deadline
	pendingReports int // scheduled calls of HandleReports
	runtimeListed  bool
	pulls          prePulls
	sockets        *socketWatcher
	probes         map[probeKey]*probeWorker
	gcRuns         int // rounds of the garbage collector

	// The latest outputs, for the checks.
	workers      map[types.UID]*worker
	reports      map[types.UID]podsync.Report
	lastAddedPod types.UID // the last pod that was new to the state file
	sidecarSets  []controller.SidecarSetView
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

func sortedByKey[V any](m map[types.NamespacedName]V) []types.NamespacedName {
	return slices.SortedFunc(maps.Keys(m), pod.CompareKeys)
}

func compareUIDs(a, b types.UID) int { return cmp.Compare(a, b) }

var admissionGuard = sync.OnceValue(func() *admission.SecurityChecker {
	g, err := admission.NewSecurityChecker()
	if err != nil {
		panic(err)
	}
	return g
})

// startAgent starts the next agent process.
func (w *simulation) startAgent() {
	if w.agent != nil {
		return
	}
	w.agentGeneration++
	a := &agent{
		w: w, scheduler: &scheduler{w: w}, workers: map[types.UID]*worker{}, reports: map[types.UID]podsync.Report{}, pulls: prePulls{states: map[string]prereq.ImageState{}},
		probes: map[probeKey]*probeWorker{},
	}
	w.agent = a
	w.workloads.agentStarts()
	w.storage.agentStarts()
	w.csi.agentStarts()
	w.logf("agent %d starts", w.agentGeneration)
	settings := podmanager.Settings{NodeName: "node", Sources: []string{objects.FileSource}, NewUID: w.user.newUID, SecurityChecker: admissionGuard()}
	allocatable := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1000"), corev1.ResourceMemory: resource.MustParse("1Ti")}
	if w.updates != nil {
		allocatable[corev1.ResourceCPU] = *resource.NewMilliQuantity(nodeMilliCPU, resource.DecimalSI)
	}
	if w.objectNode != nil {
		w.objectNode.agentStarts(a, &settings)
	}
	w.cluster.agentStarts(a, &settings)
	rt := modelRuntime{a.scheduler, a, w.node, w.oracle}
	a.manager, a.podWorkers = podmanager.New(settings), openWorkers(a, rt)
	a.sockets = startSocketWatcher(a)
	a.controllers = controller.New(a.manager, nil, a.sockets.listening)
	a.executor = newExecutor(a)
	a.pleg = pleg.NewEvented(rt, pleg.Options{Scheduler: a.scheduler, RelistSlow: relistPeriod, Timeout: inspectTimeout})
	a.scheduler.Go(func() { a.pleg.Run(context.Background()) })
	a.handle(podmanager.ConfigChanged{Allocatable: allocatable, MaxPods: 1000})
	w.commands.agentStarts()
	a.handle(executor.Recover(w.disk, w.disk.all(), w.disk.sidecarSets))
	w.after(w.releases.delaySource(a)+w.between(time.Millisecond, time.Second), a.sendManifests)
	a.after(w.between(time.Millisecond, time.Second), a.listRuntimePods)
	w.after(gcPeriod, a.collectGarbage)
	a.after(resyncPeriod, a.resync)
}

// killAgent simulates SIGKILL.
func (w *simulation) killAgent() {
	if w.agent == nil {
		return
	}
	w.logf("agent %d is killed", w.agentGeneration)
	w.dataChanges.onAgentKilled(w.agent)
	w.agent.scheduler.kill()
	w.agent = nil
	w.agentGeneration++ // invalidates the old process's pending callbacks
	w.node.abandonCalls()
	w.node.abortProbes()
	w.disk.crash()
	w.oracle.agentDied()
}

func (a *agent) alive() bool { return a.w.agent == a }

// after runs f after a delay, unless the agent has died.
func (a *agent) after(d time.Duration, f func()) {
	a.w.after(d, func() {
		if a.alive() {
			f()
		}
	})
}

// sendManifests models the file source: it sends the complete set of current manifests.
func (a *agent) sendManifests() {
	if !a.alive() {
		return
	}
	set := objects.Set{Source: objects.FileSource, SidecarSets: a.w.rollouts.deliverManifests(), Workloads: a.w.workloads.deliverManifests()}
	for _, key := range sortedByKey(a.w.user.desired) {
		set.Pods = append(set.Pods, a.w.user.desired[key].pod)
	}
	a.w.oracle.onManifestsDelivered()
	a.w.commands.deliverManifests(&set)
	changed := slices.Concat(a.w.storage.deliverManifests(&set), a.w.updates.deliverManifests(&set), a.w.releases.deliverManifests(&set))
	a.handle(podmanager.SourceUpdated{Snapshot: set, Changed: changed})
	if !a.alive() {
		return
	}
	for _, uid := range sortedKeys(a.workers) {
		k := a.workers[uid]
		if grace, requested := a.w.user.gracePeriods[pod.KeyOf(k.pod())]; requested && k.deleting {
			a.podWorkers.Dispatch(uid, podworkers.Update{Stop: &pod.StopRequest{Delete: true, GraceSeconds: &grace}})
		}
		if a.w.injector.changed(k) {
			a.podWorkers.Dispatch(uid, podworkers.Update{Pod: k.desired})
		}
	}
}

func (a *agent) handle(e podmanager.Event) { a.iterate(func() { a.executor.Handle(e) }) }

// iterate runs one iteration of the sync loop, during which the agent can be killed.
func (a *agent) iterate(handle func()) {
	if !a.alive() {
		return
	}
	untilKilled(handle)
	a.timer++
	timer := a.timer
	a.after(a.controllers.WakeAt().Until(a.w.timestamp())+time.Millisecond, func() {
		if timer == a.timer {
			a.w.countWakeup()
			a.handle(podmanager.Tick{DiskErr: a.w.disk.check()})
			if u := a.w.updates; u != nil {
				u.checks.recordCrashLoops(a)
			}
		}
	})
}

// pollChannels schedules an iteration for each of the sync loop's channels that is ready.
func (a *agent) pollChannels() {
	if ready := a.pleg.Changes().Wait(); len(ready) > 0 {
		<-ready
		a.after(a.w.chaos.eventDelay(), func() { a.iterate(func() { a.executor.HandlePLEG(a.pleg.Changes()) }) })
	}
	if ready := a.podWorkers.ReportsReady(); len(ready) > 0 {
		<-ready
		a.pendingReports++
		a.after(a.w.between(0, time.Millisecond), func() {
			a.pendingReports--
			a.iterate(a.executor.HandleReports)
		})
	}
}

func (a *agent) listRuntimePods() {
	if a.w.node.down {
		a.after(time.Second, a.listRuntimePods)
		return
	}
	a.runtimeListed = true
	a.handle(podmanager.RuntimePodsListed{Pods: a.w.node.list(a.w.monotonic())})
}

// activeWorker returns the worker of the non-deleted pod with the given name, or nil.
func (a *agent) activeWorker(key types.NamespacedName) *worker {
	for _, uid := range sortedKeys(a.workers) {
		if k := a.workers[uid]; pod.KeyOf(k.pod()) == key && !k.deleting {
			return k
		}
	}
	return nil
}

// activeWorkers returns the workers of all non-deleted pods, sorted by UID.
func (a *agent) activeWorkers() (out []*worker) {
	for _, uid := range sortedKeys(a.workers) {
		if k := a.workers[uid]; !k.deleting {
			out = append(out, k)
		}
	}
	return out
}

// collectGarbage removes garbage by the rules of package gc.
func (a *agent) collectGarbage() {
	if !a.alive() {
		return
	}
	a.w.after(gcPeriod, a.collectGarbage)
	if a.w.node.down {
		return
	}
	pods := a.w.node.list(a.w.monotonic())
	var terminated func(types.UID) bool
	if a.gcRuns++; a.gcRuns%2 == 0 { // disk pressure: terminated pods lose all their containers
		terminated = func(uid types.UID) bool {
			st := a.workers[uid].rec().Status
			return st != nil && (st.Phase == corev1.PodSucceeded || st.Phase == corev1.PodFailed)
		}
	}
	victims := gc.Victims(pods, func(uid types.UID) bool { return a.workers[uid] != nil }, terminated)
	for _, id := range victims.Containers {
		a.w.node.removeContainer(&callScope{}, "", id, func(error) {})
	}
	for _, id := range victims.Sandboxes {
		a.w.node.removeSandbox(&callScope{}, "", id, func(error) {})
	}
}

func (a *agent) resync() {
	a.after(resyncPeriod, a.resync)
	a.podWorkers.ResyncActive()
}
