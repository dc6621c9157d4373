package main

import (
	"cmp"
	"errors"
	"log"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/podworkers/sidecars"
	"nodelet.dev/nodelet/runtime"
)

const (
	syncPeriod         = time.Minute
	housekeepingPeriod = 2 * time.Second
)

// agent is the state of the sync loop. Only the goroutine of syncLoop uses it, as podworkers.Workers requires.
type agent struct {
	workers   *podworkers.Workers
	generator *pleg.PLEG

	// desired is nil until the manifests have loaded. No pod is deleted before that.
	desired *desiredState
	// orphans are the pods that exist in the runtime but have no worker, as after the loss of the state file.
	orphans []pleg.Change
	// needsRetry means that the last reconcile could not write the state file.
	needsRetry bool
}

// syncLoop handles one event at a time, until stop is closed or the runtime's client fails.
func (a *agent) syncLoop(configCh <-chan *desiredState, clientErr <-chan error, stop <-chan struct{}) error {
	plegCh := a.generator.Changes().Wait()
	syncCh := time.Tick(syncPeriod)
	housekeepingCh := time.Tick(housekeepingPeriod)
	for {
		select {
		case desired := <-configCh:
			a.desired = desired
			a.reconcile()
		case <-plegCh:
			a.handlePLEG()
		case <-syncCh:
			a.workers.ResyncActive()
		case <-housekeepingCh:
			a.housekeeping()
		case <-a.workers.ReportsReady():
			a.forgetFinishedPods()
		case err := <-clientErr:
			return err
		case <-stop:
			return nil
		}
	}
}

// reconcile passes the desired pods to the workers, and deletes all other pods.
func (a *agent) reconcile() {
	a.needsRetry = false
	for _, p := range a.desired.pods {
		err := a.updatePod(p)
		if err == nil {
			continue
		}
		log.Println(err)
		if runtime.ClassOf(err) != runtime.ClassInvalid { // an invalid pod needs an edit, not a retry
			a.needsRetry = true
		}
	}
	for _, uid := range a.workers.UIDs() {
		if !a.desired.hasPod(uid) {
			a.deletePod(uid)
		}
	}
}

// updatePod injects the sidecars into a pod, and then starts the pod or changes it in place. An invalid pod changes nothing.
func (a *agent) updatePod(declared *corev1.Pod) error {
	p, warnings, err := sidecars.Inject(declared, a.desired.sidecarSets...)
	if err != nil {
		return err
	}
	for _, warning := range warnings {
		log.Printf("pod %s: %s", p.Name, warning)
	}

	err = a.workers.UpdatePod(p)
	switch {
	case errors.Is(err, podworkers.ErrNeedsNewPod):
		// The old and the new pod must never run at once, so forgetFinishedPods starts the new pod when the old pod is gone.
		a.deletePod(p.UID)
		return nil
	case errors.Is(err, podworkers.ErrPodDeleting):
		// The old pod is still stopping.
		return nil
	default:
		return err
	}
}

// deletePod tells a pod's worker to stop the pod, and to remove its sandbox, volumes and logs.
func (a *agent) deletePod(uid types.UID) {
	a.workers.Dispatch(uid, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
}

// forgetFinishedPods removes the workers of deleted pods, and starts the pods that replace them.
func (a *agent) forgetFinishedPods() {
	_, finished := a.workers.TakeReports() // a larger agent would publish the first result, the pods' statuses
	for _, uid := range finished {
		a.workers.Forget(uid)
	}
	if len(finished) > 0 && a.desired != nil {
		a.reconcile()
	}
}

// handlePLEG passes the changes of containers to the workers, and remembers the orphans for housekeeping.
func (a *agent) handlePLEG() {
	_, orphans := a.workers.HandlePLEG(a.generator.Changes())
	if len(orphans) > 0 { // only a relist reports orphans, so an empty result must not replace them
		a.orphans = orphans
	}
}

// housekeeping retries a failed reconcile, and deletes the orphans that no manifest declares. reconcile adopts the other orphans.
func (a *agent) housekeeping() {
	if a.desired == nil {
		return
	}
	if a.needsRetry {
		a.reconcile()
	}
	for _, orphan := range a.orphans {
		if a.desired.hasPod(orphan.UID) {
			continue
		}
		if err := a.deleteOrphan(orphan); err != nil {
			log.Println(err) // the next relist reports the orphan again
		}
	}
	a.orphans = nil
}

// deleteOrphan starts a worker that only deletes a pod. The pod's spec is lost, but its sandbox has the name and the grace period.
func (a *agent) deleteOrphan(orphan pleg.Change) error {
	sandbox, _ := orphan.Observed.Newest()
	now := metav1.Now()
	graceSeconds := cmp.Or(sandbox.GraceSeconds, corev1.DefaultTerminationGracePeriodSeconds)
	return a.workers.UpdatePod(&corev1.Pod{
		Namespace:                  sandbox.Key.Namespace,
		Name:                       sandbox.Key.Name,
		UID:                        orphan.UID,
		DeletionTimestamp:          &now,
		DeletionGracePeriodSeconds: &graceSeconds,
	})
}
