package podworkers

import (
	"sync"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// Mailbox holds the newest of each thing that a worker has to know. Putting
// never blocks; a value that the worker has not taken yet is replaced.
type Mailbox struct {
	wake chan struct{} // one token

	mu   sync.Mutex // guards mail for a few lines at a time
	mail podsync.Mail
}

func newMailbox() *Mailbox { return &Mailbox{wake: make(chan struct{}, 1)} }

// PutPod replaces the desired pod.
func (m *Mailbox) PutPod(p *corev1.Pod) { m.put(func(n *podsync.Mail) { n.Pod = p }) }

// PutResize replaces the desired pod, which has the resources that the node
// granted, and says what of a resize is not granted; nil when all of it is.
func (m *Mailbox) PutResize(p *corev1.Pod, pending *pod.PendingResize) {
	m.put(func(n *podsync.Mail) { n.Pod, n.Resize = p, &podsync.Resize{Pending: pending} })
}

// PutStop asks for the end of the pod, merged with what was asked before: the
// smallest grace wins.
func (m *Mailbox) PutStop(req pod.StopRequest) { m.put(func(n *podsync.Mail) { n.AddStop(req) }) }

// PutSuspend asks for the pod to be kept from running, or lets it go on when req is
// nil; the newest request counts.
func (m *Mailbox) PutSuspend(req *pod.SuspendRequest) {
	m.put(func(n *podsync.Mail) { n.Suspend = &podsync.Suspend{Request: req} })
}

// PutRestart asks for a restart of containers in place; the newest request counts.
func (m *Mailbox) PutRestart(req pod.RestartRequest) {
	m.put(func(n *podsync.Mail) { n.Restart = &req })
}

// Retry says that what the pod waits for may have come, such as an object or an image: what
// failed is tried now.
func (m *Mailbox) Retry() { m.put(func(n *podsync.Mail) { n.Retry = true }) }

// Release lets a stored pod create a sandbox, once no other instance of it can be running.
func (m *Mailbox) Release() { m.put(func(n *podsync.Mail) { n.Release = true }) }

// Inspect asks for a report that is based on an inspection from the given time or later.
func (m *Mailbox) Inspect(after pod.Timestamp) {
	m.put(func(n *podsync.Mail) { n.InspectAfter = after })
}

// PutObservation offers what somebody else saw of the pod; the newest is kept.
func (m *Mailbox) PutObservation(o pod.Observation) {
	m.put(func(n *podsync.Mail) { n.AddObserved(o) })
}

// PutListed offers what a listing of all pods shows of this one: its states count, the
// details may be missing. The newest is kept.
func (m *Mailbox) PutListed(o pod.Observation) { m.change(func(n *podsync.Mail) { n.Listed = &o }) }

// PutProbeResults offers results about one container instance; of each kind the
// newest is kept.
func (m *Mailbox) PutProbeResults(v pod.ProbeResults) {
	m.put(func(n *podsync.Mail) { n.AddProbed(v) })
}

// Poke makes the worker compute again.
func (m *Mailbox) Poke() { m.put(func(*podsync.Mail) {}) }

func (m *Mailbox) put(change func(*podsync.Mail)) {
	m.change(func(n *podsync.Mail) {
		n.News = true
		change(n)
	})
}

func (m *Mailbox) change(change func(*podsync.Mail)) {
	m.mu.Lock()
	change(&m.mail)
	m.mu.Unlock()
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// take empties the mailbox.
func (m *Mailbox) take() podsync.Mail {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := m.mail
	m.mail = podsync.Mail{}
	return out
}
