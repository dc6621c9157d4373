package podmanager

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// setReport stores a report of the pod's worker. The other methods of this file interpret it.
func (i *Instance) setReport(report podsync.Report, now pod.Timestamp) {
	i.edit(func(s *instanceState) {
		passedEarly := i.PassedEarly()
		s.Report = report
		s.reportCount++
		if report.Pod == s.Pod {
			s.equivalents = nil
		}
		s.readySince, s.endedAt = i.statusTimes(now)
		if passedEarly && !i.PassedEarly() && i.IsReady() {
			s.readySince.at = now // under the kubelet, the pod would have become ready now
		}
		if !s.WasReady && i.IsReady() && !i.PassedEarly() && i.IsReportCurrent() {
			s.WasReady = i.containersRunCurrentSpec()
		}
		if !report.InspectedAt.IsZero() && s.inspectRequestedAt.Reached(report.InspectedAt) {
			s.inspectRequestedAt = pod.Timestamp{}
		}
	})
}

// progressedSince reports whether a report has arrived since before that can advance a rollout. Most reports repeat the
// previous one, and a rollout step for each would be expensive.
func (i *Instance) progressedSince(before *Instance) bool {
	if i.reportCount == before.reportCount {
		return false
	}
	old := before.Report
	latest := i.Report
	statusChanged := latest.Pod != old.Pod || latest.Status != old.Status || !slices.Equal(latest.Waits, old.Waits)
	inspected := i.IsObserved() != before.IsObserved() || i.inspectRequestedAt != before.inspectRequestedAt
	// The status does not show the probes that complete a hot upgrade, so every report counts.
	handingOver := latest.Pod.Annotations[pod.HandoverAnnotation] != ""
	return statusChanged || inspected || handingOver || recordAdvanced(old.Record, latest.Record)
}

// recordAdvanced reports whether a worker has come further with a [pod.CheckRequest] or a probe, which the status may not show either.
func recordAdvanced(old, latest pod.Record) bool {
	for name, c := range latest.Containers {
		if before := old.Containers[name]; c.Check != before.Check || c.Probed != before.Probed {
			return true
		}
	}
	return false
}

// IsObserved reports whether the report is based on the runtime, and not only on the checkpoint.
func (i *Instance) IsObserved() bool { return !i.Report.Observed.TakenAt.IsZero() }

// IsReportCurrent reports whether the worker has observed the pod since it received the latest version.
func (i *Instance) IsReportCurrent() bool {
	return (i.Report.Pod == i.Pod || slices.Contains(i.equivalents, i.Report.Pod)) && i.IsObserved()
}

// IsStopped reports whether the pod has terminated or is fully suspended.
func (i *Instance) IsStopped() bool {
	if i.Report.Phase >= pod.PhaseTerminated {
		return true
	}
	return i.Report.Record.Suspension != nil && !i.Report.Observed.Live() && i.Report.Status.Phase != corev1.PodRunning
}

// Terminated reports whether the pod has succeeded or failed.
func (i *Instance) Terminated() bool { return podutil.IsPodPhaseTerminal(i.Report.Status.Phase) }

// IsReady reports whether the pod is ready.
func (i *Instance) IsReady() bool { return !i.readySince.at.IsZero() }

// PassedEarly reports whether the pod's readiness rests on an early pass of a probe. No rollout proceeds on that (INV-50).
func (i *Instance) PassedEarly() bool { return i.Report.Record.PassedEarly(i.Report.Pod) }

// ReadySince returns since when the pod has been ready with its present containers, or zero.
func (i *Instance) ReadySince() pod.Timestamp { return i.readySince.at }

// EndedAt returns when the pod has terminated, or zero.
func (i *Instance) EndedAt() pod.Timestamp { return i.endedAt }

// InspectedAt returns the latest time at which the runtime is known to have confirmed the pod's status.
func (i *Instance) InspectedAt() pod.Timestamp {
	if i.Report.InspectedAt.IsZero() && i.IsObserved() {
		return i.workerStartedAt // the observation came with the start of the worker, or later
	}
	return i.Report.InspectedAt
}

// hasRun reports whether any container was ever started. A pod that was not observed yet may have run.
func (i *Instance) hasRun() bool {
	for _, record := range i.Report.Record.Containers {
		if record.Running != "" || record.Exit != nil {
			return true
		}
	}
	return !i.IsObserved() || slices.ContainsFunc(i.Report.Observed.Containers, pod.Container.Live)
}

// StartLatency returns the longest time that a running container took to start, not counting the wait for its predecessor.
func (i *Instance) StartLatency() (longest time.Duration) {
	for _, observed := range i.Report.Observed.Containers {
		if observed.State != pod.StateRunning {
			continue
		}
		since := observed.CreatedAt
		if exit := i.Report.Record.Containers[observed.Name].Exit; exit != nil && exit.FinishedAt.After(since) {
			since = exit.FinishedAt
		}
		longest = max(longest, observed.StartedAt.Sub(since))
	}
	return longest
}

// statusTime is a time from a pod's status. It is converted once, so that a wall clock jump does not move it.
type statusTime struct {
	wall time.Time
	at   pod.Timestamp
}

// updatedTo converts wall, unless t is its conversion already. A status cuts its times to whole seconds, so the result is the end of
// that second, or now if that is earlier. A wait that counts from it is then never too short.
func (t statusTime) updatedTo(wall time.Time, now pod.Timestamp) statusTime {
	switch {
	case wall.IsZero():
		return statusTime{}
	case wall.Equal(t.wall):
		return t
	}
	return statusTime{wall, pod.FromWallTime(wall.Add(time.Second), now)}
}

// statusTimes returns the values of readySince and endedAt for the latest report.
func (i *Instance) statusTimes(now pod.Timestamp) (readySince statusTime, endedAt pod.Timestamp) {
	status := i.Report.Status
	if status == nil {
		return statusTime{}, pod.Timestamp{}
	}
	if podutil.IsPodReadyConditionTrue(*status) {
		readySince = i.readySince.updatedTo(i.readyTime(status), now)
	}
	if i.Terminated() {
		endedAt = i.endedAt
		if endedAt.IsZero() { // a pod ends only once
			endedAt = pod.FromWallTime(finishTime(status, now), now)
		}
	}
	return readySince, endedAt
}

// finishTime returns when a terminated pod finished, or now if no container says so.
func finishTime(status *corev1.PodStatus, now pod.Timestamp) time.Time {
	finished := now.Wall
	for _, s := range status.ContainerStatuses {
		if t := s.State.Terminated; t != nil && !t.FinishedAt.IsZero() {
			finished = t.FinishedAt.Time
		}
	}
	return finished
}

// readyTime returns since when a ready pod has been ready with its present containers. A quick restart may never show
// in the condition. Injected sidecars do not count: a hot upgrade replaces them without downtime.
func (i *Instance) readyTime(status *corev1.PodStatus) time.Time {
	since := podutil.GetPodReadyCondition(*status).LastTransitionTime.Time
	for _, s := range slices.Concat(status.InitContainerStatuses, status.ContainerStatuses) {
		declared, _ := pod.Find(&i.Desired.Spec, s.Name)
		serving := s.Ready && s.State.Running != nil
		if declared != nil && serving && s.State.Running.StartedAt.After(since) {
			since = s.State.Running.StartedAt.Time
		}
	}
	return since
}

// HasStaleConfig reports whether a container is about to restart for a changed ConfigMap or Secret.
func (i *Instance) HasStaleConfig(configHash pod.ConfigHashFunc) bool {
	owned := i.HasOwner()
	p := i.Pod
	if owned {
		p = i.Desired // a workload is judged without its sidecars
	}
	return slices.ContainsFunc(pod.RestartsOnChange(p), func(name string) bool {
		running, _ := i.Report.Observed.Latest(name)
		started := i.Report.Record.ConfigHashOf(running)
		assigned, managedByRollout := pod.RolloutConfigHash(p, name)
		if owned || managedByRollout {
			// The container restarts only when the rollout has assigned the current values to this pod.
			return !pod.SameHash(started, assigned) && assigned == configHash(p, name)
		}
		return !pod.SameHash(started, configHash(p, name))
	})
}

// IsUpToDate reports whether all containers run the given version, with its resources.
func (i *Instance) IsUpToDate(desired *corev1.Pod) bool {
	applied := i.Desired == desired && !i.Deleting
	if !applied || !i.IsReportCurrent() || i.hasPendingRestart() {
		return false
	}
	return !i.needsResize() && i.containersRunCurrentSpec()
}

// hasPendingRestart reports whether a restart is in progress, or the worker has not begun the one in the pod's annotation.
func (i *Instance) hasPendingRestart() bool {
	return !i.Report.Record.Restart.Finished() || i.AwaitsRestartRequestOf(i.Pod)
}

// AwaitsRestartRequestOf reports whether a version of the pod has a restart request that is new to the worker.
func (i *Instance) AwaitsRestartRequestOf(p *corev1.Pod) bool {
	last := i.Report.Record.Restart
	request, err := pod.ParseRestart(p.Annotations[pod.RestartAnnotation])
	return err == nil && (last == nil || last.Annotated != request.Token)
}

// containersRunCurrentSpec reports whether the observed containers match the applied version. Unlike a SidecarSet, a
// workload also waits until running containers are resized, because it must see them survive their new limits.
func (i *Instance) containersRunCurrentSpec() bool {
	record := i.Report.Record
	for spec := range pod.Containers(&i.Pod.Spec) {
		if pod.KindOf(&i.Pod.Spec, spec.Name) == pod.KindInit {
			continue // an update does not run it again
		}
		if !pod.RunsCurrentSpec(i.Pod, i.Report.Observed, spec.Name) {
			return false
		}
		observed, _ := i.Report.Observed.Latest(spec.Name)
		if observed.State == pod.StateRunning && !plan.Resized(i.Pod, spec, &record, observed) {
			return false
		}
	}
	return true
}
