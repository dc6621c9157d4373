package sim

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// sets stand for SidecarSets: they put containers into pods that run, change them and
// take them away again, at any moment. They are on a disk of their own, as manifests
// are. They draw from a source of their own, and only some histories have them, so that
// the others are what they were.
type sets struct {
	w     *world
	rng   *rand.Rand
	into  map[types.NamespacedName][]corev1.Container
	marks map[types.NamespacedName]int // how often that was changed
	// has is what each pod got of it, and given the mark of that.
	has   map[types.UID][]corev1.Container
	given map[types.UID]int
	count int
}

// TestInjections runs histories in which containers are put into pods, changed and taken
// away again. See TestSimulator.
func TestInjections(t *testing.T) {
	playHistories(t, defaultSeeds/2, withInjections)
}

func newSets(w *world, seed uint64) *sets {
	return &sets{
		w: w, rng: rand.New(rand.NewPCG(seed, 0x5e75)), //nolint:gosec // a history has to be repeatable
		into: map[types.NamespacedName][]corev1.Container{}, marks: map[types.NamespacedName]int{}, has: map[types.UID][]corev1.Container{}, given: map[types.UID]int{},
	}
}

// start lets the sets change until the last fault.
func (s *sets) start() {
	if s == nil {
		return
	}
	s.w.after(time.Duration(s.rng.Int64N(int64(time.Minute))), func() {
		if s.w.chaos.on {
			s.change()
			s.start()
		}
	})
}

// change changes what one pod gets.
func (s *sets) change() {
	keys := sortedByKey(s.w.user.wanted)
	if len(keys) == 0 {
		return
	}
	key := keys[s.rng.IntN(len(keys))]
	list := slices.Clone(s.into[key])
	name := []string{"mesh", "logs", "seed"}[s.rng.IntN(3)]
	i := slices.IndexFunc(list, func(c corev1.Container) bool { return c.Name == name })
	switch {
	case i < 0:
		list = append(list, s.container(name))
	case s.rng.IntN(3) == 0:
		list = slices.Delete(list, i, i+1)
	default:
		list[i] = s.container(name)
	}
	s.into[key] = list
	s.marks[key]++
	s.w.logf("sets put into %s: %s", key, describe(&corev1.Pod{Spec: corev1.PodSpec{Containers: list, TerminationGracePeriodSeconds: new(int64)}}))
	if a := s.w.agent; a != nil {
		s.w.after(time.Duration(s.rng.Int64N(int64(300*time.Millisecond))), a.deliver)
	}
}

// container makes a version of an injected container. All of them run for as long as
// the pod has them.
func (s *sets) container(name string) corev1.Container {
	s.count++
	programs := [][]string{{"forever"}, {"forever~2s=0"}, {"forever!"}, {"40s:1", "forever"}}
	c := corev1.Container{
		Name: name, Image: []string{"good-a", "good-b", "slow-d"}[s.rng.IntN(3)], Args: programs[s.rng.IntN(len(programs))],
		Env:           []corev1.EnvVar{{Name: pod.InjectedEnv, Value: pod.VariableTrue}, {Name: "VERSION", Value: strconv.Itoa(s.count)}},
		RestartPolicy: new(corev1.ContainerRestartPolicyAlways),
	}
	return c
}

// effective is a pod as its worker gets it: with what the sets put into it. One that ends is
// left alone.
func (s *sets) effective(p *corev1.Pod, ends bool) *corev1.Pod {
	if s == nil {
		return p
	}
	if _, had := s.given[p.UID]; !had || !ends {
		s.has[p.UID], s.given[p.UID] = s.into[pod.KeyOf(p)], s.marks[pod.KeyOf(p)]
	}
	p = p.DeepCopy()
	for i, c := range s.has[p.UID] {
		switch {
		case c.Name == "seed":
			p.Spec.InitContainers = append(p.Spec.InitContainers, c)
		case i%2 == 0:
			p.Spec.Containers = append([]corev1.Container{c}, p.Spec.Containers...)
		default:
			p.Spec.Containers = append(p.Spec.Containers, c)
		}
	}
	return p
}

// changed reports whether a pod is to get something else than it has.
func (s *sets) changed(k *worker) bool {
	return s != nil && k.rec().Stop == nil && s.given[k.uid] != s.marks[pod.KeyOf(k.wanted)]
}

// forgotten notes that the agent forgot a container that was taken away, and all of
// whose instances are gone: what comes under its name is a new one.
func (t *truth) forgotten(k *worker, p *podTruth, before, after pod.Record) {
	for name, cr := range after.Containers {
		old := before.Containers[name]
		if pod.KindOf(&k.pod().Spec, name) != pod.KindUnknown || old.Exit == nil || cr.Exit != nil {
			continue
		}
		p.runs = slices.DeleteFunc(p.runs, func(r *run) bool { return r.c.Name == name && r.over })
		delete(p.waits, name)
	}
}

// injectedOrder: what the sets put into a pod ends after the containers of the pod
// itself.
func (t *truth) injectedOrder(k *worker, c *container, what string) {
	if spec, _ := pod.Find(&k.input.Pod.Spec, c.Name); spec == nil || !pod.Injected(spec) {
		return
	}
	for _, other := range t.alive(k.uid) {
		spec, kind := pod.Find(&k.input.Pod.Spec, other.Name)
		view, planned := k.input.Observed.ByID(other.ID)
		if planned && view.State != pod.StateCreated && kind == pod.KindNormal && !pod.Injected(spec) {
			t.w.violate("INV-9", "%s: %s while %s (%s) runs", k.uid, what, other.ID, other.Name)
		}
	}
}
