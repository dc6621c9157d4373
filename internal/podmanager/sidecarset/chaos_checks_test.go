package sidecarset_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

func slotsOf(base string) [2]string { return [2]string{base + "-1", base + "-2"} }

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// step decides by what was reported, and holds what was decided against the rules.
func (h *havoc) step() sidecarset.Decision {
	if len(h.history) == 0 {
		return sidecarset.Decision{}
	}
	in := sidecarset.Input{
		Name: setName, History: h.history, Gone: h.deleted, Library: h.library(), Version: h.number + 1, Now: h.now,
		Held: !h.quiet && h.chance(0.1),
	}
	before := map[string]*corev1.Pod{}
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		in.Members = append(in.Members, h.reported(name))
		before[name] = h.pods[name].effective
	}
	d := h.decideOn(in)
	for _, m := range d.Moves {
		h.logf("%s moves to %s %v", m.Key.Name, brief(m.To), m.Events)
		h.moved(in, before[m.Key.Name], m)
	}
	for i := range in.Members {
		h.fits(in, &in.Members[i])
	}
	h.charge(in, d)
	h.trim()
	return d
}

// brief writes what a pod has.
func brief(has *pod.Injection) string {
	if has == nil {
		return "nothing"
	}
	var out strings.Builder
	fmt.Fprintf(&out, "%s good=%s refused=%s", has.Revision, has.Good, has.Refused)
	for _, base := range slices.Sorted(maps.Keys(has.Hot)) {
		s := has.Hot[base]
		fmt.Fprintf(&out, " %s:%s serving=%d", base, s.Phase, s.Serving+1)
		for _, slot := range s.Slot {
			fmt.Fprintf(&out, " [%s %t %d/%d]", slot.Revision, slot.Empty, slot.Version, slot.Alt)
		}
	}
	return out.String()
}

// moved checks one step in one pod by what was known of it.
func (h *havoc) moved(in sidecarset.Input, before *corev1.Pod, m sidecarset.Move) {
	name := m.Key.Name
	p := h.pods[name]
	at := slices.IndexFunc(in.Members, func(m sidecarset.Member) bool { return m.Pod == p.user })
	seen := in.Members[at]
	if m.To == nil {
		h.sweep(name)
		delete(h.given, name)
	} else {
		for _, base := range slices.Sorted(maps.Keys(m.To.Hot)) {
			if seen.Has == nil {
				continue
			}
			if old, there := seen.Has.Hot[base]; there {
				h.slotsMoved(name, base, seen, old, m.To.Hot[base], in.Version)
				h.oneChange(name, base, before, p.effective)
			}
		}
	}
	if !apiequality.Semantic.DeepEqual(before, p.effective) && h.reports[name] != nil {
		h.reports[name].caught = false
	}
}

// slotsMoved checks the slots of one container after a step.
func (h *havoc) slotsMoved(name, base string, seen sidecarset.Member, old, now pod.Slots, version int64) {
	works := func(slot int) bool {
		c := seen.Containers[slotsOf(base)[slot]]
		return seen.UpToDate && c.Settled && c.Ready
	}
	for i := range now.Slot {
		was, is := old.Slot[i], now.Slot[i]
		if is.Version != was.Version && is.Version != 0 {
			require.Equal(h.t, version, is.Version, "%s/%s: a number that is not the newest", name, base)
			require.Greater(h.t, is.Version, h.given[name+"/"+base], "%s/%s: a number is given twice", name, base)
		}
		if is.Empty && !was.Empty {
			h.logf("%s empties %s", name, slotsOf(base)[i])
			revert := old.Serving == 1-i && now.Serving == 1-i
			require.True(h.t, revert || works(1-i), "%s/%s: a slot is emptied while the other one does not work", name, base)
			if revert { // what was handed over does not come back by itself
				delete(h.left, name+"/"+slotsOf(base)[1-i])
			}
		}
	}
	h.given[name+"/"+base] = max(h.given[name+"/"+base], now.Slot[0].Version, now.Slot[1].Version)
	if now.Serving != old.Serving {
		require.True(h.t, works(now.Serving), "%s/%s: one serves that does not work", name, base)
	}
}

// oneChange checks that one slot at most gets another container in a step.
func (h *havoc) oneChange(name, base string, before, after *corev1.Pod) {
	changed := 0
	for _, slot := range slotsOf(base) {
		was, _ := pod.Find(&before.Spec, slot)
		is, _ := pod.Find(&after.Spec, slot)
		if was != nil && is != nil && pod.ContainerHash(was) != pod.ContainerHash(is) {
			changed++
		}
	}
	require.LessOrEqual(h.t, changed, 1, "%s/%s: both slots change at once", name, base)
}

// fits checks SidecarSetUpgradable: what keeps a pod from the newest version is known.
func (h *havoc) fits(in sidecarset.Input, m *sidecarset.Member) {
	has, ok := h.pods[m.Pod.Name].has[setName]
	latest, _ := in.History.Latest()
	if !ok || in.Gone || m.Ended || m.Has == nil || !sidecarset.Matches(latest.Set, m.Pod, nil) {
		return
	}
	require.False(h.t, len(has.ImmutableChanges) > 0 && has.ImmutableSince.IsZero(), "%s: Unfit, and not since when", m.Pod.Name)
	if latest.Set.Annotations[kruise.AnnotationUpdateScope] == kruise.ScopeContainer {
		return
	}
	now := in.Library[m.Has.Revision]
	unfit := sidecarset.HashWithoutImage(now) != sidecarset.HashWithoutImage(latest.Set) && latest.Set.Spec.UpdateStrategy.Type != kruise.NotUpdate
	if has.Revision == m.Has.Revision {
		require.Equal(h.t, unfit, len(has.ImmutableChanges) > 0, "%s: Unfit is %v", m.Pod.Name, has.ImmutableChanges)
	}
}

// charge keeps the account of the pods that the newest version made unavailable: no more
// of them than are allowed are so when another one is begun.
func (h *havoc) charge(in sidecarset.Input, d sidecarset.Decision) {
	latest, _ := in.History.Latest()
	begun := false
	for i := range in.Members {
		m := &in.Members[i]
		name := m.Pod.Name
		has, ok := h.pods[name].has[setName]
		available := m.UpToDate && m.Ready && (m.Has == nil || !underWay(*m.Has)) && allSettled(m)
		picked := slices.ContainsFunc(d.Moves, func(mv sidecarset.Move) bool {
			return mv.Key.Name == name && slices.ContainsFunc(mv.Events, func(e sidecarset.Event) bool { return e.Reason == "SidecarUpdate" || e.Reason == "SidecarsInjected" })
		})
		switch {
		case picked && available && !h.charged[name]:
			h.charged[name], begun = true, true
		case !ok, m.Ended, m.Idle, !sidecarset.Matches(latest.Set, m.Pod, nil), available && has.Good == has.Revision && has.Refused != latest.Name && !underWay(has):
			delete(h.charged, name)
		}
	}
	if begun {
		allowed := sidecarset.MaxUnavailable(latest.Set.Spec.UpdateStrategy.MaxUnavailable, int(d.Status.MatchedPods))
		require.LessOrEqual(h.t, len(h.charged), allowed, "3.4: unavailable by the rollout: %v", h.charged)
	}
}

func allSettled(m *sidecarset.Member) bool {
	for _, c := range m.Containers {
		if !c.Settled {
			return false
		}
	}
	return true
}

// holds checks what is true of every pod at every moment: of what it says, and of what
// runs.
func (h *havoc) holds() {
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		p := h.pods[name]
		has := p.has[setName]
		for base, s := range has.Hot {
			h.slotsHold(name, base, s)
			names := slotsOf(base)
			one, other := p.running[names[0]], p.running[names[1]]
			require.False(h.t, one.image == "empty" && other.image == "empty", "%s/%s: both run the empty image", name, base)
		}
		if underWay(has) {
			continue
		}
		for base, s := range has.Hot {
			serving, _ := pod.Find(&p.effective.Spec, slotsOf(base)[s.Serving])
			empty, _ := pod.Find(&p.effective.Spec, slotsOf(base)[1-s.Serving])
			require.Equal(h.t, "empty", empty.Image, "%s/%s", name, base)
			for _, c := range h.library()[has.Revision].Spec.Containers {
				if c.Name == base && !has.Failed { // or else to go back may have failed, too
					require.Equal(h.t, c.Image, serving.Image, "%s/%s: the pod has %s, and of this container another version", name, base, has.Revision)
				}
			}
		}
	}
}

// slotsHold checks the slots of one container.
func (h *havoc) slotsHold(name, base string, s pod.Slots) {
	serving, other := s.Slot[s.Serving], s.Slot[1-s.Serving]
	require.False(h.t, serving.Empty, "%s/%s: nobody serves", name, base)
	require.Positive(h.t, serving.Version, "%s/%s", name, base)
	if other.Empty {
		require.Zero(h.t, other.Version, "%s/%s", name, base)
		require.Zero(h.t, serving.Alt, "%s/%s: it is told of one that is not there", name, base)
		return
	}
	require.Equal(h.t, serving.Version, other.Alt, "%s/%s: the pair is of one write", name, base)
	require.Equal(h.t, other.Version, serving.Alt, "%s/%s: the pair is of one write", name, base)
	require.Greater(h.t, other.Version, serving.Version, "%s/%s: the newer side is known as such", name, base)
}

// calm ends all misfortune, in half of the histories with a good version that all pods
// can come to, and sees that everything comes to rest.
func (h *havoc) calm() {
	h.logf("the last fault is over")
	h.quiet = true
	good := h.chance(0.5)
	delete(h.gone, "empty")
	if good {
		h.bad, h.gone = map[string]bool{}, map[string]bool{}
		h.resume()
		next := h.wish.clone()
		next.strategy = ""
		delete(next.notes, kruise.AnnotationPreGate)
		delete(next.notes, kruise.AnnotationPostGate)
		for i := range next.containers {
			next.containers[i].image = next.containers[i].name + ":last"
		}
		h.want(next)
	}
	const bound = 300
	still := 0
	for round := 0; still < 20; round++ {
		require.Less(h.t, round, bound, "it does not come to rest")
		for _, name := range slices.Sorted(maps.Keys(h.pods)) {
			h.bringAll(name)
			h.see(name)
		}
		still++
		if len(h.step().Moves) > 0 {
			still = 0
		}
		h.holds()
		h.wait(time.Minute)
	}
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		if p := h.pods[name]; !p.ended && !p.idle {
			h.atRest(name, good)
		}
	}
}

// bringAll lets a pod do what it can.
func (h *havoc) bringAll(name string) {
	p := h.pods[name]
	if p.idle {
		return
	}
	h.sweep(name)
	for i := range p.effective.Spec.Containers {
		container := p.effective.Spec.Containers[i].Name
		h.bring(name, container)
		h.again(name, container)
	}
}

// atRest checks a pod at the end.
func (h *havoc) atRest(name string, good bool) {
	p := h.pods[name]
	has, injected := p.has[setName]
	matches := !h.deleted && sidecarset.Matches(h.set, p.user, nil)
	if !injected {
		require.False(h.t, matches && good && h.wish.notes[kruise.AnnotationExistingPods] == kruise.PodsInject, "%s has no sidecars", name)
		return
	}
	for base, s := range has.Hot {
		working, _ := pod.Find(&p.effective.Spec, slotsOf(base)[s.Working])
		works := !h.bad[working.Image] && !h.gone[working.Image]
		if s.Phase == pod.SlotStable {
			require.False(h.t, h.left[name+"/"+slotsOf(base)[s.Serving]], "%s/%s: what serves has handed over", name, base)
			continue
		}
		partner := slices.ContainsFunc(slices.Collect(maps.Keys(has.Hot)), func(o string) bool { return o != base && has.Hot[o].Phase == pod.SlotFailed })
		require.True(h.t, matches && (!works && s.Phase == pod.SlotFailed || partner && s.Phase == pod.SlotReady), "%s/%s stays in %s", name, base, s.Phase)
		require.NotEqual(h.t, kruise.FailRollback, h.wish.notes[kruise.AnnotationOnFailure], "%s/%s is not taken back", name, base)
	}
	if !good || !matches {
		return
	}
	at := slices.IndexFunc(h.last.Rows, func(r sidecarset.Row) bool { return r.Key.Name == name })
	require.GreaterOrEqual(h.t, at, 0, name)
	if len(has.ImmutableChanges) > 0 {
		require.Equal(h.t, sidecarset.StateNotUpgradable, h.last.Rows[at].State, name)
		return
	}
	require.Equal(h.t, sidecarset.StateUpdated, h.last.Rows[at].State, "%s: %+v", name, h.last.Rows[at])
	for _, c := range h.wish.containers {
		container := c.name
		if c.hot {
			container = slotsOf(c.name)[has.Hot[c.name].Serving]
			require.Equal(h.t, "empty", p.running[slotsOf(c.name)[1-has.Hot[c.name].Serving]].image, name)
		}
		require.Equal(h.t, c.image, p.running[container].image, "%s/%s", name, container)
	}
}
