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
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// emptyImage is what the slot of a hot upgrade runs that does not serve.
const emptyImage = "empty"

// rollouts are SidecarSets whose author edits them at any moment. Their manifests are on
// the author's disk, as those of pods are. They draw from a source of their own, and only
// some histories have them, so that the others are what they were.
type rollouts struct {
	w      *world
	rng    *rand.Rand
	wishes []*wish
	labels map[types.NamespacedName]map[string]string

	// What is true, whatever the agent believes: pods, and the manifests as they were
	// delivered last.
	pods      map[types.UID]*rolled
	delivered map[string]*wish
	healed    bool // all that is left is a good version that every pod can have
}

// wish is a set as its author wants it.
type wish struct {
	name, label string
	gone        bool
	containers  []wished
	strategy    kruise.UpdateStrategy
	notes       map[string]string
}

// wished is one container of it. Its image says whether it can be pulled, and whether its
// program ever becomes ready.
type wished struct {
	corev1.Container

	hot, native bool
}

// TestRollouts runs histories in which SidecarSets are injected into pods and brought to
// other versions while the pods run: edits, failing images, kills and reboots at any
// moment. After every event the invariants of the slots and the budget of the rollout hold. See TestSimulator.
func TestRollouts(t *testing.T) {
	playHistories(t, defaultSeeds, withRollouts)
}

func newRollouts(w *world, seed uint64) *rollouts {
	r := &rollouts{
		w: w, rng: rand.New(rand.NewPCG(seed, 0x2011)), //nolint:gosec // a history has to be repeatable
		labels: map[types.NamespacedName]map[string]string{}, pods: map[types.UID]*rolled{}, delivered: map[string]*wish{},
	}
	mesh := &wish{name: "mesh", label: "app", notes: map[string]string{}, containers: among(r,
		[]wished{r.hot("mesh")},
		[]wished{r.hot("mesh"), r.hot("proxy")},
		[]wished{r.hot("mesh"), r.cold("stats")},
		[]wished{r.cold("mesh"), r.cold("stats")},
	)}
	logs := &wish{name: "logs", label: "team", notes: map[string]string{}, containers: among(r,
		[]wished{r.cold("logs")},
		[]wished{r.cold("logs"), r.native("seed")},
		[]wished{r.hot("logs")},
	)}
	r.wishes = among(r, []*wish{mesh}, []*wish{mesh}, []*wish{logs}, []*wish{mesh, logs}, []*wish{mesh, logs})
	for _, s := range r.wishes {
		r.extend(s)
	}
	return r
}

func among[T any](r *rollouts, list ...T) T { return list[r.rng.IntN(len(list))] }

func (r *rollouts) chance(p float64) bool { return r.rng.Float64() < p }

// hot returns a container that is upgraded hot. It has to have a probe: else it would
// count as ready before it took over.
func (r *rollouts) hot(name string) wished {
	c := r.cold(name)
	c.hot = true
	c.ReadinessProbe = r.probe()
	return c
}

func (r *rollouts) native(name string) wished {
	c := r.cold(name)
	c.native = true
	c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	return c
}

func (r *rollouts) cold(name string) wished {
	c := wished{Container: corev1.Container{
		Name: name, Image: "good-1", Args: among(r, []string{"forever"}, []string{"forever~2s=0"}, []string{"forever!"}, []string{"90s:1", "forever"}),
	}}
	if r.chance(0.3) {
		c.ReadinessProbe = r.probe()
	}
	hook := func(steps ...string) *corev1.LifecycleHandler {
		return &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{among(r, steps...)}}}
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
		ProbeHandler:   corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(80)}},
		TimeoutSeconds: 1, PeriodSeconds: 1 + r.rng.Int32N(3), SuccessThreshold: 1, FailureThreshold: 1 + r.rng.Int32N(3),
	}
}

// start lets the author edit until the last fault.
func (r *rollouts) start() {
	if r == nil {
		return
	}
	r.w.after(time.Duration(r.rng.Int64N(int64(2*time.Minute))), func() {
		if r.w.chaos.on {
			r.edit(among(r, r.wishes...))
			r.start()
		}
	})
}

// edit changes one set, or the labels of one pod.
func (r *rollouts) edit(s *wish) {
	switch n := r.rng.IntN(20); {
	case s.gone && n < 10:
		s.gone = false
		r.images(s)
	case n < 11:
		r.images(s)
	case n < 15:
		r.strategy(s)
	case n < 16:
		c := &s.containers[r.rng.IntN(len(s.containers))]
		c.Args = among(r, []string{"forever"}, []string{"forever~2s=0"})
	case n < 18:
		r.extend(s)
	case n < 19:
		s.gone = true
	default:
		r.relabel()
	}
	r.tell(s)
}

func (r *rollouts) tell(s *wish) {
	r.w.logf("set %s is wanted: %s", s.name, s)
	r.w.user.tell()
}

// images draws images; often one of an earlier version, which takes back what is on its
// way.
func (r *rollouts) images(s *wish) {
	for i := range s.containers {
		if r.chance(0.7) {
			s.containers[i].Image = among(r, "good-1", "good-1", "good-2", "good-2", "good-3", "slow-4", "bad-5", "crash-6", "sick-7")
		}
	}
}

func (r *rollouts) strategy(s *wish) {
	s.strategy = among(r,
		kruise.UpdateStrategy{}, kruise.UpdateStrategy{},
		kruise.UpdateStrategy{MaxUnavailable: new(intstr.FromInt32(2))},
		kruise.UpdateStrategy{MaxUnavailable: new(intstr.FromString("50%"))},
		kruise.UpdateStrategy{Partition: new(intstr.FromInt32(1))},
		kruise.UpdateStrategy{Partition: new(intstr.FromString("50%"))},
		kruise.UpdateStrategy{Paused: true},
		kruise.UpdateStrategy{Type: kruise.NotUpdate},
	)
}

// extend draws what the set asks for beyond OpenKruise.
func (r *rollouts) extend(s *wish) {
	s.notes = map[string]string{}
	for _, n := range []struct{ key, value string }{
		{kruise.AnnotationUpdateScope, kruise.ScopeContainer},
		{kruise.AnnotationExistingPods, kruise.PodsInject},
		{kruise.AnnotationOnDelete, kruise.DeleteRemove},
		{kruise.AnnotationOnFailure, kruise.FailRollback},
		{kruise.AnnotationMinReady, "20"},
		{kruise.AnnotationDeadline, "120"},
	} {
		if r.chance(0.3) {
			s.notes[n.key] = n.value
		}
	}
	if slices.ContainsFunc(s.containers, func(c wished) bool { return c.native }) {
		s.notes[kruise.AnnotationUpdateScope] = kruise.ScopeContainer
	}
}

// relabel makes a pod one that sets are for, or no longer.
func (r *rollouts) relabel() {
	keys := sortedByKey(r.w.user.wanted)
	if len(keys) == 0 {
		return
	}
	key := among(r, keys...)
	r.labels[key] = nil
	r.w.user.want(r.w.user.wanted[key].pod.DeepCopy())
}

// label gives a pod of the user the labels that sets go by.
func (r *rollouts) label(p *corev1.Pod) {
	if r == nil {
		return
	}
	key := pod.KeyOf(p)
	if r.labels[key] == nil {
		r.labels[key] = map[string]string{"app": "none", "team": "none"}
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

// names are those of the pods: a budget means something with a few of them.
func (r *rollouts) names() []string {
	if r == nil {
		return podNames
	}
	return []string{"alpha", "beta", "gamma", "delta", "epsilon"}
}

// tame makes most pods ones that run for ever: else there is little to upgrade.
func (r *rollouts) tame(p *corev1.Pod) *corev1.Pod {
	if r == nil || r.chance(0.15) {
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
		c.Args, c.RestartPolicy, c.RestartPolicyRules = among(r, []string{"forever"}, []string{"forever~3s"}, []string{"50s:1", "forever"}), nil, nil
	}
	visit(&p.Spec, func(c *corev1.Container, _ *string) { c.Lifecycle = nil })
	return p
}

// heal makes the sets ones that can come to rest: their images can be pulled and become
// ready, and in most histories every pod is to have them.
func (r *rollouts) heal() {
	if r == nil {
		return
	}
	r.healed = r.chance(0.75)
	for _, s := range r.wishes {
		for i := range s.containers {
			if c := &s.containers[i]; r.healed {
				c.Image = "good-9"
			} else if !strings.HasPrefix(c.Image, "good") {
				c.Image = "good-8"
			}
		}
		if r.healed {
			s.gone, s.strategy = s.gone && r.chance(0.5), kruise.UpdateStrategy{}
			if r.chance(0.5) {
				s.strategy.MaxUnavailable = new(intstr.FromString("100%"))
			}
		}
		r.tell(s)
	}
}

// manifests are the sets as they are to be read.
func (r *rollouts) manifests() []*kruise.SidecarSet {
	var out []*kruise.SidecarSet
	for _, s := range r.wishes {
		if !s.gone {
			out = append(out, s.manifest())
		}
	}
	return out
}

func (s *wish) manifest() *kruise.SidecarSet {
	set := &kruise.SidecarSet{ObjectMeta: metav1.ObjectMeta{Name: s.name, Annotations: maps.Clone(s.notes)}}
	set.Annotations[pod.SourceAnnotation] = objects.FileName
	set.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{s.label: "yes"}}
	set.Spec.UpdateStrategy = s.strategy
	for _, c := range s.containers {
		one := kruise.Container{Container: *c.DeepCopy()}
		if c.hot {
			one.UpgradeStrategy = kruise.UpgradeStrategy{UpgradeType: kruise.HotUpgrade, HotUpgradeEmptyImage: emptyImage}
		}
		if c.native {
			set.Spec.InitContainers = append(set.Spec.InitContainers, one)
		} else {
			set.Spec.Containers = append(set.Spec.Containers, one)
		}
	}
	return kruise.WithDefaults(set)
}

// clone is the wish as it is now.
func (s *wish) clone() *wish {
	out := *s
	out.containers, out.notes = slices.Clone(s.containers), maps.Clone(s.notes)
	return &out
}

// String is a wish in one line.
func (s *wish) String() string {
	if s.gone {
		return "gone"
	}
	var b strings.Builder
	for _, c := range s.containers {
		kind := ""
		if c.hot {
			kind = " hot"
		}
		b.WriteString(c.Name + "(" + c.Image + " " + strings.Join(c.Args, ",") + kind + ") ")
	}
	u := s.strategy
	if u.MaxUnavailable != nil {
		b.WriteString("maxUnavailable=" + u.MaxUnavailable.String() + " ")
	}
	if u.Partition != nil {
		b.WriteString("partition=" + u.Partition.String() + " ")
	}
	if u.Paused {
		b.WriteString("paused ")
	}
	b.WriteString(string(u.Type))
	for _, key := range sortedKeys(s.notes) {
		b.WriteString(" " + strings.TrimPrefix(key, "nodelet.dev/") + "=" + s.notes[key])
	}
	return b.String()
}
