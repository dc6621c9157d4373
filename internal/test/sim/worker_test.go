package sim

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/podworkers"
)

// worker tracks a production pod worker's inputs and calls for the checks.
type worker struct {
	a      *agent
	uid    types.UID
	wakeup *signal // of the worker's update queue
	// The pod as the manager sent it, and as the worker last received it.
	desired, received *corev1.Pod
	record            pod.Record
	deleting          bool
	deletedAt         simTime
	finished          bool

	operationsInFlight int           // batches and pulls in flight
	starts             []plan.Action // the current batch's unfinished starts, in planned order
	diskFailed         bool          // a flush has failed since the last plan that began with a working disk
	flushErr           error         // of the last flush
	hasReadCounters    bool          // whose loss would look like a change

	// The input and output of the last plan that had a fresh status.
	input    plan.Input
	lastPlan plan.Plan
}

func (k *worker) pod() *corev1.Pod { return k.received }
func (k *worker) rec() pod.Record  { return k.record }

// alive reports whether the worker and its agent still run.
func (k *worker) alive() bool { return !k.finished && k.a.alive() }

func (k *worker) beginWork() (done func()) {
	k.operationsInFlight++
	return func() { k.operationsInFlight-- }
}

// observedWorkers wraps the production workers. It passes their inputs and outputs to the checks, and applies the changes
// that bypass the pod manager: injected containers and shorter grace periods.
type observedWorkers struct {
	*podworkers.Workers
	a *agent
	w *simulation
}

func openWorkers(a *agent, rt modelRuntime) *observedWorkers {
	o := &observedWorkers{a: a, w: a.w}
	var err error
	o.Workers, err = podworkers.Open(context.Background(), podworkers.Config{
		Plan: o.plan, Uses: a.w.objectNode.configHash, HostIPs: func() []string { return []string{"192.0.2.7"} },
		Runtime: workerRuntime{rt}, Volumes: rt, Hooks: rt, Messages: rt, Prober: a, Store: o, Sink: o, DataChecker: workerDataChecker{a, a.w.dataChanges},
		Scheduler: a.scheduler, Now: a.w.timestamp, InspectTimeout: inspectTimeout, OnBatch: o.onBatch, OnAction: rt.onAction,
	})
	if err != nil {
		panic(err)
	}
	return o
}

func (o *observedWorkers) StartWorker(p *corev1.Pod, specHash string, rec pod.Record, observed pod.Observation) {
	k := &worker{a: o.a, uid: p.UID, desired: p, received: o.w.injector.effective(p, rec.Stop != nil), record: rec, deleting: rec.Deletion() != nil}
	o.a.workers[p.UID] = k
	if o.a.lastAddedPod == p.UID && len(observed.Sandboxes)+len(observed.Containers) > 0 { // it runs without a record
		o.w.oracle.recordLost(o.w.oracle.pod(p.UID))
	}
	if u := o.w.updates; u != nil {
		delete(u.checks.replacements, p.Name)
	}
	o.w.oracle.onWorkerStart(k)
	o.w.dataChanges.onPodAssigned(p)
	o.a.scheduler.signals = nil
	o.Workers.StartWorker(k.received, specHash, rec, observed)
	k.wakeup = o.a.scheduler.signals[0]
}

func (o *observedWorkers) Dispatch(uid types.UID, u podworkers.Update) bool {
	k := o.a.workers[uid]
	if u.Pod != nil {
		o.w.dataChanges.onPodAssigned(u.Pod)
		k.desired, u.Pod = u.Pod, o.w.injector.effective(u.Pod, k.rec().Stop != nil)
	}
	if u.Stop != nil {
		o.stopping(k, u.Stop)
	}
	if k.alive() {
		k.wakeup.onWake = append(k.wakeup.onWake, func() {
			k.received = cmp.Or(u.Pod, k.received)
			if u.Stop != nil {
				o.w.oracle.onStopRequest(k, *u.Stop)
			}
			if u.Suspend != nil || u.Resume {
				o.w.oracle.onSuspendRequest(k, !u.Resume)
			}
		})
	}
	return o.Workers.Dispatch(uid, u)
}

func (o *observedWorkers) stopping(k *worker, req *pod.StopRequest) {
	if u := o.w.updates; u != nil && u.checks.recordStopDecision(k.uid, nil) && req.Reason == "Replaced" {
		u.checks.checkReplacementPodCanStart(pod.KeyOf(k.pod()))
	}
	if req.Delete && !k.deleting {
		k.deleting, k.deletedAt = true, o.w.now
		o.w.dataChanges.onPodDeleted(k.desired)
		o.w.oracle.checkDeletionRequested(o.w.oracle.pod(k.uid))
	}
	if grace, requested := o.w.user.gracePeriods[pod.KeyOf(k.pod())]; requested {
		req.GraceSeconds = &grace
	}
}

func (o *observedWorkers) Forget(uid types.UID) {
	delete(o.a.workers, uid)
	delete(o.a.reports, uid)
	o.Workers.Forget(uid)
}

// plan is plan.Compute, with checks.
func (o *observedWorkers) plan(in plan.Input) plan.Plan {
	k, next := o.a.workers[in.Pod.UID], plan.Compute(in)
	if !next.InspectFirst {
		if !in.Observed.TakenAt.Equal(k.input.Observed.TakenAt) {
			o.w.logf("%s: sees %s", k.uid, formatObservation(o.w, in.Observed))
		}
		k.input, k.lastPlan, k.diskFailed = in, next, k.flushErr != nil
	}
	k.record = in.Record
	o.w.oracle.checkPlan(k, in, next)
	k.record = next.Record
	return next
}

func (o *observedWorkers) onBatch(ctx context.Context, b podworkers.Batch) (_ context.Context, done func([]plan.Result)) {
	k := o.a.workers[b.Pod.UID]
	if !b.Background {
		k.starts = slices.DeleteFunc(slices.Clone(b.Actions), func(a plan.Action) bool { return a.Op != plan.OpStartContainer })
	}
	end := k.beginWork()
	return ctx, func([]plan.Result) { end() }
}

// PutRecord implements podworkers.Store.
func (o *observedWorkers) PutRecord(uid types.UID, rec pod.Record) error {
	o.a.workers[uid].record = rec
	o.w.disk.putRecord(uid, rec)
	return nil
}

func (o *observedWorkers) Sync(uid types.UID) error {
	k := o.a.workers[uid]
	k.flushErr = o.a.scheduler.await(context.Background(), func(_ *callScope, reply func(error)) { o.w.disk.sync(reply) })
	k.diskFailed = k.diskFailed || k.flushErr != nil
	return k.flushErr
}

// Publish implements podworkers.Sink.
func (o *observedWorkers) Publish(r podworkers.Report) {
	k := o.a.workers[r.Pod.UID]
	k.record, o.a.reports[k.uid] = r.Record, r
	o.w.oracle.checkPodStatus(k, r.Status)
	o.w.claim.onReport(r)
	o.w.cluster.report(r.Pod, r.Status)
}

func (*observedWorkers) Event(*corev1.Pod, plan.Event) {}

func (o *observedWorkers) Finished(p *corev1.Pod) {
	k := o.a.workers[p.UID]
	k.finished = true
	o.w.logf("%s is finished", k.uid)
	o.w.oracle.checkFinished(k)
}
