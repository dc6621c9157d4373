package podmanager

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/specdiff"
)

// reasonNoRuntimeClass is the reason of a pod that asks for a RuntimeClass which the
// configuration does not have.
const reasonNoRuntimeClass = "RuntimeClassNotFound"

// Reasons of a pod that asks for something that nodelet does not do, and of one for another operating system.
const (
	reasonUnsupported = "Unsupported"
	reasonOS          = "PodOSNotSupported"
)

// queue are the pods that are to be started as soon as the node takes them.
type queue struct {
	pods map[types.NamespacedName]*queued
	// turn counts how often they were looked at.
	turn int
}

type queued struct {
	turn int // when it came
	// next says that it takes the place of an instance that has just ended.
	next bool
	// told is the cause of its waiting that was last told.
	told string
}

func (q *queue) add(key types.NamespacedName) {
	if q.pods[key] == nil {
		q.pods[key] = &queued{turn: q.turn}
	}
}

func (q *queue) prefer(key types.NamespacedName) {
	if w := q.pods[key]; w != nil {
		w.next = true
	}
}

// candidate is a pod that may start now: a new one, or one that was suspended, whose resources
// others may have by now.
type candidate struct {
	key       types.NamespacedName
	suspended *instance
	priority  int32
	rank      int // of equal priority: who takes the place of its predecessor, who was there, who is new
	turn      int
}

// candidates returns them in the order in which they are admitted: the most important first.
func (m *Manager) candidates() []candidate {
	var out []candidate
	for key, w := range m.queue.pods {
		e := m.entries[key]
		if e == nil || e.desired == nil || e.active != nil || !e.down() {
			delete(m.queue.pods, key)
			continue
		}
		c := candidate{key: key, priority: pod.Priority(m.withClasses(e.desired)), rank: 2, turn: w.turn}
		if w.next {
			c.rank, w.next = 0, false
		}
		out = append(out, c)
	}
	for key, e := range m.entries {
		if c := e.active; c != nil && c.released && !c.deleting && e.desired != nil {
			out = append(out, candidate{key: key, suspended: c, priority: pod.Priority(c.pod), rank: 1})
		}
	}
	slices.SortFunc(out, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.rank, b.rank), cmp.Compare(a.turn, b.turn),
			pod.CompareKeys(a.key, b.key))
	})
	return out
}

// admit starts the pods that may start. One that does not fit does not hold up those after it,
// and those that run are never judged again.
func (m *Manager) admit() {
	m.due.admission = false
	if !m.listed {
		return // others may hold more than is known
	}
	m.queue.turn++
	all := m.candidates()
	if len(all) == 0 {
		return
	}
	holders := m.holders()
	for _, c := range all {
		if c.suspended != nil {
			holders = m.admitAgain(c.suspended, holders)
		} else {
			holders = m.admitNew(c.key, holders)
		}
	}
}

// admitNew starts a pod from the queue, or says why not.
func (m *Manager) admitNew(key types.NamespacedName, holders []admission.Holder) []admission.Holder {
	e := m.entries[key]
	if why := m.whySuspended(e.desired, nil); why != nil {
		m.hold(e.desired, corev1.EventTypeNormal, pod.Wait{Reason: why.Reason, Message: why.Message}, why.Reason)
		return holders
	}
	if m.awaitsOldPods(e.desired) {
		why := pod.Wait{Reason: "Recreating", Message: "waiting for all pods of the previous revision to stop"}
		m.hold(e.desired, corev1.EventTypeNormal, why, why.Reason)
		return holders
	}
	composed, why := m.judge(e.desired, holders)
	if why != nil {
		if pod.FromCluster(e.desired) {
			m.rejectOrHold(e, composed.Pod, why, holders)
			return holders
		}
		m.hold(composed.Pod, corev1.EventTypeWarning, why.Wait, why.cause)
		if why.forRoom {
			m.preempt(holders, composed.Pod)
		}
		return holders
	}
	delete(m.queue.pods, key)
	composed.Pod = specdiff.Apply(nil, composed.Pod, m.newUID(e.desired))
	c := m.start(e, composed, pod.Observation{})
	return append(holders, admission.NewHolder(c.pod, false))
}

// admitAgain lets a pod go on that was suspended and gave its resources free, if they are. That
// the node would not take it for another reason by now does not count.
func (m *Manager) admitAgain(c *instance, holders []admission.Holder) []admission.Holder {
	why := m.whySuspended(m.entries[c.key].desired, c)
	switch {
	case why != nil && why.Reason == ReasonStopped:
		return holders
	case !c.down():
		if c.suspended.Reason == ReasonPreempting {
			return holders
		}
		c.released = false // it has its resources still
		m.suspendFor(c, why)
		return holders
	}
	r := admission.Judge(m.node.forAdmission(m.settings.NodeName), holders, c.pod)
	if r == nil || !r.ForRoom {
		c.released = false
		m.suspendFor(c, why)
		return append(holders, admission.NewHolder(c.pod, false))
	}
	if why == nil {
		m.preempt(holders, c.pod)
	}
	if c.suspended.Reason != r.Reason { // the amounts in a message change with every other pod
		m.suspendFor(c, &pod.SuspendRequest{Reason: r.Reason, Message: r.Message})
	}
	return holders
}

// rejection is why a pod cannot start now.
type rejection struct {
	pod.Wait
	// cause tells one reason from another.
	cause string
	// forRoom says that it may when other pods have ended.
	forRoom bool
}

// rejected returns a rejection whatever other pods there are.
func rejected(reason, message string) *rejection {
	return &rejection{Wait: pod.Wait{Reason: reason, Message: message}, cause: message}
}

// judge returns what a pod would be started as beside the holders, and why it cannot be, nil
// when it can. It changes nothing.
func (m *Manager) judge(desired *corev1.Pod, holders []admission.Holder) (pod.Instance, *rejection) {
	in := pod.Instance{User: desired, Pod: desired}
	composed, has, err := m.compose(desired)
	if err != nil {
		return in, rejected(reasonInjection, err.Error())
	}
	prioritized, noClass := m.prioritize(composed)
	p := m.withOverhead(prioritized)
	in.Pod, in.Sidecars = p, has
	if pod.FromCluster(p) { // of others the source does not deliver such a pod
		if errs := apis.Unsupported(p); len(errs) > 0 {
			reason := reasonUnsupported
			if os := p.Spec.OS; os != nil && os.Name != corev1.Linux {
				reason = reasonOS
			}
			return in, rejected(reason, errs.ToAggregate().Error())
		}
	}
	if why := m.settings.Guard.Forbids(p, m.node.Security); why != nil {
		return in, rejected(why.Reason, why.Message)
	}
	if why := eviction.Refuses(m.node.pressures, p); why != "" {
		return in, rejected(ReasonEvicted, why)
	}
	if name, known := m.node.runtimeClass(p); !known {
		return in, rejected(reasonNoRuntimeClass, fmt.Sprintf(
			"cannot start Pod %s: spec.runtimeClassName asks for %q, which runtimeClasses of the configuration does not have", pod.KeyOf(p), name))
	}
	if noClass != nil {
		return in, rejected(noClass.Reason, noClass.Message)
	}
	// With defaults, because a limit without a request is also the request.
	if r := admission.Judge(m.node.forAdmission(m.settings.NodeName), holders, apis.Default(p)); r != nil {
		return in, &rejection{Wait: pod.Wait{Reason: r.Reason, Message: r.Message}, cause: r.Reason, forRoom: r.ForRoom}
	}
	return in, nil
}

// runtimeClass returns the class that a pod asks for, empty for none, and whether there is one.
func (n *node) runtimeClass(p *corev1.Pod) (name string, known bool) {
	if p.Spec.RuntimeClassName == nil || *p.Spec.RuntimeClassName == "" || pod.FromCluster(p) { // which has the class
		return "", true
	}
	_, known = n.RuntimeClasses[*p.Spec.RuntimeClassName]
	return *p.Spec.RuntimeClassName, known
}

func (n *node) forAdmission(name string) admission.Node {
	return admission.Node{Name: name, Labels: n.Labels, Allocatable: n.Allocatable, MaxPods: n.MaxPods}
}

// withClasses returns a pod as it is judged and made: with the priority and the overhead that
// its classes give it. A pod that runs keeps what it was made with.
func (m *Manager) withClasses(p *corev1.Pod) *corev1.Pod {
	p, _ = m.prioritize(p)
	return m.withOverhead(p)
}

// prioritize returns a pod with the priority that its class gives it. That of a cluster's pod has it.
func (m *Manager) prioritize(p *corev1.Pod) (*corev1.Pod, *admission.Refusal) {
	if pod.FromCluster(p) {
		return p, nil
	}
	return admission.Prioritize(p, m.node.classes)
}

// withOverhead returns a pod with what its RuntimeClass takes beside the containers.
func (m *Manager) withOverhead(p *corev1.Pod) *corev1.Pod {
	if name, _ := m.node.runtimeClass(p); len(m.node.RuntimeClasses[name]) > 0 {
		p = p.DeepCopy()
		p.Spec.Overhead = m.node.RuntimeClasses[name]
	}
	return p
}

// holds reports whether resources of the node are a pod's: until it ended, or is suspended and
// gave them free. One that is on its way out still has them (INV-20).
func (c *instance) holds() bool { return !c.ended() && (!c.released || !c.down()) }

func (m *Manager) holders() []admission.Holder {
	var out []admission.Holder
	for _, c := range m.instances {
		if c.holds() {
			out = append(out, admission.NewHolder(c.pod, c.deleting || c.released || m.entries[c.key].active != c))
		}
	}
	return out
}

// preempt suspends pods for one that the node cannot do without. They go on when there is room
// again.
func (m *Manager) preempt(holders []admission.Holder, critical *corev1.Pod) {
	victims := admission.Victims(m.node.forAdmission(m.settings.NodeName), holders, apis.Default(critical))
	for i := range holders {
		if !slices.Contains(victims, holders[i].UID) {
			continue
		}
		holders[i].Leaving = true
		c := m.instances[holders[i].UID]
		c.released = true
		m.suspendFor(c, &pod.SuspendRequest{
			Reason: ReasonPreempting, Disrupts: true,
			Message: "The pod ends to make room for the critical Pod " + pod.KeyOf(critical).String() +
				"; it starts again when there is room for both",
		})
	}
}

// rejectOrHold rejects a pod of a cluster, unless it only has to wait for others that are on their way out.
func (m *Manager) rejectOrHold(e *entry, p *corev1.Pod, why *rejection, holders []admission.Holder) {
	if why.forRoom {
		m.preempt(holders, p)
		staying := slices.DeleteFunc(slices.Clone(holders), func(h admission.Holder) bool { return h.Leaving })
		if admission.Judge(m.node.forAdmission(m.settings.NodeName), staying, p) == nil {
			m.hold(p, corev1.EventTypeWarning, why.Wait, why.cause)
			return
		}
	}
	m.reject(e, why.Wait)
}

// reject has a pod of a cluster fail that the node does not take: its controller makes another elsewhere.
func (m *Manager) reject(e *entry, why pod.Wait) {
	delete(m.queue.pods, pod.KeyOf(e.desired))
	e.rejected = e.desired.UID
	why.Message = "Pod was rejected: " + why.Message
	m.do(Rejected{why.Reason})
	m.do(Reject{e.desired, why})
	m.event(e.desired, corev1.EventTypeWarning, why.Reason, why.Message)
}

// hold shows a pod that waits, and tells why once for each cause.
func (m *Manager) hold(p *corev1.Pod, kind string, why pod.Wait, cause string) {
	m.do(Pending{p, why})
	if w := m.queue.pods[pod.KeyOf(p)]; w.told != cause {
		w.told = cause
		if kind == corev1.EventTypeWarning {
			m.do(Rejected{why.Reason})
		}
		m.event(p, kind, why.Reason, why.Message)
	}
}

// reportDefaults tells which PriorityClasses are not the default, though they say so: there is
// one.
func (m *Manager) reportDefaults() {
	first, others := admission.Default(m.node.classes)
	var problems []objects.Problem
	for _, c := range others {
		origin := c.Annotations[pod.OriginAnnotation]
		problems = append(problems, objects.Problem{
			Origin: origin, Object: types.NamespacedName{Name: c.Name}, Kind: apis.KindPriorityClass, Field: "globalDefault",
			Reason: objects.ReasonDuplicate,
			Message: fmt.Sprintf("%s: PriorityClass %s is not the default: globalDefault of %s is set as well, and its value is the least",
				origin, c.Name, first.Name),
		})
	}
	m.report("PriorityClasses", problems)
}
