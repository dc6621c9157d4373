package podmanager

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/allocation"
	"nodelet.dev/nodelet/internal/podmanager/specdiff"
)

// resize are the resources that a pod asks for. Those that the node granted are in the pod that
// its worker goes by, and what was carried out is in the worker's record.
type resize struct {
	// wanted is the pod as it would be with them, since when.
	wanted *corev1.Pod
	since  pod.Timestamp
	// pending is what was last said of them, nil while they are granted.
	pending *pod.PendingResize
}

// resizes reports whether a pod has other resources than it asks for.
func (c *instance) resizes() bool {
	return !c.deleting && !pod.SameResources(c.resize.wanted, c.pod)
}

// recoverResize takes up what an instance asked for before the agent started.
func (m *Manager) recoverResize(c *instance, rec pod.Record) {
	composed, err := m.sidecars.inject(c.desired, c.sidecars)
	if err != nil {
		m.event(c.pod, corev1.EventTypeWarning, reasonInjection, "The pod stays as it is: "+err.Error())
		return
	}
	if wanted := m.onNode(specdiff.Apply(c.pod, composed, c.pod.UID)); !pod.SameResources(wanted, c.pod) {
		c.resize.wanted = wanted
		m.due.resources = true
	}
	if p := rec.PendingResize; p != nil {
		c.resize.pending, c.resize.since = p, p.Since
	}
}

// grantResources judges all resizes that are not granted. To ask costs no call, so it is done
// whenever a pod changed or ended.
func (m *Manager) grantResources() {
	m.due.resources = false
	var requests []allocation.Request
	for _, c := range m.instances {
		if !c.resizes() || m.entries[c.key].active != c {
			continue
		}
		request := allocation.NewRequest(c.pod, c.resize.wanted, c.resize.since)
		if c.holds() {
			requests = append(requests, request)
			continue
		}
		// It has nothing now, and is admitted again before it goes on.
		m.grant(c, allocation.Decide(allocation.AmountsOf(m.node.Allocatable), nil, []allocation.Request{request})[0])
	}
	if len(requests) == 0 {
		return
	}
	for _, v := range m.allocate(requests) {
		m.grant(m.instances[v.UID], v)
	}
}

// allocate judges requests beside all pods that have resources.
func (m *Manager) allocate(requests []allocation.Request) []allocation.Verdict {
	var holders []allocation.Holder
	for uid, c := range m.instances {
		if c.holds() {
			holders = append(holders, allocation.Holder{UID: uid, Granted: allocation.Requested(c.pod)})
		}
	}
	return allocation.Decide(allocation.AmountsOf(m.node.Allocatable), holders, requests)
}

// grant gives a pod the resources that it asks for, or says why not.
func (m *Manager) grant(c *instance, v allocation.Verdict) {
	old := c.resize.pending
	switch {
	case v.Reason == "":
		c.pod, c.resize.pending = c.resize.wanted, nil
		m.do(Save{c.spec()})
		m.do(Resize{c.pod, nil})
		m.describe(c)
		return
	case old != nil && old.Reason == v.Reason && old.Message == v.Message && old.Generation == c.desired.Generation:
		return
	case old == nil || old.Reason != v.Reason:
		m.event(c.pod, corev1.EventTypeWarning, "Resize"+v.Reason, v.Message+"; the pod runs on with what it has")
	}
	c.resize.pending = &pod.PendingResize{Reason: v.Reason, Message: v.Message, Since: c.resize.since, Generation: c.desired.Generation}
	m.do(Resize{c.pod, c.resize.pending})
	m.describe(c)
}

// grows returns why the node has no room for what a running pod would become, nil when it has.
func (m *Manager) grows(c *instance, next *corev1.Pod) error {
	v := m.allocate([]allocation.Request{allocation.NewRequest(c.pod, next, m.now)})[0]
	if v.Reason == "" {
		return nil
	}
	return noRoom{next, v.Message}
}

// noRoom is why a running pod cannot get more containers for now.
type noRoom struct {
	next *corev1.Pod
	why  string
}

func (e noRoom) Error() string { return "cannot add containers to the running pod: " + e.why }
