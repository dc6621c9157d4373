package sidecarset_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// check is what the tests of a world fail by: those of rapid fail, too.
type check interface {
	require.TestingT
	Helper()
}

// ward is a node with pods and one SidecarSet, in which nothing happens by itself.
type ward struct {
	t       check
	set     *kruise.SidecarSet // nil when it is deleted
	history sidecarset.History
	pods    map[string]*patient
	now     pod.Timestamp
	number  int64
	bad     map[string]bool // images that never become ready
	gone    map[string]bool // images that cannot be pulled
	deaf    map[string]bool // images that pass a probe only while the other slot answers it
	behind  string          // a container that waits for the swap of others
	proof   time.Duration
	last    sidecarset.Decision
	events  []string
}

// patient is a pod of it: what is wanted, and what runs.
type patient struct {
	user      *corev1.Pod
	has       pod.Sidecars
	effective *corev1.Pod
	running   map[string]process
	values    string // the sum of the configuration of mesh
	ended     bool
	idle      bool
	begun     pod.Timestamp
}

// process is a container that runs, with what it was told when it started.
type process struct {
	image, version, alt string
	hash                string // of its container
	restarts            int32
	crashed             bool
}

// told is the process but for the hash.
func (r process) told() process {
	r.hash = ""
	return r
}

const setName = "mesh"

func newWard(t check, pods int, spec string) *ward {
	w := &ward{t: t, pods: map[string]*patient{}, bad: map[string]bool{}, gone: map[string]bool{}, number: 1, now: pod.Timestamp{Wall: began, Boot: time.Hour, BootID: "b"}}
	w.edit(spec)
	for i := range pods {
		w.add(fmt.Sprintf("p%d", i))
	}
	return w
}

// edit puts another version of the set in force. It keeps the annotations.
func (w *ward) edit(spec string) {
	s := decodeSet(w.t, spec)
	s.Name = setName
	if w.set != nil {
		s.Annotations = w.set.Annotations
	}
	w.put(s)
}

func (w *ward) put(s *kruise.SidecarSet) {
	w.set = kruise.WithDefaults(s)
	require.Empty(w.t, kruise.Validate(w.set))
	w.history = w.history.Revise(w.set, w.now.Wall)
}

// annotate sets an annotation of the set.
func (w *ward) annotate(key, value string) {
	s := *w.set
	s.Annotations = maps.Clone(s.Annotations)
	if s.Annotations == nil {
		s.Annotations = map[string]string{}
	}
	s.Annotations[key] = value
	w.put(&s)
}

// add admits a pod and starts it.
func (w *ward) add(name string) *patient {
	p := w.admit(name)
	version, err := w.history.Choose(p.user)
	require.NoError(w.t, err)
	p.has = sidecarset.Begin([]sidecarset.Version{version}, w.now)
	w.compose(p)
	w.runPod(name)
	return p
}

// admit adds a pod without sidecars.
func (w *ward) admit(name string) *patient {
	p := &patient{begun: w.now, running: map[string]process{}, user: &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Labels: map[string]string{"app": "web", "name": name}},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app:1"}}},
	}}
	w.pods[name] = p
	w.compose(p)
	return p
}

func (w *ward) library() sidecarset.Library {
	return sidecarset.LibraryOf(map[string]sidecarset.History{setName: w.history})
}

func (w *ward) compose(p *patient) {
	var err error
	p.effective, err = sidecarset.Inject(p.user, p.has, w.library())
	require.NoError(w.t, err)
}

// runPod brings all containers of a pod to what it says.
func (w *ward) runPod(name string) {
	for _, c := range w.pods[name].effective.Spec.Containers {
		w.run(name, c.Name)
	}
	w.sweep(name)
}

// sweep stops what the pod does not have any more.
func (w *ward) sweep(name string) {
	p := w.pods[name]
	maps.DeleteFunc(p.running, func(container string, _ process) bool {
		c, _ := pod.Find(&p.effective.Spec, container)
		return c == nil
	})
}

// run brings one container to what the pod says, if its image can be pulled.
func (w *ward) run(name, container string) {
	p := w.pods[name]
	c, _ := pod.Find(&p.effective.Spec, container)
	if c == nil || w.gone[c.Image] || p.running[container].hash == pod.ContainerHash(c) && !p.running[container].crashed {
		return
	}
	w.start(p, c, p.running[container].restarts)
}

func (w *ward) start(p *patient, c *corev1.Container, restarts int32) {
	p.running[c.Name] = process{
		image: c.Image, hash: pod.ContainerHash(c), restarts: restarts,
		version: p.effective.Annotations["version.sidecarset.kruise.io/"+c.Name],
		alt:     p.effective.Annotations["versionalt.sidecarset.kruise.io/"+c.Name],
	}
}

// crash ends a container, and restart starts it again.
func (w *ward) crash(name, container string) {
	p := w.pods[name]
	if r, runs := p.running[container]; runs {
		r.crashed = true
		p.running[container] = r
	}
}

func (w *ward) restart(name, container string) {
	p := w.pods[name]
	c, _ := pod.Find(&p.effective.Spec, container)
	if r, runs := p.running[container]; runs && c != nil && r.crashed {
		w.start(p, c, r.restarts+1)
	}
}

// reboot ends everything and starts it again from what was stored.
func (w *ward) reboot() {
	for _, p := range w.pods {
		for i := range p.effective.Spec.Containers {
			if c := &p.effective.Spec.Containers[i]; !w.gone[c.Image] {
				w.start(p, c, 0)
			}
		}
		p.begun = w.now
	}
}

// wait lets time pass.
func (w *ward) wait(d time.Duration) {
	w.now = w.now.Add(d)
}

func (w *ward) member(p *patient) sidecarset.Member {
	m := sidecarset.Member{
		InspectedAt: w.now,
		Pod:         p.user, UpToDate: true, Ended: p.ended, Idle: p.idle, Begun: p.begun, Phase: corev1.PodRunning, Ready: !p.idle, Since: began, Created: began,
		Containers: map[string]sidecarset.Seen{}, Values: sidecarset.Values{"mesh": p.values},
	}
	if has, ok := p.has[setName]; ok {
		m.Has = &has
	}
	standby := pod.Standby(p.effective)
	for _, c := range p.effective.Spec.Containers {
		r, runs := p.running[c.Name]
		seen := sidecarset.Seen{
			Settled: runs && r.hash == pod.ContainerHash(&c), Ready: runs && !r.crashed && !w.bad[r.image] && !p.idle, Restarts: r.restarts, ImageID: "sha256:" + r.image,
		}
		seen.Behind, seen.Down = c.Name == w.behind, r.crashed
		if w.gone[c.Image] {
			seen.Problem = "ErrImagePull: no such image"
		}
		seen.Values = p.values
		seen.Crashed = seen.Settled && (r.crashed || r.restarts > 0)
		seen.Probe, seen.Probed = pod.ProbeOf(&c, pod.Handover), w.probe(p, &c)
		m.Containers[c.Name] = seen
		m.Ready = m.Ready && (seen.Ready || standby[c.Name])
	}
	return m
}

// probe returns the result of a slot's Handover probe, which either slot answers.
func (w *ward) probe(p *patient, c *corev1.Container) pod.ProbeResults {
	out := pod.ProbeResults{Round: pod.OverrideFor(p.effective, c).ProbeRound, Handover: pod.Failed}
	base, _, _ := strings.Cut(c.Name, "-")
	for _, slot := range slotsOf(base) {
		if r, runs := p.running[slot]; runs && !r.crashed && r.image != "empty" && !w.bad[r.image] && !w.deaf[r.image] {
			out.Handover = pod.Passed
		}
	}
	return out
}

// decide takes one pass, and stores and composes what it moves.
func (w *ward) decide() sidecarset.Decision {
	in := sidecarset.Input{
		Name: setName, History: w.history, Gone: w.set == nil, Library: w.library(), Version: w.number + 1, Now: w.now, ProofTime: w.proof,
	}
	for _, name := range slices.Sorted(maps.Keys(w.pods)) {
		in.Members = append(in.Members, w.member(w.pods[name]))
	}
	return w.decideOn(in)
}

// decideOn is decide by what is known.
func (w *ward) decideOn(in sidecarset.Input) sidecarset.Decision {
	before, err := json.Marshal(in)
	require.NoError(w.t, err)
	d := sidecarset.Decide(in)
	after, err := json.Marshal(in)
	require.NoError(w.t, err)
	require.Equal(w.t, string(before), string(after), "the inputs are not changed")
	if d.Numbered {
		w.number++
	}
	for _, m := range d.Moves {
		w.apply(m)
	}
	if len(w.history) > 0 && w.set != nil {
		w.history[len(w.history)-1].Failure = d.Failure
	}
	w.last = d
	return d
}

func (w *ward) apply(m sidecarset.Move) {
	p := w.pods[m.Key.Name]
	for _, e := range m.Events {
		w.events = append(w.events, m.Key.Name+" "+e.Reason)
	}
	p.has = maps.Clone(p.has)
	if m.To == nil {
		delete(p.has, setName)
	} else {
		text, err := json.Marshal(m.To)
		require.NoError(w.t, err)
		var stored pod.Injection
		require.NoError(w.t, json.Unmarshal(text, &stored))
		if p.has == nil {
			p.has = pod.Sidecars{}
		}
		p.has[setName] = stored
	}
	w.compose(p)
}

// settle lets everything happen until nothing is left to do, and returns the passes.
func (w *ward) settle() int {
	for n := range 200 {
		for name := range w.pods {
			if !w.pods[name].idle {
				w.runPod(name)
			}
		}
		if len(w.decide().Moves) == 0 {
			return n
		}
	}
	require.Fail(w.t, "it does not come to rest", "%+v", w.last)
	return 0
}

// images writes what runs in a pod.
func (w *ward) images(name string) string {
	p := w.pods[name]
	var out []string
	for _, container := range slices.Sorted(maps.Keys(p.running)) {
		out = append(out, container+"="+p.running[container].image)
	}
	return strings.Join(out, " ")
}

// states writes the rows of the status, and the counts.
func (w *ward) states() string {
	out := []string{fmt.Sprintf("%d/%d/%d/%d", w.last.Status.MatchedPods, w.last.Status.UpdatedPods, w.last.Status.ReadyPods, w.last.Status.UpdatedReadyPods)}
	for _, r := range w.last.Rows {
		out = append(out, r.Key.Name+":"+r.State)
	}
	return strings.Join(out, " ")
}

func decodeSet(t check, spec string) *kruise.SidecarSet {
	t.Helper()
	s := &kruise.SidecarSet{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &s.Spec))
	return s
}
