package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// entry holds the desired and actual state of one pod name. Local and cluster pods have separate entries.
type entry struct {
	entryState

	table   *podTable
	key     pod.ObjectKey
	indexed indexKeys
}

// entryState changes only through [entry.edit].
type entryState struct {
	desired     *corev1.Pod    // as declared; nil if no source declares it
	active      *podInstance   // may be nil
	terminating []*podInstance // no longer affected by sources
	rejectedUID types.UID      // of the cluster pod that admission rejected
	// reserved holds resources for a replacement pod until its admission. It may be nil.
	reserved *admission.AdmittedPod
}

// setDesired replaces the desired pod. p is nil if no source declares the pod.
func (e *entry) setDesired(p *corev1.Pod) {
	e.edit(func(s *entryState) {
		s.desired = p
		if p == nil {
			s.reserved = nil // no replacement follows
		}
	})
}

// reserve keeps other pods from taking the resources of the active pod, and any more that its replacement needs.
func (e *entry) reserve(replacement *corev1.Pod) {
	if e.active.holdsResources() {
		e.edit(func(s *entryState) { s.reserved = new(admission.Reservation(s.active.pod, replacement)) })
	}
}

func (e *entry) releaseReservation() {
	e.edit(func(s *entryState) { s.reserved = nil })
}

// isStopped reports whether no instance of the pod is running.
func (e *entry) isStopped() bool {
	if e.active != nil {
		return e.active.isStopped()
	}
	return !slices.ContainsFunc(e.terminating, func(instance *podInstance) bool { return !instance.canReleaseName(e) })
}

func (e *entry) isEmpty() bool { return e.desired == nil && e.active == nil && len(e.terminating) == 0 }

// needsInstance reports whether the pod is desired, has no instance, and has no predecessor to wait for.
func (e *entry) needsInstance() bool { return e.desired != nil && e.active == nil && e.isStopped() }

// wasRejected reports whether admission failed the desired cluster pod, which is final for its UID.
func (e *entry) wasRejected() bool { return e.rejectedUID != "" && e.rejectedUID == e.desired.UID }

// hasPendingWork reports whether the pod waits for admission, an update or a resize.
func (e *entry) hasPendingWork() bool {
	instance := e.active
	if instance == nil {
		return e.desired != nil
	}
	if instance.deleting {
		return false
	}
	awaitsUpdate := instance.isPostponed() || len(instance.update.images) > 0
	return instance.releasesResources || awaitsUpdate || instance.needsResize()
}

func (e *entry) activePod() *corev1.Pod {
	if e.active == nil {
		return nil
	}
	return e.active.pod
}

// lastDesired returns the desired pod, or else the version that the active instance has. It may be nil.
func (e *entry) lastDesired() *corev1.Pod {
	if e.desired == nil && e.active != nil {
		return e.active.desired
	}
	return e.desired
}

// owner returns the local workload that the entry belongs to, or the zero key.
func (e *entry) owner() apps.Key {
	if p := e.lastDesired(); p != nil && !pod.FromCluster(p) {
		if owner, owned := apps.OwnerOf(p); owned {
			return owner
		}
	}
	return apps.Key{}
}

// isBarePod reports whether the entry has a desired pod that belongs to no workload.
func (e *entry) isBarePod() bool {
	if e.desired == nil {
		return false
	}
	_, owned := apps.OwnerOf(e.desired)
	return !owned
}
