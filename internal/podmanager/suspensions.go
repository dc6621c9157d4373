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
	ReasonDrained    = pod.ReasonDrained
	ReasonShutdown   = "NodeShutdown"       // for pods that have not started
	ReasonTerminated = pod.ReasonTerminated // for pods that a shutdown stopped
)

// suspensions tracks stops, evictions, drains and shutdowns. A suspended pod has no running containers but keeps its
// name, volumes and UID. It resumes when no reason remains.
type suspensions struct {
	suspensionState

	pods *Table
}

// suspensionState changes only through [suspensions.editPod] and [suspensions.editNode].
type suspensionState struct {
	stopped  map[pod.ObjectKey]Stopped
	evicted  map[pod.ObjectKey]Eviction
	nodeWide []*nodeSuspension
}

func newSuspensions(pods *Table) *suspensions {
	return &suspensions{
		pods:    pods,
		stopped: map[pod.ObjectKey]Stopped{}, evicted: map[pod.ObjectKey]Eviction{},
	}
}

// editPod modifies the suspensions of one pod. That changes the pod even if it has no instance yet.
func (s *suspensions) editPod(key pod.ObjectKey, modify func(*suspensionState)) {
	modify(&s.suspensionState)
	s.pods.reindex(key)
	s.pods.agenda.record(SuspensionsChanged)
}

// editNode modifies the suspensions of all pods.
func (s *suspensions) editNode(modify func(*suspensionState)) {
	modify(&s.suspensionState)
	for key := range s.pods.Entries {
		s.pods.reindex(key)
	}
	s.pods.agenda.record(SuspensionsChanged)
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
func (s *suspensions) recoverPod(instance *Instance, rec pod.Record) {
	stored := rec.Suspension
	if stored == nil {
		return
	}
	instance.edit(func(state *instanceState) {
		state.Suspended = &pod.SuspendRequest{Reason: stored.Reason, Message: stored.Message, Disrupts: stored.Disrupts}
		state.releasesResources = ReleasesResources(stored)
	})
	if _, known := s.evicted[instance.Key]; stored.Reason == ReasonEvicted && !known {
		why := Eviction{UID: instance.Pod.UID, At: stored.RequestedAt, Message: stored.Message, GraceSeconds: stored.GraceSeconds}
		s.editPod(instance.Key, func(state *suspensionState) { state.evicted[instance.Key] = why })
	}
}

// ReleasesResources reports whether a suspension, which may be nil, makes a pod give up its resources.
func ReleasesResources(s *pod.Suspension) bool {
	return s != nil && (s.Reason == ReasonStopped || s.Reason == pod.ReasonClaimInUse || IsPreemption(s) ||
		admission.IsOutOfResource(s.Reason))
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
func (s *suspensions) reason(p *corev1.Pod, instance *Instance) (why *pod.SuspendRequest) {
	key := pod.ScopedKey(p)
	if pod.Stopped(p) {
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
func (s *suspensions) sync(instance *Instance) []Effect {
	e := s.pods.Entries[instance.Key]
	if instance.Deleting || instance.failing || e.Desired == nil {
		return nil
	}
	why := s.reason(e.Desired, instance)
	switch {
	case why != nil && why.Reason == ReasonStopped:
		// A stop can last indefinitely, so other pods may use the resources.
		instance.edit(func(state *instanceState) { state.releasesResources = true })
	case instance.releasesResources:
		s.pods.agenda.record(PodQueued) // admission resumes it if its resources are still free
		return nil
	}
	return instance.setSuspended(why)
}

// syncByKey syncs the active instance of a pod, if any.
func (s *suspensions) syncByKey(key pod.ObjectKey) []Effect {
	if instance := s.pods.ActiveInstance(key); instance != nil {
		return s.sync(instance)
	}
	return nil
}

func (s *suspensions) syncAll() (out []Effect) {
	for _, key := range SortedKeys(s.pods.Entries) {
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
func (s *suspensions) podStopped(instance *Instance) []Effect {
	why, evicted := s.evicted[instance.Key]
	ended := instance.IsStopped() && instance.Terminated()
	// A cluster pod may have released its name already, and its replacement must not inherit the eviction.
	evictedClusterPod := instance.Key.Cluster && why.UID == instance.Pod.UID
	applies := s.pods.ActiveInstance(instance.Key) == instance || evictedClusterPod
	if !evicted || !applies || !ended {
		return nil
	}
	out := s.forgetEviction(instance.Key)
	desired := cmp.Or(s.pods.Entries[instance.Key].Desired, instance.Desired) // the manifest may be gone
	remaining := s.reason(desired, instance)
	instance.edit(func(state *instanceState) { state.Suspended = remaining })
	return out
}

// podRemoved drops an eviction that concerns only this instance: that of a cluster pod, or for exceeding its own limit.
// Node pressure also keeps the replacement of a local pod from starting.
func (s *suspensions) podRemoved(instance *Instance) []Effect {
	why, evicted := s.evicted[instance.Key]
	endsWithInstance := instance.Key.Cluster || why.Signal.IsPodLimit()
	if evicted && why.UID == instance.Pod.UID && endsWithInstance {
		return s.forgetEviction(instance.Key)
	}
	return nil
}

func (s *suspensions) markEmptied(e VolumesEmptied) (out []Effect) {
	key := s.pods.KeyForName(e.Key)
	if why, evicted := s.evicted[key]; evicted {
		why.Emptied = true
		s.editPod(key, func(state *suspensionState) { state.evicted[key] = why })
	}
	if instance := s.pods.ActiveInstance(key); instance != nil {
		out = append(out, PodEvent(instance.Pod, corev1.EventTypeWarning, "VolumesEmptied",
			"Emptied the volumes of the evicted pod: "+strings.Join(e.Volumes, ", ")))
	}
	return out
}
