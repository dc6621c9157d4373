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
	"nodelet.dev/nodelet/internal/podsync/plan"
)

func slotNames(sidecarName string) [2]string {
	return [2]string{sidecarName + "-1", sidecarName + "-2"}
}

func parseVersion(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// step runs Decide on the reported state, and checks the decision against the invariants.
func (h *chaosNode) step() sidecarset.Decision {
	if len(h.history) == 0 {
		return sidecarset.Decision{}
	}
	in := sidecarset.Input{
		Name: setName, History: h.history, Deleted: h.deleted, Revisions: h.revisions(), HotUpgradeVersion: h.slotVersion + 1, Now: h.now,
		PullingImages: !h.faultsStopped && h.chance(0.1),
	}
	before := map[string]*corev1.Pod{}
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		in.Pods = append(in.Pods, h.reported(name))
		before[name] = h.pods[name].effective
	}
	d := h.decideOn(in)
	for _, m := range d.PodUpdates {
		h.logf("%s is updated to %s %v", m.Key.Name, formatInjection(m.To), m.Events)
		h.checkPodUpdate(in, before[m.Key.Name], m)
	}
	for i := range in.Pods {
		h.checkUpgradable(in, &in.Pods[i])
	}
	h.checkBudget(in, d)
	h.trim()
	return d
}

// formatInjection summarizes a pod's injection state.
func formatInjection(inj *pod.Injection) string {
	if inj == nil {
		return "nothing"
	}
	var out strings.Builder
	fmt.Fprintf(&out, "%s lastReady=%s rolledBack=%s", inj.Revision, inj.LastReadyRevision, inj.RolledBackRevision)
	for _, sidecarName := range slices.Sorted(maps.Keys(inj.HotUpgrades)) {
		s := inj.HotUpgrades[sidecarName]
		fmt.Fprintf(&out, " %s:%s serving=%d", sidecarName, s.State, s.Serving+1)
		for _, slot := range s.Slot {
			fmt.Fprintf(&out, " [%s %t %d/%d]", slot.Revision, slot.Empty, slot.Version, slot.AltVersion)
		}
	}
	return out.String()
}

// checkPodUpdate checks one pod update against the input that it was based on.
func (h *chaosNode) checkPodUpdate(in sidecarset.Input, before *corev1.Pod, m sidecarset.PodUpdate) {
	name := m.Key.Name
	p := h.pods[name]
	at := slices.IndexFunc(in.Pods, func(m sidecarset.PodState) bool { return m.Pod == p.declared })
	seen := in.Pods[at]
	if m.To == nil {
		h.stopRemoved(name)
		delete(h.lastVersion, name)
	} else {
		for _, sidecarName := range slices.Sorted(maps.Keys(m.To.HotUpgrades)) {
			if seen.Injection == nil {
				continue
			}
			if old, exists := seen.Injection.HotUpgrades[sidecarName]; exists {
				h.checkSlotTransition(name, sidecarName, seen, old, m.To.HotUpgrades[sidecarName], in.HotUpgradeVersion)
				h.checkOneSlotChanged(name, sidecarName, before, p.effective)
			}
		}
	}
	if !apiequality.Semantic.DeepEqual(before, p.effective) && h.reports[name] != nil {
		h.reports[name].upToDate = false
	}
}

// checkSlotTransition checks the two containers (slots) of a hot-upgrade sidecar after a step.
func (h *chaosNode) checkSlotTransition(name, sidecarName string, seen sidecarset.PodState, old, now pod.Slots, version int64) {
	healthy := func(slot int) bool {
		c := seen.Containers[slotNames(sidecarName)[slot]]
		return seen.StatusCurrent && c.RunsCurrentSpec && c.Ready
	}
	for i := range now.Slot {
		was, is := old.Slot[i], now.Slot[i]
		if is.Version != was.Version && is.Version != 0 {
			require.Equal(h.t, version, is.Version, "%s/%s: the slot version is not the latest", name, sidecarName)
			require.Greater(h.t, is.Version, h.lastVersion[name+"/"+sidecarName], "%s/%s: a slot version was reused", name, sidecarName)
		}
		if is.Empty && !was.Empty {
			h.logf("%s empties %s", name, slotNames(sidecarName)[i])
			revert := old.Serving == 1-i && now.Serving == 1-i
			require.True(h.t, revert || healthy(1-i), "%s/%s: a slot is emptied while the other one is unhealthy", name, sidecarName)
			if revert { // a slot that has handed over does not resume serving by itself
				delete(h.handedOver, name+"/"+slotNames(sidecarName)[1-i])
			}
		}
	}
	h.lastVersion[name+"/"+sidecarName] = max(h.lastVersion[name+"/"+sidecarName], now.Slot[0].Version, now.Slot[1].Version)
	if now.Serving != old.Serving {
		require.True(h.t, healthy(now.Serving), "%s/%s: the serving slot is unhealthy", name, sidecarName)
	}
}

// checkOneSlotChanged checks that a step replaces at most one slot's container.
func (h *chaosNode) checkOneSlotChanged(name, sidecarName string, before, after *corev1.Pod) {
	changed := 0
	for _, slot := range slotNames(sidecarName) {
		was, _ := pod.Find(&before.Spec, slot)
		is, _ := pod.Find(&after.Spec, slot)
		if was != nil && is != nil && pod.ContainerHash(was) != pod.ContainerHash(is) {
			changed++
		}
	}
	require.LessOrEqual(h.t, changed, 1, "%s/%s: both slots change at once", name, sidecarName)
}

// checkUpgradable checks that the immutable fields behind SidecarSetUpgradable are recorded.
func (h *chaosNode) checkUpgradable(in sidecarset.Input, m *sidecarset.PodState) {
	inj, ok := h.pods[m.Pod.Name].sidecars[setName]
	latest, _ := in.History.Latest()
	if !ok || in.Deleted || m.Terminated || m.Injection == nil || !sidecarset.Matches(latest.Set, m.Pod, nil) {
		return
	}
	require.False(h.t, len(inj.ImmutableChanges) > 0 && inj.ImmutableSince.IsZero(), "%s: ImmutableChanges is set without ImmutableSince", m.Pod.Name)
	if latest.Set.Annotations[kruise.AnnotationUpdateScope] == kruise.ScopeContainer {
		return
	}
	now := in.Revisions.Of(m.Injection.Revision)
	immutable := sidecarset.HashWithoutImage(now) != sidecarset.HashWithoutImage(latest.Set) && latest.Set.Spec.UpdateStrategy.Type != kruise.NotUpdate
	if inj.Revision.Equal(m.Injection.Revision) {
		require.Equal(h.t, immutable, len(inj.ImmutableChanges) > 0, "%s: ImmutableChanges is %v", m.Pod.Name, inj.ImmutableChanges)
	}
}

// checkBudget tracks the pods that the latest revision made unavailable, and checks maxUnavailable whenever another
// update starts.
func (h *chaosNode) checkBudget(in sidecarset.Input, d sidecarset.Decision) {
	latest, _ := in.History.Latest()
	updateStarted := false
	for i := range in.Pods {
		m := &in.Pods[i]
		name := m.Pod.Name
		inj, ok := h.pods[name].sidecars[setName]
		available := m.StatusCurrent && m.Ready && (m.Injection == nil || !hotUpgrading(*m.Injection)) && allRunCurrentSpec(m)
		picked := slices.ContainsFunc(d.PodUpdates, func(mv sidecarset.PodUpdate) bool {
			return mv.Key.Name == name && slices.ContainsFunc(mv.Events, func(e plan.Event) bool { return e.Reason == "SidecarUpdate" || e.Reason == "SidecarsInjected" })
		})
		switch {
		case picked && available && !h.unavailable[name]:
			h.unavailable[name], updateStarted = true, true
		case !ok, m.Terminated, m.Suspended, !sidecarset.Matches(latest.Set, m.Pod, nil), available && inj.LastReadyRevision.Equal(inj.Revision) && inj.RolledBackRevision.Name != latest.Name && !hotUpgrading(inj):
			delete(h.unavailable, name)
		}
	}
	if updateStarted {
		allowed := sidecarset.MaxUnavailable(latest.Set.Spec.UpdateStrategy.MaxUnavailable, int(d.Status.MatchedPods))
		require.LessOrEqual(h.t, len(h.unavailable), allowed, "the rollout exceeds maxUnavailable: %v", h.unavailable)
	}
}

func allRunCurrentSpec(m *sidecarset.PodState) bool {
	for _, c := range m.Containers {
		if !c.RunsCurrentSpec {
			return false
		}
	}
	return true
}

// checkInvariants checks the spec and the running containers of every pod.
func (h *chaosNode) checkInvariants() {
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		p := h.pods[name]
		inj := p.sidecars[setName]
		for sidecarName, s := range inj.HotUpgrades {
			h.checkSlotInvariants(name, sidecarName, s)
			names := slotNames(sidecarName)
			one, other := p.running[names[0]], p.running[names[1]]
			require.False(h.t, one.image == "empty" && other.image == "empty", "%s/%s: both run the empty image", name, sidecarName)
		}
		if hotUpgrading(inj) {
			continue
		}
		for sidecarName, s := range inj.HotUpgrades {
			serving, _ := pod.Find(&p.effective.Spec, slotNames(sidecarName)[s.Serving])
			empty, _ := pod.Find(&p.effective.Spec, slotNames(sidecarName)[1-s.Serving])
			require.Equal(h.t, "empty", empty.Image, "%s/%s", name, sidecarName)
			for _, c := range h.revisions().Of(inj.Revision).Spec.Containers {
				if c.Name == sidecarName && !inj.Failed { // otherwise the rollback may have failed too
					require.Equal(h.t, c.Image, serving.Image, "%s/%s: the pod has %s, but this container has another revision", name, sidecarName, inj.Revision)
				}
			}
		}
	}
}

func (h *chaosNode) checkSlotInvariants(name, sidecarName string, s pod.Slots) {
	serving, other := s.Slot[s.Serving], s.Slot[1-s.Serving]
	require.False(h.t, serving.Empty, "%s/%s: the serving slot is empty", name, sidecarName)
	require.Positive(h.t, serving.Version, "%s/%s", name, sidecarName)
	if other.Empty {
		require.Zero(h.t, other.Version, "%s/%s", name, sidecarName)
		require.Zero(h.t, serving.AltVersion, "%s/%s: the serving slot has a peer version but no peer", name, sidecarName)
		return
	}
	require.Equal(h.t, serving.Version, other.AltVersion, "%s/%s: the slots disagree on their versions", name, sidecarName)
	require.Equal(h.t, other.Version, serving.AltVersion, "%s/%s: the slots disagree on their versions", name, sidecarName)
	require.Greater(h.t, other.Version, serving.Version, "%s/%s: the new slot must have the higher version", name, sidecarName)
}

// converge stops injecting faults and checks that the rollout reaches a steady state. In half of the runs, it
// first applies a good revision that all pods can be updated to.
func (h *chaosNode) converge() {
	h.logf("fault injection stopped")
	h.faultsStopped = true
	good := h.chance(0.5)
	delete(h.unpullable, "empty")
	if good {
		h.neverReady, h.unpullable = map[string]bool{}, map[string]bool{}
		h.resume()
		next := h.desired.clone()
		next.strategy = ""
		delete(next.annotations, kruise.AnnotationPreGate)
		delete(next.annotations, kruise.AnnotationPostGate)
		for i := range next.containers {
			next.containers[i].image = next.containers[i].name + ":last"
		}
		h.applySet(next)
	}
	const maxRounds = 300
	stableRounds := 0
	for round := 0; stableRounds < 20; round++ {
		require.Less(h.t, round, maxRounds, "the rollout does not converge")
		for _, name := range slices.Sorted(maps.Keys(h.pods)) {
			h.syncContainers(name)
			h.reportPod(name)
		}
		stableRounds++
		if len(h.step().PodUpdates) > 0 {
			stableRounds = 0
		}
		h.checkInvariants()
		h.wait(time.Minute)
	}
	for _, name := range slices.Sorted(maps.Keys(h.pods)) {
		if p := h.pods[name]; !p.terminated && !p.suspended {
			h.checkConverged(name, good)
		}
	}
}

// syncContainers syncs all containers of a pod.
func (h *chaosNode) syncContainers(name string) {
	p := h.pods[name]
	if p.suspended {
		return
	}
	h.stopRemoved(name)
	for i := range p.effective.Spec.Containers {
		container := p.effective.Spec.Containers[i].Name
		h.syncContainer(name, container)
		h.restartExited(name, container)
	}
}

// checkConverged checks the final state of a pod.
func (h *chaosNode) checkConverged(name string, good bool) {
	p := h.pods[name]
	inj, injected := p.sidecars[setName]
	matches := !h.deleted && sidecarset.Matches(h.set, p.declared, nil)
	if !injected {
		require.False(h.t, matches && good && h.desired.annotations[kruise.AnnotationExistingPods] == kruise.PodsInject, "%s has no sidecars", name)
		return
	}
	for sidecarName, s := range inj.HotUpgrades {
		working, _ := pod.Find(&p.effective.Spec, slotNames(sidecarName)[s.Working()])
		healthy := !h.neverReady[working.Image] && !h.unpullable[working.Image]
		if s.State == pod.HotStable {
			require.False(h.t, h.handedOver[name+"/"+slotNames(sidecarName)[s.Serving]], "%s/%s: the serving slot has handed over", name, sidecarName)
			continue
		}
		partner := slices.ContainsFunc(slices.Collect(maps.Keys(inj.HotUpgrades)), func(o string) bool { return o != sidecarName && strings.HasPrefix(string(inj.HotUpgrades[o].State), "Failed") })
		require.True(h.t, matches && (!healthy && strings.HasPrefix(string(s.State), "Failed") || partner && s.State == pod.HotReady), "%s/%s stays in %s", name, sidecarName, s.State)
		require.NotEqual(h.t, kruise.FailRollback, h.desired.annotations[kruise.AnnotationOnFailure], "%s/%s was not rolled back", name, sidecarName)
	}
	if !good || !matches {
		return
	}
	at := slices.IndexFunc(h.lastDecision.PodStatuses, func(r sidecarset.PodUpdateStatus) bool { return r.Key.Name == name })
	require.GreaterOrEqual(h.t, at, 0, name)
	if len(inj.ImmutableChanges) > 0 {
		require.Equal(h.t, sidecarset.StateNotUpgradable, h.lastDecision.PodStatuses[at].State, name)
		return
	}
	require.Equal(h.t, sidecarset.StateUpdated, h.lastDecision.PodStatuses[at].State, "%s: %+v", name, h.lastDecision.PodStatuses[at])
	for _, c := range h.desired.containers {
		container := c.name
		if c.hot {
			container = slotNames(c.name)[inj.HotUpgrades[c.name].Serving]
			require.Equal(h.t, "empty", p.running[slotNames(c.name)[1-inj.HotUpgrades[c.name].Serving]].image, name)
		}
		require.Equal(h.t, c.image, p.running[container].image, "%s/%s", name, container)
	}
}
