package podmanager

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/specdiff"
	"nodelet.dev/nodelet/internal/podmanager/workload"
	"nodelet.dev/nodelet/internal/podsync"
)

// rolloutRetry is when a step is tried again for which there is no room, or no disk.
const rolloutRetry = 10 * time.Second

// changed reports whether a new report of a pod may lead to a next step of a set.
func (c *instance) changed(before podsync.Report) bool {
	r := &c.report
	return r.Pod != before.Pod || r.Status != before.Status || !slices.Equal(r.Waits, before.Waits) ||
		r.Observed.TakenAt.IsZero() != before.Observed.TakenAt.IsZero()
}

// rollOut takes the next steps of all SidecarSets, in all pods of the node, and has images
// pulled for them and for other updates.
func (m *Manager) rollOut(diskErr error) {
	s := &m.sidecars
	m.due.rollout, s.next = false, pod.Timestamp{}
	images := m.imagesOfUpdates()
	var shown []SidecarSetView
	switch {
	case !m.listed || len(s.histories) == 0:
	case s.dirty || diskErr != nil: // a step is on disk before it is taken
		s.next = m.now.Add(rolloutRetry)
		return
	default:
		for _, name := range slices.Sorted(maps.Keys(s.histories)) {
			if view := m.rollOutSet(name, images); view != nil {
				shown = append(shown, *view)
			}
		}
	}
	m.do(PullImages{images})
	if s.shown || len(shown) > 0 {
		s.shown = len(shown) > 0
		m.do(ShowSidecarSets{shown})
	}
}

// rollOutSet takes the next steps of one set, and returns how far it is; nil for one that is
// gone.
func (m *Manager) rollOutSet(name string, images map[string]pod.ImageNeed) *SidecarSetView {
	s, set := &m.sidecars, m.sidecars.find(name)
	in := m.rolloutInput(name, set)
	decision := sidecarset.Decide(in)
	s.next = pod.Earliest(s.next, decision.WakeAt)
	if decision.Numbered && in.Version > s.slots.reserved {
		s.slots.wanted, s.dirty = in.Version, true // the steps are decided again when it is on disk
	} else {
		if decision.Numbered {
			s.slots.used = in.Version
		}
		for _, move := range decision.Moves {
			m.move(name, move)
		}
	}
	if set == nil {
		return nil
	}
	if decision.Status.UpdatedPods < decision.Status.MatchedPods {
		m.needImages(images, set, in.Members)
	}
	decision.Status.ObservedGeneration = set.Generation
	return &SidecarSetView{Set: set, Status: decision.Status, Pods: decision.Rows, Revisions: slices.Clone(s.histories[name])}
}

func (m *Manager) rolloutInput(name string, set *kruise.SidecarSet) sidecarset.Input {
	s := &m.sidecars
	in := sidecarset.Input{
		Name: name, History: s.histories[name], Gone: set == nil, Library: s.library, Namespaces: m.node.Namespaces,
		Version: s.slots.next(m.now), Now: m.now,
		// Images of the newest version are still being pulled. One that cannot be does not
		// count: the pods are to tell of it.
		Held: set != nil && slices.ContainsFunc(sidecarset.Images(set), func(image string) bool {
			state := m.node.images[image]
			return !state.Present && state.Failure == ""
		}),
	}
	for _, key := range sortedKeys(m.entries) {
		c := m.entries[key].active
		if c == nil || c.deleting {
			continue
		}
		member := m.member(name, c)
		if member.Has == nil && set != nil && sidecarset.Yields(set, s.inForce, c.desired, in.Namespaces) {
			continue
		}
		in.ProofTime = max(in.ProofTime, workload.ProofTime(c.startLatency()))
		in.Members = append(in.Members, member)
	}
	return in
}

// member is a pod as far as a set is concerned.
func (m *Manager) member(name string, c *instance) sidecarset.Member {
	r := &c.report
	out := sidecarset.Member{
		Pod: c.desired, Ended: c.ended() || r.Record.Stop != nil, Idle: c.suspended != nil, Created: c.pod.CreationTimestamp.Time,
		// A report of another version of the pod, or from before it was looked at, tells
		// nothing of what it does now.
		Barred: m.blocks(name, c), UpToDate: r.Pod == c.pod && !r.Observed.TakenAt.IsZero(),
	}
	if has, ok := c.sidecars[name]; ok {
		out.Has = &has
	}
	out.See(sidecarset.PodView{Pod: c.pod, Observed: r.Observed, Status: r.Status, Waits: r.Waits, Now: m.now})
	return out
}

// move gives one pod another value of what it has of a set.
func (m *Manager) move(name string, move sidecarset.Move) {
	c := m.entries[move.Key].active
	has := maps.Clone(c.sidecars)
	if has == nil {
		has = pod.Sidecars{}
	}
	delete(has, name)
	if move.To != nil {
		has[name] = *move.To
	}
	if err := m.inject(name, c, sidecarset.Keep(c.desired, has, m.sidecars.library)); err != nil {
		m.block(name, c, err)
		return
	}
	delete(m.sidecars.blocked, blockedKey{name, c.pod.UID})
	m.due.rollout = true
	for _, e := range move.Events {
		kind := corev1.EventTypeNormal
		if e.Warning {
			kind = corev1.EventTypeWarning
		}
		m.event(c.pod, kind, e.Reason, e.Message)
		if e.Reason == sidecarset.ReasonNotUpgradable { // which OpenKruise tells on the set
			m.do(RecordEvent{Object: setReference(name), Type: kind, Reason: e.Reason, Message: "Pod " + move.Key.String() + ": " + e.Message})
		}
	}
}

// inject is updateTo, but for a set that is new to the pod only where the node has room for what
// that adds.
func (m *Manager) inject(name string, c *instance, has pod.Sidecars) error {
	_, had := c.sidecars[name]
	if _, gets := has[name]; gets && !had {
		composed, err := m.sidecars.inject(c.desired, has)
		if err != nil {
			return err
		}
		if err := m.grows(c, pod.WithResources(m.onNode(specdiff.Apply(c.pod, composed, c.pod.UID)), c.pod)); err != nil {
			return err
		}
	}
	return m.updateTo(c, c.desired, has)
}

// blockedKey is a set and a pod that it cannot bring to its newest version.
type blockedKey struct {
	set string
	uid types.UID
}

// blocked is why, and of which version of each that is true.
type blocked struct {
	desired  *corev1.Pod
	revision string
	why      string
	// next is the pod for which the node has no room, nil for another cause.
	next *corev1.Pod
	// again says that the node may take it now.
	again bool
}

// blocks returns why a set cannot bring the pod to its newest version, as far as that was tried
// with the pod as it is.
func (m *Manager) blocks(name string, c *instance) string {
	b := m.sidecars.blocked[blockedKey{name, c.pod.UID}]
	latest, _ := m.sidecars.histories[name].Latest()
	if b.again || b.desired != c.desired || b.revision != latest.Name {
		return ""
	}
	if b.next != nil {
		if m.grows(c, b.next) == nil {
			return ""
		}
		m.sidecars.next = pod.Earliest(m.sidecars.next, m.now.Add(rolloutRetry))
	}
	return b.why
}

// block notes why a set cannot bring a pod to its newest version, and tells it once.
func (m *Manager) block(name string, c *instance, err error) {
	latest, _ := m.sidecars.histories[name].Latest()
	now := blocked{desired: c.desired, revision: latest.Name, why: err.Error()}
	if full, ok := errors.AsType[noRoom](err); ok {
		now.next = full.next
		m.sidecars.next = pod.Earliest(m.sidecars.next, m.now.Add(rolloutRetry))
	}
	key := blockedKey{name, c.pod.UID}
	old := m.sidecars.blocked[key]
	m.sidecars.blocked[key] = now
	told := old.desired == now.desired && old.revision == now.revision && (old.why == now.why || old.next != nil && now.next != nil)
	if !told {
		m.event(c.pod, corev1.EventTypeWarning, reasonInjection, fmt.Sprintf("SidecarSet %s: %v", name, err))
	}
	if !told || old.again {
		m.due.rollout = true // another pod may be in its place
	}
}

// unblock has all of that tried again, since the node may take it now.
func (s *sidecars) unblock() {
	for key, b := range s.blocked {
		b.again = true
		s.blocked[key] = b
	}
}

// imagesOfUpdates looks again at the pods whose next version waited for images, and returns
// those that are still missing.
func (m *Manager) imagesOfUpdates() map[string]pod.ImageNeed {
	images := map[string]pod.ImageNeed{}
	for _, key := range sortedKeys(m.entries) {
		e := m.entries[key]
		if e.active == nil || e.desired == nil || e.active.deleting || len(e.active.update.images) == 0 {
			continue
		}
		m.change(e)
		for image, need := range e.active.update.images {
			addNeed(images, image, need)
		}
	}
	return images
}

// needImages adds the images of a set, with the Secrets that its pods will have for them.
func (m *Manager) needImages(images map[string]pod.ImageNeed, set *kruise.SidecarSet, members []sidecarset.Member) {
	var secrets []pod.ObjectKey
	for i := range members {
		if p := members[i].Pod; sidecarset.Matches(set, p, m.node.Namespaces) {
			with := corev1.Pod{ObjectMeta: p.ObjectMeta}
			with.Spec.ImagePullSecrets = slices.Concat(p.Spec.ImagePullSecrets, set.Spec.ImagePullSecrets)
			secrets = append(secrets, pod.PullSecrets(&with)...)
		}
	}
	for _, image := range sidecarset.Images(set) {
		addNeed(images, image, pod.ImageNeed{Secrets: secrets})
	}
}

// addNeed adds an image that somebody needs. One who may pull it does so for all.
func addNeed(images map[string]pod.ImageNeed, image string, need pod.ImageNeed) {
	before, there := images[image]
	secrets := slices.Concat(before.Secrets, need.Secrets)
	slices.SortFunc(secrets, pod.ObjectKey.Compare)
	images[image] = pod.ImageNeed{
		Secrets: slices.Compact(secrets), Never: need.Never && (before.Never || !there), Local: need.Local && (before.Local || !there),
	}
}
