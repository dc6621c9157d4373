package sidecarset

import (
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// pick chooses the pods to update now.
func (d *decider) pick(matched []Matched) {
	u := &d.latest.Set.Spec.UpdateStrategy
	switch {
	case u.Type == kruise.NotUpdate, u.Paused, d.out.Fallback != "":
		return
	case d.Held:
		d.tellHeld()
		return
	}
	members := map[types.NamespacedName]*Member{}
	for i := range d.Members {
		members[pod.KeyOf(d.Members[i].Pod)] = &d.Members[i]
	}
	if !slices.ContainsFunc(matched, func(m Matched) bool { return !m.Updated }) {
		return // the usual case, which needs no hashes
	}
	for i := range matched {
		p, m := &matched[i], members[matched[i].Key]
		p.Unproven, p.TargetProven = m.Has != nil && !d.isProven(m.Has.Revision), d.isProven(d.target(m))
		p.Fits = p.Fits && !slices.Contains(d.out.FailedValues, d.target(m))
	}
	for _, key := range Pick(u, matched) {
		m := members[key]
		if m.Has == nil {
			has := Begin([]Version{{Set: d.latest.Set, Revision: d.target(m)}}, d.Now)[d.latest.Set.Name]
			has.Live = true
			d.move(key, &has, Event{Reason: ReasonInjected, Message: "The containers of SidecarSet " + d.Name + " are added to the running pod"})
			continue
		}
		has := d.upgraded(m, *m.Has, d.target(m))
		has.Refused, has.Cause = "", ""
		message := fmt.Sprintf("SidecarSet %s updates the pod from revision %s to %s", d.Name, describe(m.Has.Revision), describe(has.Revision))
		d.move(key, &has, Event{Reason: ReasonUpdate, Message: message})
	}
}

// upgraded returns what a pod has when it is brought to a revision.
func (d *decider) upgraded(m *Member, has pod.Injection, to string) pod.Injection {
	before, after := d.Library.Of(has.Revision), d.Library.Of(to)
	has.Retained = retained(has, before, after)
	has.LastImages = maps.Clone(has.LastImages)
	if has.LastImages == nil {
		has.LastImages = map[string]string{}
	}
	note := func(name string) {
		if id := m.Containers[name].ImageID; id != "" {
			has.LastImages[name] = id
		}
	}
	for _, name := range upgradable(after) {
		c, old := kruise.FindContainer(after, name), kruise.FindContainer(before, name)
		if _, hot := has.Hot[name]; !hot && old != nil && old.Image != c.Image {
			note(name)
		}
	}
	slots := newSlots(after, to, has.Hot)
	for base, s := range slots {
		names := kruise.SlotNames(base)
		working := m.Containers[names[s.Working]]
		s.Former = former(s, working)
		took := s.Phase == pod.SlotReady && m.UpToDate && !m.Idle && working.Settled && working.Ready
		next := upgradeHot(base, s, d.Library, to, d.Version, m.restarts(base, s), took, d.Now)
		if next.Phase == pod.SlotStarting && next.Slot[next.Working].Version == d.Version {
			d.out.Numbered = true
			note(names[next.Working])
		}
		slots[base] = next
	}
	has.Revision, has.Updated, has.ReadySince, has.Failed, has.Hot = to, d.Now, pod.Timestamp{}, false, slots
	has.ImmutableChanges, has.ImmutableSince = nil, pod.Timestamp{}
	return has
}
