package podmanager

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// Controllers are the callbacks through which the Manager reports its changes to package controller, and asks what a pod's manifest
// does not say. The Manager calls them in the middle of its own steps, on the same goroutine.
//
// The coupling also runs the other way. The controllers read the Manager's tables directly. They change pods through the methods in
// this file, [Sources.ReplacePods], [Table.RequestInspections] and [Manager.RetryPostponedUpdates].
type Controllers interface {
	Watcher
	UpdateControllers

	// SidecarsOfOrphan finds the sidecars of a pod that runs without a record.
	SidecarsOfOrphan(desired *corev1.Pod, observed pod.Observation, now pod.Timestamp) pod.Sidecars
	// DirectivesFor returns the images and ConfigMap versions that a new pod starts from instead of today's, as after a rollback.
	DirectivesFor(desired *corev1.Pod, sidecars pod.Sidecars) pod.Directives

	// RequestClaims announces that admission has accepted a pod, and returns why that pod must wait for the claim of another
	// workload, or nil.
	RequestClaims(effective *corev1.Pod) *pod.Wait
	// WaitBeforeCopy returns why the claim of a workload's pod could not be copied if the running pod stopped now, but can be later, or
	// nil.
	WaitBeforeCopy(desired *corev1.Pod) *pod.Wait

	// HasServed reports whether a pod of a workload has been available with the revision of this one.
	HasServed(desired *corev1.Pod) bool
	// JobFailure returns how to stop a pod if its Job has failed.
	JobFailure(desired *corev1.Pod) (request pod.StopRequest, failed bool)
}

// UpdateControllers is the part of [Controllers] that the choice between an update in place and a replacement depends on.
type UpdateControllers interface {
	// SidecarsFor chooses the sidecars of a new pod.
	SidecarsFor(desired *corev1.Pod, now pod.Timestamp) (pod.Sidecars, error)
	// SidecarRevisions has the revisions that sidecars name. stored is false if a restarted agent might not find them.
	SidecarRevisions() (revisions injection.RevisionIndex, stored bool)
	// SidecarDrift says how the sidecars of a running pod will keep differing from those of a new one, or returns "".
	SidecarDrift(desired *corev1.Pod, running, fresh pod.Sidecars) string
	// WithDirectives adds the directives to next, which is the version of a running pod for desired and sidecars.
	WithDirectives(next *corev1.Pod, instance *Instance, desired *corev1.Pod, sidecars pod.Sidecars) *corev1.Pod
	// ClaimWait returns why a workload's pod must wait for a copy or a restore of its claim, or nil. That takes a new pod, not an
	// update in place.
	ClaimWait(desired *corev1.Pod) *pod.Wait
}

// Watcher is told of each change as it happens, like the event handler of an informer. It must not modify the Manager.
type Watcher interface {
	Changed(Change)
	// PodChanged reports any change to an entry. Its owner, which is zero for a bare pod, may have changed too.
	PodChanged(e *Entry, previousOwner apps.Key)
	// PodDropped reports that a pod of a workload is no longer desired, and PodSuperseded that the runtime has a successor
	// which the state file does not know.
	PodDropped(owner apps.Key)
	PodSuperseded(desired *corev1.Pod)
	ObjectChanged(objects.Ref)
	WorkloadChanged(apps.Key)
}

// ControllerEvent is embedded by the controllers' own events, which thus keep their order among those of pods.
type ControllerEvent struct{}

func (ControllerEvent) apply(*Manager) {}

// ControllerEffect is the same for their effects.
type ControllerEffect struct{}

func (ControllerEffect) effect() {}

// Register connects the controllers. It must precede the first event.
func (m *Manager) Register(c Controllers) {
	m.agenda.watcher, m.injector.controllers, m.queue.controllers, m.updatePlanner.controllers = c, c, c, c
}

// RequestSync makes the next Reconcile apply what the controllers have declared with [Sources.ReplacePods].
func (m *Manager) RequestSync() { m.agenda.schedule(stepSyncPods) }

// RequestAdmission repeats admission, because waiting pods may get other sidecars now.
func (m *Manager) RequestAdmission() { m.agenda.schedule(stepAdmit) }

// SetSidecars updates the sidecars of a running pod in place.
func (m *Manager) SetSidecars(instance *Instance, sidecars pod.Sidecars) error {
	return m.updateTo(instance, instance.Desired, sidecars)
}

// WithAddedSidecars returns a running pod with more sidecars, at the resources that its own containers have now, so that a
// pending resize does not block the injection.
func (m *Manager) WithAddedSidecars(instance *Instance, sidecars pod.Sidecars) (*corev1.Pod, error) {
	next, err := m.injector.renderUpdate(instance, instance.Desired, sidecars)
	if err != nil {
		return nil, err
	}
	return pod.WithResources(next, instance.Pod), nil
}

// CannotGrow returns why a running pod cannot get the resources of next in place, or "".
func (m *Manager) CannotGrow(instance *Instance, next *corev1.Pod) string {
	if why := m.Node.checkGrowth(instance.Pod, next, m.Pods.admittedPods(), m.now); why != nil {
		return why.Message
	}
	return ""
}

// SetDirectives gives a running pod a version that differs only in its directives.
func (m *Manager) SetDirectives(instance *Instance, next *corev1.Pod) {
	instance.edit(func(s *instanceState) {
		s.equivalents = append(s.equivalents, s.Pod)
		s.Pod = next
		s.resize.desired = pod.WithDirectives(s.resize.desired, pod.DirectivesOf(next))
	})
	m.Emit(Save{instance.checkpoint()}, UpdateWorker{UID: next.UID, Pod: next})
}

// Replace replaces a pod whose manifest has not changed, unless it is no longer desired.
func (m *Manager) Replace(instance *Instance, reason string) {
	if e := m.Pods.Entries[instance.Key]; e.Desired != nil {
		m.replace(e, &updatePlan{next: instance.Pod, replaceReason: reason})
	}
}

// Fail stops a pod for good without deleting it, unless it has ended already.
func (m *Manager) Fail(instance *Instance, request pod.StopRequest) {
	if instance.failing || instance.Terminated() {
		return
	}
	instance.edit(func(s *instanceState) {
		s.failing = true
		s.releasesResources = false // a suspended pod no longer waits for admission
	})
	m.Emit(UpdateWorker{UID: instance.Pod.UID, Stop: &request})
}

// SuspensionOf returns why a desired pod must not run, or nil.
func (m *Manager) SuspensionOf(desired *corev1.Pod) *pod.SuspendRequest {
	return m.suspensions.reason(desired, nil)
}
