package sim

import (
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// never is a moment that does not come.
const never = 1000 * time.Hour

// patient is how long a program waits for what another one serves.
const patient = 10 * time.Second

// slotProgram is the program in a slot of a hot upgrade: what it was told, and what it
// does.
type slotProgram struct {
	base string
	// own and other are the numbers that it was told of itself and of the other slot.
	own, other int64
	empty      bool
	// serves says that it has what both serve. It loses that to a newer one, for good.
	serves bool
	// ready says that it is ready, since when, and until when it last was.
	ready        bool
	since, until moment
	was          bool // ready once
}

// slot makes the program of a container from what it is told: nil when it is in no slot.
func (r *rollouts) slot(p *corev1.Pod, c *corev1.Container) *slotProgram {
	if r == nil {
		return nil
	}
	f, ok := factOf(p, c)
	if !ok {
		return nil
	}
	if one := r.pods[p.UID]; !one.strange() && !one.wrote[f] {
		r.w.violate("SidecarSets", "%s: %s is made as %+v, which was never written to the disk", p.UID, c.Name, f)
	}
	return &slotProgram{base: f.base, own: f.own, other: f.other, empty: f.empty}
}

// fact is what a pod says of one slot.
type fact struct {
	name, base, image string
	own, other        int64
	empty             bool
	hash              string
}

func factOf(p *corev1.Pod, c *corev1.Container) (fact, bool) {
	own, slotted := told(p, c, "SIDECARSET_VERSION")
	other, _ := told(p, c, "SIDECARSET_VERSION_ALT")
	return fact{
		name: c.Name, base: strings.TrimSuffix(strings.TrimSuffix(c.Name, "-1"), "-2"), image: c.Image, own: own, other: other,
		empty: c.Image == emptyImage, hash: pod.ContainerHash(c),
	}, slotted
}

// told reads a variable that refers to an annotation.
func told(p *corev1.Pod, c *corev1.Container, name string) (int64, bool) {
	for _, e := range c.Env {
		if e.Name != name || e.ValueFrom == nil {
			continue
		}
		_, key, _ := strings.Cut(e.ValueFrom.FieldRef.FieldPath, "'")
		n, err := strconv.ParseInt(p.Annotations[strings.TrimSuffix(key, "']")], 10, 64)
		return n, err == nil
	}
	return 0, false
}

// hopeless says that a program of an image never becomes ready.
func hopeless(image string) bool {
	return strings.HasPrefix(image, "crash") || strings.HasPrefix(image, "sick")
}

// begins lets the program of a container do its part.
func (r *rollouts) begins(c *container) {
	if r == nil {
		return
	}
	life := c.life
	r.w.failIfHopeless(c)
	s := c.slot
	if s == nil || s.empty {
		return
	}
	if s.own == 0 {
		r.w.violate("SidecarSets", "%s (%s of %s) runs %s and is told that it is the empty one", c.ID, c.Name, c.uid, c.Image)
	}
	if s.other > s.own {
		return // the older side, started again: it idles
	}
	at := c.upAt
	c.upAt = never
	r.w.at(at, func() {
		if c.life == life {
			r.takesOver(c, at+patient)
		}
	})
}

// takesOver gives a program what both slots serve: the other one hands it over to one that
// is newer, and else it has to be free, or the program ends.
func (r *rollouts) takesOver(c *container, until moment) {
	for _, other := range r.w.truth.alive(c.uid) {
		if other == c || other.slot == nil || other.slot.base != c.slot.base || !other.slot.serves {
			continue
		}
		if c.slot.other > 0 {
			other.slot.serves = false
			continue
		}
		life := c.life
		r.w.after(time.Second, func() {
			switch {
			case c.life != life:
			case r.w.now < until:
				r.takesOver(c, until)
			default:
				c.run.itself = true
				r.w.machine.end(c, 1, "")
			}
		})
		return
	}
	c.slot.serves, c.upAt = true, r.w.now
	if p := r.pods[c.uid]; p != nil {
		// One that was told to end by then takes over for the rest of its grace, and nobody after it.
		p.mute[c.slot.base] = c.run.told && c.slot.other > 0
	}
	r.w.logf("  %s (%s of %s) serves", c.ID, c.Name, c.uid)
}

func (r *rollouts) ends(c *container) {
	if s := c.slot; s != nil {
		if s.ready {
			s.until = r.w.now
		}
		s.serves, s.ready = false, false
	}
}

// look notes which slots are ready now.
func (r *rollouts) look(c *container) {
	s := c.slot
	now := r.w.truth.isReady(c)
	switch {
	case now && !s.ready:
		s.since, s.was = r.w.now, true
	case !now && s.ready:
		s.until = r.w.now
	}
	s.ready = now
}

// isReady says that a container is, by its probes and its hook.
func (t *truth) isReady(c *container) bool {
	if !c.alive || c.run == nil {
		return false
	}
	if h := pod.HookOf(c.spec, pod.PostStart); h != nil {
		call, kept := c.run.hooks[pod.PostStart], t.of(c.uid).record.Containers[c.Name].PostStart
		// One that was about to begin when the agent died counts as done.
		cutOff := call == nil && kept.ContainerID == c.ID && (kept.Stage == pod.HookStarted || kept.Stage == pod.HookDone)
		if !cutOff && (call == nil || !call.replied || parseStep(h.Exec.Command[0]).code != 0) {
			return false
		}
	}
	return (c.spec.StartupProbe == nil || c.run.judged.Startup == pod.Passed) && (c.spec.ReadinessProbe == nil || c.run.judged.Readiness == pod.Passed)
}
