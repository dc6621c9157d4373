package main

import (
	"cmp"
	"errors"
	"log"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/podworkers/sidecars"
	"nodelet.dev/nodelet/runtime"
)

// agent is the state of the sync loop.
type agent struct {
	workers    *podworkers.Workers
	desired    *desiredState // nil until the manifests have loaded; no pod is deleted before that
	orphans    []pleg.Change // pods that the runtime has, and that have no worker
	needsRetry bool          // the last reconcile could not write the state file
}

// reconcile passes the desired pods to the workers, and deletes all other pods.
func (a *agent) reconcile() {
	a.needsRetry = false
	for _, p := range a.desired.pods {
		if err := a.update(p); err != nil {
			log.Println(err)
			a.needsRetry = a.needsRetry || runtime.ClassOf(err) != runtime.ClassInvalid
		}
	}
	for _, uid := range a.workers.UIDs() {
		if a.desired.pods[uid] == nil {
			a.workers.Dispatch(uid, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
		}
	}
}

// update starts a pod or changes it in place. If the change needs a new pod, update deletes the old pod. An invalid pod changes nothing.
func (a *agent) update(declared *corev1.Pod) error {
	p, warnings, err := sidecars.Inject(declared, a.desired.sidecarSets...)
	if err != nil {
		return err
	}
	for _, warning := range warnings {
		log.Printf("pod %s: %s", p.Name, warning)
	}
	switch err := a.workers.UpdatePod(p); {
	case errors.Is(err, podworkers.ErrNeedsNewPod):
		a.workers.Dispatch(p.UID, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
	case errors.Is(err, podworkers.ErrPodDeleting): // the new pod waits, so that the two pods never run at once
	default:
		return err
	}
	return nil
}

// forgetFinishedPods removes the workers of deleted pods, and starts the pods that replace them.
func (a *agent) forgetFinishedPods() {
	_, finished := a.workers.TakeReports()
	for _, uid := range finished {
		a.workers.Forget(uid)
	}
	if len(finished) > 0 && a.desired != nil {
		a.reconcile()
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
		if sandbox, _ := orphan.Observed.Newest(); a.desired.pods[orphan.UID] == nil {
			err := a.workers.UpdatePod(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{
				Namespace: sandbox.Key.Namespace, Name: sandbox.Key.Name, UID: orphan.UID,
				DeletionTimestamp: new(metav1.Now()), DeletionGracePeriodSeconds: new(cmp.Or(sandbox.GraceSeconds, 30)),
			}})
			if err != nil {
				log.Println(err) // the next relist reports the orphan again
			}
		}
	}
	a.orphans = nil
}
