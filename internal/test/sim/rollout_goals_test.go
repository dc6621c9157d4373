package sim

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// begin gives the sets a few pods to start with.
func (r *rollouts) begin() {
	if r == nil {
		return
	}
	for range 1 + r.rng.IntN(3) {
		r.w.chaos.add()
	}
}

// account keeps the books of which pods are available, and which of them a rollout still
// holds.
func (r *rollouts) account(p *rolled) {
	up := r.available(p)
	if up && !p.up {
		p.since = r.w.now
	}
	p.up = up
	r.recordProven(p)
	for name := range p.charged {
		if t := r.w.truth.of(p.uid); t.stop != nil || t.paused || up && r.atRest(p, p.specs, r.wishOf(name)) {
			delete(p.charged, name)
		}
	}
}

func (r *rollouts) wishOf(name string) *wish {
	return r.wishes[slices.IndexFunc(r.wishes, func(s *wish) bool { return s.name == name })]
}

// available says that a pod serves its users: all that counts of it is ready.
func (r *rollouts) available(p *rolled) bool {
	t := r.w.truth.of(p.uid)
	if t.stop != nil || t.paused || t.shown != "" {
		return false
	}
	ready := func(c *corev1.Container) bool {
		x := r.newest(p.uid, c.Name)
		if x == nil || !x.alive || !r.boxReady(x) {
			return false
		}
		return c.Image == emptyImage || r.w.truth.isReady(x)
	}
	for i := range p.specs.Spec.InitContainers {
		if c := &p.specs.Spec.InitContainers[i]; pod.IsSidecar(c) && !ready(c) {
			return false
		}
	}
	for i := range p.specs.Spec.Containers {
		if !ready(&p.specs.Spec.Containers[i]) {
			return false
		}
	}
	return true
}

func (r *rollouts) boxReady(c *container) bool {
	box := r.w.machine.sandbox(c.SandboxID)
	return box != nil && box.Ready
}

// atRest says that what a pod has of a set runs as specs have it, and that no hot upgrade
// is under way.
func (r *rollouts) atRest(p *rolled, specs *corev1.Pod, s *wish) bool {
	for _, pair := range factsOf(specs) {
		if r.setOf(pair[0].base) == s && !pair[0].empty && !pair[1].empty {
			return false
		}
	}
	for _, list := range [][]corev1.Container{specs.Spec.InitContainers, specs.Spec.Containers} {
		for i := range list {
			c := &list[i]
			if r.setOf(c.Name) != s {
				continue
			}
			if x := r.newest(p.uid, c.Name); x == nil || !pod.SameHash(x.Hash, pod.ContainerHash(c)) {
				return false
			}
		}
	}
	return true
}

// has says whether a pod, as it is written, has what a set asks for now: of each container
// the image and the program, in the slot that is newer. injected is false where it has
// nothing of the set.
func (s *wish) has(p *corev1.Pod) (newest, injected bool) {
	newest = true
	facts := factsOf(p)
	for i := range s.containers {
		c := &s.containers[i]
		name := c.Name
		if c.hot {
			pair := facts[c.Name]
			if len(pair) != 2 {
				newest = false
				continue
			}
			name = pair[0].name
			if pair[1].own > pair[0].own {
				name = pair[1].name
			}
		}
		spec, _ := pod.Find(&p.Spec, name)
		if spec == nil {
			newest = false
			continue
		}
		injected = true
		newest = newest && spec.Image == c.Image && slices.Equal(spec.Args, c.Args)
	}
	return newest, injected
}

func (s *wish) matches(p *corev1.Pod) bool { return !s.gone && p.Labels[s.label] == "yes" }

// stepped checks the budget when a step is written that takes a pod to the newest version: the
// set lets it, and no more pods are away than may be.
func (r *rollouts) stepped(p *rolled, s *wish, before *corev1.Pod) {
	if s == nil || !s.matches(p.specs) {
		return
	}
	was, had := s.has(before)
	if is, has := s.has(p.specs); !is || was || !has || takesBack(factsOf(before), factsOf(p.specs)) {
		return
	}
	if s.strategy.Paused && had {
		r.w.violate("SidecarSets", "%s comes to another version of %s, which is paused", p.uid, s.name)
	}
	if s.strategy.Type == kruise.NotUpdate {
		r.w.violate("SidecarSets", "%s comes to another version of %s, which is not to update", p.uid, s.name)
	}
	r.checkUnproven(p, s)
	if !p.up || r.w.now-p.since < stale || r.w.truth.of(p.uid).trouble >= r.w.now-stale || p.charged[s.name] {
		return // it was not available, so it costs nothing
	}
	if !r.atRest(p, before, r.wishOf(s.name)) {
		return // nor does what was on its way to another version
	}
	p.charged[s.name] = true
	matched, old, away := 0, 0, 0
	for _, k := range r.w.agent.currents() {
		other := r.pods[k.uid]
		if other == nil || !s.matches(other.specs) {
			continue
		}
		newest, injected := s.has(other.specs)
		if !injected && s.notes[kruise.AnnotationExistingPods] != kruise.PodsInject {
			continue
		}
		matched++
		if !newest {
			old++
		}
		if other.charged[s.name] {
			away++
		}
	}
	if allowed := sidecarset.MaxUnavailable(s.strategy.MaxUnavailable, matched); away > max(allowed, 0) {
		r.w.violate("SidecarSets", "%s is taken to another version of %s: %d of %d pods are away, and %d may be", p.uid, s.name, away, matched, allowed)
	}
	if keep := sidecarset.Partition(s.strategy.Partition, matched); old < keep {
		r.w.violate("SidecarSets", "%s is taken to another version of %s: %d of %d pods stay, and %d are to", p.uid, s.name, old, matched, keep)
	}
}

// takesBack says that a hot upgrade is given up: what serves may be the newest version by
// then, if that is wanted again.
func takesBack(before, now map[string][]fact) bool {
	for base, old := range before {
		for i, f := range now[base] {
			if f.empty && old[i].own > old[1-i].own {
				return true
			}
		}
	}
	return false
}

// takenBack checks that a pod is not taken back from a version with which it has been
// ready for long.
func (r *rollouts) takenBack(p *rolled, has pod.Sidecars) {
	before := p.refused
	p.refused = map[string]string{}
	for _, name := range sortedKeys(has) {
		p.refused[name] = has[name].Refused
		s := r.wishOf(name)
		if has[name].Refused == "" || has[name].Refused == before[name] || p.specs == nil || p.strange() || r.w.truth.of(p.uid).trouble >= r.w.now-stale {
			continue
		}
		known := stale
		if text := s.notes[kruise.AnnotationMinReady]; text != "" {
			known += mustDuration(text + "s")
		}
		if p.up && r.w.now-p.since > known && r.atRest(p, p.specs, s) && r.w.now-r.newestOf(p, s) > known {
			r.w.violate("SidecarSets", "%s is taken back from version %s, and it has been ready with it", p.uid, has[name].Refused)
		}
	}
}

// newestOf returns when the newest container began that a pod has of a set.
func (r *rollouts) newestOf(p *rolled, s *wish) (at moment) {
	for _, run := range r.w.truth.of(p.uid).runs {
		if r.setOf(run.c.Name) == s {
			at = max(at, run.began)
		}
	}
	return at
}

// rolledBack says that a pod does not get the newest version of a set, since it did not
// become ready with it.
func (r *rollouts) rolledBack(p *rolled, s *wish) bool {
	latest, _ := r.w.agent.view(s.name).Revisions.Latest()
	return p.refused[s.name] == latest.Name
}

// goals checks the end: every pod has what the sets ask for, or holds for a reason.
func (r *rollouts) goals() {
	if r == nil {
		return
	}
	for _, key := range sortedByKey(r.w.user.wanted) {
		k := r.w.agent.current(key)
		if k == nil || r.w.agent.uninjectable(key) {
			continue
		}
		p, t := r.pods[k.uid], r.w.truth.of(k.uid)
		if k.rec().Phase != pod.PhaseSyncing || t.paused || t.intruded || p.strange() || r.unsettled(k) {
			continue
		}
		for _, s := range r.wishes {
			if !r.heldUp(k, s) && !r.over(k, s) {
				r.goal(k, p, s)
			}
		}
	}
}

// heldUp says that a set has to wait for what another one gave the pod and cannot run: a
// native sidecar holds up everything, and any container the swaps of a pod that has one
// after the other.
func (r *rollouts) heldUp(k *worker, s *wish) bool {
	blocks := func(c corev1.Container) bool { return r.setOf(c.Name) != s && r.excuses(&c) }
	return slices.ContainsFunc(k.pod().Spec.InitContainers, blocks) || pod.SwapsSerially(k.pod()) && slices.ContainsFunc(k.pod().Spec.Containers, blocks)
}

// unsettled says that a pod does not get to run all of its containers.
func (r *rollouts) unsettled(k *worker) bool {
	for _, box := range r.w.machine.sandboxes {
		if box.UID == k.uid && box.Ready {
			return r.w.stillInitializing(k, box)
		}
	}
	return true
}

func (r *rollouts) goal(k *worker, p *rolled, s *wish) {
	newest, injected := s.has(p.specs)
	// Some pods cannot be changed in that way.
	blocked := r.w.agent.blocked(s.name, pod.KeyOf(k.pod()))
	comes := r.healed && s.matches(p.specs) && !blocked && !r.waits(p, s)
	if !injected {
		if comes && s.notes[kruise.AnnotationExistingPods] == kruise.PodsInject {
			r.w.violate("SidecarSets", "%s has nothing of set %s, which is for it", k.uid, s.name)
		}
		return
	}
	for i := range s.containers {
		if s.containers[i].hot {
			r.serves(k, p, s, s.containers[i].Name)
		}
	}
	if comes && !newest && !s.unfit(p) && !r.rolledBack(p, s) {
		r.w.violate("SidecarSets", "%s does not come to the newest version of set %s: %s", k.uid, s.name, describe(p.specs))
	}
}

// serves checks that one slot has what is to be served, and that the other one is empty.
func (r *rollouts) serves(k *worker, p *rolled, s *wish, base string) {
	pair, there := factsOf(p.specs)[base]
	if !there {
		return
	}
	if s.matches(p.specs) && r.fails(p, s) {
		return // it holds until it gets another version, which goal judges
	}
	if pair[0].empty == pair[1].empty {
		r.w.violate("SidecarSets", "%s: a hot upgrade of %s does not end: %+v", k.uid, base, pair)
	}
	f := pair[0]
	if f.empty {
		f = pair[1]
	}
	c := r.newest(k.uid, f.name)
	if !p.mute[base] && c != nil && c.alive && !hopeless(c.Image) && c.slot != nil && !c.slot.serves && r.w.now-c.run.began > time.Minute {
		r.w.violate("SidecarSets", "%s: nobody serves as %s: %s was told %d/%d", k.uid, base, c.ID, c.slot.own, c.slot.other)
	}
}

// fails says that a container which a pod has of a set cannot work.
func (r *rollouts) fails(p *rolled, s *wish) bool {
	return slices.ContainsFunc(p.specs.Spec.Containers, func(c corev1.Container) bool { return r.setOf(c.Name) == s && r.excuses(&c) })
}

// over says that a container of a set ended and is not to run again, so that nothing can
// take over from it or in its place.
func (r *rollouts) over(k *worker, s *wish) bool {
	return slices.ContainsFunc(k.pod().Spec.Containers, func(c corev1.Container) bool {
		known := k.rec().Containers[c.Name]
		return r.setOf(c.Name) == s && known.Running == "" && known.Exit != nil && known.Replacing != known.Exit.ContainerID &&
			!pod.ShouldRestart(&k.pod().Spec, &c, known.Exit.ExitCode)
	})
}

// unfit says that a pod runs another program than the set asks for, and that the set does
// not change programs while pods run.
func (s *wish) unfit(p *rolled) bool {
	if s.notes[kruise.AnnotationUpdateScope] == kruise.ScopeContainer {
		return false
	}
	for i := range s.containers {
		for _, name := range []string{s.containers[i].Name, s.containers[i].Name + "-1", s.containers[i].Name + "-2"} {
			if c, _ := pod.Find(&p.specs.Spec, name); c != nil && !slices.Equal(c.Args, s.containers[i].Args) {
				return true
			}
		}
	}
	return false
}

// waits says that a pod waits for others, which use up what may be away.
func (r *rollouts) waits(p *rolled, s *wish) bool {
	matched, away := 0, 0
	for _, k := range r.w.agent.currents() {
		if r.pods[k.uid] == nil || !s.matches(r.pods[k.uid].specs) {
			continue
		}
		matched++
		if other := r.pods[k.uid]; other != p && (!other.up || r.w.now-other.since < stale || r.rolledBack(other, s)) {
			away++
		}
	}
	return away >= sidecarset.MaxUnavailable(s.strategy.MaxUnavailable, matched)
}

// excuses says that a container of a set cannot run, or cannot become ready, whatever is
// done: that it has this version is judged by goal.
func (r *rollouts) excuses(c *corev1.Container) bool {
	return r != nil && r.setOf(c.Name) != nil && (hopeless(c.Image) || strings.HasPrefix(c.Image, "bad"))
}

// stuck says that the set gave a pod a native sidecar that holds up everything, or that
// containers which are swapped one after the other wait for one that never ends.
func (r *rollouts) stuck(k *worker) bool {
	for i := range k.pod().Spec.InitContainers {
		if r.excuses(&k.pod().Spec.InitContainers[i]) {
			return true
		}
	}
	return pod.SwapsSerially(k.pod()) && slices.ContainsFunc(k.pod().Spec.Containers, func(c corev1.Container) bool { return r.excuses(&c) })
}
