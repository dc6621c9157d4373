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
	m.pending.admission = false
	if !m.pods.runtimeListed {
		return // unknown pods may hold resources
	}
	all := m.queue.nextRound()
	if len(all) == 0 {
		return
	}
	admittedPods := m.pods.admittedPods()
	for _, c := range all {
		if e := m.pods.entries[c.key]; e.reserved != nil && !m.queue.awaitsOldPods(e.desired) {
			e.reserved = nil // the replacement takes the reserved resources now, or cannot use them
			admittedPods = m.pods.admittedPods()
		}
		admitted, effects := m.queue.admit(c, admittedPods, m.now)
		m.emit(effects...)
		if c.suspended != nil && (len(effects) > 0 || !c.suspended.releasesResources) {
			m.pods.reindex(c.key)
		}
		if admitted == nil {
			continue
		}
		if c.suspended == nil {
			admitted.Pod = specdiff.Apply(nil, admitted.Pod, m.pods.unusedUID(admitted.Submitted.UID, m.node.NewUID))
			admitted.Pod = m.startActivePod(*admitted, pod.Observation{}).pod
		}
		admittedPods = append(admittedPods, admission.NewAdmittedPod(admitted.Pod, false))
	}
}

// startActivePod starts a worker for the pod and makes it the active pod of its name.
func (m *Manager) startActivePod(in pod.Instance, observed pod.Observation) *podInstance {
	if in.Pod.CreationTimestamp.IsZero() {
		in.Pod.CreationTimestamp = metav1.NewTime(m.now.Wall)
	}
	if in.Record.Started.IsZero() {
		in.Record.Started = pod.FromWallTime(in.Pod.CreationTimestamp.Time, m.now)
	}
	in.Pod = m.node.bind(m.node.withClasses(in.Pod))
	isNew := len(observed.Sandboxes)+len(observed.Containers) == 0 && in.Submitted.UID == ""
	c := m.startWorker(Start{Instance: in, Observed: observed, New: isNew}, asActive)
	if !c.deleting {
		m.emit(m.node.warnings(c)...)
	}
	return c
}

// startWorker adds a pod to the table and starts its worker.
func (m *Manager) startWorker(s Start, as role) *podInstance {
	c := m.pods.add(s.Instance, as, m.now)
	m.emit(s, c.statusUpdate())
	m.suspensions.recoverPod(c, s.Record)
	m.syncSuspension(c)
	return c
}

func (m *Manager) syncSuspension(c *podInstance) {
	effects, readmit := m.suspensions.sync(c)
	m.emit(effects...)
	m.pods.reindex(c.key)
	m.pending.admission = m.pending.admission || readmit
}

func (m *Manager) admitResizes() {
	m.pending.resizes = false
	m.emit(m.queue.admitResizes()...)
}
