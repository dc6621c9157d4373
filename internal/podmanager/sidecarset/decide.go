package sidecarset

import (
	"slices"
	"sort"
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
	// It applies to the new slot of a hot upgrade in every pod, with or without a probe.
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
	// Failure is the new value of the newest revision's field of that name.
	Failure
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
		d.out.Failure = d.failure()
		d.pick(matched)
		d.out.Progress = d.progress(matched)
	}
	sort.Slice(d.out.Moves, func(i, j int) bool { return pod.CompareKeys(d.out.Moves[i].Key, d.out.Moves[j].Key) < 0 })
	sort.Slice(d.out.Rows, func(i, j int) bool { return pod.CompareKeys(d.out.Rows[i].Key, d.out.Rows[j].Key) < 0 })
	return d.out
}

// decider is one decision on its way.
type decider struct {
	Input

	latest Revision
	ext    kruise.Extension
	taken  map[types.NamespacedName]bool // pods that a step is taken in
	hashes map[*kruise.SidecarSet]string
	proven map[version]bool // cached
	out    Decision
}

// hash caches Hash: a set has few versions and many pods.
func (d *decider) hash(s *kruise.SidecarSet) string {
	if _, known := d.hashes[s]; !known {
		d.hashes[s] = Hash(s)
	}
	return d.hashes[s]
}

// version is equal for revisions of a pod that run the same containers with the same configuration.
type version struct{ hash, values string }

func (d *decider) versionOf(revision string) version {
	_, values, _ := strings.Cut(revision, valuesMark)
	return version{d.hash(d.Library.Of(revision)), values}
}

// isNewest reports whether a revision is equivalent to the one that a pod should get.
func (d *decider) isNewest(m *Member, revision string) bool {
	target := d.target(m)
	return revision == target || d.Library.Of(revision) != nil && d.versionOf(revision) == d.versionOf(target)
}

// provenVersions returns the versions that some pod was last available with, each also without its values. Pods store
// that, so it survives a reboot.
func (d *decider) provenVersions() map[version]bool {
	if d.proven != nil {
		return d.proven
	}
	d.proven = map[version]bool{}
	for i := range d.Members {
		if m := &d.Members[i]; m.Has != nil && d.Library.Of(m.Has.Good) != nil && (d.passed(m) || !d.isNewest(m, m.Has.Good)) {
			v := d.versionOf(m.Has.Good)
			d.proven[v], d.proven[version{hash: v.hash}] = true, true
		}
	}
	return d.proven
}

func (d *decider) isProven(revision string) bool { return d.provenVersions()[d.versionOf(revision)] }

// isUpdated reports whether a pod has the newest version, or is on its way there.
func (d *decider) isUpdated(m *Member, has pod.Injection) bool {
	return d.isNewest(m, has.Revision) && d.whole(has) && len(has.ImmutableChanges) == 0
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
	now := d.Library.Of(m.Has.Revision)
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
	row := Row{Key: key, State: StateOld, To: d.latest.Name, Error: m.Barred}
	if fields := newInitContainers(nil, d.latest.Set); len(fields) > 0 {
		row.State, row.Error = StateNotUpgradable, strings.Join(fields, ", ")
	}
	d.out.Rows = append(d.out.Rows, row)
	return Matched{
		Key: key, Labels: m.Pod.Labels, Settled: true, Idle: m.Idle, Fits: m.UpToDate && row.Error == "" && d.open(m),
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
	step := hotStep{
		member: m, extension: d.ext, gone: !matches, now: d.Now, has: *m.Has, waits: &d.out.Waits, proofTime: d.ProofTime, version: d.Version,
	}
	if underWay(*m.Has) && !d.isProven(m.Has.Revision) {
		step.aloneTime = d.ProofTime
	}
	if d.Gone {
		step.extension = kruise.ExtensionOf(now)
	}
	changed := step.trackValues(now) || step.run()
	d.out.Numbered = d.out.Numbered || step.numbered
	if step.back {
		d.takeBack(&step)
		changed = true
	}
	if matches {
		changed = d.judge(&step) || changed
	}
	if changed {
		to := step.has
		d.move(key, &to, step.events...)
	}
	return step.has
}

// judge notes whether the pod is ready with what it has, whether that took too long, and
// which fields keep it from the newest version.
func (d *decider) judge(h *hotStep) (changed bool) {
	has := &h.has
	if has.Good != has.Revision && !h.member.Idle && d.whole(*has) {
		changed = d.prove(h) || !h.back && d.fallBack(h)
	}
	fields := d.obstacles(h.member, *has, d.latest.Set)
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
	h.tell(true, reasonFailed, "The pod is not ready with revision %s of SidecarSet %s in time", describe(has.Revision), d.Name)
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
	set := d.Library.Of(has.Revision)
	unprobed := slices.ContainsFunc(upgradable(set), func(name string) bool { return kruise.FindContainer(set, name).ReadinessProbe == nil })
	first := len(d.provenVersions()) == 0 && !has.Live // it replaces nothing
	if first || !unprobed || d.isProven(has.Revision) {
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
	now := d.Library.Of(has.Revision)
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
	updated := d.isUpdated(m, has)
	settled := m.UpToDate && d.settled(m, has) && !d.taken[key]
	ready := m.Ready && m.Phase == corev1.PodRunning && settled && !underWay(has) && (!updated || has.Good == has.Revision && d.passed(m))
	return Matched{
		Key: key, Labels: m.Pod.Labels, Updated: updated, Refused: has.Refused == d.target(m), Idle: m.Idle, Settled: settled,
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
			names := kruise.SlotNames(base)
			awaitsValues := s.Taken != 0 && m.Containers[names[s.Serving]].Outdated // see resume
			if c := m.Containers[names[1-s.Serving]]; c.Problem == "" && !c.Behind && (!c.Settled || !awaitsValues) {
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
