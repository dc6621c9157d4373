package sidecarset

import (
	"cmp"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// rollback gives the pod back the revision that it was ready with.
func (d *decider) rollback(h *hotStep) {
	good := d.Library.Of(h.has.Good)
	if good == nil || d.hash(good) == d.hash(d.Library.Of(h.has.Revision)) { // earlier values are not stored
		return
	}
	refused := h.has.Revision
	h.has = d.upgraded(h.member, h.has, h.has.Good)
	d.refuse(h, refused)
	h.tell(true, "SidecarRolledBack", "The pod goes back to revision %s of SidecarSet %s", SetRevision(h.has.Good), d.Name)
}

// fallBack repairs a pod that was created with the newest revision before that failed. It has no revision of its own to
// return to, so it gets the one that new pods get now.
func (d *decider) fallBack(h *hotStep) (changed bool) {
	m, to, failed := h.member, d.latest.Fallback, h.has.Revision
	unavailable := m.UpToDate && !m.Ready && h.has.Good == "" && h.has.Refused == "" && !underWay(*m.Has)
	if !unavailable || d.Library[to] == nil || failed != d.target(m) || d.latest.Set.Spec.UpdateStrategy.Type == kruise.NotUpdate ||
		len(d.obstacles(m, h.has, d.Library[to])) > 0 {
		return false
	}
	h.has = d.upgraded(m, h.has, to)
	d.refuse(h, failed)
	h.tell(true, "SidecarRolledBack", "Revision %s of SidecarSet %s has failed; the pod gets revision %s", describe(failed), d.Name, to)
	return true
}

// takeBack gives the pod the version that its serving slots are of, where those that
// were to take over did not. One that did, beside others that did not, hands back what it
// took over as it came.
func (d *decider) takeBack(h *hotStep) {
	has := &h.has
	refused, to := has.Revision, d.served(*has)
	if refused == to {
		d.stay(h)
		return
	}
	switch {
	case refused != has.Good, refused == d.target(h.member) && h.numbered:
		d.refuse(h, refused)
	case has.Refused == to:
		has.Refused = ""
	}
	unfit, since := has.ImmutableChanges, has.ImmutableSince
	*has = d.upgraded(h.member, *has, to)
	has.Failed, has.ImmutableChanges, has.ImmutableSince = refused == has.Good || !d.whole(*has), unfit, since
}

// failure returns what to remember about the newest revision. The result outlives the pods that failed, but not the
// configuration that they failed with.
func (d *decider) failure() Failure {
	out := d.latest.Failure
	out.FailedValues = slices.DeleteFunc(slices.Clone(out.FailedValues), d.valuesChanged)
	if len(out.FailedValues) == 0 && len(d.latest.FailedValues) > 0 {
		out.Fallback = ""
	}
	for i := range d.Members {
		m := &d.Members[i]
		if target := d.target(m); m.Has != nil && m.Has.Good != target && d.failed(m, target) {
			out.Fallback = cmp.Or(out.Fallback, SetRevision(m.Has.Good))
			if target != d.latest.Name && !slices.Contains(out.FailedValues, target) {
				out.FailedValues = append(out.FailedValues, target)
			}
		}
	}
	out.FailedValues = slices.DeleteFunc(out.FailedValues, d.isProven)
	if out.Fallback != "" && d.isProven(d.latest.Name) {
		out.Fallback = ""
	}
	return out
}

// valuesChanged reports whether the set has pods, and none of them would get the given revision now.
func (d *decider) valuesChanged(revision string) bool {
	return slices.ContainsFunc(d.Members, func(m Member) bool { return m.Has != nil }) &&
		!slices.ContainsFunc(d.Members, func(m Member) bool { return d.target(&m) == revision })
}

// failed reports whether a revision has missed its deadline in a pod or, as for workloads, keeps crashing there.
func (d *decider) failed(m *Member, revision string) bool {
	has := m.Has
	if has.Revision != revision {
		return has.Refused == revision
	}
	return has.Failed || has.Refused == revision || slices.ContainsFunc(upgradable(d.latest.Set), func(name string) bool {
		if s, hot := has.Hot[name]; hot {
			return s.Phase == pod.SlotFailed
		}
		return m.UpToDate && m.Containers[name].Settled && m.Containers[name].CrashLoops
	})
}

// refuse notes that a pod did not become ready with a revision. Of the newest one it is
// remembered until there is another: it would only fail again.
func (d *decider) refuse(h *hotStep, revision string) {
	if h.has.Refused != d.target(h.member) {
		h.has.Refused = revision
	}
}

// served returns the revision that the serving slots of a pod are of: the one that was
// good unless a newer one has taken over since.
func (d *decider) served(has pod.Injection) string {
	names := []string{has.Good, has.Base}
	for _, base := range slices.Sorted(maps.Keys(has.Hot)) {
		s := has.Hot[base]
		names = append(names, s.Slot[s.Serving].Revision)
	}
	for _, name := range names {
		if d.made(has.Hot, name, func(s pod.Slots) int { return s.Serving }) {
			return name
		}
	}
	return cmp.Or(has.Good, has.Base)
}

// made reports whether one slot of each container is as a revision has it.
func (d *decider) made(hot map[string]pod.Slots, revision string, which func(pod.Slots) int) bool {
	set := d.Library.Of(revision)
	if set == nil {
		return false
	}
	for base, s := range hot {
		if kruise.FindContainer(set, base) != nil && !d.Library.keeps(base, s.Slot[which(s)].Revision, revision) {
			return false
		}
	}
	return true
}

// whole reports whether all containers of a pod are of its revision, or on their way
// there. They are not after stay.
func (d *decider) whole(has pod.Injection) bool {
	return d.made(has.Hot, has.Revision, func(s pod.Slots) int { return s.Working })
}

// stay leaves what serves where to go back failed as well, since no version of the set is
// the one that serves in all containers. It is not tried again before there is another.
func (d *decider) stay(h *hotStep) {
	d.refuse(h, h.has.Revision)
	h.has.Failed = true
	for base, s := range h.has.Hot {
		if s.Phase == pod.SlotFailed {
			s = revert(s, s.Slot[s.Serving].Revision, h.member.restarts(base, s), h.now)
			checkSlots(base, s)
			h.has.Hot[base] = s
		}
	}
}
