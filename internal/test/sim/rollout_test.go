package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

// emptyImage is the image of an idle hot-upgrade slot.
const emptyImage = "empty"

// drainedLabel marks the pods that pass an update strategy's selector and the update gates.
const drainedLabel = "drained"

// rollouts models a user who edits SidecarSets at random times. The manifests survive all faults. It has its own random
// source, so that it does not affect simulations without SidecarSets.
type rollouts struct {
	w      *simulation
	rng    *rand.Rand
	sets   []*desiredSet
	labels map[types.NamespacedName]map[string]string

	manifestsFixed bool // every SidecarSet now has a working version and an unrestricted rollout
	// The ends of temporary faults, by image.
	unpullableUntil, unreadyUntil map[string]simTime

	delivered         map[string]*desiredSet // the last delivered manifests, by name
	byHash            map[string]*desiredSet // all delivered manifests, by the hash in the annotations of pods
	anyWasAvailable   bool                   // some pod has been available
	hasGoodRevision   map[string]bool        // the SidecarSets with which some pod has stayed available, outside a hot upgrade
	postponed         map[string]bool        // the SidecarSets whose last rollback was announced as temporary
	hasRetry          map[string]bool        // the SidecarSets whose newest version has failed, and has a retry left or running
	deliveredTo       *agent
	changeDeliveredAt simTime

	pods             map[types.UID]*rolloutPod // the real state of the pods
	sidecarChangedAt simTime                   // in any pod
}

// TestRollouts injects and updates SidecarSets in running pods, with random edits, broken images, kills and reboots. It
// checks the slots, the rollout budget, each pod's revision and the published status throughout. See TestSimulator.
func TestRollouts(t *testing.T) {
	needs.Long(t)
	runSeeds(t, defaultSeeds, withRollouts)
	runSeed(t, t.Name(), 712653325, withRollouts) // a slow start delays the first good revision
	runSeed(t, t.Name(), 712653391, withRollouts) // the good revision has a container that a pod cannot get in place
	runSeed(t, t.Name(), 109380233, withRollouts) // a SidecarSet is blamed for the pod's own native sidecar
	runSeed(t, t.Name(), 712653341, withRollouts) // a failed rollback leaves slots of different revisions
	runSeed(t, t.Name(), 17916562, withRollouts)  // the image of the good revision is gone, and cannot be pulled
	runSeed(t, t.Name(), 662101365, withRollouts) // a slot keeps the image of another revision than its pod's
	runSeed(t, t.Name(), 495611794, withRollouts) // a SidecarSet is blamed for a sandbox that cannot be created
	runSeed(t, t.Name(), 495611868, withRollouts) // the clock is set back before a hot upgrade
	runSeed(t, t.Name(), 495611776, withRollouts) // the same, with a restart of the agent
	// A hot upgrade fails and must not be repeated at once. The planted fault sidecarset/rolled-back-revision-retried needs such a run.
	runSeed(t, t.Name(), 79, withRollouts)
	runSeed(t, t.Name(), 125, withRollouts)
}

func newRollouts(w *simulation, seed uint64) *rollouts {
	r := &rollouts{
		w: w, rng: rand.New(rand.NewPCG(seed, 0x2011)),
		labels: map[types.NamespacedName]map[string]string{}, pods: map[types.UID]*rolloutPod{}, delivered: map[string]*desiredSet{},
		byHash: map[string]*desiredSet{}, unpullableUntil: map[string]simTime{}, unreadyUntil: map[string]simTime{},
		postponed: map[string]bool{}, hasRetry: map[string]bool{}, hasGoodRevision: map[string]bool{},
	}
	mesh := &desiredSet{name: "mesh", label: "app", annotations: map[string]string{}, containers: oneOf(r,
		[]desiredSidecar{r.hotUpgradeSidecar("mesh")},
		[]desiredSidecar{r.hotUpgradeSidecar("mesh"), r.hotUpgradeSidecar("proxy")},
		[]desiredSidecar{r.hotUpgradeSidecar("mesh"), r.coldUpgradeSidecar("stats")},
		[]desiredSidecar{r.coldUpgradeSidecar("mesh"), r.coldUpgradeSidecar("stats")},
	)}
	logs := &desiredSet{name: "logs", label: "team", annotations: map[string]string{}, containers: oneOf(r,
		[]desiredSidecar{r.coldUpgradeSidecar("logs")},
		[]desiredSidecar{r.coldUpgradeSidecar("logs"), r.nativeSidecar("seed")},
		[]desiredSidecar{r.hotUpgradeSidecar("logs")},
	)}
	r.sets = oneOf(r, []*desiredSet{mesh}, []*desiredSet{mesh}, []*desiredSet{logs}, []*desiredSet{mesh, logs}, []*desiredSet{mesh, logs})
	for _, s := range r.sets {
		r.pickAnnotations(s)
	}
	return r
}

func oneOf[T any](r *rollouts, list ...T) T { return list[r.rng.IntN(len(list))] }

func (r *rollouts) chance(p float64) bool { return r.rng.Float64() < p }

// hotUpgradeSidecar returns a hot upgrade container, usually with a probe.
func (r *rollouts) hotUpgradeSidecar(name string) desiredSidecar {
	c := r.coldUpgradeSidecar(name)
	c.hot = true
	if r.chance(0.7) {
		c.ReadinessProbe = r.probe()
	}
	return c
}

func (r *rollouts) nativeSidecar(name string) desiredSidecar {
	c := r.coldUpgradeSidecar(name)
	c.native = true
	c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	return c
}

func (r *rollouts) coldUpgradeSidecar(name string) desiredSidecar {
	c := desiredSidecar{
		Name: name, Image: "good-1", Args: oneOf(r, []string{"forever"}, []string{"forever~2s=0"}, []string{"forever!"}, []string{"90s:1", "forever"}),
	}
	if r.chance(0.3) {
		c.ReadinessProbe = r.probe()
	}
	hook := func(steps ...string) *corev1.LifecycleHandler {
		return &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{oneOf(r, steps...)}}}
	}
	if r.chance(0.3) {
		c.Lifecycle = &corev1.Lifecycle{PostStart: hook("100ms:0", "2s:0", "10s:0")}
	}
	if r.chance(0.3) {
		c.Lifecycle = &corev1.Lifecycle{PreStop: hook("100ms:0", "2s:0")}
	}
	return c
}

func (r *rollouts) probe() *corev1.Probe {
	return &corev1.Probe{
		TCPSocket:      &corev1.TCPSocketAction{Port: intstr.FromInt32(80)},
		TimeoutSeconds: 1, PeriodSeconds: 1 + r.rng.Int32N(3), SuccessThreshold: 1, FailureThreshold: 1 + r.rng.Int32N(3),
	}
}

// start schedules random edits until fault injection stops.
func (r *rollouts) start() {
	if r == nil {
		return
	}
	r.w.after(time.Duration(r.rng.Int64N(int64(2*time.Minute))), func() {
		if r.w.chaos.on {
			r.edit(oneOf(r, r.sets...))
			r.start()
		}
	})
}

// edit changes one set or the labels of one pod, or breaks an image.
func (r *rollouts) edit(s *desiredSet) {
	switch n := r.rng.IntN(25); {
	case s.removed && n < 10:
		s.removed = false
		r.maybeChangeUpgradeType(s)
		r.pickImages(s)
	case n < 11:
		r.pickImages(s)
	case n < 15:
		r.pickStrategy(s)
	case n < 16:
		c := &s.containers[r.rng.IntN(len(s.containers))]
		c.Args = oneOf(r, []string{"forever"}, []string{"forever~2s=0"})
	case n < 18:
		r.pickAnnotations(s)
	case n < 19:
		s.removed = true
	case n < 20:
		r.removeContainer(s)
	case n < 22:
		r.relabel()
	default:
		r.breakImage()
		r.pickImages(s)
	}
	r.apply(s)
}

// maybeChangeUpgradeType switches a container between hot and cold upgrades. That is refused unless the agent has seen and
// stored the deletion of the set.
func (r *rollouts) maybeChangeUpgradeType(s *desiredSet) {
	stored := slices.ContainsFunc(r.w.disk.sidecarSets, func(set *kruise.SidecarSet) bool { return set.Name == s.name })
	delivered := r.delivered[s.name]
	if c := &s.containers[0]; !stored && delivered != nil && delivered.removed && !c.native && r.chance(0.3) {
		c.hot = !c.hot
	}
}

func (r *rollouts) removeContainer(s *desiredSet) {
	if len(s.containers) > 1 {
		i := r.rng.IntN(len(s.containers))
		s.removedContainers = append(s.removedContainers, s.containers[i].Name)
		s.containers = slices.Delete(s.containers, i, i+1)
	}
}

func (r *rollouts) apply(s *desiredSet) {
	r.w.logf("SidecarSet %s is applied: %s", s.name, s)
	r.w.user.notifyAgent()
}

// pickImages picks random images. It often picks an earlier one, which reverts a rollout in progress.
func (r *rollouts) pickImages(s *desiredSet) {
	for i := range s.containers {
		if r.chance(0.7) {
			s.containers[i].Image = oneOf(r, "good-1", "good-1", "good-2", "good-2", "good-3", "slow-4", "bad-5", "crash-6", "unready-7", "deaf-8")
		}
	}
}

func (r *rollouts) pickStrategy(s *desiredSet) {
	s.strategy = oneOf(r,
		kruise.UpdateStrategy{}, kruise.UpdateStrategy{},
		kruise.UpdateStrategy{MaxUnavailable: new(intstr.FromInt32(2))},
		kruise.UpdateStrategy{MaxUnavailable: new(intstr.FromString("50%"))},
		kruise.UpdateStrategy{Partition: new(intstr.FromInt32(1))},
		kruise.UpdateStrategy{Partition: new(intstr.FromString("50%"))},
		kruise.UpdateStrategy{Paused: true},
		kruise.UpdateStrategy{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{drainedLabel: "yes"}}},
		kruise.UpdateStrategy{Type: kruise.NotUpdate},
	)
}

// pickAnnotations picks random annotations for nodelet's extensions to OpenKruise.
func (r *rollouts) pickAnnotations(s *desiredSet) {
	s.annotations = map[string]string{}
	for _, n := range []struct{ key, value string }{
		{kruise.AnnotationUpdateScope, kruise.ScopeContainer},
		{kruise.AnnotationExistingPods, kruise.PodsInject},
		{kruise.AnnotationOnDelete, kruise.DeleteRemove},
		{kruise.AnnotationOnFailure, kruise.FailHold},
		{kruise.AnnotationMinReady, "20"},
		{kruise.AnnotationDeadline, "120"},
	} {
		if r.chance(0.3) {
			s.annotations[n.key] = n.value
		}
	}
	if r.chance(0.15) {
		s.annotations[oneOf(r, kruise.AnnotationPreGate, kruise.AnnotationPostGate)] = drainedLabel + "=yes"
	}
	if slices.ContainsFunc(s.containers, func(c desiredSidecar) bool { return c.native }) {
		s.annotations[kruise.AnnotationUpdateScope] = kruise.ScopeContainer
	}
}

// relabel gives a random pod new labels, which may change the SidecarSets that select it.
func (r *rollouts) relabel() {
	keys := sortedByKey(r.w.user.desired)
	if len(keys) == 0 {
		return
	}
	key := oneOf(r, keys...)
	r.labels[key] = nil
	r.w.user.apply(r.w.user.desired[key].pod.DeepCopy())
}

// label adds the labels that the SidecarSets select on.
func (r *rollouts) label(p *corev1.Pod) {
	if r == nil {
		return
	}
	key := pod.KeyOf(p)
	if r.labels[key] == nil {
		r.labels[key] = map[string]string{"app": "none", "team": "none", drainedLabel: oneOf(r, "yes", "no")}
		if r.chance(0.9) {
			r.labels[key]["app"] = "yes"
		}
		if r.chance(0.7) {
			r.labels[key]["team"] = "yes"
		}
	}
	p.Labels = maps.Clone(p.Labels)
	if p.Labels == nil {
		p.Labels = map[string]string{}
	}
	maps.Copy(p.Labels, r.labels[key])
}

// podNames returns the pod names. Rollouts need more pods to exercise their budgets.
func (r *rollouts) podNames() []string {
	if r == nil {
		return podNames
	}
	return []string{"alpha", "beta", "gamma", "delta", "epsilon"}
}

// makeLongRunning makes most pods long-running, so that there is something to upgrade.
func (r *rollouts) makeLongRunning(p *corev1.Pod) *corev1.Pod {
	if r == nil {
		return p
	}
	if r.chance(0.15) {
		if p.Spec.RestartPolicy == corev1.RestartPolicyNever {
			// Injection validates the pod, and rejects a resize policy that restarts.
			visitContainers(&p.Spec, func(c *corev1.Container, _ *string) { c.ResizePolicy = nil })
		}
		return p
	}
	p.Spec.RestartPolicy, p.Spec.ActiveDeadlineSeconds = corev1.RestartPolicyAlways, nil
	for i := range p.Spec.InitContainers {
		if c := &p.Spec.InitContainers[i]; pod.IsSidecar(c) {
			c.Args = []string{"forever"}
		} else {
			c.Args = []string{"2s:0"}
		}
	}
	for i := range p.Spec.Containers {
		c := &p.Spec.Containers[i]
		c.Args, c.RestartPolicy, c.RestartPolicyRules = oneOf(r, []string{"forever"}, []string{"forever~3s"}, []string{"50s:1", "forever"}), nil, nil
	}
	visitContainers(&p.Spec, func(c *corev1.Container, _ *string) { c.Lifecycle = nil })
	return p
}

// fixManifests ends the image faults. In most runs it gives all SidecarSets a working version and resets their strategies,
// so that every pod is updated. Otherwise the rollouts must come to rest with their strategies, and some with broken images.
func (r *rollouts) fixManifests() {
	if r == nil {
		return
	}
	clear(r.unpullableUntil)
	clear(r.unreadyUntil)
	r.manifestsFixed = r.chance(0.6)
	keepsBrokenImages := r.chance(0.6)
	for _, s := range r.sets {
		for i := range s.containers {
			c := &s.containers[i]
			if r.manifestsFixed {
				c.Image = "good-9"
			} else if !keepsBrokenImages && !strings.HasPrefix(c.Image, "good") {
				c.Image = "good-8"
			}
		}
		if r.manifestsFixed {
			s.removed, s.strategy = s.removed && r.chance(0.5), kruise.UpdateStrategy{}
			delete(s.annotations, kruise.AnnotationPreGate)
			delete(s.annotations, kruise.AnnotationPostGate)
			if r.chance(0.5) {
				s.strategy.MaxUnavailable = new(intstr.FromString("100%"))
			}
		}
		r.apply(s)
	}
}

// manifests returns the SidecarSets that are not deleted.
func (r *rollouts) manifests() []*kruise.SidecarSet {
	var out []*kruise.SidecarSet
	for _, s := range r.sets {
		if !s.removed {
			out = append(out, s.manifest())
		}
	}
	return out
}
