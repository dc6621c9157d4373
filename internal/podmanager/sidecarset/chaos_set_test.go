package sidecarset_test

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// applySet updates the set, unless the edit is invalid.
func (h *chaosNode) applySet(next desiredSet) {
	s := decodeSet(h.t, next.spec())
	s.Name, s.Annotations = setName, maps.Clone(next.annotations)
	s = kruise.WithDefaults(s)
	require.Empty(h.t, kruise.Validate(s), next.spec())
	if !h.deleted && len(sidecarset.ValidateEdit(h.set, s)) > 0 {
		return
	}
	before, _ := h.history.Latest()
	h.desired, h.deleted = next, false
	h.put(s)
	h.trim()
	latest, _ := h.history.Latest()
	if before.Name != latest.Name {
		h.unavailable = map[string]bool{}
	}
	h.logf("the set is %s: %v {%s} %v", latest.Name, next.containers, next.strategy, next.annotations)
}

// trim drops unused revisions, as the agent does.
func (h *chaosNode) trim() {
	var all []pod.Sidecars
	for _, p := range h.pods {
		all = append(all, p.sidecars)
	}
	used := sidecarset.RevisionsInUse(all)
	if !h.deleted {
		h.history = h.history.Trim(used)
		return
	}
	h.history = slices.DeleteFunc(slices.Clone(h.history), func(r sidecarset.Revision) bool { return !used[r.Name] })
}

func (h *chaosNode) editImages() {
	next := h.desired.clone()
	for i := range next.containers {
		if c := &next.containers[i]; h.chance(0.7) {
			c.image = c.name + ":" + oneOf(h, "1", "1", "2", "2", "3", "bad", "gone")
		}
	}
	if h.deleted && h.chance(0.3) {
		c := &next.containers[0]
		c.hot = !c.hot
	}
	h.applySet(next)
}

func (h *chaosNode) editStrategy() {
	next := h.desired.clone()
	next.strategy = oneOf(h, "", "", "maxUnavailable: 2", `maxUnavailable: "50%"`, "paused: true", `partition: "50%"`, "partition: 1",
		"selector: {matchLabels: {drained: 'yes'}}", "type: NotUpdate")
	h.applySet(next)
}

// editArgs changes a field other than the image.
func (h *chaosNode) editArgs() {
	next := h.desired.clone()
	next.containers[h.rng.IntN(len(next.containers))].args = oneOf(h, "", "x")
	h.applySet(next)
}

func (h *chaosNode) removeContainer() {
	if next := h.desired.clone(); len(next.containers) > 1 && h.chance(0.5) {
		at := h.rng.IntN(len(next.containers))
		next.containers = slices.Delete(next.containers, at, at+1)
		h.applySet(next)
	}
}

// editExtensions randomizes the annotations that extend OpenKruise.
func (h *chaosNode) editExtensions() {
	next := h.desired.clone()
	next.annotations = map[string]string{}
	for _, n := range []struct{ key, value string }{
		{kruise.AnnotationUpdateScope, kruise.ScopeContainer},
		{kruise.AnnotationExistingPods, kruise.PodsInject},
		{kruise.AnnotationOnDelete, kruise.DeleteRemove},
		{kruise.AnnotationOnFailure, kruise.FailRollback},
		{kruise.AnnotationMinReady, "20"},
		{kruise.AnnotationDeadline, "120"},
	} {
		if h.chance(0.3) {
			next.annotations[n.key] = n.value
		}
	}
	if h.chance(0.15) {
		next.annotations[oneOf(h, kruise.AnnotationPreGate, kruise.AnnotationPostGate)] = "drained=yes"
	}
	if !h.deleted {
		h.applySet(next)
	}
}

func (h *chaosNode) delete() {
	if !h.deleted {
		h.logf("the set is deleted")
		h.set, h.deleted, h.unavailable = nil, true, map[string]bool{}
		h.trim()
	}
}

// restartAgent reloads the stored state and discards all reports.
func (h *chaosNode) restartAgent() {
	h.logf("the agent starts")
	h.reports = map[string]*report{}
	text, err := json.Marshal(h.history)
	require.NoError(h.t, err)
	h.history = nil
	require.NoError(h.t, json.Unmarshal(text, &h.history))
	sidecarset.SortHistory(h.history)
	if latest, ok := h.history.Latest(); ok && !h.deleted {
		h.set = latest.Set
	}
	for _, p := range h.pods {
		text, err := json.Marshal(p.sidecars)
		require.NoError(h.t, err)
		p.sidecars = nil
		require.NoError(h.t, json.Unmarshal(text, &p.sidecars))
		h.injectSidecars(p)
	}
}

// reportRandomPod refreshes the report of one pod.
func (h *chaosNode) reportRandomPod() {
	if name, ok := h.randomPod(); ok {
		h.reportPod(name)
	}
}

func (h *chaosNode) reportPod(name string) {
	m := h.podState(h.pods[name])
	h.reports[name] = &report{podState: m, upToDate: true}
	// A hot-upgrade container that took over now has the traffic of its peer.
	if m.Injection == nil {
		return
	}
	for sidecarName, s := range m.Injection.HotUpgrades {
		if slices.Contains([]pod.HotState{pod.HotRestoring, pod.HotReverting, pod.HotRevertingAfterTakeover, pod.HotProbingOld, pod.HotRestartingOld}, s.State) { // the traffic does not return to a slot that has handed over
			continue
		}
		for i, slot := range slotNames(sidecarName) {
			r := h.pods[name].running[slot]
			other := h.pods[name].running[slotNames(sidecarName)[1-i]]
			if m.Containers[slot].Ready && parseVersion(r.version) > parseVersion(r.peerVersion) && other.version == r.peerVersion && r.peerVersion != "0" {
				h.handedOver[name+"/"+slotNames(sidecarName)[1-i]] = true
			}
		}
	}
}

// reconcile runs Decide on the reported state and applies the result.
func (h *chaosNode) reconcile() { h.step() }

// reported returns the agent's view of a pod: its current injection state and its last report.
func (h *chaosNode) reported(name string) sidecarset.PodState {
	p := h.pods[name]
	r := h.reports[name]
	if r == nil {
		r = &report{}
	}
	m := r.podState
	m.Pod, m.Terminated, m.Suspended, m.StatusCurrent, m.Injection = p.declared, p.terminated, p.suspended, r.upToDate, nil
	if inj, ok := p.sidecars[setName]; ok {
		m.Injection = &inj
	}
	if m.Containers == nil {
		m.Containers = map[string]sidecarset.ContainerState{}
	}
	return m
}
