package sidecarset

import (
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/proof"
)

// Input is what is known when the next steps of a set are decided.
type Input struct {
	Name string
	// History is the revisions of the set, the newest last. Gone says that nobody wants
	// the set any more.
	History    History
	Gone       bool
	Library    Library
	Members    []Member
	Namespaces Namespaces
	// Held says that nothing new is to be begun yet: images are still being pulled.
	Held bool
	// BarredSince is since when some member has been barred from the newest revision, or zero.
	BarredSince pod.Timestamp
	// ProofTime is how long the first pod of a new revision must stay ready if a sidecar has no readiness probe.
	ProofTime time.Duration
	// Version is the number that slots get that take over: one that none had before.
	Version int64
	Now     pod.Timestamp
}

// Decision is what is to be done now, and what to tell.
type Decision struct {
	Moves []Move
	// Numbered says that Version was given to a slot.
	Numbered bool
	proof.Waits
	// Fallback is the new value of the newest revision's field of that name.
	Fallback string
	Status   kruise.Status
	Rows     []Row
	Progress Progress
}

// Decide returns the next steps of one set, in all pods of the node: what is under way
// goes on first, and then those are chosen that are updated next. At most one step
// is taken in a pod; the next one is decided by what is seen after it.
func Decide(in Input) Decision {
	d := decider{Input: in, taken: map[types.NamespacedName]bool{}, hashes: map[*kruise.SidecarSet]string{}}
	latest, ok := in.History.Latest()
	if !ok {
		return d.out
	}
	d.latest, d.ext = latest, kruise.ExtensionOf(latest.Set)
	d.out.Status.LatestRevision = latest.Name
	var matched []Matched
	for i := range in.Members {
		if m, counts := d.look(&in.Members[i]); counts {
			matched = append(matched, m)
		}
	}
	d.out.Status.MatchedPods = int32(len(matched))
	for _, m := range matched {
		if m.Updated {
			d.out.Status.UpdatedPods++
		}
		if m.Ready && m.Settled {
			d.out.Status.ReadyPods++
			if m.Updated {
				d.out.Status.UpdatedReadyPods++
			}
		}
	}
	if !in.Gone {
		d.out.Fallback = d.fallback()
		d.pick(matched)
		d.out.Progress = d.progress(matched)
	}
	slices.SortFunc(d.out.Moves, func(a, b Move) int { return pod.CompareKeys(a.Key, b.Key) })
	slices.SortFunc(d.out.Rows, func(a, b Row) int { return pod.CompareKeys(a.Key, b.Key) })
	return d.out
}

// decider is one decision on its way.
type decider struct {
	Input

	latest Revision
	ext    kruise.Extension
	taken  map[types.NamespacedName]bool // pods that a step is taken in
	hashes map[*kruise.SidecarSet]string
	out    Decision
}

// hash caches Hash: a set has few versions and many pods.
func (d *decider) hash(s *kruise.SidecarSet) string {
	if _, known := d.hashes[s]; !known {
		d.hashes[s] = Hash(s)
	}
	return d.hashes[s]
}

// isNewest reports whether a version is the newest one, as far as pods are concerned.
func (d *decider) isNewest(s *kruise.SidecarSet) bool {
	return s == d.latest.Set || d.hash(s) == d.hash(d.latest.Set)
}

// provenVersions returns the hashes of the versions that some pod was last available with. Pods store that, so it
// survives a reboot.
func (d *decider) provenVersions() map[string]bool {
	proven := map[string]bool{}
	for i := range d.Members {
		if m := &d.Members[i]; m.Has != nil {
			if good := d.Library[m.Has.Good]; good != nil && (d.passed(m) || !d.isNewest(good)) {
				proven[d.hash(good)] = true
			}
		}
	}
	return proven
}

// isUpdated reports whether a pod has the newest version, or is on its way there.
func (d *decider) isUpdated(has pod.Injection) bool {
	now := d.Library[has.Revision]
	return now != nil && d.isNewest(now) && d.whole(has)
}

func (d *decider) move(key types.NamespacedName, to *pod.Injection, events ...Event) {
	d.out.Moves = append(d.out.Moves, Move{Key: key, To: to, Events: events})
	d.taken[key] = true
}

// look takes the next step of what is under way in a pod, and returns the pod as one to
// choose from. counts is false for one that the set is not for.
func (d *decider) look(m *Member) (out Matched, counts bool) {
	key := pod.KeyOf(m.Pod)
	matches := !d.Gone && !m.Ended && Matches(d.latest.Set, m.Pod, d.Namespaces)
	if m.Has == nil {
		if !matches {
			return Matched{}, false
		}
		return d.lookUninjected(m, key)
	}
	if m.Ended {
		return Matched{}, false
	}
	now := d.Library[m.Has.Revision]
	if now == nil {
		d.out.Rows = append(d.out.Rows, Row{
			Key: key, State: StateNotUpgradable,
			Error: "its revision " + m.Has.Revision + " is not known any more",
		})
		return Matched{}, false
	}
	has := d.advance(m, key, now, matches)
	if !matches {
		d.leave(m, key, now)
		return Matched{}, false
	}
	d.row(m, key, has)
	return d.matched(m, key, has), true
}

// lookUninjected looks at a pod that ran before the set came.
func (d *decider) lookUninjected(m *Member, key types.NamespacedName) (out Matched, counts bool) {
	if d.ext.Existing != kruise.PodsInject || d.latest.Set.Spec.InjectionStrategy.Paused {
		d.out.Rows = append(d.out.Rows, Row{Key: key, State: StateNotInjected})
		return Matched{}, false
	}
	d.out.Rows = append(d.out.Rows, Row{Key: key, State: StateOld, To: d.latest.Name, Error: m.Barred})
	return Matched{
		Key: key, Labels: m.Pod.Labels, Settled: true, Idle: m.Idle, Fits: m.UpToDate && m.Barred == "" && d.open(m),
		Ready: m.Ready, ReadySince: m.Since, Phase: m.Phase, Restarts: m.Restarts, Created: m.Created,
	}, true
}

// leave takes the sidecars away from a pod that the set is no longer for, where the set
// says so.
func (d *decider) leave(m *Member, key types.NamespacedName, now *kruise.SidecarSet) {
	ext := d.ext
	if d.Gone {
		ext = kruise.ExtensionOf(now)
	}
	if ext.OnDelete == kruise.DeleteRemove && !d.taken[key] && !underWay(*m.Has) {
		d.move(key, nil, Event{Reason: "SidecarsRemoved", Message: "The containers of SidecarSet " + d.Name +
			" are taken away: it is no longer for the pod"})
	}
}

// underWay reports whether a hot upgrade is.
func underWay(has pod.Injection) bool {
	for _, s := range has.Hot {
		if s.Phase != pod.SlotStable {
			return true
		}
	}
	return false
}

// advance takes the next step of what is under way, and returns what the pod has then.
func (d *decider) advance(m *Member, key types.NamespacedName, now *kruise.SidecarSet, matches bool) pod.Injection {
	step := hotStep{member: m, extension: d.ext, gone: !matches, now: d.Now, has: *m.Has, waits: &d.out.Waits}
	if d.Gone {
		step.extension = kruise.ExtensionOf(now)
	}
	changed := step.run()
	if step.back {
		d.takeBack(&step)
		changed = true
	}
	if matches {
		changed = d.judge(&step, now) || changed
	}
	if changed {
		to := step.has
		d.move(key, &to, step.events...)
	}
	return step.has
}

// judge notes whether the pod is ready with what it has, whether that took too long, and
// which fields keep it from the newest version.
func (d *decider) judge(h *hotStep, now *kruise.SidecarSet) (changed bool) {
	has := &h.has
	if has.Good != has.Revision && !h.member.Idle && d.whole(*has) {
		changed = d.prove(h)
	}
	var fields []string
	if !d.isNewest(now) && d.latest.Set.Spec.UpdateStrategy.Type != kruise.NotUpdate {
		fields = immutableChanges(now, d.latest.Set, d.ext.Scope)
	}
	if !slices.Equal(fields, has.ImmutableChanges) {
		has.ImmutableChanges, has.ImmutableSince, changed = fields, d.Now, true
		if len(fields) > 0 {
			h.tell(true, ReasonNotUpgradable, "SidecarSet %s cannot update the running pod to its newest revision: %s cannot change",
				d.Name, strings.Join(fields, ", "))
		}
	}
	return changed
}

// prove notes that the pod is ready with its revision, or that it did not become so in
// time.
func (d *decider) prove(h *hotStep) (changed bool) {
	has := &h.has
	ready := h.member.UpToDate && h.member.Ready && d.settled(h.member, *has) && !underWay(*has)
	switch {
	case ready && (has.ReadySince.IsZero() || has.ReadyRestarts != h.member.Restarts):
		has.ReadySince, has.ReadyRestarts, changed = d.Now, h.member.Restarts, true
	case !ready && !has.ReadySince.IsZero():
		has.ReadySince, changed = pod.Timestamp{}, true
	}
	if ready && h.lasted(has.ReadySince, max(h.extension.MinReady, d.proofTime(*has))) {
		has.Good, has.Failed, has.ReadySince = has.Revision, false, pod.Timestamp{}
		return true
	}
	if ready || has.Failed || underWay(*has) || !h.isOld(h.since(has.Updated), h.extension.Deadline) {
		return changed
	}
	d.missDeadline(h)
	return true
}

// missDeadline fails the pod's revision, and rolls it back if the set asks for that.
func (d *decider) missDeadline(h *hotStep) {
	has := &h.has
	has.Failed = true
	h.tell(true, "SidecarUpgradeFailed", "The pod is not ready with revision %s of SidecarSet %s in time", has.Revision, d.Name)
	if h.extension.OnFailure == kruise.FailRollback && has.Good != "" {
		d.rollback(h)
	}
}

// proofTime returns how long a pod must stay ready to prove its revision. A crashing container without a readiness
// probe is ready for a moment, which must not let the rollout continue. AnnotationMinReady overrides this.
func (d *decider) proofTime(has pod.Injection) time.Duration {
	if d.latest.Set.Annotations[kruise.AnnotationMinReady] != "" {
		return 0
	}
	set := d.Library[has.Revision]
	unprobed := slices.ContainsFunc(upgradable(set), func(name string) bool { return kruise.FindContainer(set, name).ReadinessProbe == nil })
	proven := d.provenVersions()
	if first := len(proven) == 0 && !has.Live; first || !unprobed || proven[d.hash(set)] { // the first revision replaces nothing
		return 0
	}
	return d.ProofTime
}

// settled reports whether the containers of the set were started from what the pod says
// now.
func (d *decider) settled(m *Member, has pod.Injection) bool {
	for name := range d.names(has) {
		if !m.Containers[name].Settled {
			return false
		}
	}
	return true
}

// names are those of the containers that stay, in the pod.
func (d *decider) names(has pod.Injection) map[string]bool {
	out := map[string]bool{}
	now := d.Library[has.Revision]
	if now == nil {
		return out
	}
	for _, name := range upgradable(now) {
		if _, hot := has.Hot[name]; !hot {
			out[name] = true
			continue
		}
		for _, slot := range kruise.SlotNames(name) {
			out[slot] = true
		}
	}
	return out
}

// matched returns a pod as one to choose from.
func (d *decider) matched(m *Member, key types.NamespacedName, has pod.Injection) Matched {
	updated := d.isUpdated(has)
	settled := m.UpToDate && d.settled(m, has) && !d.taken[key]
	ready := m.Ready && m.Phase == corev1.PodRunning && settled && !underWay(has) && (!updated || has.Good == has.Revision && d.passed(m))
	return Matched{
		Key: key, Labels: m.Pod.Labels, Updated: updated, Refused: has.Refused == d.latest.Name, Idle: m.Idle, Settled: settled,
		Fits: m.UpToDate && m.Barred == "" && len(has.ImmutableChanges) == 0 && !d.taken[key] && !d.busy(m, has) && d.open(m), Ready: ready,
		ReadySince: m.Since, Phase: m.Phase, Restarts: m.Restarts, Created: m.Created,
	}
}

// busy reports whether a step of a hot upgrade must end before another version is begun:
// one whose new side is up already, or one that empties a slot and is not stuck.
func (d *decider) busy(m *Member, has pod.Injection) bool {
	ready, starting := false, false
	for base, s := range has.Hot {
		switch s.Phase {
		case pod.SlotReady:
			ready = true
		case pod.SlotResetting, pod.SlotReverting:
			if c := m.Containers[kruise.SlotNames(base)[1-s.Serving]]; c.Problem == "" && !c.Behind {
				return true
			}
		case pod.SlotStarting, pod.SlotFailed:
			starting = true
		case pod.SlotStable:
		}
	}
	return ready && !starting // or else it waits for one that may need another version
}

// open reports whether the pod may be touched now, by the gate of the set.
func (d *decider) open(m *Member) bool {
	return d.ext.PreGate == nil || d.ext.PreGate.Matches(labels.Set(m.Pod.Labels))
}

// passed reports whether an updated pod counts as available, by the gate of the set.
func (d *decider) passed(m *Member) bool {
	return d.ext.PostGate == nil || d.ext.PostGate.Matches(labels.Set(m.Pod.Labels))
}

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
	proven := d.provenVersions()
	for i := range matched {
		has := members[matched[i].Key].Has
		matched[i].Unproven = has != nil && !proven[d.hash(d.Library[has.Revision])]
	}
	for _, key := range Pick(u, matched, proven[d.hash(d.latest.Set)]) {
		m := members[key]
		if m.Has == nil {
			has := Begin([]Version{{Set: d.latest.Set, Revision: d.latest.Name}}, d.Now)[d.latest.Set.Name]
			has.Live = true
			d.move(key, &has, Event{Reason: "SidecarsInjected", Message: "The containers of SidecarSet " + d.Name + " are added to the running pod"})
			continue
		}
		has := d.upgraded(m, *m.Has, d.latest)
		has.Refused = ""
		d.move(key, &has, Event{Reason: "SidecarUpdate", Message: "SidecarSet " + d.Name + " updates the pod from revision " + m.Has.Revision +
			" to " + d.latest.Name})
	}
}

// upgraded returns what a pod has when it is brought to a revision.
func (d *decider) upgraded(m *Member, has pod.Injection, to Revision) pod.Injection {
	before := d.Library[has.Revision]
	has.LastImages = maps.Clone(has.LastImages)
	if has.LastImages == nil {
		has.LastImages = map[string]string{}
	}
	note := func(name string) {
		if id := m.Containers[name].ImageID; id != "" {
			has.LastImages[name] = id
		}
	}
	for _, name := range upgradable(to.Set) {
		c, old := kruise.FindContainer(to.Set, name), kruise.FindContainer(before, name)
		if _, hot := has.Hot[name]; !hot && old != nil && old.Image != c.Image {
			note(name)
		}
	}
	slots := newSlots(to.Set, to.Name, has.Hot)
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
	has.Revision, has.Updated, has.ReadySince, has.Failed, has.Hot = to.Name, d.Now, pod.Timestamp{}, false, slots
	has.ImmutableChanges, has.ImmutableSince = nil, pod.Timestamp{}
	return has
}
