package sim

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
)

const (
	gcPeriod     = time.Minute
	resyncPeriod = 90 * time.Second
)

// agent drives the pod manager as package agent does: one process of nodelet, with the workers
// of its pods, the PLEG and the probes.
type agent struct {
	w       *world
	gen     int
	manager *podmanager.Manager
	timer   int // the newest one of the manager; older ones are void
	workers map[types.UID]*worker
	// reports are what workers have said last, and news what the manager has yet to hear.
	reports map[types.UID]podsync.Report
	news    []podmanager.Event
	pulls   pulls
	sets    []podmanager.SidecarSetView // as they were shown last
	// pending is why pods have no worker yet.
	pending map[types.NamespacedName]string
	// descriptions are what is shown of pods beside what their workers say.
	descriptions map[types.UID]pod.Description

	listed  bool // the runtime was listed once
	last    map[types.UID]pod.Observation
	looking map[types.UID]bool
	probes  map[probeKey]*probeActor
	// collections counts the rounds of the garbage collector.
	collections int
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

func sortedByKey[V any](m map[types.NamespacedName]V) []types.NamespacedName {
	return slices.SortedFunc(maps.Keys(m), pod.CompareKeys)
}

func compareUIDs(a, b types.UID) int { return cmp.Compare(a, b) }

var guard = sync.OnceValue(func() *admission.Guard {
	g, err := admission.NewGuard()
	if err != nil {
		panic(err)
	}
	return g
})

// startAgent starts the next agent process.
func (w *world) startAgent() {
	if w.agent != nil {
		return
	}
	w.gen++
	a := &agent{
		w: w, gen: w.gen, workers: map[types.UID]*worker{}, reports: map[types.UID]podsync.Report{}, pulls: pulls{states: map[string]pod.ImageState{}}, pending: map[types.NamespacedName]string{},
		last: map[types.UID]pod.Observation{}, looking: map[types.UID]bool{}, probes: map[probeKey]*probeActor{},
		descriptions: map[types.UID]pod.Description{},
	}
	w.agent = a
	w.workloads.agentStarts()
	w.storage.agentStarts()
	w.csi.agentStarts()
	w.logf("agent %d starts", w.gen)
	settings := podmanager.Settings{NodeName: "node", Sources: []string{objects.FileName}, NewUID: w.user.newUID, Guard: guard()}
	room := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1000"), corev1.ResourceMemory: resource.MustParse("1Ti")}
	if w.updates != nil {
		room[corev1.ResourceCPU] = *resource.NewMilliQuantity(nodeMilliCPU, resource.DecimalSI)
		w.updates.node.agentStarts(a, &settings)
	}
	a.manager = podmanager.New(settings)
	a.handle(podmanager.Configured{Config: podmanager.Config{Allocatable: room, MaxPods: 1000}})
	a.handle(podmanager.Recovered{Pods: w.disk.all(), SidecarSets: w.rollouts.saved(), Workloads: maps.Clone(w.disk.workloads)})
	w.after(w.between(time.Millisecond, time.Second), a.deliver)
	w.after(w.between(time.Millisecond, time.Second), a.relist)
	w.after(gcPeriod, a.collect)
	w.after(resyncPeriod, a.resync)
}

// killAgent is kill -9.
func (w *world) killAgent() {
	if w.agent == nil {
		return
	}
	w.logf("agent %d is killed", w.gen)
	w.agent = nil
	w.gen++ // whatever still runs for the old one is void
	w.machine.forsake()
	w.machine.dropAsked()
	w.disk.crash()
	w.truth.agentDied()
}

func (a *agent) alive() bool { return a.gen == a.w.gen }

// deliver is the source: the newest manifests, whole.
func (a *agent) deliver() {
	if !a.alive() {
		return
	}
	set := objects.Set{Source: objects.FileName, SidecarSets: a.w.rollouts.deliver(), Workloads: a.w.workloads.deliver()}
	for _, key := range sortedByKey(a.w.user.wanted) {
		set.Pods = append(set.Pods, a.w.user.wanted[key].pod)
	}
	changed := append(a.w.storage.deliver(&set), a.w.updates.deliver(&set)...)
	a.handle(podmanager.Delivered{Set: set, Changed: changed})
	if !a.alive() {
		return
	}
	for _, uid := range sortedKeys(a.workers) {
		k := a.workers[uid]
		if grace, asked := a.w.user.graces[pod.KeyOf(k.pod())]; asked && k.deleting {
			k.putStop(pod.StopRequest{Delete: true, GraceSeconds: &grace})
		}
		if a.w.sets.changed(k) {
			k.want(k.wanted, nil)
		}
	}
}

// handle tells the manager what happened and carries out what it decides.
func (a *agent) handle(e podmanager.Event) {
	for next := []podmanager.Event{e}; len(next) > 0; next = next[1:] {
		for _, effect := range a.manager.Handle(a.w.stamp(), next[0]) {
			result := a.carryOut(effect)
			if !a.alive() {
				return
			}
			if result != nil {
				next = append(next, result)
			}
		}
	}
	a.timer++
	mine := a.timer
	a.w.after(a.manager.WakeAt().Until(a.w.stamp())+time.Millisecond, func() {
		if a.alive() && mine == a.timer {
			a.w.woken()
			a.handle(podmanager.Tick{DiskErr: a.w.disk.check()})
			if u := a.w.updates; u != nil {
				u.checks.ticked(a)
			}
		}
	})
}

// carryOut does one thing, and returns how that went where that is of interest.
func (a *agent) carryOut(effect podmanager.Effect) podmanager.Event {
	if u := a.w.updates; u != nil {
		u.checks.effect(effect)
	}
	switch e := effect.(type) {
	case podmanager.Start:
		a.start(e)
	case podmanager.Save:
		a.w.disk.putPod(e.Instance)
		a.w.rollouts.steps(e.Instance)
	case podmanager.Update:
		a.workers[e.Pod.UID].want(e.Pod, nil)
	case podmanager.Resize:
		a.workers[e.Pod.UID].want(e.Pod, &podsync.Resize{Pending: e.Pending})
	case podmanager.Suspend:
		a.workers[e.UID].put(func(m *podsync.Mail) { m.Suspend = &podsync.Suspend{Request: e.Why} })
	case podmanager.StopPod:
		a.delete(a.workers[e.UID], e.Request)
	case podmanager.Retry:
		a.workers[e.UID].put(func(m *podsync.Mail) { m.Retry = true })
	case podmanager.Release:
		a.workers[e.UID].put(func(m *podsync.Mail) { m.Release = true })
	case podmanager.Inspect:
		a.workers[e.UID].put(func(m *podsync.Mail) { m.InspectAfter = e.After })
	case podmanager.Observe:
		a.workers[e.UID].putObserved(e.Observed)
	case podmanager.Forget:
		delete(a.workers, e.UID)
		delete(a.reports, e.UID)
		a.w.disk.remove(e.UID)
	case podmanager.SaveSidecarSets:
		return podmanager.SidecarSetsSaved{Err: a.w.rollouts.save(e)}
	case podmanager.SaveWorkloads:
		return podmanager.WorkloadsSaved{SaveWorkloads: e, Err: a.w.disk.saveWorkloads(e)}
	case podmanager.Publish:
		a.sets = e.SidecarSets
		a.w.workloads.shown(e.Workloads)
	case podmanager.PullImages:
		a.pullAhead(e.Images)
	case podmanager.Pending:
		a.pending[pod.KeyOf(e.Pod)] = e.Why.Reason
		a.w.logf("%s waits: %s: %s", pod.KeyOf(e.Pod), e.Why.Reason, e.Why.Message)
	case podmanager.Describe:
		a.descriptions[e.UID] = e.Description
	case podmanager.RecordEvent:
		a.w.logf("%s: %s: %s", cmp.Or(string(e.Object.UID), e.Object.Name), e.Reason, e.Message)
	case podmanager.Problem:
		a.w.violate("INV-6", "a manifest is refused: %s", e.Message)
	}
	return nil
}

func (a *agent) start(e podmanager.Start) {
	in := e.Instance
	if !e.Stored {
		if len(e.Observed.Sandboxes)+len(e.Observed.Containers) > 0 { // it runs without a record
			a.w.truth.lost(a.w.truth.of(in.Pod.UID))
		}
		a.w.disk.put(in)
	}
	k := newWorker(a, in)
	a.workers[in.Pod.UID] = k
	a.w.truth.worker(k)
	if e.New {
		e.Observed = pod.Observation{TakenAt: a.w.steady(), DoneAt: a.w.steady()}
	}
	if !e.Observed.TakenAt.IsZero() {
		k.putObserved(e.Observed)
	}
}

// delete has a pod end, with the grace that the user asked for.
func (a *agent) delete(k *worker, req pod.StopRequest) {
	if req.Delete && !k.deleting {
		k.deleting, k.deletedAt = true, a.w.now
	}
	if grace, asked := a.w.user.graces[pod.KeyOf(k.pod())]; asked {
		req.GraceSeconds = &grace
	}
	k.putStop(req)
}

// hear takes what a worker says to the manager, soon.
func (a *agent) hear(e podmanager.Event) {
	a.news = append(a.news, e)
	if len(a.news) > 1 {
		return
	}
	a.w.after(a.w.between(0, time.Millisecond), func() {
		if !a.alive() {
			return
		}
		news := a.news
		a.news = nil
		for _, e := range news {
			if a.alive() {
				a.handle(e)
			}
		}
	})
}

func (a *agent) reported(k *worker, r podsync.Report) {
	a.reports[k.uid] = r
	a.hear(podmanager.Reported{Report: r})
}

func (a *agent) finished(k *worker) {
	a.w.logf("%s is finished", k.uid)
	a.w.truth.finished(k)
	a.hear(podmanager.Finished{UID: k.uid})
}

// uninjectable reports whether no pod can be made of what is wanted under a name and of its
// SidecarSets: it has no worker, or that of the version before.
func (a *agent) uninjectable(key types.NamespacedName) bool {
	const reason = "InjectionFailed"
	k := a.current(key)
	if k == nil {
		return a.pending[key] == reason
	}
	return slices.ContainsFunc(a.descriptions[k.uid].Conditions, func(c corev1.PodCondition) bool {
		return c.Type == pod.ConditionUpdatePending && c.Reason == reason
	})
}

// current returns the worker of the pod that is to run under a name, nil when there is none.
func (a *agent) current(key types.NamespacedName) *worker {
	for _, uid := range sortedKeys(a.workers) {
		if k := a.workers[uid]; pod.KeyOf(k.pod()) == key && !k.deleting {
			return k
		}
	}
	return nil
}

// currents are those of all names, in their order.
func (a *agent) currents() (out []*worker) {
	for _, uid := range sortedKeys(a.workers) {
		if k := a.workers[uid]; !k.deleting {
			out = append(out, k)
		}
	}
	return out
}

// collect removes garbage by the rules of package gc.
func (a *agent) collect() {
	if !a.alive() {
		return
	}
	a.w.after(gcPeriod, a.collect)
	if a.w.machine.down {
		return
	}
	pods := map[types.UID]pod.Observation{}
	for _, uid := range a.w.machine.uids() {
		pods[uid] = a.w.machine.snapshot(uid)
	}
	var ended func(types.UID) bool
	if a.collections++; a.collections%2 == 0 { // the disk is full: pods that ended lose all their containers
		ended = func(uid types.UID) bool {
			st := a.workers[uid].rec().Status
			return st != nil && (st.Phase == corev1.PodSucceeded || st.Phase == corev1.PodFailed)
		}
	}
	victims := gc.Victims(pods, func(uid types.UID) bool { return a.workers[uid] != nil }, ended)
	for _, id := range victims.Containers {
		a.w.machine.removeContainer(&scope{}, "", id, func(error) {})
	}
	for _, id := range victims.Sandboxes {
		a.w.machine.removeSandbox(&scope{}, "", id, func(error) {})
	}
}

func (a *agent) resync() {
	if !a.alive() {
		return
	}
	a.w.after(resyncPeriod, a.resync)
	for _, uid := range sortedKeys(a.workers) {
		a.workers[uid].put(func(*podsync.Mail) {})
	}
}
