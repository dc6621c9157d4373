package agent

import (
	"fmt"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/agent/membership"
	"nodelet.dev/nodelet/internal/agent/workerdeps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/podworkers"
)

// executor carries out what the pod manager decides. It belongs to syncLoop.
type executor struct {
	manager *podmanager.Manager
	workers *podworkers.Workers
	runtime *workerdeps.Runtime
	store   *store.Store
	pods    *cache.Cache
	view    *introspection.View
	// podsDown is called when the pods have ended for a shutdown of the machine, or are out of time.
	podsDown func(left []types.NamespacedName)
	member   *membership.Membership
}

// handle tells the pod manager what happened, and carries out what it decides. A nil event is
// none.
func (x *executor) handle(e podmanager.Event) {
	if e == nil {
		return
	}
	for next := []podmanager.Event{e}; len(next) > 0; next = next[1:] {
		for _, effect := range x.manager.Handle(x.runtime.Now(), next[0]) {
			if result := x.carryOut(effect); result != nil {
				next = append(next, result)
			}
		}
	}
}

// carryOut does one thing. It returns the event that tells how that went, nil for none.
func (x *executor) carryOut(effect podmanager.Effect) podmanager.Event {
	switch e := effect.(type) {
	case podmanager.Start:
		x.start(e)
	case podmanager.Save:
		stored(e.UID(), x.store.Soon().PutSpecs(e.Instance))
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
	case podmanager.Observe:
		x.workers.Get(e.UID).PutObservation(e.Observed)
	case podmanager.ClaimPorts:
		x.runtime.ClaimPorts(e.Pod)
	case podmanager.FreeName:
		x.runtime.Probed.Forget(e.Key.Namespace, e.Key.Name, e.UID)
	case podmanager.Forget:
		x.workers.Forget(e.UID)
		x.pods.Forget(e.UID)
		x.member.Forget(e.UID)
		stored(e.UID, x.store.Soon().Delete(e.UID))
	case podmanager.SaveSidecarSets:
		return podmanager.SidecarSetsSaved{Err: x.saveSidecarSets(e)}
	case podmanager.SaveWorkloads:
		err := x.store.SaveNotes(noteWorkload, e.Put, e.Drop)
		if err != nil {
			klog.ErrorS(err, "Cannot store the states of workloads; pods of finished Jobs stay until that works")
		}
		return podmanager.WorkloadsSaved{SaveWorkloads: e, Err: err}
	default:
		x.record(effect)
	}
	return nil
}

// record carries out what changes no pod: events, counters and requests to other parts.
func (x *executor) record(effect podmanager.Effect) {
	switch e := effect.(type) {
	case podmanager.ForgetSuspension:
		if err := x.store.SaveNotes(e.Reason, nil, []string{e.Key.String()}); err != nil {
			klog.ErrorS(err, "Cannot forget why a pod was suspended that has resumed or is gone", "pod", e.Key, "reason", e.Reason)
		}
	case podmanager.PullImages:
		x.runtime.Images.PullAhead(e.Images)
	case podmanager.RecordEvent:
		x.runtime.Events.AddAnnotated(e.Object, e.Annotations, e.Type, e.Reason, e.Message)
	case podmanager.Problem:
		recordProblem(x.runtime.Events, e.Problem)
	case podmanager.Failure:
		klog.ErrorS(e.Err, "Cannot take up all that the agent before this one left")
	case podmanager.Rejected:
		x.runtime.Metrics.Rejected(e.Reason)
	case podmanager.ResizeRequested:
		x.runtime.Activity.CountResize(e.Before, e.After)
	default:
		x.publish(effect)
	}
}

// publish carries out what changes only what users see.
func (x *executor) publish(effect podmanager.Effect) {
	switch e := effect.(type) {
	case podmanager.Pending:
		x.pods.PutPending(e.Pod, e.Why)
	case podmanager.Reject:
		x.pods.PutRejected(e.Pod, e.Why)
	case podmanager.Deleted:
		x.member.Deleted(e.Pod)
	case podmanager.NotPending:
		x.pods.DropPending(e.Key)
	case podmanager.Describe:
		x.pods.Describe(e.UID, e.Description)
	case podmanager.ShowWorkloads:
		x.view.SetWorkloads(e.Workloads)
	case podmanager.ShowSidecarSets:
		x.view.SetSidecarSets(e.Sets)
	case podmanager.NodeSuspended:
		x.view.SetSuspended(e.Why)
	case podmanager.NodeDown:
		if e.Reason == podmanager.ReasonShutdown {
			x.podsDown(e.Left)
		}
	default:
		panic(fmt.Sprintf("effect %T is not known", effect))
	}
}

// start stores an instance and starts its worker. It does not wait for the disk: what runs is adopted by its labels. What
// was known of the pod is shown at once: one that runs must not be missing from the list until it is inspected.
func (x *executor) start(e podmanager.Start) {
	in := e.Instance
	if !e.Stored {
		stored(in.UID(), x.store.Soon().Put(in))
	}
	rec := x.runtime.Adopt(in)
	if e.New { // there is nothing to look for
		now := time.Now()
		e.Observed = pod.Observation{TakenAt: now, DoneAt: now}
	}
	report := podsync.Stored(in.Pod, rec)
	x.pods.DropPending(pod.KeyOf(in.Pod))
	x.pods.Put(report)
	x.runtime.Activity.Begin(in.Pod.UID, report.Status.Phase)
	x.workers.Start(in.Pod, pod.SpecHash(in.User), rec, e.Observed)
}

// stored logs why the state file could not be told of a pod. Nothing here waits for the disk: the worker of a pod does,
// before it starts what only the store can tell again.
func stored(uid types.UID, err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot store what is known of a pod", "uid", uid)
	}
}

// Kinds and names of what the state file has for the pod manager. Notes on suspended pods have
// their reason as kind.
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
