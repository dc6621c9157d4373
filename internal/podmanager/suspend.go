package podmanager

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// A pod that is suspended ends its containers and keeps its place, its volumes and its UID. It
// goes on when every reason for that is gone. Some reasons are of one pod, and some of all.

// Reasons to suspend pods, as their status shows them. Those of pods that wait for resources
// are of package admission.
const (
	ReasonStopped    = "Stopped"    // a command or an annotation says so
	ReasonEvicted    = "Evicted"    // the node is short of something, or the pod passed a limit
	ReasonPreempting = "Preempting" // a critical pod needs its resources
	ReasonDrained    = "Drained"
	ReasonShutdown   = "NodeShutdown" // of pods that wait for their start
	ReasonTerminated = "Terminated"   // of pods that ended for a shutdown
)

// suspensions are the reasons that others than the Manager give.
type suspensions struct {
	stopped map[types.NamespacedName]Stopped
	evicted map[types.NamespacedName]Eviction
	node    []*nodeSuspension
}

func newSuspensions() suspensions {
	return suspensions{stopped: map[types.NamespacedName]Stopped{}, evicted: map[types.NamespacedName]Eviction{}}
}

func (s Stopped) request(key types.NamespacedName) *pod.SuspendRequest {
	return &pod.SuspendRequest{
		Reason: ReasonStopped, GraceSeconds: s.GraceSeconds,
		Message: fmt.Sprintf("Pod was stopped at %s; nodelet start %s starts it again", s.Since.UTC().Format(time.RFC3339), key),
	}
}

func (e Eviction) request() *pod.SuspendRequest {
	return &pod.SuspendRequest{
		Reason: ReasonEvicted, Message: e.Message, Disrupts: !e.Signal.Own(), GraceSeconds: &e.GraceSeconds,
		Annotations: e.Annotations,
	}
}

// of returns why a pod is not to run, whatever the node does, nil when it is.
func (s *suspensions) of(p *corev1.Pod) *pod.SuspendRequest {
	key := pod.KeyOf(p)
	if pod.Stopped(p) {
		return &pod.SuspendRequest{Reason: ReasonStopped, Message: "Annotation " + pod.StoppedAnnotation + " says so"}
	}
	if stopped, is := s.stopped[key]; is {
		return stopped.request(key)
	}
	if evicted, is := s.evicted[key]; is {
		return evicted.request()
	}
	return nil
}

// whySuspended returns why a pod is not to run, nil when it is. c is its instance, if it has
// one. What concerns the pod alone is told first, and may leave less time for the node's sake.
func (m *Manager) whySuspended(p *corev1.Pod, c *instance) *pod.SuspendRequest {
	why := m.suspensions.of(p)
	for _, n := range m.suspensions.node {
		why = stricter(why, n.request(c))
	}
	return why
}

// stricter returns the first of two requests, with the shorter grace of both.
func stricter(first, second *pod.SuspendRequest) *pod.SuspendRequest {
	if first == nil || second == nil {
		return cmp.Or(first, second)
	}
	if g := second.GraceSeconds; g != nil && (first.GraceSeconds == nil || *g < *first.GraceSeconds) {
		first.GraceSeconds = g
	}
	return first
}

// suspend tells the worker of a pod whether it is to run, if that changed. One whose resources
// are free for others goes on when it is admitted.
func (m *Manager) suspend(c *instance) {
	e := m.entries[c.key]
	if c.deleting || c.failing || e.desired == nil {
		return
	}
	why := m.whySuspended(e.desired, c)
	if why != nil && why.Reason == ReasonStopped {
		c.released = true
	} else if c.released {
		m.due.admission = true
		return
	}
	m.suspendFor(c, why)
}

// suspendFor suspends a pod, or lets it go on where there is no reason why not.
func (m *Manager) suspendFor(c *instance, why *pod.SuspendRequest) {
	if pod.FromCluster(c.pod) && why != nil && failsFor(why.Reason) {
		m.fail(c, why)
		return
	}
	before := c.suspended
	switch {
	case before == nil && why == nil, before != nil && why != nil && before.Equal(*why):
		return
	case why == nil:
		m.event(c.pod, corev1.EventTypeNormal, "Resumed", "Resumed the pod, which was "+before.Reason)
	case before == nil || before.Reason != why.Reason:
		kind := corev1.EventTypeNormal
		if why.Disrupts || why.Reason == ReasonEvicted {
			kind = corev1.EventTypeWarning
		}
		m.do(RecordEvent{Object: podReference(c.pod), Type: kind, Reason: why.Reason, Message: why.Message, Annotations: why.Annotations})
	}
	c.suspended = why
	m.do(Suspend{c.pod.UID, why})
}

// failsFor reports whether a pod of a cluster fails for a reason, instead of being suspended: its controller
// makes another one elsewhere. After a shutdown it goes on: its cluster may be out of reach then.
func failsFor(reason string) bool { return reason == ReasonEvicted || reason == ReasonPreempting }

// fail has a pod end, and count as failed, since it cannot run here any more.
func (m *Manager) fail(c *instance, why *pod.SuspendRequest) {
	c.failing = true
	m.do(RecordEvent{
		Object: podReference(c.pod), Type: corev1.EventTypeWarning, Reason: why.Reason, Message: why.Message, Annotations: why.Annotations,
	})
	m.do(StopPod{c.pod.UID, pod.StopRequest{GraceSeconds: why.GraceSeconds, Disrupts: why.Disrupts, Reason: why.Reason, Message: why.Message}})
}

// suspendAll is suspend for all pods.
func (m *Manager) suspendAll() {
	for _, key := range sortedKeys(m.entries) {
		if c := m.entries[key].active; c != nil {
			m.suspend(c)
		}
	}
	m.due.admission = true // those that wait say why
}

// recoverSuspension takes over what the record of an instance says: why it was suspended
// holds until it is known to be over.
func (m *Manager) recoverSuspension(c *instance, rec pod.Record) {
	p := rec.Suspension
	if p == nil {
		return
	}
	c.suspended = &pod.SuspendRequest{Reason: p.Reason, Message: p.Message, Disrupts: p.Disrupts}
	c.released = p.Reason == ReasonStopped || p.Reason == ReasonPreempting || admission.OutOf(p.Reason)
	if _, known := m.suspensions.evicted[c.key]; p.Reason == ReasonEvicted && !known {
		m.suspensions.evicted[c.key] = Eviction{UID: c.pod.UID, At: p.RequestedAt, Message: p.Message, GraceSeconds: p.GraceSeconds}
	}
}

// forgetSuspensions drops the reasons of a pod that nobody wants any more.
func (m *Manager) forgetSuspensions(key types.NamespacedName) {
	if _, is := m.suspensions.stopped[key]; is {
		delete(m.suspensions.stopped, key)
		m.do(ForgetSuspension{key, ReasonStopped})
	}
	m.forgetEviction(key)
}

func (m *Manager) forgetEviction(key types.NamespacedName) {
	if _, is := m.suspensions.evicted[key]; is {
		delete(m.suspensions.evicted, key)
		m.do(ForgetSuspension{key, ReasonEvicted})
	}
}

// resuspend looks again at one pod for which a reason came or went.
func (m *Manager) resuspend(key types.NamespacedName) {
	if e := m.entries[key]; e != nil && e.active != nil {
		m.suspend(e.active)
	}
	m.due.admission = true
}

func (e Stop) apply(m *Manager) {
	m.suspensions.stopped[e.Key] = e.Stopped
	m.resuspend(e.Key)
}

func (e Resume) apply(m *Manager) {
	delete(m.suspensions.stopped, e.Key)
	m.resuspend(e.Key)
}

// Level are the pods below a priority, which end together when the node is drained or shuts
// down.
type Level struct {
	Below int64
	// Grace is how long they have. The next level begins then, whatever they do. Zero is as
	// long as each of them wants.
	Grace time.Duration
}

// nodeSuspension is why no pod of the node is to run. The pods end level by level, those of the
// least priority first; one that has no instance yet waits.
type nodeSuspension struct {
	// waiting is told of a pod that is not started for it, and ending of one that ends.
	waiting, ending pod.SuspendRequest
	levels          []Level
	at              int // the level that ends now
	since           pod.Timestamp
	// done says that the last level is down, or out of time.
	done bool
}

// request returns why a pod is not to run, nil when its level has not come. Who was ended
// already stays so: an agent that is started in the middle begins with the first level again.
func (n *nodeSuspension) request(c *instance) *pod.SuspendRequest {
	if c == nil {
		waiting := n.waiting
		return &waiting
	}
	req := n.ending
	i := slices.IndexFunc(n.levels, func(l Level) bool { return int64(pod.Priority(c.pod)) < l.Below })
	if ended := c.suspended != nil && c.suspended.Reason == req.Reason; i > n.at && !ended {
		return nil
	}
	if g := int64(n.levels[i].Grace / time.Second); g > 0 && g < pod.GracePeriod(c.pod) {
		req.GraceSeconds = &g
	}
	return &req
}

// ends returns when the level that ends now is out of time, zero for never.
func (n *nodeSuspension) ends() pod.Timestamp {
	grace := n.levels[n.at].Grace
	switch {
	case grace == 0 || n.done:
		return pod.Timestamp{}
	case n.at == len(n.levels)-1:
		grace += pod.LastGrace
	}
	return n.since.Add(grace)
}

// next returns when a level is out of time, zero for never.
func (s *suspensions) next() (at pod.Timestamp) {
	for _, n := range s.node {
		at = pod.Earliest(at, n.ends())
	}
	return at
}

func (s *suspensions) find(reason string) int {
	return slices.IndexFunc(s.node, func(n *nodeSuspension) bool { return n.waiting.Reason == reason })
}

func (m *Manager) suspendNode(n *nodeSuspension) {
	n.since = m.now
	m.suspensions.node = append(m.suspensions.node, n)
	m.showNodeSuspension()
	m.suspendAll()
}

func (m *Manager) resumeNode(reason string) {
	m.suspensions.node = slices.DeleteFunc(m.suspensions.node, func(n *nodeSuspension) bool { return n.waiting.Reason == reason })
	m.showNodeSuspension()
	m.suspendAll()
}

func (m *Manager) showNodeSuspension() {
	why := ""
	if len(m.suspensions.node) > 0 {
		why = m.suspensions.node[0].waiting.Message
	}
	m.do(NodeSuspended{why})
}

// advanceSuspensions ends the next level where the one before is down or out of time.
func (m *Manager) advanceSuspensions() {
	for _, n := range m.suspensions.node {
		for !n.done && (m.levelDown(n.levels[n.at]) || !n.ends().IsZero() && n.ends().Until(m.now) == 0) {
			if n.at == len(n.levels)-1 {
				n.done = true
				m.do(NodeDown{Reason: n.waiting.Reason, Left: m.Running()})
				break
			}
			n.at++
			n.since = m.now
			m.suspendAll()
		}
	}
}

// levelDown reports whether nothing runs of the pods of a level. What has not been looked at
// yet may run.
func (m *Manager) levelDown(l Level) bool {
	if !m.listed {
		return false
	}
	for _, e := range m.entries {
		p := e.desired
		if e.active != nil {
			p = e.active.pod // it has the priority that it was made with
		}
		if p != nil && int64(pod.Priority(p)) < l.Below && !e.down() {
			return false
		}
	}
	return true
}

// Running returns the names of the pods of which something runs.
func (m *Manager) Running() (running []types.NamespacedName) {
	for _, key := range sortedKeys(m.entries) {
		if !m.entries[key].down() {
			running = append(running, key)
		}
	}
	return running
}

// Suspended reports whether all pods are suspended for a reason.
func (m *Manager) Suspended(reason string) bool { return m.suspensions.find(reason) >= 0 }

func (e Drain) apply(m *Manager) {
	why := pod.SuspendRequest{
		Reason:  ReasonDrained,
		Message: fmt.Sprintf("The node is drained since %s; nodelet undrain starts its pods again", e.Since),
	}
	m.suspendNode(&nodeSuspension{waiting: why, ending: why, levels: []Level{{Below: int64(pod.CriticalPriority)}, {Below: math.MaxInt64}}})
}

func (e Undrain) apply(m *Manager) { m.resumeNode(ReasonDrained) }

func (e Shutdown) apply(m *Manager) {
	m.suspendNode(&nodeSuspension{
		waiting: pod.SuspendRequest{
			Reason:  ReasonShutdown,
			Message: "The machine is shutting down; pods resume after it restarts, or when the shutdown is cancelled",
		},
		ending: pod.SuspendRequest{
			Reason: ReasonTerminated, Message: "Pod was terminated in response to imminent node shutdown.",
			Disrupts: true,
		},
		levels: e.Levels,
	})
}

func (e ShutdownCancelled) apply(m *Manager) { m.resumeNode(ReasonShutdown) }
