package status

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// Input is the input of [Compute].
type Input struct {
	Pod      *corev1.Pod
	Observed pod.Observation
	Record   pod.Record
	// Waits are the waiting reasons of the latest plan.
	Waits []pod.Wait
	// HostIPs are the addresses of the node, primary first, at most two.
	HostIPs []string
	// Runtime is the name of the runtime, the scheme of container IDs.
	Runtime string
	Now     pod.Timestamp
}

// Compute returns the API status of a pod. It is deterministic.
func Compute(in Input) corev1.PodStatus {
	g := generator{Input: in, waits: map[string]corev1.ContainerStateWaiting{}}
	for _, w := range in.Waits {
		if _, found := g.waits[w.Container]; !found {
			g.waits[w.Container] = corev1.ContainerStateWaiting{Reason: w.Reason, Message: w.StatusMessage()}
		}
	}
	g.sandbox, g.hasSandbox = in.Observed.Newest()
	out := corev1.PodStatus{
		ObservedGeneration:         in.Pod.Generation,
		QOSClass:                   qos.GetPodQOS(in.Pod),
		InitContainerStatuses:      g.containerStatuses(in.Pod.Spec.InitContainers),
		ContainerStatuses:          g.containerStatuses(in.Pod.Spec.Containers),
		EphemeralContainerStatuses: g.ephemeralStatuses(),
	}
	g.markBlockedSidecars(&out)
	truncateMessages(&in.Pod.Spec, &out)
	sortByName(out.ContainerStatuses)
	sortByName(out.EphemeralContainerStatuses)
	if !in.Record.Started.IsZero() {
		start := metav1.NewTime(in.Record.Started.Wall).Rfc3339Copy()
		out.StartTime = &start
	}
	g.setPodResources(&out)
	g.setIPs(&out)
	out.Phase, out.Reason, out.Message = g.phase(out)
	out.Conditions = g.conditions(out)
	return out
}

// generator holds the state of one call of Compute.
type generator struct {
	Input
	waits      map[string]corev1.ContainerStateWaiting
	sandbox    pod.Sandbox // the newest sandbox
	hasSandbox bool
}

// initialized reports whether the init containers have completed in the newest sandbox or, if there is none, in any
// earlier one.
func (g *generator) initialized() bool {
	id := g.Record.Initialized.SandboxID
	return id != "" && (!g.hasSandbox || id == g.sandbox.ID)
}

// setIPs sets the host and pod IPs. The IPs of a stopped sandbox are kept, and a host network pod has those of the
// host.
func (g *generator) setIPs(out *corev1.PodStatus) {
	for i, ip := range g.HostIPs {
		if i == 0 {
			out.HostIP = ip
		}
		out.HostIPs = append(out.HostIPs, corev1.HostIP{IP: ip})
	}
	ips := g.Record.Sandbox.IPs
	if g.Pod.Spec.HostNetwork && g.hasSandbox {
		ips = g.HostIPs
	}
	for i, ip := range ips {
		if i == 0 {
			out.PodIP = ip
		}
		out.PodIPs = append(out.PodIPs, corev1.PodIP{IP: ip})
	}
}

// phase returns the pod phase with its reason and message. A terminal phase is reported only after all containers have
// stopped (INV-2).
func (g *generator) phase(out corev1.PodStatus) (phase corev1.PodPhase, reason, message string) {
	rec := &g.Record
	if rec.Outcome != nil && rec.Phase >= pod.PhaseTerminated {
		// An error that blocks cleanup takes precedence over the termination message.
		return rec.Outcome.Phase, rec.Outcome.Reason, cmp.Or(g.waits[""].Message, rec.Outcome.Message)
	}
	phase = Phase(&g.Pod.Spec, out.InitContainerStatuses, out.ContainerStatuses, g.initialized())
	if rec.RestartAll != nil && Terminal(phase) {
		phase = corev1.PodRunning
	}
	if Terminal(phase) {
		phase = corev1.PodRunning
		if rec.Status != nil && rec.Status.Phase == corev1.PodPending {
			phase = corev1.PodPending
		}
	}
	if rec.Suspension != nil && !g.Observed.Live() {
		phase = corev1.PodPending // it will run again on resume
	}
	switch w := g.waits[""]; w.Reason {
	case "", "ContainerCreating", "PodInitializing", reasonResizeError:
		message = cmp.Or(WaitOfRunning(&out, g.Waits).StatusMessage(), g.pendingResizeMessage())
	default:
		reason, message = w.Reason, w.Message
	}
	return phase, reason, message
}

// WaitOfRunning explains why a running container is not in its desired state, for example because its new image cannot be pulled.
// The result is a wait of the whole pod, because the running state of a container has no message field.
func WaitOfRunning(out *corev1.PodStatus, waits []pod.Wait) pod.Wait {
	for _, w := range waits {
		s := cmp.Or(findStatus(out.InitContainerStatuses, w.Container), findStatus(out.ContainerStatuses, w.Container))
		if s == nil || s.State.Running == nil || w.Reason == ReasonCreating {
			continue
		}
		state := "keeps running unchanged: " + w.Reason
		if w.Reason == "PostStartHook" {
			state = "has not started"
		}
		return pod.Wait{
			Message: fmt.Sprintf("container %s %s: %s", w.Container, state, w.Why()), Until: w.Until,
			Cause: pod.Cause{Awaited: w.Cause.Awaited, ImageNotFound: w.Cause.ImageNotFound},
		}
	}
	return pod.Wait{}
}

// Terminal reports whether a phase is final.
func Terminal(phase corev1.PodPhase) bool {
	return phase == corev1.PodSucceeded || phase == corev1.PodFailed
}
