package podmanager

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// admit starts or resumes each waiting pod that the node accepts. A pod that does not fit blocks no others, and
// running pods are never checked again.
func (m *Manager) admit() {
	if !m.Pods.RuntimeListed {
		return // unknown pods may hold resources
	}
	candidates := m.queue.nextRound()
	if len(candidates) == 0 {
		return
	}
	admittedPods := m.Pods.admittedPods()
	for _, c := range candidates {
		if e := m.Pods.Entries[c.key]; e.reserved != nil && m.queue.rolloutWait(e.Desired) == nil {
			e.releaseReservation() // the replacement takes the reserved resources now, or cannot use them
			admittedPods = m.Pods.admittedPods()
		}
		admitted, effects := m.queue.admit(c, admittedPods, m.now)
		m.Emit(effects...)
		if admitted == nil {
			continue
		}
		if c.suspended == nil {
			uid := m.Pods.unusedUID(admitted.Submitted.UID, m.Node.NewUID)
			admitted.Pod = specdiff.Apply(nil, admitted.Pod, uid)
			admitted.Pod = m.startActivePod(*admitted, pod.Observation{}).Pod
		}
		admittedPods = append(admittedPods, admission.NewAdmittedPod(admitted.Pod, false))
	}
}

// startActivePod starts a worker for the pod and makes it the active pod of its name.
func (m *Manager) startActivePod(in pod.Instance, observed pod.Observation) *Instance {
	if in.Pod.CreationTimestamp.IsZero() {
		in.Pod.CreationTimestamp = metav1.NewTime(m.now.Wall)
	}
	if in.Record.Started.IsZero() {
		in.Record.Started = pod.FromWallTime(in.Pod.CreationTimestamp.Time, m.now)
	}
	in.Pod = m.Node.bind(m.Node.withClasses(in.Pod))
	// Only a UID that was just generated is certain to be unknown to the runtime.
	isNew := isAbsent(observed) && in.Submitted.UID == ""
	instance := m.startWorker(Start{Instance: in, Observed: observed, New: isNew}, asActive)
	if !instance.Deleting {
		m.Emit(m.Node.warnings(instance)...)
	}
	return instance
}

// startWorker adds a pod to the table and starts its worker.
func (m *Manager) startWorker(start Start, as role) *Instance {
	start.SpecHash = m.Node.specHash(start.Submitted)
	instance := m.Pods.add(start.Instance, as, m.now)
	m.Emit(start, instance.statusUpdate())
	m.suspensions.recoverPod(instance, start.Record)
	m.Emit(m.suspensions.sync(instance)...)
	return instance
}

func (m *Manager) admitResizes() {
	m.agenda.take(stepResize)
	m.Emit(m.queue.admitResizes()...)
}
