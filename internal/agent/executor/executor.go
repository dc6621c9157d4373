// Package executor connects the pod manager to the pod workers: it turns PLEG changes and worker reports into events
// for the manager, and applies the manager's effects. The agent's sync loop and the simulator both run it.
package executor

import (
	"fmt"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
)

// Executor must be used from one goroutine. All fields are required.
type Executor struct {
	// Controllers get each event first, and pass it on to the Manager.
	Controllers Controllers
	Manager     *podmanager.Manager
	Now         func() pod.Timestamp
	Workers     Workers
	PodStore    PodStore
	Entries     EntryStore
	Node        Node
	Pods        PodCache
	View        View
	Cluster     Cluster
	Recorder    Recorder
	// Clock is the monotonic clock of runtime statuses.
	Clock func() time.Time
}

// HandlePLEG dispatches container changes to the workers, and lets the manager adopt or remove unknown pods.
func (x *Executor) HandlePLEG(changes *pleg.Changes) {
	changed, orphans := x.Workers.HandlePLEG(changes)
	for _, c := range changed {
		klog.V(3).InfoS("SyncLoop PLEG", "podUID", c.UID)
		x.Handle(podmanager.RuntimeStatusChanged{UID: c.UID, Observed: c.Observed})
	}
	for _, c := range orphans {
		if !x.Manager.HasPod(c.UID) { // its last change arrived while its worker was exiting
			x.Handle(podmanager.RuntimeStatusChanged{UID: c.UID, Observed: c.Observed})
		}
	}
}

// HandleReports passes the workers' pending reports to the manager.
func (x *Executor) HandleReports() {
	reports, finished := x.Workers.TakeReports()
	for _, r := range reports {
		x.Handle(podmanager.WorkerReported{Report: r})
	}
	for _, uid := range finished {
		x.Handle(podmanager.WorkerFinished{UID: uid})
	}
}

// Handle passes an event to the manager and applies the effects. It ignores nil.
func (x *Executor) Handle(e podmanager.Event) {
	if e == nil {
		return
	}
	for queue := []podmanager.Event{e}; len(queue) > 0; queue = queue[1:] {
		for _, effect := range x.Controllers.Handle(x.Now(), queue[0]) {
			if result := x.apply(effect); result != nil {
				queue = append(queue, result)
			}
		}
	}
}

// apply applies one effect and returns its result as an event, or nil.
//
//nolint:cyclop,funlen // one flat case per effect
func (x *Executor) apply(effect podmanager.Effect) podmanager.Event {
	switch e := effect.(type) {
	// Pod workers.
	case podmanager.Start:
		x.start(e)
	case podmanager.UpdateWorker:
		x.updateWorker(e)
	case podmanager.Forget:
		x.Workers.Forget(e.UID)
		x.Pods.Forget(e.UID)
		x.Cluster.Forget(e.UID)
		logStoreError(e.UID, x.PodStore.Delete(e.UID))

	// The state file.
	case podmanager.Save:
		logStoreError(e.UID(), x.PodStore.PutSpecs(e.Instance))
	case controller.SaveSidecarSets:
		return x.saveSidecarSets(e)
	case controller.SaveWorkloads:
		return x.saveWorkloads(e)
	case podmanager.ForgetSuspension:
		x.forgetSuspension(e)

	// The node.
	case podmanager.ClaimPorts:
		x.Node.ClaimPorts(e.Pod)
	case podmanager.PullImages:
		x.Node.PullImages(e.Images, e.Early)
	case podmanager.CheckPaths:
		x.Node.CheckPaths(e.Paths)
	case controller.RunClaimTasks:
		x.Node.RunClaimTasks(e.Tasks)
	case controller.WatchListeners:
		x.Node.WatchListeners(e.Checks)
	case controller.ReadFailureLog:
		return controller.FailureLogRead{
			ReadFailureLog: e, Lines: x.Node.LastLogLines(e.Evidence.LogPath),
			ProbeAnswer: x.Node.LastProbeAnswer(e.Evidence.ProbedPod, e.Evidence.Container),
		}
	case podmanager.NodeSuspended:
		x.Node.SetSuspended(e.Why)
	case podmanager.NodeSuspensionFinished:
		x.Node.PodsStopped(e)

	// Status.
	case podmanager.Pending:
		x.Pods.PutPending(e.Pod, e.Why)
	case podmanager.NotPending:
		x.Pods.DropPending(e.Key)
	case podmanager.Reject:
		x.Pods.PutRejected(e.Pod, e.Why)
	case podmanager.StatusUpdate:
		x.Pods.Describe(e.UID, e.StatusOverlay)
	case controller.Publish:
		x.View.Publish(e.Status)
	case controller.PublishPod:
		x.View.PublishPod(e.Key, e.Progress)
	case podmanager.ReportPendingToCluster:
		x.Cluster.ReportPending(e.Pod, e.Why)
	case podmanager.ConfirmDeletion:
		x.Cluster.Deleted(e.Pod)

	// Events and metrics.
	case podmanager.RecordEvent:
		x.Recorder.RecordEvent(e)
	case podmanager.Problem:
		x.Recorder.RecordProblem(e.Problem)
	case podmanager.CountRejection:
		x.Recorder.CountRejection(e.Reason)
	case podmanager.ResizeRequested:
		x.Recorder.CountResize(e.Before, e.After)
	case podmanager.ReleasePodName:
		x.Recorder.DeleteMetrics(e.Key, e.UID)
	case controller.StateLoadFailed:
		klog.ErrorS(e.Err, "Cannot recover all of the stored state")
	default:
		panic(fmt.Sprintf("unknown effect %T", effect))
	}
	return nil
}

func (x *Executor) updateWorker(e podmanager.UpdateWorker) {
	update := podworkers.Update{
		Pod:           e.Pod,
		Resize:        e.Resize,
		PendingResize: e.PendingResize,
		Stop:          e.Stop,
		Suspend:       e.Suspend,
		Resume:        e.Resume,
		Retry:         e.Retry,
		AllowSandbox:  e.AllowSandbox,
		InspectAfter:  e.InspectAfter,
	}
	if !x.Workers.Dispatch(e.UID, update) {
		panic(fmt.Sprintf("the pod manager updated pod %s, which has no worker", e.UID))
	}
}

// start stores a pod and starts its worker. It does not wait for the disk: a running pod can be adopted by its labels.
// The stored status is published at once, so that the pod is listed before it is inspected.
func (x *Executor) start(e podmanager.Start) {
	if !e.Checkpointed {
		logStoreError(e.UID(), x.PodStore.Put(e.Instance))
	}
	workerState := x.Node.AddPod(e.Pod, e.Record)
	if e.New { // there is nothing to inspect
		now := x.Clock()
		e.Observed = pod.Observation{TakenAt: now, DoneAt: now}
	}
	x.Pods.DropPending(pod.ScopedKey(e.Pod))
	x.Pods.Put(podsync.ReportFromCheckpoint(e.Pod, workerState))
	x.Workers.StartWorker(e.Pod, e.SpecHash, workerState, e.Observed)
}
