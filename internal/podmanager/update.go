package podmanager

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// pendingUpdate describes a desired version that is not applied yet.
type pendingUpdate struct {
	blockedBy *rejection // nil if no update is pending
	since     metav1.Time
	images    map[string]pod.PrePullOptions // to pull first
}

// updateActivePod updates the active pod to the desired version, in place if possible.
func (m *Manager) updateActivePod(e *entry) {
	c := e.active
	defer m.pods.reindex(c.key)
	c.update.images = nil
	u := m.updatePlanner.plan(c, e.desired, m.now)
	if u.class == specdiff.None && pod.Origin(c.desired) == pod.Origin(e.desired) {
		if c.hasOwner() {
			c.desired = e.desired // isUpToDate compares pointers
		}
		m.emit(c.clearPendingUpdate()...)
		return
	}
	if why := m.node.checkInPlaceUpdate(e, &u); why != nil {
		m.postpone(c, why)
		return
	}
	if why := m.updatePlanner.check(e, &u, m.now); why != nil {
		m.postpone(c, why)
		return
	}
	if u.class == specdiff.Replace {
		e.reserve(u.next)
		m.emit(m.suspensions.forgetEviction(c.key)...) // admission rejects the replacement if the pressure lasts
		m.emit(podEvent(c.pod, corev1.EventTypeNormal, "Replacing",
			"Replacing the pod: "+cmp.Or(u.replaceReason, describeChange(c.desired, e.desired))))
		m.emit(c.delete("Replaced")...)
		return
	}
	imagesChanged := !pod.SameImages(c.desired, e.desired)
	resized := !pod.SameResources(c.desired, e.desired)
	if err := m.updateTo(c, e.desired, u.sidecars); err != nil {
		m.postpone(c, newRejection(pod.ReasonOf(err, reasonInjection), err.Error()))
		return
	}
	m.emit(c.clearPendingUpdate()...)
	c.update.images = nil
	if resized && c.hasOwner() && !c.readySince.at.IsZero() {
		c.readySince.at = m.now // a rollout has to see the pod survive its new limits, even if nothing restarts
	}
	m.syncSuspension(c) // the stop annotation may have changed
	if imagesChanged {
		m.emit(podEvent(c.pod, corev1.EventTypeNormal, "InPlaceUpdate", "Container images changed; the containers are swapped in place"))
	}
	m.emit(m.node.warnings(c)...)
}

// updateTo validates a new version and applies it in place. Resource changes wait until they are admitted.
func (m *Manager) updateTo(c *podInstance, desired *corev1.Pod, injections pod.Sidecars) error {
	next, err := m.sidecars.renderUpdate(c, desired, injections)
	if err != nil {
		return err
	}
	if err := specdiff.ValidateUpdate(c.resize.desired, next); err != nil {
		return err
	}
	if why := m.node.SecurityChecker.ForbidsChange(c.resize.desired, next, m.node.policyFor(c.pod)); why != nil {
		return pod.Errorf(pod.ClassInvalid, why.Reason, "%s", why.Message)
	}
	c.desired, c.sidecars = desired, injections
	if apiequality.Semantic.DeepEqual(next, c.resize.desired) {
		m.emit(Save{c.checkpoint()}, c.statusUpdate())
		m.pods.reindex(c.key)
		return nil
	}
	m.emit(c.applyPodUpdate(next, m.now)...)
	m.pods.reindex(c.key)
	m.admitResizes()
	return nil
}

// postpone keeps the current version running because the next one cannot start.
func (m *Manager) postpone(c *podInstance, why *rejection) {
	before := c.update.blockedBy
	if before != nil && before.Wait == why.Wait {
		return
	}
	if before == nil {
		c.update.since = metav1.NewTime(m.now.Wall)
	}
	c.update.blockedBy = why
	m.emit(c.statusUpdate())
	m.pending.rollout = true // rollOut requests the missing images
	if why.Reason != reasonPulling && why.Reason != reasonUnobserved && (before == nil || before.cause != why.cause) {
		m.emit(podEvent(c.pod, corev1.EventTypeWarning, why.Reason, "The pod keeps running its old version: "+why.Message))
	}
}

// rollOut retries the postponed updates, advances all SidecarSets, and requests the images that both need. Workloads
// must be planned first, because maxUnavailable may no longer allow a postponed update.
func (m *Manager) rollOut(diskErr error) {
	m.pending.rollout, m.pending.publish = false, true
	images := map[string]pod.PrePullOptions{}
	for _, c := range m.pods.liveWithPendingWork() {
		e := m.pods.entries[c.key]
		if e.desired == nil {
			continue
		}
		if c.update.blockedBy != nil {
			m.updateActivePod(e)
		}
		for image, need := range c.update.images {
			addPrePull(images, image, m.node.withAccountSecrets(need, e.desired))
		}
	}
	names, ready := m.sidecars.beginRollout(diskErr, m.now)
	if !ready {
		return
	}
	for _, name := range names {
		decision := m.sidecars.stepRollout(name, images, m.now)
		for _, update := range decision.PodUpdates {
			m.applySidecarUpdate(name, update)
		}
		m.emit(m.sidecars.finishRollout(name, decision.Progress)...)
		m.emit(m.pods.requestInspections(decision.PodsToRefresh, m.now)...)
	}
	m.emit(PullImages{images})
}

// applySidecarUpdate applies one step of a SidecarSet's rollout to one pod.
func (m *Manager) applySidecarUpdate(set string, update sidecarset.PodUpdate) {
	c := m.pods.activeInstance(pod.ObjectKey{NamespacedName: update.Key})
	injections, err := m.sidecars.preparePodUpdate(set, c, update, m.now)
	if err == nil {
		err = m.updateTo(c, c.desired, injections)
	}
	if err != nil {
		effects, replan := m.sidecars.block(set, c, err, m.now)
		m.emit(effects...)
		m.pending.rollout = m.pending.rollout || replan
		return
	}
	m.emit(m.sidecars.finishPodUpdate(set, c, update)...)
	m.pending.rollout = true
}

// applyPodUpdate applies next, except for its resources, which become a resize request.
func (c *podInstance) applyPodUpdate(next *corev1.Pod, now pod.Timestamp) (out []Effect) {
	resized := !pod.SameResources(c.resize.desired, next)
	if resized {
		out = append(out, ResizeRequested{c.resize.desired, next})
		c.resize = resize{since: now}
	}
	c.resize.desired = next
	c.pod = pod.WithResources(next, c.pod)
	out = append(out, Save{c.checkpoint()})
	switch {
	case pod.SameResources(next, c.pod) && (resized || c.resize.pending != nil):
		c.resize.pending = nil // the resize is withdrawn
		out = append(out, c.resizeUpdate())
	case !resized: // otherwise the decision on the resize delivers the version
		out = append(out, UpdateWorker{UID: c.pod.UID, Pod: c.pod})
	}
	return append(out, c.statusUpdate())
}

func (c *podInstance) clearPendingUpdate() []Effect {
	if c.update.blockedBy == nil {
		return nil
	}
	c.update.blockedBy = nil
	return []Effect{c.statusUpdate()}
}

// addPrePull merges the pull settings for an image into images. The image is pulled if any pull policy allows it.
func addPrePull(images map[string]pod.PrePullOptions, image string, need pod.PrePullOptions) {
	before, found := images[image]
	secrets := slices.Concat(before.Secrets, need.Secrets)
	slices.SortFunc(secrets, pod.ObjectKey.Compare)
	images[image] = pod.PrePullOptions{
		Secrets: slices.Compact(secrets), PullAlways: need.PullAlways || before.PullAlways, Pod: cmp.Or(before.Pod, need.Pod),
		PullNever: need.PullNever && (before.PullNever || !found),
	}
}
