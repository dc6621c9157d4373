package podmanager

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
)

// Instance is one incarnation of a pod, with its own UID and worker.
type Instance struct {
	instanceState

	table           *Table
	Key             pod.ObjectKey
	workerStartedAt pod.Timestamp // when this agent started the worker

	// admitted is the result of admission.NewAdmittedPod for admittedFor. Each admission round needs it for all pods.
	admitted    admission.AdmittedPod
	admittedFor *corev1.Pod

	podSecurityViolation string // the last reported violation of the Namespace's Pod Security level
}

// instanceState changes only through [Instance.edit].
type instanceState struct {
	Desired  *corev1.Pod // the applied version, as declared
	Pod      *corev1.Pod // desired with defaults, sidecars and the allocated resources
	Sidecars pod.Sidecars
	resize   resize
	update   pendingUpdate
	// equivalents has the versions that the worker may still report, and that differ from pod only in their directives.
	equivalents []*corev1.Pod
	// WasReady means that the pod has been ready since its worker started, and since it was last asked to change its containers.
	WasReady bool

	Deleting          bool
	failing           bool                // stopping permanently, without being deleted
	graceSeconds      *int64              // for the deletion, if the source specifies it
	Suspended         *pod.SuspendRequest // nil if the pod may run
	releasesResources bool                // frees its resources once it has stopped, and needs admission to resume

	Report             podsync.Report // the worker's latest report
	reportCount        int
	readySince         statusTime    // zero unless the pod is ready
	endedAt            pod.Timestamp // zero unless the pod has terminated
	inspectRequestedAt pod.Timestamp // when a pending status refresh was requested
}

// holdsResources reports whether the pod holds node resources. A terminating pod still does (INV-20).
func (i *Instance) holdsResources() bool {
	released := i.releasesResources && i.IsStopped()
	return !i.Terminated() && !released
}

// asAdmitted describes the pod to admission, which compares each new pod with all others.
func (i *Instance) asAdmitted(terminating bool) admission.AdmittedPod {
	if i.admittedFor != i.Pod {
		i.admitted = admission.NewAdmittedPod(i.Pod, false)
		i.admittedFor = i.Pod
	}
	i.admitted.Terminating = terminating
	return i.admitted
}

// evictable reports whether the pod is allowed to run, so that evicting it would have an effect.
func (i *Instance) evictable() bool { return !i.Deleting && i.Suspended == nil && !i.Terminated() }

// IsPostponed reports whether a later version is desired and cannot start yet.
func (i *Instance) IsPostponed() bool { return i.update.blockedBy != nil }

// IsStoppedByUser reports whether `nodelet stop` or an annotation keeps the pod from running.
func (i *Instance) IsStoppedByUser() bool { return i.isSuspendedFor(ReasonStopped) }

func (i *Instance) isSuspendedFor(reason string) bool {
	return i.Suspended != nil && i.Suspended.Reason == reason
}

// HasOwner reports whether the pod belongs to a workload.
func (i *Instance) HasOwner() bool {
	_, owned := apps.OwnerOf(i.Desired)
	return owned
}

// canReleaseName reports whether a replacement pod may start. A replacement with the same UID must wait for cleanup,
// because it uses the same directories.
func (i *Instance) canReleaseName(e *Entry) bool {
	deleted := i.Report.Phase >= pod.PhaseTerminated && i.Report.Record.Deletion() != nil
	reusesUID := e.Desired != nil && e.Desired.UID == i.Pod.UID
	return deleted && !reusesUID
}

// checkpoint returns the specs to checkpoint. The worker checkpoints the lifecycle state.
func (i *Instance) checkpoint() pod.Instance {
	return pod.Instance{Submitted: i.Desired, Pod: i.Pod, Sidecars: i.Sidecars}
}

// delete requests the deletion once.
func (i *Instance) delete(reason string) []Effect {
	if i.Deleting {
		return nil
	}
	i.edit(func(s *instanceState) { s.Deleting = true })
	return []Effect{UpdateWorker{UID: i.Pod.UID, Stop: &pod.StopRequest{Delete: true, Reason: reason}}}
}

// deleteWithin is delete with an optional grace period, which later calls can only shorten.
func (i *Instance) deleteWithin(graceSeconds *int64) []Effect {
	if graceSeconds == nil {
		return i.delete("")
	}
	if i.Deleting && i.graceSeconds != nil && *graceSeconds >= *i.graceSeconds {
		return nil
	}
	i.edit(func(s *instanceState) {
		s.Deleting = true
		s.graceSeconds = graceSeconds
	})
	return []Effect{UpdateWorker{UID: i.Pod.UID, Stop: &pod.StopRequest{Delete: true, GraceSeconds: graceSeconds}}}
}

// setSuspended suspends the pod, or resumes it if request is nil.
func (i *Instance) setSuspended(request *pod.SuspendRequest) (out []Effect) {
	if request != nil && failsInsteadOfSuspending(i.Pod, request) {
		i.edit(func(s *instanceState) { s.failing = true })
		stop := pod.StopRequest{GraceSeconds: request.GraceSeconds, Disrupts: request.Disrupts, Reason: request.Reason, Message: request.Message}
		return []Effect{suspensionEvent(i.Pod, request), UpdateWorker{UID: i.Pod.UID, Stop: &stop}}
	}
	switch {
	case sameSuspension(i.Suspended, request):
		return nil
	case request == nil:
		out = append(out, PodEvent(i.Pod, corev1.EventTypeNormal, "Resumed", "Resumed the pod, which was "+i.Suspended.Reason))
	case !i.isSuspendedFor(request.Reason):
		out = append(out, suspensionEvent(i.Pod, request))
	}
	i.edit(func(s *instanceState) { s.Suspended = request })
	return append(out, UpdateWorker{UID: i.Pod.UID, Suspend: request, Resume: request == nil})
}

// failsInsteadOfSuspending reports whether p is an evicted or preempted cluster pod, which fails so that its controller
// replaces it. A shutdown only suspends a cluster pod: the cluster may be unreachable after the reboot.
func failsInsteadOfSuspending(p *corev1.Pod, request *pod.SuspendRequest) bool {
	return pod.FromCluster(p) && (request.Reason == ReasonEvicted || request.Reason == ReasonPreempting)
}

func sameSuspension(a, b *pod.SuspendRequest) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Equal(*b)
}
