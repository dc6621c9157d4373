package sidecarset

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// rollback gives the pod back the revision that it was ready with.
func (d *decider) rollback(h *hotStep) {
	good := d.Library[h.has.Good]
	if good == nil {
		return
	}
	refused := h.has.Revision
	h.has = d.upgraded(h.member, h.has, Revision{Name: h.has.Good, Set: good})
	d.refuse(&h.has, refused)
	h.tell(true, "SidecarRolledBack", "The pod goes back to revision %s of SidecarSet %s", h.has.Good, d.Name)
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
	case refused != has.Good:
		d.refuse(has, refused)
	case has.Refused == to:
		has.Refused = ""
	}
	unfit, since := has.ImmutableChanges, has.ImmutableSince
	*has = d.upgraded(h.member, *has, Revision{Name: to, Set: d.Library[to]})
	has.Failed, has.ImmutableChanges, has.ImmutableSince = refused == has.Good, unfit, since
}

// fallback returns the revision that replaces the newest one in new pods, because that one failed and no pod has proven
// it. The result outlives the pods that failed.
func (d *decider) fallback() string {
	fallback := d.latest.Fallback
	for i := range d.Members {
		has := d.Members[i].Has
		if fallback == "" && has != nil && has.Good != d.latest.Name && d.failed(&d.Members[i]) {
			fallback = has.Good
		}
	}
	if fallback == "" || d.provenVersions()[d.hash(d.latest.Set)] {
		return ""
	}
	return fallback
}

// failed reports whether the newest revision has missed its deadline in a pod or, as for workloads, keeps crashing there.
func (d *decider) failed(m *Member) bool {
	has, revision := m.Has, d.latest.Name
	failed := has.Failed
	for name := range d.names(*has) {
		c := m.Containers[name]
		failed = failed || m.UpToDate && len(has.Hot) == 0 && c.Settled && c.CrashLoops // slots count their own crashes
	}
	for _, s := range has.Hot {
		failed = failed || s.Phase == pod.SlotFailed
	}
	return has.Refused == revision || has.Revision == revision && failed
}

// refuse notes that a pod did not become ready with a revision. Of the newest one it is
// remembered until there is another: it would only fail again.
func (d *decider) refuse(has *pod.Injection, revision string) {
	if has.Refused != d.latest.Name {
		has.Refused = revision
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
		if set := d.Library[name]; set != nil && serves(has.Hot, set, d.Library) {
			return name
		}
	}
	return cmp.Or(has.Good, has.Base)
}

// serves reports whether the serving slots are as a version of the set has them.
func serves(hot map[string]pod.Slots, set *kruise.SidecarSet, library Library) bool {
	return made(hot, set, library, func(s pod.Slots) int { return s.Serving })
}

// made reports whether one slot of each container is as a version of the set has it.
func made(hot map[string]pod.Slots, set *kruise.SidecarSet, library Library, which func(pod.Slots) int) bool {
	for base, s := range hot {
		of := library[s.Slot[which(s)].Revision]
		if of == set {
			continue
		}
		if c := kruise.FindContainer(set, base); c != nil && (of == nil || !reflect.DeepEqual(kruise.FindContainer(of, base), c)) {
			return false
		}
	}
	return true
}

// whole reports whether all containers of a pod are of its revision, or on their way
// there. They are not after stay.
func (d *decider) whole(has pod.Injection) bool {
	now := d.Library[has.Revision]
	return now != nil && made(has.Hot, now, d.Library, func(s pod.Slots) int { return s.Working })
}

// stay leaves what serves where to go back failed as well, since no version of the set is
// the one that serves in all containers. It is not tried again before there is another.
func (d *decider) stay(h *hotStep) {
	d.refuse(&h.has, h.has.Revision)
	h.has.Failed = true
	for base, s := range h.has.Hot {
		if s.Phase == pod.SlotFailed {
			s = revert(s, s.Slot[s.Serving].Revision, h.member.restarts(base, s), h.now)
			checkSlots(base, s)
			h.has.Hot[base] = s
		}
	}
}
