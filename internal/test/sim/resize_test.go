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

// addResources sometimes gives a container requests, limits and a resize policy. It ignores the QoS class, because resize
// admission is not modeled.
func (u *user) addResources(c *corev1.Container, neverRestarts bool) {
	w := u.w
	if w.chance(0.4) {
		return
	}
	u.resize(c)
	if neverRestarts || !w.chance(0.4) {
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

// editResources resizes a random container that has limits.
func (u *user) editResources(p *corev1.Pod) {
	var list []*corev1.Container
	visitContainers(&p.Spec, func(c *corev1.Container, _ *string) {
		if c.Resources.Limits != nil {
			list = append(list, c)
		}
	})
	if len(list) > 0 {
		u.resize(pick(u.w, list))
	}
}

// initResources applies the spec's resources to a new container.
func (c *container) initResources() {
	c.applied = pod.ResourcesOf(&c.spec.Resources)
	c.Made = c.applied.Encode()
	c.reportResources()
}

// reportResources copies the applied resources to the runtime status, as both containerd releases do.
func (c *container) reportResources() {
	c.Resources = &corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(c.applied.CPURequest, resource.DecimalSI)},
		Limits: corev1.ResourceList{
			corev1.ResourceCPU:    *resource.NewMilliQuantity(c.applied.CPULimit, resource.DecimalSI),
			corev1.ResourceMemory: *resource.NewQuantity(c.applied.MemoryLimit, resource.BinarySI),
		},
	}
}

// resizeContainer updates a container's resources. The runtime applies resizes in request order, so a superseded one
// has no effect.
func (m *nodeModel) resizeContainer(s *callScope, a runtime.ResizeRequest, reply func(error)) {
	spec, _ := pod.Find(&a.Pod.Spec, a.Name)
	m.resizes++
	seq := m.resizes
	m.issue(s, request{
		op: "resize container " + a.ID, uid: a.Pod.UID, timeout: callTimeout,
		latency: m.w.between(time.Millisecond, 100*time.Millisecond),
		effect: func(_ *call, finish func(error)) {
			c := m.container(a.ID)
			if c == nil {
				finish(callError(pod.ClassNotFound, "resize container "+a.ID))
				return
			}
			if seq < c.resizeSeq {
				finish(callError(pod.ClassUnknown, "resize container "+a.ID+": superseded by a later resize"))
				return
			}
			after := c.applied.With(a.Resource, pod.ResourcesOf(&spec.Resources))
			if m.w.now < c.highMemoryUntil && c.alive && after.LowersMemoryLimit(c.applied) {
				if !a.Shrinks {
					m.w.violate("INV-19", "the resize of %s lowers a limit below what is in use", a.ID)
				}
				finish(callError(pod.ClassUnknown, "resize container "+a.ID+": memory usage exceeds the new limit"))
				return
			}
			c.resizeSeq, c.applied = seq, after
			c.reportResources()
			m.w.logf("  %s has %v", c.ID, c.applied)
			finish(nil)
		},
		reply: reply,
	})
}

// resizeSandbox is a runtime call without effect on the model.
func (m *nodeModel) resizeSandbox(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "resize sandbox " + id, uid: uid, timeout: callTimeout, latency: m.w.between(time.Millisecond, 20*time.Millisecond),
		effect: func(_ *call, finish func(error)) { finish(nil) },
		reply:  reply,
	})
}

// raiseMemoryUsage temporarily raises a container's memory usage, so that its limit cannot be lowered.
func (c *chaos) raiseMemoryUsage() {
	list := c.runningContainers()
	if len(list) == 0 {
		return
	}
	x := pick(c.w, list)
	x.highMemoryUntil = c.w.now + c.w.between(time.Second, 3*time.Minute)
	c.w.logf("%s has high memory usage until %v", x.ID, x.highMemoryUntil)
}

// checkResize checks that a resize applies the allocated resources to a container that was observed running.
func (t *oracle) checkResize(k *worker, a plan.Action) {
	t.checkContainerObserved(k, a)
	if seen, _ := k.input.Observed.ByID(a.ID); seen.State != pod.StateRunning {
		t.w.violate("resize", "%s: %v, but the container is not running", k.uid, a)
	}
	if spec, _ := pod.Find(&k.input.Pod.Spec, a.Container); spec == nil || a.Resources != pod.ResourcesOf(&spec.Resources) {
		t.w.violate("resize", "%s: %v differs from the allocated resources", k.uid, a)
	}
}

// restartsToResize reports whether the resize policy requires a restart, given the container's initial and current
// resources.
func restartsToResize(c *container, spec *corev1.Container, rec pod.ContainerRecord) bool {
	want := pod.ResourcesOf(&spec.Resources)
	known := []pod.Resources{c.applied}
	if initial, ok := pod.DecodeResources(c.Made); ok {
		known = append(known, initial)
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

// checkResources checks that a running container has its desired resources (INV-19). Adopted pods are exempt: their resizes were
// lost with the record, so the agent cannot detect a revert to the initial resources.
func (w *simulation) checkResources(k *worker, c *corev1.Container, running *container) {
	if w.oracle.pod(k.uid).recordLost || running.createdExternally || w.now < running.highMemoryUntil+time.Minute {
		return
	}
	if want := pod.ResourcesOf(&c.Resources); running.applied != want {
		w.violate("INV-19", "%s of %s has %v instead of %v: %+v\n%v", running.ID, k.uid, running.applied, want, k.rec().Containers[c.Name].Applied, k.lastPlan)
	}
}
