package podmanager

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// Reasons for suspension, as shown in a pod's status. Package admission defines those for missing resources.
const (
	ReasonStopped    = "Stopped"         // by a command or an annotation
	ReasonEvicted    = pod.ReasonEvicted // by node pressure, or for exceeding a limit
	ReasonPreempting = "Preempting"      // a critical pod needs its resources
	ReasonDrained    = "Drained"
	ReasonShutdown   = "NodeShutdown" // for pods that have not started
	ReasonTerminated = "Terminated"   // for pods that a shutdown stopped
)

// suspensions tracks stops, evictions, drains and shutdowns. A suspended pod has no running containers but keeps its
// name, volumes and UID. It resumes when no reason remains.
type suspensions struct {
	pods     *podTable
	stopped  map[pod.ObjectKey]Stopped
	evicted  map[pod.ObjectKey]Eviction
	nodeWide []*nodeSuspension
}

func newSuspensions(pods *podTable) *suspensions {
	return &suspensions{pods: pods, stopped: map[pod.ObjectKey]Stopped{}, evicted: map[pod.ObjectKey]Eviction{}}
}

// recover restores the stops and evictions. They are stored by name, so the stored pods determine whether they apply to
// a local or a cluster pod.
func (s *suspensions) recover(e StateRecovered) {
	names, cluster := map[pod.ObjectKey]bool{}, map[types.UID]bool{}
	for _, in := range e.Pods {
		names[pod.ScopedKey(in.Pod)], cluster[in.UID()] = true, pod.FromCluster(in.Pod)
	}
	for name, why := range e.Stopped {
		// Older agents did not store Cluster, and had only one pod per name.
		onlyCluster := names[pod.ObjectKey{NamespacedName: name, Cluster: true}] && !names[pod.ObjectKey{NamespacedName: name}]
		s.stopped[pod.ObjectKey{NamespacedName: name, Cluster: *cmp.Or(why.Cluster, &onlyCluster)}] = why
	}
	for name, why := range e.Evicted {
		s.evicted[pod.ObjectKey{NamespacedName: name, Cluster: cluster[why.UID]}] = why
	}
}

// recoverPod restores the suspension in a pod's checkpoint. It applies until its cause is known to be gone.
func (s *suspensions) recoverPod(c *podInstance, rec pod.Record) {
	p := rec.Suspension
	if p == nil {
		return
	}
	c.suspended = &pod.SuspendRequest{Reason: p.Reason, Message: p.Message, Disrupts: p.Disrupts}
	c.releasesResources = ReleasesResources(p)
	if _, known := s.evicted[c.key]; p.Reason == ReasonEvicted && !known {
		s.evicted[c.key] = Eviction{UID: c.pod.UID, At: p.RequestedAt, Message: p.Message, GraceSeconds: p.GraceSeconds}
	}
}

// ReleasesResources reports whether a suspension, which may be nil, makes a pod give up its resources.
func ReleasesResources(s *pod.Suspension) bool {
	return s != nil && (s.Reason == ReasonStopped || s.Reason == ReasonPreempting || admission.IsOutOfResource(s.Reason))
}

func (s Stopped) request(key pod.ObjectKey) *pod.SuspendRequest {
	return &pod.SuspendRequest{
		Reason: ReasonStopped, GraceSeconds: s.GraceSeconds,
		Message: fmt.Sprintf("Pod was stopped at %s; nodelet start %s starts it again", s.Since.UTC().Format(time.RFC3339), key),
	}
}

func (e Eviction) request() *pod.SuspendRequest {
	return &pod.SuspendRequest{
		Reason: ReasonEvicted, Message: e.Message, Disrupts: !e.Signal.IsPodLimit(), GraceSeconds: &e.GraceSeconds,
		Annotations: e.Annotations,
	}
}

// reason returns why a pod must not run, or nil. c is its instance, if any. The pod's own reason takes precedence,
// but a node-wide suspension can shorten the grace period.
func (s *suspensions) reason(p *corev1.Pod, c *podInstance) (why *pod.SuspendRequest) {
	if key := pod.ScopedKey(p); pod.Stopped(p) {
		why = &pod.SuspendRequest{Reason: ReasonStopped, Message: "Pod is stopped by the annotation " + pod.StoppedAnnotation}
	} else if stopped, ok := s.stopped[key]; ok {
		why = stopped.request(key)
	} else if evicted, ok := s.evicted[key]; ok {
		why = evicted.request()
	}
	for _, n := range s.nodeWide {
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

// sync suspends or resumes an instance. One that released its resources is left to admission, and readmit is set.
func (s *suspensions) sync(c *podInstance) (out []Effect, readmit bool) {
	e := s.pods.entries[c.key]
	if c.deleting || c.failing || e.desired == nil {
		return nil, false
	}
	why := s.reason(e.desired, c)
	if why != nil && why.Reason == ReasonStopped {
		c.releasesResources = true
	} else if c.releasesResources {
		return nil, true
	}
	return c.setSuspended(why), false
}

// syncByKey syncs the active instance of a pod, if any. The caller must repeat admission.
func (s *suspensions) syncByKey(key pod.ObjectKey) (out []Effect) {
	if c := s.pods.activeInstance(key); c != nil {
		out, _ = s.sync(c)
	}
	s.pods.reindex(key)
	return out
}

func (s *suspensions) syncAll() (out []Effect) {
	for _, key := range sortedKeys(s.pods.entries) {
		out = append(out, s.syncByKey(key)...)
	}
	return out
}

func (s *suspensions) stop(key pod.ObjectKey, why Stopped) []Effect {
	s.stopped[key] = why
	return s.syncByKey(key)
}

func (s *suspensions) resume(key pod.ObjectKey) []Effect {
	delete(s.stopped, key)
	return s.syncByKey(key)
}

func (s *suspensions) evict(key pod.ObjectKey, why Eviction) []Effect {
	s.evicted[key] = why
	return s.syncByKey(key)
}

func (s *suspensions) resumeEvicted(key pod.ObjectKey) []Effect {
	return append(s.forgetEviction(key), s.syncByKey(key)...)
}

// forget drops the stop and the eviction of a pod that is no longer desired.
func (s *suspensions) forget(key pod.ObjectKey) (out []Effect) {
	if _, is := s.stopped[key]; is {
		delete(s.stopped, key)
		out = append(out, ForgetSuspension{key.NamespacedName, ReasonStopped})
	}
	return append(out, s.forgetEviction(key)...)
}

func (s *suspensions) forgetEviction(key pod.ObjectKey) []Effect {
	if _, is := s.evicted[key]; is {
		delete(s.evicted, key)
		s.pods.reindex(key)
		return []Effect{ForgetSuspension{key.NamespacedName, ReasonEvicted}}
	}
	return nil
}

// podStopped drops the eviction of a pod that has terminated, because there is nothing to resume.
func (s *suspensions) podStopped(c *podInstance) (out []Effect) {
	why, evicted := s.evicted[c.key]
	applies := s.pods.activeInstance(c.key) == c || c.key.Cluster && why.UID == c.pod.UID // a replacement does not inherit it
	if evicted && applies && c.isStopped() && c.terminated() {
		out = s.forgetEviction(c.key)
		c.suspended = s.reason(cmp.Or(s.pods.entries[c.key].desired, c.desired), c) // the manifest may be gone
	}
	return out
}

// podRemoved drops an eviction that concerns only this instance: that of a cluster pod, or for exceeding its own limit.
func (s *suspensions) podRemoved(c *podInstance) []Effect {
	if why, evicted := s.evicted[c.key]; evicted && why.UID == c.pod.UID && (c.key.Cluster || why.Signal.IsPodLimit()) {
		return s.forgetEviction(c.key)
	}
	return nil
}

func (s *suspensions) markEmptied(e VolumesEmptied) (out []Effect) {
	key := s.pods.keyForName(e.Key)
	if why, evicted := s.evicted[key]; evicted {
		why.Emptied = true
		s.evicted[key] = why
	}
	if c := s.pods.activeInstance(key); c != nil {
		out = append(out, podEvent(c.pod, corev1.EventTypeWarning, "VolumesEmptied",
			"Emptied the volumes of the evicted pod: "+strings.Join(e.Volumes, ", ")))
	}
	return out
}

// PriorityGroup groups the pods below a priority, which stop together during a drain or shutdown.
type PriorityGroup struct {
	Below int64
	// Grace is the time until the next group begins. Zero gives each pod its own grace period.
	Grace time.Duration
}

// nodeSuspension is a drain or shutdown. Pods stop group by group, lowest priority first, and new pods wait.
type nodeSuspension struct {
	waiting, stopping pod.SuspendRequest // for pods without and with a worker
	groups            []PriorityGroup
	groupIndex        int           // index of the current group
	since             pod.Timestamp // start of the current group
	done              bool          // the last group has stopped or timed out
}

func (e Drain) suspension() *nodeSuspension {
	why := pod.SuspendRequest{
		Reason:  ReasonDrained,
		Message: fmt.Sprintf("The node is drained since %s; nodelet undrain starts its pods again", e.Since),
	}
	return &nodeSuspension{waiting: why, stopping: why, groups: []PriorityGroup{{Below: int64(pod.CriticalPriority)}, {Below: math.MaxInt64}}}
}

func (e Shutdown) suspension() *nodeSuspension {
	return &nodeSuspension{
		waiting: pod.SuspendRequest{
			Reason:  ReasonShutdown,
			Message: "The node is shutting down; pods resume after it restarts, or when the shutdown is cancelled",
		},
		stopping: pod.SuspendRequest{
			Reason: ReasonTerminated, Message: "Pod was terminated in response to imminent node shutdown.",
			Disrupts: true,
		},
		groups: e.PriorityGroups,
	}
}

// request returns the suspension of a pod, or nil before its priority group is reached. A suspended pod stays
// suspended: a restarted agent begins again with the first group, and a resumed pod would start only to be stopped.
func (n *nodeSuspension) request(c *podInstance) *pod.SuspendRequest {
	if c == nil {
		waiting := n.waiting
		return &waiting
	}
	req := n.stopping
	i := slices.IndexFunc(n.groups, func(l PriorityGroup) bool { return int64(pod.Priority(c.pod)) < l.Below })
	if ended := c.suspended != nil && (c.suspended.Reason == req.Reason || c.isStopped()); i > n.groupIndex && !ended {
		return nil
	}
	if g := int64(n.groups[i].Grace / time.Second); g > 0 && g < pod.GracePeriod(c.pod) {
		req.GraceSeconds = &g
	}
	return &req
}

// deadline returns when the current priority group times out, or zero.
func (n *nodeSuspension) deadline() pod.Timestamp {
	grace := n.groups[n.groupIndex].Grace
	switch {
	case grace == 0 || n.done:
		return pod.Timestamp{}
	case n.groupIndex == len(n.groups)-1:
		grace += pod.ShutdownSlack
	}
	return n.since.Add(grace)
}

// nextDeadline returns the earliest deadline of a priority group, or zero.
func (s *suspensions) nextDeadline() (at pod.Timestamp) {
	for _, n := range s.nodeWide {
		at = pod.Earliest(at, n.deadline())
	}
	return at
}

func (s *suspensions) suspendNode(n *nodeSuspension, now pod.Timestamp) []Effect {
	n.since = now
	s.nodeWide = append(s.nodeWide, n)
	return s.nodeChanged()
}

func (s *suspensions) resumeNode(reason string) []Effect {
	s.nodeWide = slices.DeleteFunc(s.nodeWide, func(n *nodeSuspension) bool { return n.waiting.Reason == reason })
	return s.nodeChanged()
}

func (s *suspensions) nodeChanged() []Effect {
	why := ""
	if len(s.nodeWide) > 0 {
		why = s.nodeWide[0].waiting.Message
	}
	return append([]Effect{NodeSuspended{why}}, s.syncAll()...)
}

// advance moves to the next priority group when the current one has stopped or timed out, and reports whether it did.
func (s *suspensions) advance(now pod.Timestamp) (out []Effect, advanced bool) {
	for _, n := range s.nodeWide {
		for !n.done && (s.pods.priorityGroupStopped(n.groups[n.groupIndex]) || !n.deadline().IsZero() && n.deadline().Until(now) == 0) {
			if n.groupIndex == len(n.groups)-1 {
				n.done = true
				out = append(out, NodeSuspensionFinished{Reason: n.waiting.Reason, StillRunning: s.pods.running()})
				break
			}
			n.groupIndex++
			n.since = now
			out, advanced = append(out, s.syncAll()...), true
		}
	}
	return out, advanced
}
