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

// want puts the set in force as it is wished now, if that is a valid edit.
func (h *havoc) want(next wish) {
	s := decodeSet(h.t, next.spec())
	s.Name, s.Annotations = setName, maps.Clone(next.notes)
	s = kruise.WithDefaults(s)
	require.Empty(h.t, kruise.Validate(s), next.spec())
	if !h.deleted && len(sidecarset.ValidateEdit(h.set, s)) > 0 {
		return
	}
	before, _ := h.history.Latest()
	h.wish, h.deleted = next, false
	h.put(s)
	h.trim()
	latest, _ := h.history.Latest()
	if before.Name != latest.Name {
		h.charged = map[string]bool{}
	}
	h.logf("the set is %s: %v {%s} %v", latest.Name, next.containers, next.strategy, next.notes)
}

// trim forgets what nobody needs, as the agent does.
func (h *havoc) trim() {
	var all []pod.Sidecars
	for _, p := range h.pods {
		all = append(all, p.has)
	}
	used := sidecarset.Used(all)
	if !h.deleted {
		h.history = h.history.Trim(used)
		return
	}
	h.history = slices.DeleteFunc(slices.Clone(h.history), func(r sidecarset.Revision) bool { return !used[r.Name] })
}

func (h *havoc) editImages() {
	next := h.wish.clone()
	for i := range next.containers {
		if c := &next.containers[i]; h.chance(0.7) {
			c.image = c.name + ":" + among(h, "1", "1", "2", "2", "3", "bad", "gone")
		}
	}
	if h.deleted && h.chance(0.3) {
		c := &next.containers[0]
		c.hot = !c.hot
	}
	h.want(next)
}

func (h *havoc) editStrategy() {
	next := h.wish.clone()
	next.strategy = among(h, "", "", "maxUnavailable: 2", `maxUnavailable: "50%"`, "paused: true", `partition: "50%"`, "partition: 1",
		"selector: {matchLabels: {drained: 'yes'}}", "type: NotUpdate")
	h.want(next)
}

// editArgs changes what is not an image.
func (h *havoc) editArgs() {
	next := h.wish.clone()
	next.containers[h.rng.IntN(len(next.containers))].args = among(h, "", "x")
	h.want(next)
}

// takeAway takes a container out of the set.
func (h *havoc) takeAway() {
	if next := h.wish.clone(); len(next.containers) > 1 && h.chance(0.5) {
		at := h.rng.IntN(len(next.containers))
		next.containers = slices.Delete(next.containers, at, at+1)
		h.want(next)
	}
}

// extend draws what the set asks for beyond OpenKruise.
func (h *havoc) extend() {
	next := h.wish.clone()
	next.notes = map[string]string{}
	for _, n := range []struct{ key, value string }{
		{kruise.AnnotationUpdateScope, kruise.ScopeContainer},
		{kruise.AnnotationExistingPods, kruise.PodsInject},
		{kruise.AnnotationOnDelete, kruise.DeleteRemove},
		{kruise.AnnotationOnFailure, kruise.FailRollback},
		{kruise.AnnotationMinReady, "20"},
		{kruise.AnnotationDeadline, "120"},
	} {
		if h.chance(0.3) {
			next.notes[n.key] = n.value
		}
	}
	if h.chance(0.15) {
		next.notes[among(h, kruise.AnnotationPreGate, kruise.AnnotationPostGate)] = "drained=yes"
	}
	if !h.deleted {
		h.want(next)
	}
}

func (h *havoc) delete() {
	if !h.deleted {
		h.logf("the set is deleted")
		h.set, h.deleted, h.charged = nil, true, map[string]bool{}
		h.trim()
	}
}

// restartAgent has everything read from the disk, and nothing seen yet.
func (h *havoc) restartAgent() {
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
		text, err := json.Marshal(p.has)
		require.NoError(h.t, err)
		p.has = nil
		require.NoError(h.t, json.Unmarshal(text, &p.has))
		h.compose(p)
	}
}

// look has a pod reported as it is now.
func (h *havoc) look() {
	if name, ok := h.somebody(); ok {
		h.see(name)
	}
}

func (h *havoc) see(name string) {
	m := h.member(h.pods[name])
	h.reports[name] = &report{member: m, caught: true}
	// What took over has what the other one served.
	if m.Has == nil {
		return
	}
	for base, s := range m.Has.Hot {
		if s.Phase == pod.SlotReverting { // what was handed over then does not come back
			continue
		}
		for i, slot := range slotsOf(base) {
			r := h.pods[name].running[slot]
			other := h.pods[name].running[slotsOf(base)[1-i]]
			if m.Containers[slot].Ready && number(r.version) > number(r.alt) && other.version == r.alt && r.alt != "0" {
				h.left[name+"/"+slotsOf(base)[1-i]] = true
			}
		}
	}
}

// pass decides by what was reported, and takes what was decided.
func (h *havoc) pass() { h.step() }

// reported is a pod as the agent knows it: what it has now, and what was seen last.
func (h *havoc) reported(name string) sidecarset.Member {
	p := h.pods[name]
	r := h.reports[name]
	if r == nil {
		r = &report{}
	}
	m := r.member
	m.Pod, m.Ended, m.Idle, m.UpToDate, m.Has = p.user, p.ended, p.idle, r.caught, nil
	if has, ok := p.has[setName]; ok {
		m.Has = &has
	}
	if m.Containers == nil {
		m.Containers = map[string]sidecarset.Seen{}
	}
	return m
}
