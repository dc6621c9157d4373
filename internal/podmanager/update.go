package podmanager

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

// pendingUpdate describes a desired version that is not applied yet.
type pendingUpdate struct {
	blockedBy *rejection // nil if no update is pending
	since     metav1.Time
	images    map[string]prereq.PrePullOptions // to pull first
}

// updateActivePod updates the active pod to the desired version, in place if possible.
func (m *Manager) updateActivePod(e *Entry) {
	instance := e.Active
	update := m.updatePlanner.plan(instance, e.Desired, m.now)
	if update.class == specdiff.None && pod.Origin(instance.Desired) == pod.Origin(e.Desired) {
		if instance.HasOwner() {
			instance.edit(func(s *instanceState) { s.Desired = e.Desired }) // IsUpToDate compares pointers
		}
		m.Emit(instance.clearPendingUpdate()...)
		return
	}
	why := m.Node.checkInPlaceUpdate(e, update)
	if why == nil {
		why = m.updatePlanner.check(e, update, m.now)
	}
	instance.edit(func(s *instanceState) {
		s.update.images = update.images
		s.WasReady = s.WasReady && why != nil
	})
	switch {
	case why != nil:
		m.postpone(instance, why)
	case update.replaces():
		m.replace(e, update)
	default:
		m.updateInPlace(e, update)
	}
}

// replace deletes the active pod. Its replacement is queued once it has terminated.
func (m *Manager) replace(e *Entry, update *updatePlan) {
	instance := e.Active
	e.reserve(update.next)
	m.Emit(m.suspensions.forgetEviction(e.Key)...) // admission rejects the replacement if the pressure lasts
	reason := cmp.Or(update.replaceReason, describeChange(instance.Desired, e.Desired))
	m.Emit(PodEvent(instance.Pod, corev1.EventTypeNormal, "Replacing", "Replacing the pod: "+reason))
	m.Emit(instance.delete("Replaced")...)
}

func (m *Manager) updateInPlace(e *Entry, update *updatePlan) {
	instance := e.Active
	imagesChanged := !pod.SameImages(instance.Desired, e.Desired)
	resized := !pod.SameResources(instance.Desired, e.Desired)
	if err := m.updateTo(instance, e.Desired, update.sidecars); err != nil {
		m.postpone(instance, newRejection(pod.ReasonOf(err, ReasonInjection), err.Error()))
		return
	}
	m.Emit(instance.clearPendingUpdate()...)
	if resized && instance.HasOwner() && instance.IsReady() {
		// A rollout has to see the pod survive its new limits, even if nothing restarts.
		instance.edit(func(s *instanceState) { s.readySince.at = m.now })
	}
	m.Emit(m.suspensions.sync(instance)...) // the stop annotation may have changed
	if imagesChanged {
		m.Emit(PodEvent(instance.Pod, corev1.EventTypeNormal, "InPlaceUpdate", "Container images changed; the containers are swapped in place"))
	}
	m.Emit(m.Node.warnings(instance)...)
}

// updateTo validates a new version and applies it in place. Resource changes wait until they are admitted.
func (m *Manager) updateTo(instance *Instance, desired *corev1.Pod, injections pod.Sidecars) error {
	current := instance.resize.desired
	next, err := m.injector.renderUpdate(instance, desired, injections)
	if err != nil {
		return err
	}
	if err := specdiff.ValidateUpdate(current, next); err != nil {
		return err
	}
	if why := m.Node.SecurityChecker.ForbidsChange(current, next, m.Node.policyFor(instance.Pod)); why != nil {
		return pod.Errorf(pod.ClassInvalid, why.Reason, "%s", why.Message)
	}
	instance.edit(func(s *instanceState) {
		if len(injections) < len(s.Sidecars) && !s.readySince.at.IsZero() {
			s.readySince.at = m.now // its workload has to see it work without the sidecar
		}
		s.Desired = desired
		s.Sidecars = injections
	})
	if apiequality.Semantic.DeepEqual(next, current) { // the worker would see no difference
		m.Emit(Save{instance.checkpoint()}, instance.statusUpdate())
		return nil
	}
	m.Emit(instance.applyPodUpdate(next, m.now)...)
	m.admitResizes() // at once, because the decision delivers a resized version to the worker
	return nil
}

// postpone keeps the current version running because the next one cannot start.
func (m *Manager) postpone(instance *Instance, why *rejection) {
	before := instance.update.blockedBy
	if before != nil && before.Wait == why.Wait {
		return
	}
	instance.edit(func(s *instanceState) {
		s.update.blockedBy = why
		if before == nil {
			s.update.since = metav1.NewTime(m.now.Wall)
		}
	})
	m.Emit(instance.statusUpdate())
	transient := why.Reason == reasonPulling || why.Reason == reasonUnobserved || why.Reason == reasonPathPending
	reported := before != nil && before.eventKey == why.eventKey
	if !transient && !reported {
		m.Emit(PodEvent(instance.Pod, corev1.EventTypeWarning, why.Reason, "The pod keeps running its old version: "+why.Why()))
	}
}

// applyPodUpdate applies next, except for its resources, which become a resize request.
func (i *Instance) applyPodUpdate(next *corev1.Pod, now pod.Timestamp) (out []Effect) {
	resized := !pod.SameResources(i.resize.desired, next)
	if resized {
		out = append(out, ResizeRequested{i.resize.desired, next})
	}
	allocated := pod.WithResources(next, i.Pod)
	hasResizeRequest := resized || i.resize.pending != nil
	withdrawsResize := hasResizeRequest && pod.SameResources(next, allocated)
	i.edit(func(s *instanceState) {
		if resized || withdrawsResize {
			s.resize = resize{since: now}
		}
		s.resize.desired = next
		s.Pod = allocated
		s.equivalents = nil
	})
	out = append(out, Save{i.checkpoint()})
	switch {
	case withdrawsResize:
		out = append(out, i.resizeUpdate())
	case resized:
		// The decision on the resize delivers the version, so that the old resources are not mistaken for the new.
	default:
		out = append(out, UpdateWorker{UID: i.Pod.UID, Pod: i.Pod})
	}
	return append(out, i.statusUpdate())
}

func (i *Instance) clearPendingUpdate() []Effect {
	wasPostponed := i.IsPostponed()
	i.edit(func(s *instanceState) { s.update = pendingUpdate{} })
	if !wasPostponed {
		return nil
	}
	return []Effect{i.statusUpdate()}
}

// RetryPostponedUpdates applies the updates that can start now, and adds the images that the others need to images.
func (m *Manager) RetryPostponedUpdates(images map[string]prereq.PrePullOptions) {
	for _, instance := range m.Pods.liveWithPendingWork() {
		e := m.Pods.Entries[instance.Key]
		if e.Desired == nil {
			continue
		}
		if instance.IsPostponed() {
			m.updateActivePod(e)
		}
		for image, need := range instance.update.images {
			AddPrePull(images, image, m.Node.WithAccountSecrets(need, e.Desired))
		}
	}
}

// AddPrePull merges the pull settings for an image into images. The image is pulled if any pull policy allows it.
func AddPrePull(images map[string]prereq.PrePullOptions, image string, need prereq.PrePullOptions) {
	before, found := images[image]
	secrets := slices.Concat(before.Secrets, need.Secrets)
	slices.SortFunc(secrets, pod.ObjectKey.Compare)
	images[image] = prereq.PrePullOptions{
		Secrets:    slices.Compact(secrets),
		Pod:        cmp.Or(before.Pod, need.Pod),
		PullAlways: need.PullAlways || before.PullAlways,
		PullNever:  need.PullNever && (before.PullNever || !found),
	}
}
