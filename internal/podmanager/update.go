package podmanager

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/specdiff"
)

// reasonPulling is why a pod waits for its next version while the images of that are pulled.
const reasonPulling = "Pulling"

// pendingUpdate is a version of a pod that is wanted and not at work yet.
type pendingUpdate struct {
	// why it is not, nil when there is none, and since when there is one.
	why   *pod.Wait
	since metav1.Time
	// images are those that it waits for.
	images map[string]pod.ImageNeed
}

// change brings an instance to what is wanted, in place where that is possible.
func (m *Manager) change(e *entry) {
	c := e.active
	c.update.images = nil
	switch m.classify(c, e.desired) {
	case specdiff.None:
		if pod.Origin(c.desired) == pod.Origin(e.desired) {
			if c.owned() {
				c.desired = e.desired // settled compares pointers
			}
			m.updated(c)
			return
		}
	case specdiff.Metadata, specdiff.Swap, specdiff.Resize:
	case specdiff.Replace:
		if pod.FromCluster(c.pod) {
			break // the same pod: its API server lets no more change than can change in place
		}
		next, why := m.judge(e.desired, nil)
		if why != nil {
			m.postpone(c, why.Wait)
			return
		}
		if lacks := m.lacksImages(c, next.Pod); lacks != nil {
			m.postpone(c, *lacks)
			return
		}
		m.event(c.pod, corev1.EventTypeNormal, "Replacing",
			"The pod changed in a way that needs a new instance; this one ends first, within its own grace")
		m.delete(c, "Replaced")
		return
	}
	swapped := !pod.SameImages(c.desired, e.desired)
	resized := !pod.SameResources(c.desired, e.desired)
	if err := m.updateTo(c, e.desired, c.sidecars); err != nil {
		m.postpone(c, pod.Wait{Reason: pod.ReasonOf(err, reasonInjection), Message: err.Error()})
		return
	}
	m.updated(c)
	if resized && c.owned() && !c.readySince.at.IsZero() {
		c.readySince.at = m.now // nothing restarts, but a rollout has to see the pod survive its new limits
	}
	m.suspend(c) // an annotation may say so
	if swapped {
		m.event(c.pod, corev1.EventTypeNormal, "InPlaceUpdate", "Container images changed; the containers are swapped in place")
	}
	m.note(c)
}

// updateTo gives an instance another version of its pod: all of it at once but for the resources,
// which the node has to grant. One that breaks a rule of the node's policy is refused, unless
// what runs breaks it already.
func (m *Manager) updateTo(c *instance, desired *corev1.Pod, has pod.Sidecars) error {
	composed, err := m.sidecars.inject(desired, has)
	if err != nil {
		return err
	}
	before := c.resize.wanted
	wanted := m.onNode(specdiff.Apply(c.pod, composed, c.pod.UID))
	if err := specdiff.ValidateUpdate(before, wanted); err != nil {
		return err
	}
	if why := m.settings.Guard.ForbidsChange(before, wanted, m.node.Security); why != nil {
		return pod.Errorf(pod.ClassInvalid, why.Reason, "%s", why.Message)
	}
	c.desired, c.sidecars = desired, has
	if apiequality.Semantic.DeepEqual(wanted, before) {
		m.do(Save{c.spec()})
		m.describe(c)
		return nil
	}
	resized := !pod.SameResources(before, wanted)
	if resized {
		m.do(ResizeRequested{before, wanted})
		c.resize = resize{since: m.now}
	}
	c.resize.wanted = wanted
	c.pod = pod.WithResources(wanted, c.pod)
	m.do(Save{c.spec()})
	switch {
	case pod.SameResources(wanted, c.pod):
		m.do(Resize{c.pod, nil}) // one that waited was taken back
	case !resized: // else what comes of the resize brings the rest too, so that nobody takes the old resources for the new
		m.do(Update{c.pod})
	}
	m.describe(c)
	m.grantResources()
	return nil
}

// postpone leaves an instance at work whose next version is rejected, or lacks an image.
func (m *Manager) postpone(c *instance, why pod.Wait) {
	if c.update.why != nil && *c.update.why == why {
		return
	}
	if c.update.why == nil {
		c.update.since = metav1.NewTime(m.now.Wall)
	}
	c.update.why = &why
	m.describe(c)
	m.due.rollout = true // which has missing images pulled
	if why.Reason != reasonPulling {
		m.event(c.pod, corev1.EventTypeWarning, why.Reason, "The pod keeps running its old version: "+why.Message)
	}
}

// updated notes that an instance is what its author wants.
func (m *Manager) updated(c *instance) {
	if c.update.why != nil {
		c.update.why = nil
		m.describe(c)
	}
}

// retryUpdates looks again at the updates that were postponed.
func (m *Manager) retryUpdates() {
	for _, key := range sortedKeys(m.entries) {
		e := m.entries[key]
		if e.active != nil && e.desired != nil && !e.active.deleting && e.active.update.why != nil {
			m.change(e)
		}
	}
}

// lacksImages returns which image the next instance of a pod still waits for, nil for none: a
// pod does not end for one that cannot start. One of which nothing runs has nothing to lose.
func (m *Manager) lacksImages(c *instance, next *corev1.Pod) *pod.Wait {
	observed := &c.report.Observed
	if !observed.TakenAt.IsZero() && !slices.ContainsFunc(observed.Containers, pod.Container.Live) {
		return nil
	}
	needed := pod.NeededImages(next)
	for _, running := range observed.Containers {
		if running.Live() {
			delete(needed, running.Image)
		}
	}
	c.update.images = needed // also those that are here: they are to stay
	var missing *pod.Wait
	for _, image := range slices.Sorted(maps.Keys(needed)) {
		state := m.node.images[image]
		switch {
		case state.Failure != "":
			return &pod.Wait{Reason: "ErrImagePull", Message: state.Failure}
		case !state.Present && missing == nil:
			missing = &pod.Wait{Reason: reasonPulling, Message: fmt.Sprintf("image %q is being pulled for the next version", image)}
		}
	}
	return missing
}
