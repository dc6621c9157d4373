package podworkers

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// updateStatus records the events of a plan, publishes the pod's status and updates its probes.
func (w *podWorker) updateStatus(p plan.Plan) {
	if statusIsStale := p.InspectFirst; statusIsStale {
		return
	}
	for _, e := range p.Events {
		w.recordEvent(e)
	}
	w.lastSync.plan, w.lastSync.status, w.lastSync.inspectedAt = p, w.cache.status, w.batch.inspectedAt
	w.generateAPIStatus()
	w.publishStatus()
	w.syncProbes()
}

func (w *podWorker) generateAPIStatus() {
	generated := status.Compute(status.Input{
		Pod: w.pod, Observed: w.lastSync.status, Record: w.podState, Waits: w.lastSync.plan.Why,
		HostIPs: w.config.HostIPs(), Runtime: w.config.RuntimeName, Now: w.now,
	})
	if w.podState.Status == nil || !equality.Semantic.DeepEqual(*w.podState.Status, generated) {
		w.podState.Status = &generated
	}
}

// hostIPsChanged reports whether the node's addresses differ from the host IPs in the pod's last status.
func (w *podWorker) hostIPsChanged() bool {
	same := func(reported corev1.HostIP, current string) bool { return reported.IP == current }
	return !w.lastSync.status.TakenAt.IsZero() && w.podState.Status != nil &&
		!slices.EqualFunc(w.podState.Status.HostIPs, w.config.HostIPs(), same)
}

// publishStatus reports the pod's status. It defers the report until the probe results are on disk, so that readiness does
// not flip back after a restart of the agent (invariant INV-10). If the last flush failed, the status is published at once.
func (w *podWorker) publishStatus() {
	w.probes.statusDeferred = w.checkpoint.err == nil && w.hasUnpersistedProbeResults()
	if w.probes.statusDeferred {
		return
	}
	r := Report{
		Pod: w.pod, Status: w.podState.Status, Phase: w.podState.Phase, Waits: w.lastSync.plan.Why, Deletion: w.podState.Deletion(),
		Plan: w.lastSync.plan, Record: w.podState, Observed: w.cache.status, InspectedAt: w.lastSync.inspectedAt,
	}
	w.config.Sink.Publish(r)
	w.reports.add(r)
}

func (w *podWorker) publishDeferredStatus() {
	if w.probes.statusDeferred {
		w.savePodState()
		w.publishStatus()
	}
}

// withTerminationMessages adds the termination message of each container whose exit is not recorded yet.
func (w *podWorker) withTerminationMessages(s PodStatus) PodStatus {
	for i, c := range s.Containers {
		if !w.isNewExit(s, c) {
			continue
		}
		message := w.config.Messages.TerminationMessage(w.pod, c)
		if message == "" {
			continue
		}
		if c.Message != "" {
			message = c.Message + ": " + message
		}
		s.Containers = slices.Clone(s.Containers) // the slice is shared with the PLEG
		s.Containers[i].Message = message
	}
	return s
}

// isNewExit reports whether c is the latest attempt of its container and has an exit that is not stored yet.
func (w *podWorker) isNewExit(s PodStatus, c ContainerStatus) bool {
	if c.State != pod.StateExited {
		return false
	}
	latest, _ := s.Latest(c.Name)
	covers := func(e *pod.Exit) bool { return e != nil && (e.ContainerID == c.ID || e.Attempt > c.Attempt) }
	rec := w.podState.Container(c.Name)
	return latest.ID == c.ID && !covers(rec.Exit) && !covers(rec.Previous)
}
