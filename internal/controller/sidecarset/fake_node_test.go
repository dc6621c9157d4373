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
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// testingT is implemented by both testing.T and rapid.T.
type testingT interface {
	require.TestingT
	Helper()
}

// fakeNode models a node with pods and one SidecarSet. It changes only when the test drives it.
type fakeNode struct {
	t                   testingT
	set                 *kruise.SidecarSet // nil when it is deleted
	history             sidecarset.History
	pods                map[string]*fakePod
	now                 pod.Timestamp
	slotVersion         int64
	neverReady          map[string]bool // images that never become ready
	unpullable          map[string]bool // images that cannot be pulled
	notListening        map[string]bool // images that pass a probe only while the other hot-upgrade container (slot) answers it
	probesPending       bool            // no round of the handover probe returns a result
	updateBlocked       string          // a container that waits for the in-place update of others
	stabilizationPeriod time.Duration
	lastDecision        sidecarset.Decision
	events              []string
}

// fakePod holds the desired and actual state of a pod.
type fakePod struct {
	declared     *corev1.Pod
	sidecars     pod.Sidecars
	effective    *corev1.Pod
	running      map[string]process
	configHash   string // the configuration hash of the container mesh
	suspended    bool
	started      pod.Timestamp
	runningSince map[string]time.Time
	exits        map[string][]revision.Crash // by container hash
	crashes      uint32
}

// process is a running container, with the slot versions that it read at startup.
type process struct {
	image, version, peerVersion string
	hash                        string // of its container
	restarts                    int32
	crashed                     bool
}

func (r process) withoutHash() process {
	r.hash = ""
	return r
}

const setName = "mesh"

func newFakeNode(t testingT, pods int, spec string) *fakeNode {
	w := &fakeNode{t: t, pods: map[string]*fakePod{}, neverReady: map[string]bool{}, unpullable: map[string]bool{}, slotVersion: 1, now: pod.Timestamp{Wall: startTime, Boot: time.Hour, BootID: "b"}}
	w.edit(spec)
	for i := range pods {
		w.add(fmt.Sprintf("p%d", i))
	}
	return w
}

// edit replaces the set's spec and keeps its annotations.
func (w *fakeNode) edit(spec string) {
	s := decodeSet(w.t, spec)
	s.Name = setName
	if w.set != nil {
		s.Annotations = w.set.Annotations
	}
	w.put(s)
}

func (w *fakeNode) put(s *kruise.SidecarSet) {
	w.set = kruise.WithDefaults(s)
	require.Empty(w.t, kruise.Validate(w.set))
	w.history = w.history.Revise(w.set, w.now)
}

// annotate sets an annotation of the set.
func (w *fakeNode) annotate(key, value string) {
	s := *w.set
	s.Annotations = maps.Clone(s.Annotations)
	if s.Annotations == nil {
		s.Annotations = map[string]string{}
	}
	s.Annotations[key] = value
	w.put(&s)
}

// add admits a pod and starts it.
func (w *fakeNode) add(name string) *fakePod {
	p := w.admit(name)
	version, err := w.history.RevisionForNewPod(p.declared, nil)
	require.NoError(w.t, err)
	p.sidecars = injection.NewInjections([]injection.Version{version}, w.now)
	w.injectSidecars(p)
	w.runPod(name)
	return p
}

// admit adds a pod without sidecars.
func (w *fakeNode) admit(name string) *fakePod {
	p := &fakePod{started: w.now, running: map[string]process{}, runningSince: map[string]time.Time{}, exits: map[string][]revision.Crash{}, declared: &corev1.Pod{
		Namespace: "shop", Name: name, Labels: map[string]string{"app": "web", "name": name},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app:1"}}},
	}}
	w.pods[name] = p
	w.injectSidecars(p)
	return p
}

func (w *fakeNode) revisions() injection.RevisionIndex {
	return sidecarset.IndexRevisions(map[string]sidecarset.History{setName: w.history})
}

func (w *fakeNode) injectSidecars(p *fakePod) {
	var err error
	p.effective, err = injection.Inject(p.declared, p.sidecars, w.revisions())
	require.NoError(w.t, err)
}

// runPod syncs all containers of a pod with its spec.
func (w *fakeNode) runPod(name string) {
	for _, c := range w.pods[name].effective.Spec.Containers {
		w.run(name, c.Name)
	}
	w.stopRemoved(name)
}

// stopRemoved stops the containers that are no longer in the spec.
func (w *fakeNode) stopRemoved(name string) {
	p := w.pods[name]
	maps.DeleteFunc(p.running, func(container string, _ process) bool {
		c, _ := pod.Find(&p.effective.Spec, container)
		return c == nil
	})
}

// run syncs one container with its spec, if its image can be pulled.
func (w *fakeNode) run(name, container string) {
	p := w.pods[name]
	c, _ := pod.Find(&p.effective.Spec, container)
	switch {
	case c == nil || w.unpullable[c.Image]:
	case p.running[container].hash == pod.ContainerHash(c):
		w.restart(p.declared.Name, container)
	default:
		w.start(p, c, p.running[container].restarts)
	}
}

func (w *fakeNode) start(p *fakePod, c *corev1.Container, restarts int32) {
	p.runningSince[c.Name] = w.now.Wall
	p.running[c.Name] = process{
		image: c.Image, hash: pod.ContainerHash(c), restarts: restarts,
		version:     p.effective.Annotations["version.sidecarset.kruise.io/"+c.Name],
		peerVersion: p.effective.Annotations["versionalt.sidecarset.kruise.io/"+c.Name],
	}
}

// crash makes a container exit, and restart starts it again.
func (w *fakeNode) crash(name, container string) {
	p := w.pods[name]
	if r, runs := p.running[container]; runs {
		if !r.crashed {
			p.crashes++
			exit := revision.Crash{ContainerID: w.describe(p, container).ID, Attempt: p.crashes, At: w.now, Reason: "code 1 (Error)"}
			p.exits[r.hash] = append(p.exits[r.hash], exit)
		}
		r.crashed = true
		p.running[container] = r
	}
}

func (w *fakeNode) restart(name, container string) {
	p := w.pods[name]
	c, _ := pod.Find(&p.effective.Spec, container)
	if r, runs := p.running[container]; runs && c != nil && r.crashed {
		w.start(p, c, r.restarts+1)
	}
}

// reboot restarts all containers from the stored state.
func (w *fakeNode) reboot() {
	for _, p := range w.pods {
		for i := range p.effective.Spec.Containers {
			if c := &p.effective.Spec.Containers[i]; !w.unpullable[c.Image] {
				w.start(p, c, 0)
			}
		}
		p.started = w.now
		clear(p.exits)
	}
}

// wait advances the clock.
func (w *fakeNode) wait(d time.Duration) {
	w.now = w.now.Add(d)
}

func (w *fakeNode) podState(p *fakePod) sidecarset.PodState {
	m := sidecarset.PodState{
		InspectedAt: w.now, Suspended: p.suspended,
		Pod: p.declared, StatusCurrent: true, SandboxCreated: p.started, Phase: corev1.PodRunning, Ready: !p.suspended, Since: startTime, Created: startTime,
		ReadySince: p.started,
		Containers: map[string]hotupgrade.ContainerState{}, ConfigHashes: pod.ConfigHashes{"mesh": p.configHash},
	}
	if inj, ok := p.sidecars[setName]; ok {
		m.Injection = &inj
	}
	m.UID = types.UID(p.declared.Name)
	m.Describe = func(container string) revision.Container { return w.describe(p, container) }
	standby := pod.Standby(p.effective)
	for _, c := range p.effective.Spec.Containers {
		r, runs := p.running[c.Name]
		seen := hotupgrade.ContainerState{
			RunsCurrentSpec: runs && r.hash == pod.ContainerHash(&c), Ready: runs && !r.crashed && !w.neverReady[r.image] && !p.suspended, Restarts: r.restarts, ImageID: "sha256:" + r.image,
		}
		seen.UpdateBlocked, seen.Exited = c.Name == w.updateBlocked, r.crashed
		if w.unpullable[c.Image] {
			seen.Problem = "ErrImagePull: no such image"
		}
		seen.ConfigHash = p.configHash
		seen.Crashed = seen.RunsCurrentSpec && (r.crashed || r.restarts > 0)
		seen.Probe, seen.Probed = pod.ProbeOf(&c, pod.Handover), w.probe(p, &c)
		m.Containers[c.Name] = seen
		m.Ready = m.Ready && (seen.Ready || standby[c.Name])
	}
	return m
}

// describe returns the state of a container, in the form that package revision reads.
func (w *fakeNode) describe(p *fakePod, container string) revision.Container {
	out := revision.Container{Name: container, NameInPod: container}
	c, _ := pod.Find(&p.effective.Spec, container)
	if c == nil {
		return out
	}
	out.Image, out.SpecHash = c.Image, pod.WholeContainerHash(c)
	r, runs := p.running[container]
	if !runs || r.hash != pod.ContainerHash(c) {
		out.Pulling = w.unpullable[c.Image]
		if out.Pulling && (!runs || r.crashed) {
			out.Blocked = "no such image"
		}
		return out
	}
	out.ID, out.ImageID = fmt.Sprint(p.declared.Name, "/", r.hash, "/", r.restarts), "sha256:"+r.image
	out.Started, out.Ready = true, !r.crashed && !w.neverReady[r.image] && !p.suspended
	if !r.crashed {
		out.RunningSince = p.runningSince[container]
	}
	exits := p.exits[r.hash]
	out.Crashes = exits[max(0, len(exits)-2):]
	return out
}

// probe returns the result of the probe that completes a hot upgrade. Either container can answer it.
func (w *fakeNode) probe(p *fakePod, c *corev1.Container) pod.ProbeResults {
	if w.probesPending {
		return pod.ProbeResults{}
	}
	out := pod.ProbeResults{Round: pod.HotUpgradeOverride(p.effective, c).ProbeRound, Handover: pod.Failed}
	sidecarName, _, _ := strings.Cut(c.Name, "-")
	for _, slot := range kruise.SlotNames(sidecarName) {
		if r, runs := p.running[slot]; runs && !r.crashed && r.image != "empty" && !w.neverReady[r.image] && !w.notListening[r.image] {
			out.Handover = pod.Passed
		}
	}
	return out
}

// decide runs Decide once and applies its pod updates.
func (w *fakeNode) decide() sidecarset.Decision {
	in := sidecarset.Input{
		Name: setName, History: w.history, Deleted: w.set == nil, Revisions: w.revisions(), HotUpgradeVersion: w.slotVersion + 1, Now: w.now, StabilizationPeriod: w.stabilizationPeriod,
	}
	for _, name := range slices.Sorted(maps.Keys(w.pods)) {
		in.Pods = append(in.Pods, w.podState(w.pods[name]))
	}
	before, err := json.Marshal(in)
	require.NoError(w.t, err)
	d := sidecarset.Decide(in)
	after, err := json.Marshal(in)
	require.NoError(w.t, err)
	require.Equal(w.t, string(before), string(after), "the inputs are not changed")
	if d.UsedHotUpgradeVersion {
		w.slotVersion++
	}
	for _, m := range d.PodUpdates {
		w.apply(m)
	}
	if len(w.history) > 0 {
		w.history[len(w.history)-1].Groups = d.Groups
	}
	w.lastDecision = d
	return d
}

func (w *fakeNode) apply(m sidecarset.PodUpdate) {
	p := w.pods[m.Key.Name]
	for _, e := range m.Events {
		w.events = append(w.events, m.Key.Name+" "+e.Reason)
	}
	p.sidecars = maps.Clone(p.sidecars)
	if m.To == nil {
		delete(p.sidecars, setName)
	} else {
		text, err := json.Marshal(m.To)
		require.NoError(w.t, err)
		var stored pod.Injection
		require.NoError(w.t, json.Unmarshal(text, &stored))
		if p.sidecars == nil {
			p.sidecars = pod.Sidecars{}
		}
		p.sidecars[setName] = stored
	}
	w.injectSidecars(p)
}

// runUntilStable syncs and decides until the state converges, and returns the number of passes.
func (w *fakeNode) runUntilStable() int {
	for n := range 200 {
		for name := range w.pods {
			if !w.pods[name].suspended {
				w.runPod(name)
			}
		}
		if len(w.decide().PodUpdates) == 0 {
			return n
		}
	}
	require.Fail(w.t, "the rollout does not converge", "%+v", w.lastDecision)
	return 0
}

// images formats the running images of a pod.
func (w *fakeNode) images(name string) string {
	p := w.pods[name]
	var out []string
	for _, container := range slices.Sorted(maps.Keys(p.running)) {
		out = append(out, container+"="+p.running[container].image)
	}
	return strings.Join(out, " ")
}

// formatStatus formats the matched, updated, ready and updated-ready counts, and the state of each pod.
func (w *fakeNode) formatStatus() string {
	out := []string{fmt.Sprintf("%d/%d/%d/%d", w.lastDecision.Status.MatchedPods, w.lastDecision.Status.UpdatedPods, w.lastDecision.Status.ReadyPods, w.lastDecision.Status.UpdatedReadyPods)}
	for _, r := range w.lastDecision.PodStatuses {
		out = append(out, r.Key.Name+":"+r.State)
	}
	return strings.Join(out, " ")
}

func decodeSet(t testingT, spec string) *kruise.SidecarSet {
	t.Helper()
	s := &kruise.SidecarSet{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &s.Spec))
	return s
}
