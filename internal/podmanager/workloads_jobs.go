package podmanager

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// A finished Job is remembered after its manifest disappears, so that it does not run again over live data when the
// manifest returns. Beyond rememberedJobsMax, those that have been absent longest are forgotten.
const (
	rememberJobsFor   = 7 * 24 * time.Hour
	rememberedJobsMax = 1000
)

// forgetUndeclared drops the states of workloads that no source declares, except those of recently removed finished Jobs.
func (w *workloads) forgetUndeclared(now pod.Timestamp) {
	if len(w.states) == len(w.plans) {
		return // every declared workload has a state, so there are no others
	}
	var remembered []apps.Key
	for key := range w.states {
		if w.plans[key] != nil {
			continue
		}
		before := w.states[key]
		state := before.AdjustedForClockSteps(now)
		result := state.Runs[key.Name].Result
		if result != nil && state.ManifestRemovedAt.IsZero() {
			state.ManifestRemovedAt = result.At.AdvanceTo(now)
		}
		expiry := state.ManifestRemovedAt.Expiry(rememberJobsFor, now)
		finishedJob := key.Kind == "Job" && result != nil
		if !finishedJob || expiry.Reached(now) {
			w.forget(key)
			continue
		}
		if state.ManifestRemovedAt != before.ManifestRemovedAt {
			w.storeState(key, state)
		} else {
			w.states[key] = state // the other adjusted times are not worth a write
		}
		w.wakeAt = pod.Earliest(w.wakeAt, expiry)
		remembered = append(remembered, key)
	}
	if excess := len(remembered) - rememberedJobsMax; excess > 0 {
		slices.SortFunc(remembered, func(a, b apps.Key) int {
			return cmp.Or(w.states[a].ManifestRemovedAt.Wall.Compare(w.states[b].ManifestRemovedAt.Wall),
				pod.CompareKeys(a.NamespacedName, b.NamespacedName))
		})
		for _, key := range remembered[:excess] {
			w.forget(key)
		}
	}
}

// stopFailedJobs terminates the remaining pods of failed Jobs. Kubernetes deletes them, and their logs with them.
func (w *workloads) stopFailedJobs(among []apps.Key) (out []Effect) {
	for _, owner := range among {
		for _, instance := range w.pods.liveByKeys(sortedKeys(w.pods.byOwner[owner])) {
			request, failed := w.jobFailure(instance.desired)
			if !failed || instance.failing || instance.terminated() {
				continue
			}
			instance.edit(func(s *instanceState) {
				s.failing = true
				s.releasesResources = false // a suspended pod no longer waits for admission
			})
			out = append(out, UpdateWorker{UID: instance.pod.UID, Stop: &request})
		}
	}
	return out
}

// recoverFailedJob returns the record with which a stored pod resumes. The previous agent may have stored the Job's
// failure but not the pod's stop, and the worker would restart the containers before any source is read.
func (w *workloads) recoverFailedJob(in pod.Instance, now pod.Timestamp) pod.Record {
	if request, failed := w.jobFailure(in.Submitted); failed && in.Record.Stop == nil {
		return plan.RequestStop(in.Record, in.Pod, request, now)
	}
	return in.Record
}

// jobFailure returns how to stop a pod if its Job has failed.
func (w *workloads) jobFailure(p *corev1.Pod) (request pod.StopRequest, failed bool) {
	owner, _ := apps.OwnerOf(p)
	state := w.states[owner]
	result := state.Failure(p)
	if result == nil {
		return request, false
	}
	// Disrupts fails the pod even if its containers exit with 0 on SIGTERM.
	return pod.StopRequest{Disrupts: true, Reason: result.Reason, Message: result.Message}, true
}
