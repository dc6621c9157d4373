package podmanager

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/containerstate"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// podInstance is one incarnation of a pod, with its own UID and worker.
type podInstance struct {
	key      pod.ObjectKey
	desired  *corev1.Pod // the applied version, as declared
	pod      *corev1.Pod // desired with defaults, sidecars and the allocated resources
	sidecars pod.Sidecars
	resize   resize
	update   pendingUpdate

	deleting          bool
	failing           bool                // stopping permanently, without being deleted
	graceSeconds      *int64              // for the deletion, if the source sets it
	suspended         *pod.SuspendRequest // nil if the pod may run
	releasesResources bool                // frees its resources once it has stopped, and needs admission to resume

	report              podsync.Report // the worker's latest report
	readySince, endedAt statusTime     // zero unless the pod is ready or has terminated, respectively
	versionCheck        versionCheck
	workerStartedAt     pod.Timestamp // when this agent started the worker
	inspectRequestedAt  pod.Timestamp // when a pending status refresh was requested

	admitted    admission.AdmittedPod // caches asAdmitted
	admittedFor *corev1.Pod

	podSecurityViolation string // the last reported violation of the Namespace's Pod Security level
}

// isStopped reports whether the pod has terminated or is fully suspended.
func (c *podInstance) isStopped() bool {
	r := &c.report
	return r.Phase >= pod.PhaseTerminated || r.Record.Suspension != nil && !r.Observed.Live() && r.Status.Phase != corev1.PodRunning
}

// terminated reports whether the pod has succeeded or failed.
func (c *podInstance) terminated() bool { return podutil.IsPodPhaseTerminal(c.report.Status.Phase) }

// holdsResources reports whether the pod holds node resources. A terminating pod still does (INV-20).
func (c *podInstance) holdsResources() bool {
	return !c.terminated() && (!c.releasesResources || !c.isStopped())
}

// asAdmitted describes the pod to admission, which compares each new pod with all others.
func (c *podInstance) asAdmitted(terminating bool) admission.AdmittedPod {
	if c.admittedFor != c.pod {
		c.admitted, c.admittedFor = admission.NewAdmittedPod(c.pod, false), c.pod
	}
	c.admitted.Terminating = terminating
	return c.admitted
}

// evictable reports whether the pod is allowed to run, so that evicting it would have an effect.
func (c *podInstance) evictable() bool { return !c.deleting && c.suspended == nil && !c.terminated() }

// canReleaseName reports whether a replacement pod may start. A replacement with the same UID must wait for cleanup.
func (c *podInstance) canReleaseName(e *entry) bool {
	return c.report.Phase >= pod.PhaseTerminated && c.report.Record.Deletion() != nil && (e.desired == nil || e.desired.UID != c.pod.UID)
}

// checkpoint returns the specs to checkpoint. The worker checkpoints the lifecycle state.
func (c *podInstance) checkpoint() pod.Instance {
	return pod.Instance{Submitted: c.desired, Pod: c.pod, Sidecars: c.sidecars}
}

// reportChanged reports whether the latest report differs from before in a way that can advance a rollout.
func (c *podInstance) reportChanged(before podsync.Report) bool {
	r := &c.report
	return r.Pod != before.Pod || r.Status != before.Status || !slices.Equal(r.Waits, before.Waits) ||
		r.Observed.TakenAt.IsZero() != before.Observed.TakenAt.IsZero() ||
		r.Pod.Annotations[pod.HandoverAnnotation] != "" // the status does not show the probes that complete a hot upgrade
}

// inspectedAt returns the latest time at which the runtime is known to have confirmed the pod's status.
func (c *podInstance) inspectedAt() pod.Timestamp {
	if r := &c.report; !r.InspectedAt.IsZero() || r.Observed.TakenAt.IsZero() {
		return r.InspectedAt
	}
	return c.workerStartedAt
}

// inspectionArrived reports, once, that the worker has completed the requested status refresh.
func (c *podInstance) inspectionArrived() bool {
	if c.inspectRequestedAt.IsZero() || c.report.InspectedAt.IsZero() || !c.inspectRequestedAt.Reached(c.report.InspectedAt) {
		return false
	}
	c.inspectRequestedAt = pod.Timestamp{}
	return true
}

// hasRun reports whether any container was ever started.
func (c *podInstance) hasRun() bool {
	for _, r := range c.report.Record.Containers {
		if r.Running != "" || r.Exit != nil {
			return true
		}
	}
	return c.report.Observed.TakenAt.IsZero() || slices.ContainsFunc(c.report.Observed.Containers, pod.Container.Live)
}

// crashLoops reports whether a container of the applied version keeps exiting.
func (c *podInstance) crashLoops() bool {
	return c.report.Pod == c.pod && containerstate.AnyCrashLoops(c.report.Waits)
}

// delete requests the deletion once.
func (c *podInstance) delete(reason string) []Effect {
	if c.deleting {
		return nil
	}
	c.deleting = true
	return []Effect{UpdateWorker{UID: c.pod.UID, Stop: &pod.StopRequest{Delete: true, Reason: reason}}}
}

// deleteWithin is delete with an optional grace period, which later calls can only shorten.
func (c *podInstance) deleteWithin(grace *int64) []Effect {
	if grace == nil {
		return c.delete("")
	}
	if c.deleting && c.graceSeconds != nil && *grace >= *c.graceSeconds {
		return nil
	}
	c.deleting, c.graceSeconds = true, grace
	return []Effect{UpdateWorker{UID: c.pod.UID, Stop: &pod.StopRequest{Delete: true, GraceSeconds: grace}}}
}

// setSuspended suspends the pod, or resumes it if request is nil. An evicted or preempted cluster pod fails instead, so
// that its controller replaces it. A shutdown only suspends it: the cluster may be unreachable after the reboot.
func (c *podInstance) setSuspended(request *pod.SuspendRequest) (out []Effect) {
	switch before := c.suspended; {
	case request != nil && pod.FromCluster(c.pod) && (request.Reason == ReasonEvicted || request.Reason == ReasonPreempting):
		c.failing = true
		stop := pod.StopRequest{GraceSeconds: request.GraceSeconds, Disrupts: request.Disrupts, Reason: request.Reason, Message: request.Message}
		return []Effect{suspensionEvent(c.pod, request), UpdateWorker{UID: c.pod.UID, Stop: &stop}}
	case before == nil && request == nil, before != nil && request != nil && before.Equal(*request):
		return nil
	case request == nil:
		out = append(out, podEvent(c.pod, corev1.EventTypeNormal, "Resumed", "Resumed the pod, which was "+before.Reason))
	case before == nil || before.Reason != request.Reason:
		out = append(out, suspensionEvent(c.pod, request))
	}
	c.suspended = request
	return append(out, UpdateWorker{UID: c.pod.UID, Suspend: request, Resume: request == nil})
}

// hasOwner reports whether the pod belongs to a workload.
func (c *podInstance) hasOwner() bool {
	_, owned := apps.OwnerOf(c.desired)
	return owned
}

// startLatency returns the longest time that a running container took to start, not counting the wait for its predecessor.
func (c *podInstance) startLatency() (longest time.Duration) {
	for _, observed := range c.report.Observed.Containers {
		if observed.State != pod.StateRunning {
			continue
		}
		since := observed.CreatedAt
		if exit := c.report.Record.Containers[observed.Name].Exit; exit != nil && exit.FinishedAt.After(since) {
			since = exit.FinishedAt
		}
		longest = max(longest, observed.StartedAt.Sub(since))
	}
	return longest
}

// recordTimes updates readySince and endedAt from the latest status.
func (c *podInstance) recordTimes(now pod.Timestamp) {
	var ready, ended time.Time
	if st := c.report.Status; st != nil {
		if podutil.IsPodReadyConditionTrue(*st) {
			ready = c.readyTime(st)
		}
		if c.terminated() {
			ended = now.Wall
			for _, s := range st.ContainerStatuses {
				if t := s.State.Terminated; t != nil && !t.FinishedAt.IsZero() {
					ended = t.FinishedAt.Time
				}
			}
		}
	}
	c.readySince.set(ready, now)
	if ended.IsZero() || c.endedAt.at.IsZero() {
		c.endedAt.set(ended, now)
	}
}

// statusTime is a time from a pod's status. It is converted once, so that a wall clock jump does not move it.
type statusTime struct {
	wall time.Time
	at   pod.Timestamp
}

func (t *statusTime) set(wall time.Time, now pod.Timestamp) {
	if wall.IsZero() {
		*t = statusTime{}
	} else if !wall.Equal(t.wall) {
		*t = statusTime{wall, pod.FromWallTime(wall, now)}
	}
}

// readyTime returns since when a ready pod has been ready with its present containers. A quick restart may never show
// in the condition. Injected sidecars do not count: a hot upgrade replaces them without downtime.
func (c *podInstance) readyTime(st *corev1.PodStatus) time.Time {
	since := podutil.GetPodReadyCondition(*st).LastTransitionTime.Time
	for _, s := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses) {
		declared, _ := pod.Find(&c.desired.Spec, s.Name)
		if declared != nil && s.Ready && s.State.Running != nil && s.State.Running.StartedAt.After(since) {
			since = s.State.Running.StartedAt.Time
		}
	}
	return since
}

// hasStaleConfig reports whether a container is about to restart for a changed ConfigMap or Secret.
func (c *podInstance) hasStaleConfig(configHash pod.ConfigHashFunc) bool {
	p, owned := c.pod, c.hasOwner()
	if owned {
		p = c.desired
	}
	return slices.ContainsFunc(pod.RestartsOnChange(p), func(name string) bool {
		running, _ := c.report.Observed.Latest(name)
		if hash, managedByRollout := pod.RolloutConfigHash(p, name); owned || managedByRollout { // restarts only when the rollout reaches the pod
			return !pod.SameHash(running.Uses, hash) && hash == configHash(p, name)
		}
		return !pod.SameHash(running.Uses, configHash(p, name))
	})
}

// isUpToDate reports whether all containers run the given version.
func (c *podInstance) isUpToDate(desired *corev1.Pod) bool {
	r := &c.report
	if c.desired != desired || c.deleting || r.Pod != c.pod || r.Observed.TakenAt.IsZero() || !r.Record.Restart.Finished() {
		return false
	}
	request, err := pod.ParseRestart(c.pod.Annotations[pod.RestartAnnotation])
	if done := r.Record.Restart; err == nil && (done == nil || done.Annotated != request.Token) {
		return false
	}
	if !c.versionCheck.takenAt.Equal(r.Observed.TakenAt) || c.versionCheck.pod != c.pod || c.versionCheck.status != r.Status {
		c.versionCheck = versionCheck{takenAt: r.Observed.TakenAt, pod: c.pod, status: r.Status, same: c.runsVersion()}
	}
	return c.versionCheck.same && pod.SameResources(c.resize.desired, c.pod)
}

// versionCheck caches the result of runsVersion.
type versionCheck struct {
	takenAt time.Time
	pod     *corev1.Pod
	status  *corev1.PodStatus // two observations can have the same time
	same    bool
}

// runsVersion reports whether the observed containers match the applied version.
func (c *podInstance) runsVersion() bool {
	for spec := range pod.Containers(&c.pod.Spec) {
		if pod.KindOf(&c.pod.Spec, spec.Name) == pod.KindInit {
			continue
		}
		if !containerstate.RunsCurrentSpec(c.pod, c.report.Observed, spec.Name) {
			return false
		}
		observed, _ := c.report.Observed.Latest(spec.Name)
		if observed.State == pod.StateRunning && !plan.Resized(c.pod, spec, &c.report.Record, observed) {
			return false
		}
	}
	return true
}
