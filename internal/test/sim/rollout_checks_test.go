package sim

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// stale is how old what an agent knows of a container can be: an event that is lost, a
// relist and a look that takes long.
const stale = 90 * time.Second

// stepsMax is how many steps of sets a pod takes in a minute at most.
const stepsMax = 60

// rolled is the truth about what sets do to one pod.
type rolled struct {
	uid types.UID
	// specs is the pod as it is on the disk.
	specs *corev1.Pod
	user  *corev1.Pod
	// wrote is all that was ever written of slots, numbers what a number was given to,
	// and top the newest number, by container.
	wrote   map[fact]bool
	numbers map[string]map[int64]string
	top     map[string]int64
	// charged are the sets whose rollout took the pod away from its users.
	charged map[string]bool
	// proven are the sets whose current version has worked in the pod.
	proven map[string]bool
	// mute are containers that nobody serves as because the one that did had taken over
	// and was not known to be ready when it was taken back.
	mute map[string]bool
	// early are containers whose upgrade began, or was taken back, when what serves was not
	// known to run: nobody can know what that is told of itself as it starts.
	early map[string]bool
	// refused are versions that were taken back, by set.
	refused map[string]string
	// up says that the pod is available, since when.
	up    bool
	since moment
	lost  bool // its record was lost once
	// steps are those since minute.
	minute moment
	steps  int
}

// strange says that others had a hand in the pod: what is known of it may be wrong.
func (p *rolled) strange() bool { return p == nil || p.lost }

func (r *rollouts) stateLost() {
	if r == nil {
		return
	}
	for _, p := range r.pods {
		p.lost = true
	}
}

// lost notes that the state file has nothing of a pod any more.
func (r *rollouts) lost(uid types.UID) {
	if r != nil && r.pods[uid] != nil {
		r.pods[uid].lost = true
	}
}

// delivers notes which sets an agent knows.
func (r *rollouts) delivers() {
	for _, s := range r.wishes {
		before := r.delivered[s.name]
		r.delivered[s.name] = s.clone()
		if before != nil && before.gone == s.gone && sameContainers(before, s) {
			continue
		}
		for _, p := range r.pods {
			delete(p.charged, s.name) // what is on its way to another version costs nothing
		}
	}
}

func sameContainers(a, b *wish) bool {
	return slices.EqualFunc(a.containers, b.containers, func(x, y wished) bool {
		return x.Name == y.Name && x.Image == y.Image && slices.Equal(x.Args, y.Args)
	})
}

// committed holds what is written of a pod against what was written before.
func (r *rollouts) committed(in pod.Instance) {
	if r == nil {
		return
	}
	p := r.pods[in.Pod.UID]
	if p == nil {
		p = &rolled{
			uid: in.Pod.UID, wrote: map[fact]bool{}, numbers: map[string]map[int64]string{}, top: map[string]int64{}, charged: map[string]bool{}, mute: map[string]bool{}, early: map[string]bool{},
			proven: map[string]bool{}, lost: r.w.truth.of(in.Pod.UID).adopted,
		}
		r.pods[in.Pod.UID] = p
	}
	before, user := p.specs, p.user
	r.takenBack(p, in.Sidecars)
	p.specs, p.user = in.Pod, in.User
	facts := factsOf(in.Pod)
	for base := range p.numbers {
		if facts[base] == nil { // it was taken away: what comes under its name is a new one
			delete(p.numbers, base)
			delete(p.top, base)
		}
	}
	for base, pair := range facts {
		r.pairHolds(p, base, pair)
		for _, f := range pair {
			p.wrote[f] = true
		}
	}
	if before == nil || p.lost {
		return
	}
	old := factsOf(before)
	for _, base := range sortedKeys(facts) {
		if pair, there := old[base]; there {
			r.slotsMove(p, base, pair, facts[base], old)
		}
	}
	r.othersStay(p, before, user)
	for _, s := range r.wishes {
		r.stepped(p, r.delivered[s.name], before)
		if r.versionOf(before, s) != r.versionOf(p.specs, s) {
			delete(p.proven, s.name)
		}
	}
}

// factsOf returns what a pod says of its slots, both of each container.
func factsOf(p *corev1.Pod) map[string][]fact {
	out := map[string][]fact{}
	for i := range p.Spec.Containers {
		if f, ok := factOf(p, &p.Spec.Containers[i]); ok {
			out[f.base] = append(out[f.base], f)
		}
	}
	return out
}

// pairHolds checks what one write says of a container.
func (r *rollouts) pairHolds(p *rolled, base string, pair []fact) {
	if len(pair) != 2 {
		r.w.violate("SidecarSets", "%s: %s has %d slots", p.uid, base, len(pair))
	}
	a, b := pair[0], pair[1]
	if b.own > a.own {
		a, b = b, a // a is the newer one
	}
	standby := strings.Split(p.specs.Annotations[pod.StandbyAnnotation], ",")
	working := p.specs.Annotations[sidecarset.AnnotationWorking]
	switch {
	case a.empty:
		r.w.violate("SidecarSets", "%s: both slots of %s have the empty image", p.uid, base)
	case b.empty && (b.own != 0 || a.other != 0), a.own == 0, !b.empty && (b.own == 0 || a.own == b.own || a.other != b.own || b.other != a.own):
		r.w.violate("SidecarSets", "%s: the slots of %s do not know of each other: %+v", p.uid, base, pair)
	case !strings.Contains(working, `"`+base+`":"`+a.name+`"`):
		r.w.violate("SidecarSets", "%s: %s works of %s, and what is told is %s", p.uid, a.name, base, working)
	case slices.Contains(standby, a.name) && slices.Contains(standby, b.name), b.empty && !slices.Contains(standby, b.name):
		r.w.violate("SidecarSets", "%s: of the slots of %s those that do not count are %v", p.uid, base, standby)
	}
	for _, f := range pair {
		if f.empty || p.lost {
			continue
		}
		if p.numbers[base] == nil {
			p.numbers[base] = map[int64]string{}
		}
		of, given := p.numbers[base][f.own]
		if given && of != f.image || !given && f.own <= p.top[base] {
			r.w.violate("SidecarSets", "%s: number %d of %s was given before, to %s", p.uid, f.own, base, of)
		}
		p.numbers[base][f.own] = f.image
		p.top[base] = max(p.top[base], f.own)
	}
}

// slotsMove checks one step of a hot upgrade at the moment when it is written: the older
// slot is emptied when the newer one is ready, and nothing else ends one that serves.
func (r *rollouts) slotsMove(p *rolled, base string, old, now []fact, all map[string][]fact) {
	if old[0].hash != now[0].hash && old[1].hash != now[1].hash {
		r.w.violate("SidecarSets", "%s: both slots of %s change at once", p.uid, base)
	}
	for i := range now {
		begins := old[i].empty && !now[i].empty
		takenBack := !old[i].empty && now[i].empty && old[i].own > old[1-i].own
		if begins || takenBack {
			p.early[base] = !r.seesRunning(p.uid, old[1-i]) || takenBack && p.early[base]
		}
		if old[i].empty || old[1-i].empty || !now[i].empty || old[i].own > old[1-i].own {
			continue
		}
		// The older one makes way: the newer ones of all containers of the set have to work.
		set := r.setOf(base)
		for _, other := range sortedKeys(all) {
			if r.setOf(other) != set || all[other][0].empty || all[other][1].empty {
				continue
			}
			newer := all[other][0]
			if all[other][1].own > newer.own {
				newer = all[other][1]
			}
			r.worksFor(p, newer, set, now[i].name+" is emptied")
		}
	}
}

// seesRunning says that a slot runs as it is written, and that those who decide about sets
// know that.
func (r *rollouts) seesRunning(uid types.UID, f fact) bool {
	c := r.newest(uid, f.name)
	if c == nil || !c.alive || !pod.SameHash(c.Hash, f.hash) {
		return false
	}
	seen, _ := r.w.agent.reports[uid].Observed.ByID(c.ID)
	return seen.State == pod.StateRunning
}

// worksFor checks that a slot is ready, as far as an agent can know that, for as long as
// its set asks for.
func (r *rollouts) worksFor(p *rolled, f fact, set *wish, what string) {
	if r.w.truth.of(p.uid).trouble >= r.w.now-stale {
		return
	}
	c := r.newest(p.uid, f.name)
	// It may have taken over before its version was wanted again, under another number.
	again := c != nil && c.slot != nil && c.slot.serves && pod.SameHash(c.Hash, f.hash)
	if c == nil || c.slot == nil || c.slot.own != f.own && !again || !c.slot.was || !c.slot.ready && r.w.now-c.slot.until > stale {
		r.w.violate("SidecarSets", "%s: %s, and %s of the newer version is not ready: %+v", p.uid, what, f.name, c)
	}
	if want := set.notes[kruise.AnnotationMinReady]; want != "" && c.slot.ready && r.w.now-c.slot.since < mustDuration(want+"s")-time.Second {
		r.w.violate("SidecarSets", "%s: %s, and %s has been ready for %v alone", p.uid, what, f.name, r.w.now-c.slot.since)
	}
}

// wasReady says that a slot was ready once with the version that it runs.
func (r *rollouts) wasReady(uid types.UID, c *container) bool {
	return slices.ContainsFunc(r.w.truth.of(uid).runsOf(c.Name), func(o *run) bool { return o.c.slot != nil && o.c.slot.own == c.slot.own && o.c.slot.was })
}

// newest is the newest instance of a container that ran, nil when none did.
func (r *rollouts) newest(uid types.UID, name string) *container {
	runs := r.w.truth.of(uid).runsOf(name)
	if len(runs) == 0 {
		return nil
	}
	return runs[len(runs)-1].c
}

// setOf is the set that a container, or the slots of one, come from.
func (r *rollouts) setOf(name string) *wish {
	for _, s := range r.wishes {
		for i := range s.containers {
			if c := &s.containers[i]; name == c.Name || c.hot && (name == c.Name+"-1" || name == c.Name+"-2") {
				return s
			}
		}
	}
	return nil
}

// othersStay checks that a step changes what it has to: no container of the pod itself,
// and none whose image and program stay, but one that is started anew.
func (r *rollouts) othersStay(p *rolled, before, user *corev1.Pod) {
	visit(&p.specs.Spec, func(c *corev1.Container, _ *string) {
		was, _ := pod.Find(&before.Spec, c.Name)
		if was == nil || pod.ContainerHash(was) == pod.ContainerHash(c) || pod.SpecHash(user) != pod.SpecHash(p.user) {
			return
		}
		if r.setOf(c.Name) == nil {
			own, _ := pod.Find(&user.Spec, c.Name)
			if now, _ := pod.Find(&p.user.Spec, c.Name); own.Image == now.Image {
				r.w.violate("SidecarSets", "%s: %s of the pod itself is another one, and nobody asked for that", p.uid, c.Name)
			}
			return
		}
		again, _ := pod.Env(c, sidecarset.EnvAgain)
		had, _ := pod.Env(was, sidecarset.EnvAgain)
		if was.Image == c.Image && slices.Equal(was.Args, c.Args) && again == had {
			r.w.violate("SidecarSets", "%s: %s is another one, and its image and program are the same", p.uid, c.Name)
		}
	})
}

// check is what holds at every moment.
func (r *rollouts) check() {
	if r == nil {
		return
	}
	for _, uid := range r.w.truth.order {
		p := r.pods[uid]
		if p == nil {
			continue
		}
		empty := map[string]*container{}
		for _, c := range r.w.truth.alive(uid) {
			if c.slot == nil {
				continue
			}
			r.look(c)
			if !c.slot.empty {
				continue
			}
			if other := empty[c.slot.base]; other != nil && !p.strange() {
				r.w.violate("SidecarSets", "%s and %s of %s both run the empty image", other.ID, c.ID, uid)
			}
			empty[c.slot.base] = c
		}
		r.account(p)
	}
}

// restless checks that a pod comes to rest between the edits: each step follows from
// something that happened.
func (r *rollouts) restless(uid types.UID) {
	p := r.pods[uid]
	if p == nil {
		return
	}
	if r.w.now-p.minute > time.Minute {
		p.minute, p.steps = r.w.now, 0
	}
	if p.steps++; p.steps > stepsMax {
		r.w.violate("SidecarSets", "%s takes %d steps in a minute", uid, p.steps)
	}
}

// swaps checks the moment at which a container is told to end because another one takes
// its place: what serves ends only when another one does.
func (r *rollouts) swaps(k *worker, a plan.Action, c *container) {
	if r == nil || c.slot == nil || c.slot.empty || c.run.told || r.pods[k.uid].strange() || r.w.truth.of(k.uid).intruded {
		return
	}
	other := r.newest(k.uid, otherSlot(c.Name))
	if c.slot.serves {
		newer := other != nil && other.slot != nil && !other.slot.empty && other.slot.own < c.slot.own
		known := c.slot.ready && r.w.now-c.slot.since > stale && r.w.truth.of(k.uid).trouble < r.w.now-stale
		if r.pods[k.uid].early[c.slot.base] {
			return
		}
		// One that took over though another version was wanted by then is ended with its
		// upgrade, and the other slot is started anew.
		former := c.slot.own < r.pods[k.uid].top[c.slot.base]
		if !newer || known && !former {
			r.w.violate("SidecarSets", "%s: %v, and it serves", k.uid, a)
		}
		if !known {
			r.pods[k.uid].mute[c.slot.base] = true // it took over, and nobody could know
		}
	}
	// What is started anew with its image idles, since it was started beside a newer one.
	next, _ := pod.Find(&k.input.Pod.Spec, c.Name)
	if other != nil && other.slot != nil && c.slot.was && other.slot.own > c.slot.own && !r.wasReady(k.uid, other) && next.Image != c.Image {
		r.w.violate("SidecarSets", "%s: %v, and the other slot was never ready", k.uid, a)
	}
	for _, x := range r.w.truth.alive(k.uid) {
		spec, _ := pod.Find(&r.pods[k.uid].specs.Spec, x.Name)
		if x.Name == otherSlot(c.Name) && x.run.told && !pod.SameHash(x.Hash, pod.ContainerHash(spec)) {
			r.w.violate("SidecarSets", "%s: %v, and the other slot is on its way out", k.uid, a)
		}
	}
}

func otherSlot(name string) string {
	if base, first := strings.CutSuffix(name, "-1"); first {
		return base + "-2"
	}
	return strings.TrimSuffix(name, "-2") + "-1"
}
