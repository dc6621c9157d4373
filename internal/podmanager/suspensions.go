package podmanager

import (
	"cmp"
	"fmt"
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
	suspensionState

	pods *podTable
}

// suspensionState changes only through [suspensions.editPod] and [suspensions.editNode].
type suspensionState struct {
	stopped  map[pod.ObjectKey]Stopped
	evicted  map[pod.ObjectKey]Eviction
	nodeWide []*nodeSuspension
}

func newSuspensions(pods *podTable) *suspensions {
	return &suspensions{
		pods:            pods,
		suspensionState: suspensionState{stopped: map[pod.ObjectKey]Stopped{}, evicted: map[pod.ObjectKey]Eviction{}},
	}
}

// editPod modifies the suspensions of one pod. That changes the pod even if it has no instance yet.
func (s *suspensions) editPod(key pod.ObjectKey, modify func(*suspensionState)) {
	modify(&s.suspensionState)
	s.pods.reindex(key)
	s.pods.agenda.record(suspensionsChanged)
}

// editNode modifies the suspensions of all pods.
func (s *suspensions) editNode(modify func(*suspensionState)) {
	modify(&s.suspensionState)
	for key := range s.pods.entries {
		s.pods.reindex(key)
	}
	s.pods.agenda.record(suspensionsChanged)
}

// recover restores the stops and evictions. They are stored by name, so the stored pods determine whether they apply to
// a local or a cluster pod.
func (s *suspensions) recover(e StateRecovered) {
	stored := podKeys{}
	fromCluster := map[types.UID]bool{}
	for _, in := range e.Pods {
		stored.Insert(pod.ScopedKey(in.Pod))
		fromCluster[in.UID()] = pod.FromCluster(in.Pod)
	}
	s.editNode(func(state *suspensionState) {
		for name, why := range e.Stopped {
			// Older agents did not store Cluster, and had only one pod per name.
			onlyCluster := stored.Has(pod.ObjectKey{NamespacedName: name, Cluster: true}) && !stored.Has(pod.ObjectKey{NamespacedName: name})
			state.stopped[pod.ObjectKey{NamespacedName: name, Cluster: *cmp.Or(why.Cluster, &onlyCluster)}] = why
		}
		for name, why := range e.Evicted {
			state.evicted[pod.ObjectKey{NamespacedName: name, Cluster: fromCluster[why.UID]}] = why
		}
	})
}

// recoverPod restores the suspension in a pod's checkpoint. It applies until its cause is known to be gone.
func (s *suspensions) recoverPod(instance *podInstance, rec pod.Record) {
	stored := rec.Suspension
	if stored == nil {
		return
	}
	instance.edit(func(state *instanceState) {
		state.suspended = &pod.SuspendRequest{Reason: stored.Reason, Message: stored.Message, Disrupts: stored.Disrupts}
		state.releasesResources = ReleasesResources(stored)
	})
	if _, known := s.evicted[instance.key]; stored.Reason == ReasonEvicted && !known {
		why := Eviction{UID: instance.pod.UID, At: stored.RequestedAt, Message: stored.Message, GraceSeconds: stored.GraceSeconds}
		s.editPod(instance.key, func(state *suspensionState) { state.evicted[instance.key] = why })
	}
}

// ReleasesResources reports whether a suspension, which may be nil, makes a pod give up its resources.
func ReleasesResources(s *pod.Suspension) bool {
	return s != nil && (s.Reason == ReasonStopped || IsPreemption(s) || admission.IsOutOfResource(s.Reason))
}

// IsPreemption reports whether a suspension, which may be nil, makes way for another pod.
func IsPreemption(s *pod.Suspension) bool { return s != nil && s.Reason == ReasonPreempting }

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

// reason returns why a pod must not run, or nil. instance may be nil. The pod's own reason takes precedence,
// but a node-wide suspension can shorten the grace period.
func (s *suspensions) reason(p *corev1.Pod, instance *podInstance) (why *pod.SuspendRequest) {
	if key := pod.ScopedKey(p); pod.Stopped(p) {
		why = &pod.SuspendRequest{Reason: ReasonStopped, Message: "Pod is stopped by the annotation " + pod.StoppedAnnotation}
	} else if stopped, ok := s.stopped[key]; ok {
		why = stopped.request(key)
	} else if evicted, ok := s.evicted[key]; ok {
		why = evicted.request()
	}
	for _, n := range s.nodeWide {
		why = stricter(why, n.request(instance))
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

// sync suspends or resumes an instance according to its current reasons.
func (s *suspensions) sync(instance *podInstance) []Effect {
	e := s.pods.entries[instance.key]
	if instance.deleting || instance.failing || e.desired == nil {
		return nil
	}
	why := s.reason(e.desired, instance)
	switch {
	case why != nil && why.Reason == ReasonStopped:
		// A stop can last indefinitely, so other pods may use the resources.
		instance.edit(func(state *instanceState) { state.releasesResources = true })
	case instance.releasesResources:
		s.pods.agenda.record(podQueued) // admission resumes it if its resources are still free
		return nil
	}
	return instance.setSuspended(why)
}

// syncByKey syncs the active instance of a pod, if any.
func (s *suspensions) syncByKey(key pod.ObjectKey) []Effect {
	if instance := s.pods.activeInstance(key); instance != nil {
		return s.sync(instance)
	}
	return nil
}

func (s *suspensions) syncAll() (out []Effect) {
	for _, key := range sortedKeys(s.pods.entries) {
		out = append(out, s.syncByKey(key)...)
	}
	return out
}

func (s *suspensions) stop(key pod.ObjectKey, why Stopped) []Effect {
	s.editPod(key, func(state *suspensionState) { state.stopped[key] = why })
	return s.syncByKey(key)
}

func (s *suspensions) resume(key pod.ObjectKey) []Effect {
	s.editPod(key, func(state *suspensionState) { delete(state.stopped, key) })
	return s.syncByKey(key)
}

func (s *suspensions) evict(key pod.ObjectKey, why Eviction) []Effect {
	s.editPod(key, func(state *suspensionState) { state.evicted[key] = why })
	return s.syncByKey(key)
}

func (s *suspensions) resumeEvicted(key pod.ObjectKey) []Effect {
	return append(s.forgetEviction(key), s.syncByKey(key)...)
}

// forget drops the stop and the eviction of a pod that is no longer desired.
func (s *suspensions) forget(key pod.ObjectKey) (out []Effect) {
	if _, stopped := s.stopped[key]; stopped {
		s.editPod(key, func(state *suspensionState) { delete(state.stopped, key) })
		out = append(out, ForgetSuspension{key.NamespacedName, ReasonStopped})
	}
	return append(out, s.forgetEviction(key)...)
}

func (s *suspensions) forgetEviction(key pod.ObjectKey) []Effect {
	if _, evicted := s.evicted[key]; !evicted {
		return nil
	}
	s.editPod(key, func(state *suspensionState) { delete(state.evicted, key) })
	return []Effect{ForgetSuspension{key.NamespacedName, ReasonEvicted}}
}

// podStopped drops the eviction of a pod that has terminated, because there is nothing to resume.
func (s *suspensions) podStopped(instance *podInstance) []Effect {
	why, evicted := s.evicted[instance.key]
	ended := instance.isStopped() && instance.terminated()
	// A cluster pod may have released its name already, and its replacement must not inherit the eviction.
	evictedClusterPod := instance.key.Cluster && why.UID == instance.pod.UID
	applies := s.pods.activeInstance(instance.key) == instance || evictedClusterPod
	if !evicted || !applies || !ended {
		return nil
	}
	out := s.forgetEviction(instance.key)
	desired := cmp.Or(s.pods.entries[instance.key].desired, instance.desired) // the manifest may be gone
	remaining := s.reason(desired, instance)
	instance.edit(func(state *instanceState) { state.suspended = remaining })
	return out
}

// podRemoved drops an eviction that concerns only this instance: that of a cluster pod, or for exceeding its own limit.
// Node pressure also keeps the replacement of a local pod from starting.
func (s *suspensions) podRemoved(instance *podInstance) []Effect {
	why, evicted := s.evicted[instance.key]
	endsWithInstance := instance.key.Cluster || why.Signal.IsPodLimit()
	if evicted && why.UID == instance.pod.UID && endsWithInstance {
		return s.forgetEviction(instance.key)
	}
	return nil
}

func (s *suspensions) markEmptied(e VolumesEmptied) (out []Effect) {
	key := s.pods.keyForName(e.Key)
	if why, evicted := s.evicted[key]; evicted {
		why.Emptied = true
		s.editPod(key, func(state *suspensionState) { state.evicted[key] = why })
	}
	if instance := s.pods.activeInstance(key); instance != nil {
		out = append(out, podEvent(instance.pod, corev1.EventTypeWarning, "VolumesEmptied",
			"Emptied the volumes of the evicted pod: "+strings.Join(e.Volumes, ", ")))
	}
	return out
}
