package podmanager

import (
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

// evictable reports whether an instance may run now, so that it could be evicted.
func (c *instance) evictable() bool { return !c.deleting && c.suspended == nil && !c.ended() }

// Evictable returns the pods that could be evicted.
func (m *Manager) Evictable() []*corev1.Pod {
	if !m.listed {
		return nil
	}
	var out []*corev1.Pod
	for _, key := range sortedKeys(m.entries) {
		if c := m.entries[key].active; c != nil && c.evictable() {
			out = append(out, c.pod)
		}
	}
	return out
}

// MayEvict reports whether a pod is still one that could be evicted.
func (m *Manager) MayEvict(p *corev1.Pod) bool {
	c := m.instances[p.UID]
	return c != nil && m.entries[c.key].active == c && c.evictable()
}

// Down reports whether nothing runs of pods.
func (m *Manager) Down(pods []*corev1.Pod) bool {
	for _, p := range pods {
		if e := m.entries[pod.KeyOf(p)]; e != nil && !e.down() {
			return false
		}
	}
	return true
}

func (e Evict) apply(m *Manager) {
	m.suspensions.evicted[e.Key] = e.Eviction
	m.resuspend(e.Key)
}

func (e Restore) apply(m *Manager) {
	m.forgetEviction(e.Key)
	m.resuspend(e.Key)
}

// NextRestored returns which of the evicted pods goes on, if any does: one that has been down for
// hold, and that the node takes again. current is its instance, nil when that is gone.
func (m *Manager) NextRestored(
	now pod.Timestamp, hold time.Duration,
) (key types.NamespacedName, why Eviction, current *corev1.Pod, found bool) {
	var waiting []eviction.Evicted
	for _, key := range sortedKeys(m.suspensions.evicted) {
		e := m.entries[key]
		if e == nil || e.desired == nil || !e.down() {
			continue
		}
		why := m.suspensions.evicted[key]
		p := m.withClasses(e.desired)
		if e.active != nil {
			p = e.active.pod
		}
		waiting = append(waiting, eviction.Evicted{Pod: p, Signal: why.Signal, At: why.At})
	}
	next, found := eviction.Next(waiting, m.node.pressures, now, hold)
	if !found {
		return key, why, nil, false
	}
	key = pod.KeyOf(next.Pod)
	why = m.suspensions.evicted[key]
	if c := m.entries[key].active; c != nil && c.pod.UID == why.UID {
		current = c.pod
	}
	return key, why, current, true
}

// endEviction lets a pod be that ended by its eviction: it waits for nothing.
func (m *Manager) endEviction(c *instance) {
	if _, evicted := m.suspensions.evicted[c.key]; evicted && c.down() && c.ended() && m.entries[c.key].active == c {
		m.forgetEviction(c.key)
		c.suspended = m.whySuspended(m.entries[c.key].desired, c)
	}
}

// restoreAnew lets a pod start anew whose instance had passed a limit of its own: what that one
// took is gone with it.
func (m *Manager) restoreAnew(c *instance) {
	if why, evicted := m.suspensions.evicted[c.key]; evicted && why.UID == c.pod.UID && why.Signal.Own() {
		m.forgetEviction(c.key)
	}
}

// Holding returns the evicted pods that are down, and that hold on to some of what is short by
// their emptyDir volumes.
func (m *Manager) Holding(s eviction.Signal) []*corev1.Pod {
	var out []*corev1.Pod
	for _, key := range sortedKeys(m.suspensions.evicted) {
		e, why := m.entries[key], m.suspensions.evicted[key]
		if e == nil || e.active == nil || e.active.pod.UID != why.UID || why.Emptied || why.Signal.Condition() != s.Condition() || !e.down() {
			continue
		}
		if len(eviction.Holds(e.active.pod, s)) > 0 {
			out = append(out, e.active.pod)
		}
	}
	return out
}

// Eviction returns why a pod was evicted.
func (m *Manager) Eviction(key types.NamespacedName) (why Eviction, evicted bool) {
	why, evicted = m.suspensions.evicted[key]
	return why, evicted
}

func (e VolumesEmptied) apply(m *Manager) {
	if why, evicted := m.suspensions.evicted[e.Key]; evicted {
		why.Emptied = true
		m.suspensions.evicted[e.Key] = why
	}
	if at := m.entries[e.Key]; at != nil && at.active != nil {
		m.event(at.active.pod, corev1.EventTypeWarning, "VolumesEmptied",
			"Emptied the volumes of the evicted pod: "+strings.Join(e.Volumes, ", "))
	}
}
