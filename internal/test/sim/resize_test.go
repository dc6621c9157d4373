package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// sizes gives a container requests and limits, and sometimes a policy that asks
// for a restart. The class of a pod is not looked at here: who grants resizes is
// not part of the model.
func (u *user) sizes(c *corev1.Container, never bool) {
	w := u.w
	if w.chance(0.4) {
		return
	}
	u.resize(c)
	if never || !w.chance(0.4) {
		return
	}
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		c.ResizePolicy = append(c.ResizePolicy, corev1.ContainerResizePolicy{
			ResourceName: name, RestartPolicy: pick(w, []corev1.ResourceResizeRestartPolicy{corev1.NotRequired, corev1.RestartContainer}),
		})
	}
}

// resize changes cpu, memory or both.
func (u *user) resize(c *corev1.Container) {
	w := u.w
	list := corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewMilliQuantity(100*(1+w.rng.Int64N(4)), resource.DecimalSI),
		corev1.ResourceMemory: *resource.NewQuantity((1+w.rng.Int64N(4))<<26, resource.BinarySI),
	}
	if old := c.Resources.Limits; old != nil {
		switch w.rng.IntN(3) {
		case 0:
			list[corev1.ResourceCPU] = old[corev1.ResourceCPU]
		case 1:
			list[corev1.ResourceMemory] = old[corev1.ResourceMemory]
		}
	}
	c.Resources = corev1.ResourceRequirements{Requests: list, Limits: list}
}

// editSizes changes the sizes of one container that has any.
func (u *user) editSizes(p *corev1.Pod) {
	var list []*corev1.Container
	visit(&p.Spec, func(c *corev1.Container, _ *string) {
		if c.Resources.Limits != nil {
			list = append(list, c)
		}
	})
	if len(list) > 0 {
		u.resize(pick(u.w, list))
	}
}

// make gives an instance what its pod says when it is made.
func (c *container) makeSizes() {
	c.has = pod.ResourcesOf(&c.spec.Resources)
	c.Made = c.has.Encode()
	c.report()
}

// report is what the runtime says of an instance, which both releases of
// containerd do.
func (c *container) report() {
	c.Resources = &corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(c.has.CPURequest, resource.DecimalSI)},
		Limits: corev1.ResourceList{
			corev1.ResourceCPU:    *resource.NewMilliQuantity(c.has.CPULimit, resource.DecimalSI),
			corev1.ResourceMemory: *resource.NewQuantity(c.has.MemoryLimit, resource.BinarySI),
		},
	}
}

// resizeContainer changes what a container has. The runtime does that for one
// container in the order in which it was asked, so one that is late has no effect.
func (m *machine) resizeContainer(s *scope, a runtime.ResizeRequest, reply func(error)) {
	spec, _ := pod.Find(&a.Pod.Spec, a.Name)
	m.resizes++
	turn := m.resizes
	m.issue(s, request{
		what: "resize container " + a.ID, uid: a.Pod.UID, timeout: callTimeout,
		takes: m.w.between(time.Millisecond, 100*time.Millisecond),
		effect: func(_ *call, finish func(error)) {
			c := m.container(a.ID)
			if c == nil {
				finish(callError(pod.ClassNotFound, "resize container "+a.ID))
				return
			}
			if turn < c.resized {
				finish(callError(pod.ClassUnknown, "resize container "+a.ID+": it is too late"))
				return
			}
			after := c.has.With(a.Resource, pod.ResourcesOf(&spec.Resources))
			if m.w.now < c.hungry && c.alive && after.Shrinks(c.has) {
				if !a.Shrinks {
					m.w.violate("INV-19", "the resize of %s lowers a limit below what is in use", a.ID)
				}
				finish(callError(pod.ClassUnknown, "resize container "+a.ID+": it uses more"))
				return
			}
			c.resized, c.has = turn, after
			c.report()
			m.w.logf("  %s has %v", c.ID, c.has)
			finish(nil)
		},
		reply: reply,
	})
}

// resizeSandbox tells the runtime, which keeps no account of it.
func (m *machine) resizeSandbox(s *scope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		what: "resize sandbox " + id, uid: uid, timeout: callTimeout, takes: m.w.between(time.Millisecond, 20*time.Millisecond),
		effect: func(_ *call, finish func(error)) { finish(nil) },
		reply:  reply,
	})
}

// gorge makes a container use so much memory that its limit cannot shrink for a
// while.
func (c *chaos) gorge() {
	list := c.aliveOnes()
	if len(list) == 0 {
		return
	}
	x := pick(c.w, list)
	x.hungry = c.w.now + c.w.between(time.Second, 3*time.Minute)
	c.w.logf("%s uses much memory until %v", x.ID, x.hungry)
}

// resizing checks that only what is in the view and runs is resized.
func (t *truth) resizing(k *worker, a plan.Action) {
	t.existed(k, a)
	if seen, _ := k.input.Observed.ByID(a.ID); seen.State != pod.StateRunning {
		t.w.violate("resize", "%s: %v, and it does not run", k.uid, a)
	}
	if spec, _ := pod.Find(&k.input.Pod.Spec, a.Container); spec == nil || a.Resources != pod.ResourcesOf(&spec.Resources) {
		t.w.violate("resize", "%s: %v is not what was granted", k.uid, a)
	}
}

// restartsToResize reports whether the policy of a container asks for a restart,
// given what it was made with and what it has.
func restartsToResize(c *container, spec *corev1.Container, rec pod.ContainerRecord) bool {
	want := pod.ResourcesOf(&spec.Resources)
	known := []pod.Resources{c.has}
	if made, ok := pod.DecodeResources(c.Made); ok {
		known = append(known, made)
	}
	if g := rec.Applied; g != nil && g.ID == c.ID {
		known = append(known, g.Resources)
	}
	for _, p := range spec.ResizePolicy {
		for _, have := range known {
			if p.RestartPolicy == corev1.RestartContainer && !have.Same(p.ResourceName, want) {
				return true
			}
		}
	}
	return false
}

// fits checks the end of all resizes: what runs has what its pod says (INV-19).
// After the record was lost nobody knows what a container was given since it was
// made, and an edit back to that goes unnoticed.
func (w *world) fits(k *worker, c *corev1.Container, has *container) {
	if w.truth.of(k.uid).adopted || has.intruder || w.now < has.hungry+time.Minute {
		return
	}
	if want := pod.ResourcesOf(&c.Resources); has.has != want {
		w.violate("INV-19", "%s of %s has %v instead of %v: %+v\n%v", has.ID, k.uid, has.has, want, k.rec().Containers[c.Name].Applied, k.newest)
	}
}
