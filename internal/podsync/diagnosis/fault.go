package diagnosis

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// FaultKind classifies a [Fault].
type FaultKind uint8

// The kinds of faults. An earlier kind explains a pod's state better than a later kind.
const (
	Exited          FaultKind = iota + 1 // a container has failed, or waits for its restart
	CannotStart                          // a container has failed to get its image, to be created or to start
	Waiting                              // a container is being created, or waits for its turn
	Blocked                              // the pod as a whole waits, as for a volume, or was ended by the node
	Initializing                         // an init container runs
	UpdatePending                        // the next version of the pod cannot start yet
	ProbeCannotRun                       // as with the kubelet, that changes nothing, so the pod may look healthy
	Unready                              // a container runs, but is not ready
	GateClosed                           // a readiness gate is not True
	Restarted                            // a container runs again after a recent failure
	KeepsJobRunning                      // an injected sidecar runs on, although the pod's own containers have completed
)

// Fault is one reason why a pod does not work as declared. [Fault.Describe] and [Faults.Summary] write its text.
type Fault struct {
	Kind FaultKind
	// Container is empty if the fault concerns the whole pod.
	Container string
	Diagnosis
	// Exit is the container's last exit, or nil.
	Exit *corev1.ContainerStateTerminated
	// Probe is the probe that an Unready container has to pass, if it has a probe.
	Probe pod.ProbeKind
	Gate  corev1.PodConditionType
	// Since is when an update became pending.
	Since time.Time
}

// Faults are the faults of one pod, in the order of their kinds.
type Faults []Fault

// First returns the first fault that has one of the kinds.
func (faults Faults) First(kinds ...FaultKind) (Fault, bool) {
	if i := slices.IndexFunc(faults, func(f Fault) bool { return slices.Contains(kinds, f.Kind) }); i >= 0 {
		return faults[i], true
	}
	return Fault{}, false
}

// Has reports whether some fault has one of the kinds.
func (faults Faults) Has(kinds ...FaultKind) bool {
	_, found := faults.First(kinds...)
	return found
}

// Awaited returns the first image or object that the pod lacks, or the zero value.
func (faults Faults) Awaited() (first pod.Awaited) {
	for i := range faults {
		first = cmp.Or(first, faults[i].Wait.Cause.Awaited)
	}
	return first
}

// FaultsOf returns why a pod does not work. The status, the rollouts and the problems all take their explanation from it.
func FaultsOf(p *corev1.Pod) Faults {
	diagnoses := diagnosesOf(p)
	faults := podFaults(p, diagnoses[""])
	statuses := slices.Concat(p.Status.ContainerStatuses, p.Status.InitContainerStatuses)
	if i := pendingInit(p); i >= 0 { // the later containers only wait for this container
		statuses = p.Status.InitContainerStatuses[:i+1]
	}
	for i := range statuses {
		if s := &statuses[i]; !ignoreState(p, s) {
			faults = append(faults, containerFaults(p, s, diagnoses[s.Name])...)
		}
	}
	if name := lingeringSidecar(p); name != "" {
		faults = append(faults, Fault{Kind: KeepsJobRunning, Container: name})
	}
	slices.SortStableFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Kind, b.Kind) })
	return faults
}

// lingeringSidecar returns an injected sidecar that nothing will stop, if the pod's own containers have all completed. Otherwise it
// returns "".
func lingeringSidecar(p *corev1.Pod) (name string) {
	if p.Spec.RestartPolicy == corev1.RestartPolicyAlways || p.Status.Phase != corev1.PodRunning || p.DeletionTimestamp != nil {
		return ""
	}
	stoppedWithJob := pod.JobSidecars(&p.Spec)
	for _, s := range p.Status.ContainerStatuses {
		switch spec, _ := pod.Find(&p.Spec, s.Name); {
		case spec == nil, stoppedWithJob[s.Name]:
		case s.State.Terminated != nil && !pod.ShouldRestart(&p.Spec, spec, s.State.Terminated.ExitCode):
		case pod.Injected(spec):
			name = cmp.Or(name, s.Name)
		default:
			return ""
		}
	}
	return name
}

// podFaults returns the faults that concern no single container. Without a diagnosis, a message of the status is shown as it is.
func podFaults(p *corev1.Pod, d Diagnosis) (faults Faults) {
	if w := cmp.Or(d.Wait, pod.Wait{Reason: p.Status.Reason, Message: p.Status.Message}); w != (pod.Wait{}) {
		faults = append(faults, Fault{Kind: Blocked, Wait: w})
	}
	isTrue := map[corev1.PodConditionType]bool{}
	for _, c := range p.Status.Conditions {
		if isTrue[c.Type] = c.Status == corev1.ConditionTrue; isTrue[c.Type] && c.Type == pod.ConditionUpdatePending {
			w := pod.Wait{Reason: c.Reason, Message: c.Message, Cause: d.UpdateCause}
			faults = append(faults, Fault{Kind: UpdatePending, Since: c.LastTransitionTime.Time, Wait: w})
		}
	}
	for _, gate := range p.Spec.ReadinessGates {
		if p.Status.Phase == corev1.PodRunning && p.DeletionTimestamp == nil && !isTrue[gate.ConditionType] {
			faults = append(faults, Fault{Kind: GateClosed, Gate: gate.ConditionType})
		}
	}
	return faults
}

func containerFaults(p *corev1.Pod, s *corev1.ContainerStatus, d Diagnosis) (faults Faults) {
	f := Fault{Container: s.Name, Diagnosis: d, Exit: cmp.Or(s.State.Terminated, s.LastTerminationState.Terminated)}
	addIf := func(holds bool, kind FaultKind) {
		f.Kind = kind
		if holds {
			faults = append(faults, f)
		}
	}
	switch spec, kind := pod.Find(&p.Spec, s.Name); {
	case s.State.Waiting != nil:
		f.Wait = cmp.Or(d.Wait, pod.Wait{Reason: s.State.Waiting.Reason, Message: s.State.Waiting.Message})
		f.Kind = waitingKind(f.Wait.Reason, f.Exit != nil)
		return Faults{f}
	case s.State.Terminated != nil:
		isStoppedSidecar := kind == pod.KindSidecar && (status.Terminal(p.Status.Phase) || p.DeletionTimestamp != nil)
		addIf(f.Exit.ExitCode != 0 && !isStoppedSidecar, Exited)
	case spec != nil && p.DeletionTimestamp == nil:
		f.Probe = pendingProbe(spec, s)
		addIf(kind == pod.KindInit, Initializing)
		addIf(d.ProbeError != "", ProbeCannotRun)
		addIf(kind != pod.KindInit && !s.Ready, Unready)
		addIf(d.FailedLately && f.Exit != nil, Restarted)
	}
	return faults
}

func waitingKind(reason string, hasExited bool) FaultKind {
	switch reason {
	case "ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError", "RegistryUnavailable",
		"SignatureValidationFailed", "CreateContainerConfigError", "CreateContainerError", "RunContainerError", "PostStartHookError":
		return CannotStart
	case "CrashLoopBackOff":
		if hasExited {
			return Exited
		}
	}
	return Waiting
}

// pendingProbe returns the probe that decides whether a running container is ready, or 0.
func pendingProbe(spec *corev1.Container, s *corev1.ContainerStatus) pod.ProbeKind {
	switch {
	case spec.StartupProbe != nil && !ptr.Deref(s.Started, false):
		return pod.Startup
	case spec.ReadinessProbe != nil:
		return pod.Readiness
	}
	return 0
}
