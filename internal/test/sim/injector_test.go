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

// injector adds, changes and removes injected containers of running pods at random times, bypassing the pod manager.
// Its state survives all faults. It has its own random source, so that it does not affect other simulations.
type injector struct {
	w          *simulation
	rng        *rand.Rand
	desired    map[types.NamespacedName][]corev1.Container
	generation map[types.NamespacedName]int // incremented on each change
	// The containers that each pod has received, and their generation.
	applied           map[types.UID][]corev1.Container
	appliedGeneration map[types.UID]int
	count             int
}

// TestInjections adds, changes and removes injected containers in running pods. See TestSimulator.
func TestInjections(t *testing.T) {
	runSeeds(t, defaultSeeds/2, withInjections)
}

func newInjector(w *simulation, seed uint64) *injector {
	return &injector{
		w: w, rng: rand.New(rand.NewPCG(seed, 0x5e75)),
		desired: map[types.NamespacedName][]corev1.Container{}, generation: map[types.NamespacedName]int{}, applied: map[types.UID][]corev1.Container{}, appliedGeneration: map[types.UID]int{},
	}
}

// start schedules random changes until fault injection stops.
func (s *injector) start() {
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

// change adds, replaces or removes one injected container of a random pod.
func (s *injector) change() {
	keys := sortedByKey(s.w.user.desired)
	if len(keys) == 0 {
		return
	}
	key := keys[s.rng.IntN(len(keys))]
	list := slices.Clone(s.desired[key])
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
	s.desired[key] = list
	s.generation[key]++
	s.w.logf("injected into %s: %s", key, describePod(&corev1.Pod{Spec: corev1.PodSpec{Containers: list, TerminationGracePeriodSeconds: new(int64)}}))
	if a := s.w.agent; a != nil {
		s.w.after(time.Duration(s.rng.Int64N(int64(300*time.Millisecond))), a.sendManifests)
	}
}

// container returns a new version of an injected container, which always restarts.
func (s *injector) container(name string) corev1.Container {
	s.count++
	programs := [][]string{{"forever"}, {"forever~2s=0"}, {"forever!"}, {"40s:1", "forever"}}
	c := corev1.Container{
		Name: name, Image: []string{"good-a", "good-b", "slow-d"}[s.rng.IntN(3)], Args: programs[s.rng.IntN(len(programs))],
		Env:           []corev1.EnvVar{{Name: pod.InjectedEnv, Value: pod.EnvTrue}, {Name: "VERSION", Value: strconv.Itoa(s.count)}},
		RestartPolicy: new(corev1.ContainerRestartPolicyAlways),
	}
	return c
}

// effective returns the pod with its injected containers. Those of a terminating pod no longer change.
func (s *injector) effective(p *corev1.Pod, terminating bool) *corev1.Pod {
	if s == nil {
		return p
	}
	if _, had := s.appliedGeneration[p.UID]; !had || !terminating {
		s.applied[p.UID], s.appliedGeneration[p.UID] = s.desired[pod.KeyOf(p)], s.generation[pod.KeyOf(p)]
	}
	p = p.DeepCopy()
	for i, c := range s.applied[p.UID] {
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

// changed reports whether a pod's injected containers are out of date.
func (s *injector) changed(k *worker) bool {
	return s != nil && k.rec().Stop == nil && s.appliedGeneration[k.uid] != s.generation[pod.KeyOf(k.desired)]
}

// forgetRemovedContainers drops the runs of a removed container once the agent has cleared its record, so that its name can be
// reused.
func (t *oracle) forgetRemovedContainers(k *worker, p *podOracle, before, after pod.Record) {
	for name, cr := range after.Containers {
		old := before.Containers[name]
		if pod.KindOf(&k.pod().Spec, name) != pod.KindUnknown || old.Exit == nil || cr.Exit != nil {
			continue
		}
		p.runs = slices.DeleteFunc(p.runs, func(r *run) bool { return r.c.Name == name && r.exited })
		delete(p.backoffs, name)
	}
}

// checkInjectedStopOrder checks that injected containers stop after the application containers (INV-9).
func (t *oracle) checkInjectedStopOrder(k *worker, c *container, what string) {
	if spec, _ := pod.Find(&k.input.Pod.Spec, c.Name); spec == nil || !pod.Injected(spec) {
		return
	}
	for _, other := range t.runningContainers(k.uid) {
		spec, kind := pod.Find(&k.input.Pod.Spec, other.Name)
		view, observed := k.input.Observed.ByID(other.ID)
		if observed && view.State != pod.StateCreated && kind == pod.KindNormal && !pod.Injected(spec) {
			t.w.violate("INV-9", "%s: %s while %s (%s) runs", k.uid, what, other.ID, other.Name)
		}
	}
}
