package agent

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/logs"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/podworkers"
)

// executor applies the pod manager's decisions. Only the sync loop uses it.
type executor struct {
	publisher
	manager *podmanager.Manager
	workers *podworkers.Workers
	store   *store.Store
	now     func() pod.Timestamp
	images  *images.Manager
	logs    *logs.Manager
	cgroups *cgroups.Manager
	ports   *network.HostPorts
}

// publisher applies the effects that only report: events, metrics and status.
type publisher struct {
	pods      *cache.Cache
	view      *introspection.View
	member    *membership
	events    *events.Log
	metrics   *metrics.Metrics
	probed    *metrics.Probes
	activity  *activity.Tracker
	addresses *node.Addresses
	// nodeChanged triggers an update of the cluster's Node object.
	nodeChanged chan struct{}
	// podsDown is called when the pods have stopped for a shutdown, or their time is up.
	podsDown func(left []types.NamespacedName)
}

// handle passes an event to the pod manager and applies the effects. It ignores nil.
func (x *executor) handle(e podmanager.Event) {
	if e == nil {
		return
	}
	for next := []podmanager.Event{e}; len(next) > 0; next = next[1:] {
		for _, effect := range x.manager.Handle(x.now(), next[0]) {
			if result := x.apply(effect); result != nil {
				next = append(next, result)
			}
		}
	}
}

// apply applies one effect and returns its result as an event, or nil.
func (x *executor) apply(effect podmanager.Effect) podmanager.Event {
	switch e := effect.(type) {
	case podmanager.Start:
		x.start(e)
	case podmanager.Update:
		x.workers.Get(e.Pod.UID).PutPod(e.Pod)
	case podmanager.Resize:
		x.workers.Get(e.Pod.UID).PutResize(e.Pod, e.Pending)
	case podmanager.Suspend:
		x.workers.Get(e.UID).PutSuspend(e.Why)
	case podmanager.StopPod:
		x.workers.Get(e.UID).PutStop(e.Request)
	case podmanager.Retry:
		x.workers.Get(e.UID).Retry()
	case podmanager.Release:
		x.workers.Get(e.UID).Release()
	case podmanager.Inspect:
		x.workers.Get(e.UID).Inspect(e.After)
	case podmanager.Observe:
		x.workers.Get(e.UID).PutObservation(e.Observed)
	case podmanager.ClaimPorts:
		x.ports.Adopt(e.Pod)
	case podmanager.Forget:
		x.workers.Forget(e.UID)
		x.pods.Forget(e.UID)
		x.member.Forget(e.UID)
		stored(e.UID, x.store.Soon().Delete(e.UID))
	case podmanager.PullImages:
		x.images.PullAhead(e.Images)
	default:
		return x.persist(effect)
	}
	return nil
}

// persist applies the effects that only write to the state file.
func (x *executor) persist(effect podmanager.Effect) podmanager.Event {
	switch e := effect.(type) {
	case podmanager.Save:
		stored(e.UID(), x.store.Soon().PutSpecs(e.Instance))
	case podmanager.SaveSidecarSets:
		return podmanager.SidecarSetsSaved{Err: x.saveSidecarSets(e)}
	case podmanager.SaveWorkloads:
		err := x.store.SaveNotes(noteWorkload, e.Put, e.Drop)
		if err != nil {
			klog.ErrorS(err, "Cannot store the states of workloads; pods of finished Jobs stay until that works")
		}
		return podmanager.WorkloadsSaved{SaveWorkloads: e, Err: err}
	case podmanager.ForgetSuspension:
		if err := x.store.SaveNotes(e.Reason, nil, []string{e.Key.String()}); err != nil {
			klog.ErrorS(err, "Cannot forget why a pod was suspended that has resumed or is gone", "pod", e.Key, "reason", e.Reason)
		}
	default:
		x.record(effect)
	}
	return nil
}

// record applies events and metrics.
func (x publisher) record(effect podmanager.Effect) {
	switch e := effect.(type) {
	case podmanager.RecordEvent:
		x.events.AddAnnotated(e.Object, e.Annotations, e.Type, e.Reason, e.Message)
	case podmanager.Problem:
		recordProblem(x.events, e.Problem)
	case podmanager.Failure:
		klog.ErrorS(e.Err, "Cannot take up all that the agent before this one left")
	case podmanager.FreeName:
		x.probed.Forget(e.Key.Namespace, e.Key.Name, e.UID)
	case podmanager.Rejected:
		x.metrics.Rejected(e.Reason)
	case podmanager.ResizeRequested:
		x.activity.CountResize(e.Before, e.After)
	default:
		x.publish(effect)
	}
}

// publish applies status changes.
func (x publisher) publish(effect podmanager.Effect) {
	switch e := effect.(type) {
	case podmanager.Pending:
		x.pods.PutPending(e.Pod, e.Why)
	case podmanager.Waiting:
		x.member.Waiting(e.Pod, e.Why)
	case podmanager.Reject:
		x.pods.PutRejected(e.Pod, e.Why)
	case podmanager.Deleted:
		x.member.Deleted(e.Pod)
	case podmanager.NotPending:
		x.pods.DropPending(e.Key)
	case podmanager.Describe:
		x.pods.Describe(e.UID, e.Description)
	case podmanager.Publish:
		x.view.Publish(e.Status)
	case podmanager.PublishPod:
		x.view.PublishPod(e.Key, e.Progress)
	case podmanager.NodeSuspended:
		x.view.SetSuspended(e.Why)
		host.Notify(x.nodeChanged)
	case podmanager.NodeDown:
		if e.Reason == podmanager.ReasonShutdown {
			x.podsDown(e.Left)
		}
	default:
		panic(fmt.Sprintf("effect %T is not known", effect))
	}
}

// showPressures publishes the pressure conditions. Unlike the other methods, it runs on the evictor's goroutine.
func (x publisher) showPressures(now []eviction.Pressure) {
	before := x.view.Holding()
	x.view.SetPressures(now)
	if !slices.EqualFunc(before, now, func(a, b eviction.Pressure) bool { return a.Condition == b.Condition }) {
		host.Notify(x.nodeChanged)
	}
}

// start stores an instance and starts its worker. It does not wait for the disk: a running pod can be adopted by its
// labels. The stored status is published at once, so that the pod is listed before it is inspected.
func (x *executor) start(e podmanager.Start) {
	in := e.Instance
	if !e.Stored {
		stored(in.UID(), x.store.Soon().Put(in))
	}
	rec := x.logs.CountAttempts(in.Pod, in.Record)
	if rec.Sandbox.Attempts > 0 { // the pod may be running already
		x.cgroups.Adopt(in.Pod)
		if rec.Phase < pod.PhaseTerminated {
			x.ports.Adopt(in.Pod)
		}
	}
	if e.New { // there is nothing to inspect
		now := time.Now()
		e.Observed = pod.Observation{TakenAt: now, DoneAt: now}
	}
	report := podsync.Stored(in.Pod, rec)
	x.pods.DropPending(pod.ScopedKey(in.Pod))
	x.pods.Put(report)
	x.activity.Begin(in.Pod.UID, report.Status.Phase)
	x.workers.Start(in.Pod, pod.SpecHash(in.User), rec, e.Observed)
}

// stored logs a failed write. Only workers wait for the disk, before an action that must not be forgotten.
func stored(uid types.UID, err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot store what is known of a pod", "uid", uid)
	}
}

// Keys of the pod manager's state in the state file. The kind of a suspension note is its reason.
const (
	noteRevision    = "SidecarSetRevision"
	noteWorkload    = "WorkloadState"
	metaSlotVersion = "sidecarSlotVersion"
	metaDrained     = "drained"
)

func (x *executor) saveSidecarSets(e podmanager.SaveSidecarSets) error {
	err := x.store.SaveNotes(noteRevision, e.Put, e.Drop)
	if err == nil && e.SlotVersion > 0 {
		err = x.store.PutMeta(metaSlotVersion, []byte(strconv.FormatInt(e.SlotVersion, 10)))
	}
	if err != nil {
		klog.ErrorS(err, "Cannot store the revisions of SidecarSets; nothing is injected or updated before that works")
	}
	return err
}
