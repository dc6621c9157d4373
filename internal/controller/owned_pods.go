package controller

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// currentOwnedPods returns the pods of a workload by name.
func (pl *planner) currentOwnedPods(owner apps.Key) map[string]workload.OwnedPod {
	out := make(map[string]workload.OwnedPod, len(pl.pods.ByOwner[owner]))
	for key := range pl.pods.ByOwner[owner] {
		out[key.Name] = pl.ownedPod(pl.pods.Entries[key])
	}
	return out
}

// ownedPod describes a pod to its workload.
func (pl *planner) ownedPod(e *podmanager.Entry) workload.OwnedPod {
	instance := e.Active
	live := instance != nil && !instance.Deleting
	suspended := pl.manager.SuspensionOf(e.LastDesired())
	out := workload.OwnedPod{
		Pod:         e.LastDesired(),
		Terminating: e.Desired == nil,
		Admitted:    live,
		// An evicted pod does not count as stopped, because its revision may have caused the eviction.
		Stopped:       suspended != nil && suspended.Reason != podmanager.ReasonEvicted,
		StoppedByUser: suspended != nil && suspended.Reason == podmanager.ReasonStopped,
		Evicted:       suspended != nil && suspended.Reason == podmanager.ReasonEvicted,
	}
	out.Stopping = isStoppingOldVersion(e)
	out.AwaitsAdmission = instance == nil && len(e.Terminating) == 0 && suspended == nil && pl.pods.RuntimeListed
	if out.AwaitsAdmission && e.Desired != nil { // the pod may be waiting because of a new SidecarSet
		out.Sets = pl.sidecars.setsForNewPod(e.Desired)
	}
	if live && suspended == nil {
		report := instance.Report
		out.AwaitsVolume = report.Record.VolumesFailure != nil
		out.VolumesUntried = !out.AwaitsVolume && !report.Record.VolumesReady && len(report.Observed.Containers) == 0
	}
	if instance != nil && instance.Report.Status != nil {
		pl.addStatus(instance, &out)
	}
	return out
}

// isStoppingOldVersion reports whether an update or a deletion waits for a container of the pod to exit.
func isStoppingOldVersion(e *podmanager.Entry) bool {
	i := e.Active
	if i == nil || i.Deleting {
		return i != nil || slices.ContainsFunc(e.Terminating, func(old *podmanager.Instance) bool { return !old.IsStopped() })
	}
	return slices.ContainsFunc(i.Report.Observed.Containers, func(c pod.Container) bool {
		record := i.Report.Record.Container(c.Name)
		return c.State == pod.StateRunning && record.Replacing == c.ID && !record.Probed.Unhealthy(c.ID)
	})
}

// addStatus adds what the pod's worker has reported.
func (pl *planner) addStatus(instance *podmanager.Instance, out *workload.OwnedPod) {
	staysActive := out.Admitted && !out.Terminating
	if staysActive && instance.IsPostponed() && apps.SameOwner(instance.Desired, out.Pod) {
		out.Postponed = true
		out.Pod = instance.Desired
	}
	out.RunsCurrentSpec = staysActive && instance.IsUpToDate(out.Pod) && !instance.HasStaleConfig(pl.node.ConfigHash)
	out.View = viewOf(instance)
	out.HasSinglePodClaim = len(pl.node.SinglePodClaims(instance.Pod)) > 0
	out.Phase = instance.Report.Status.Phase
	out.Interrupted = out.Phase == corev1.PodFailed && pod.IsMaintenance(instance.Report.Status.Reason)
	out.Created = instance.Report.Record.Started
	out.FinishedAt = instance.EndedAt()
	if out.Admitted {
		out.SidecarsUpdating = pl.sidecars.hasTakenDown(instance)
		out.Listening = pl.listeningOf(instance.Pod, instance.Report.Observed)
		pl.addContainers(instance, out)
		out.ReadySince = instance.ReadySince()
		out.StartLatency, out.PassedEarly = instance.StartLatency(), instance.PassedEarly()
	}
	for _, status := range slices.Concat(instance.Report.Status.InitContainerStatuses, instance.Report.Status.ContainerStatuses) {
		out.Restarts += status.RestartCount
		if c, kind := pod.Find(&out.Pod.Spec, status.Name); c != nil && kind != pod.KindSidecar {
			hasCompleted := status.State.Terminated != nil && status.State.Terminated.ExitCode == 0
			out.Working = out.Working || status.State.Running != nil || hasCompleted
			out.HasBegun = out.HasBegun || instance.Report.Record.Container(status.Name).Attempts > 0
		}
	}
}

// addContainers adds the state of the pod's containers and sidecars, which package revision needs to judge the pod's revision.
func (pl *planner) addContainers(instance *podmanager.Instance, out *workload.OwnedPod) {
	if instance.Desired != out.Pod || instance.Pod.Spec.RestartPolicy != corev1.RestartPolicyAlways {
		return
	}
	out.Sets, out.Sidecars = setNames(instance.Sidecars), pl.sidecars.judgedWithWorkload(instance)
	report := pl.containerReport(instance)
	report.NotListening = out.Listening.State == apps.PortsClosed
	for _, c := range ownContainers(instance.Desired, instance.Pod) {
		out.Containers = append(out.Containers, report.Describe(c.Name))
	}
}
