package podmanager

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/workload"
)

// workloads is what is remembered of the workloads of the node. Their pods are wanted as if their
// source had them.
type workloads struct {
	states map[workload.Key]workload.State
	// saved are the states in the state file, by the text of their key.
	saved map[string][]byte
	// failed says that the state file did not take the newest ones.
	failed bool
	last   map[workload.Key]decided
	shown  []WorkloadView
	// next is when they are decided on again if nothing happens before, and decided when they were.
	next, decided pod.Timestamp
}

// decided is what a workload wanted last, and from what that follows.
type decided struct {
	object  workload.Object
	members map[string]workload.Member
	failed  bool
	workload.Decision
}

// clockStep is by how much the clock is set before schedules are looked at anew.
const clockStep = time.Second

// due reports whether workloads may want something else: since one of their pods changed, or since time
// has passed.
func (w *workloads) due(now pod.Timestamp, changed bool) bool {
	return len(w.states) > 0 && (changed || w.next.Reached(now) || w.decided.Stepped(now).Abs() > clockStep)
}

// statusOf returns how far a workload was when it was last shown.
func (w *workloads) statusOf(key workload.Key) workload.Status {
	for i := range w.shown {
		if w.shown[i].Key == key {
			return w.shown[i].Status
		}
	}
	return workload.Status{}
}

// WorkloadView is a workload and how far it is.
type WorkloadView struct {
	Key            workload.Key
	Source, Origin string
	Status         workload.Status
}

func (w *workloads) recover(saved map[string][]byte) error {
	w.states, w.saved, w.last = map[workload.Key]workload.State{}, map[string][]byte{}, map[workload.Key]decided{}
	for text, raw := range saved {
		var s workload.State
		if err := json.Unmarshal(raw, &s); err != nil {
			return fmt.Errorf("cannot read the state of workload %s: %w", text, err)
		}
		w.saved[text] = raw
		w.states[workload.ParseKey(text)] = s
	}
	return nil
}

// planWorkloads decides which pods the workloads of all sources want now, and returns the problems
// of those whose name is taken.
func (m *Manager) planWorkloads() (duplicates []source.Problem) {
	w := &m.workloads
	if w.decided.Stepped(m.now).Abs() > clockStep {
		clear(w.last)
	}
	w.next, w.decided = pod.Timestamp{}, m.now
	members := m.members()
	holder := map[workload.Key]string{}
	var shown []WorkloadView
	for _, name := range slices.Sorted(maps.Keys(m.sources)) {
		set := m.sources[name]
		set.made, set.has = nil, map[types.NamespacedName]bool{}
		for _, p := range set.Pods {
			set.has[pod.KeyOf(p)] = true
		}
		for _, o := range set.Workloads {
			key := workload.KeyOf(o)
			if _, taken := holder[key]; taken {
				continue
			}
			holder[key] = name
			d := m.decide(o, members[key])
			w.next = pod.Earliest(w.next, d.WakeAt)
			for _, p := range d.Pods {
				if set.has[pod.KeyOf(p)] {
					duplicates = append(duplicates, duplicate(p, "another object"))
					continue
				}
				set.has[pod.KeyOf(p)] = true
				set.made = append(set.made, p)
			}
			if d.Status.Reason == workload.ReasonStuck && w.statusOf(key).Reason != workload.ReasonStuck {
				d.Events = append(d.Events, workload.Event{Warning: true, Reason: workload.ReasonStuck, Message: d.Status.Message})
			}
			shown = append(shown, WorkloadView{Key: key, Source: name, Origin: o.GetAnnotations()[pod.OriginAnnotation], Status: d.Status})
			for _, e := range d.Events {
				m.do(RecordEvent{Object: workloadReference(o), Type: eventType(e.Warning), Reason: e.Reason, Message: e.Message})
			}
		}
		m.sources[name] = set
	}
	if m.complete() {
		w.forgetUndeclared(holder, m.now)
	}
	m.saveWorkloads()
	m.stopFailedJobs()
	if !slices.Equal(shown, w.shown) {
		w.shown = shown
		m.do(ShowWorkloads{shown})
	}
	return duplicates
}

// decide returns what a workload wants now. That is what it wanted before, unless something of it has
// changed or its time has come: pods report often, and a workload makes all of its pods to compare them.
func (m *Manager) decide(o workload.Object, members map[string]workload.Member) workload.Decision {
	w, key := &m.workloads, workload.KeyOf(o)
	last, known := w.last[key]
	if known && last.object == o && last.failed == w.failed && !last.WakeAt.Reached(m.now) && maps.Equal(last.members, members) {
		return last.Decision
	}
	d := workload.Decide(workload.Input{
		Workload: o, Members: members, State: w.states[key], Stored: !w.failed, Node: m.asNode(), Now: m.now,
	})
	again := d
	again.Events = nil
	w.states[key], w.last[key] = d.State, decided{object: o, members: members, failed: w.failed, Decision: again}
	return d
}

// saveWorkloads stores the states that are others than in the state file.
func (m *Manager) saveWorkloads() {
	w := &m.workloads
	save := SaveWorkloads{Put: map[string][]byte{}}
	for key, state := range w.states {
		raw, err := json.Marshal(state)
		if err != nil {
			panic(fmt.Sprintf("cannot encode the state of %s: %v", key, err)) // a bug in the types
		}
		if text := key.String(); !bytes.Equal(raw, w.saved[text]) && string(raw) != "{}" {
			save.Put[text] = raw
		}
	}
	for text := range w.saved {
		if _, still := w.states[workload.ParseKey(text)]; !still {
			save.Drop = append(save.Drop, text)
		}
	}
	if len(save.Put)+len(save.Drop) > 0 {
		m.do(save)
	}
}

// apply has the next decision restart the pods.
func (e RestartWorkload) apply(m *Manager) {
	state := m.workloads.states[e.Key]
	state.Restart = e.Token
	m.workloads.states[e.Key] = state
	delete(m.workloads.last, e.Key)
	m.wantPods()
}

// apply notes what the state file has now.
func (e WorkloadsSaved) apply(m *Manager) {
	w := &m.workloads
	if w.failed = e.Err != nil; w.failed {
		w.next = pod.Earliest(w.next, m.now.Add(rolloutRetry))
		return
	}
	maps.Copy(w.saved, e.Put)
	for _, text := range e.Drop {
		delete(w.saved, text)
	}
}

func (m *Manager) asNode() *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: m.settings.NodeName, Labels: m.node.Labels}}
}

func workloadReference(o workload.Object) corev1.ObjectReference {
	key := workload.KeyOf(o)
	return corev1.ObjectReference{APIVersion: workload.VersionOf(o), Kind: key.Kind, Namespace: key.Namespace, Name: key.Name}
}

func eventType(warning bool) string {
	if warning {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}

// members returns the pods that workloads made, by workload and name.
func (m *Manager) members() map[workload.Key]map[string]workload.Member {
	out := map[workload.Key]map[string]workload.Member{}
	for key, e := range m.entries {
		p := e.desired
		if p == nil && e.active != nil {
			p = e.active.desired
		}
		if p == nil {
			continue
		}
		if owner, made := workload.OwnerOf(p); made {
			if out[owner] == nil {
				out[owner] = map[string]workload.Member{}
			}
			out[owner][key.Name] = e.member(p)
		}
	}
	return out
}

func (e *entry) member(p *corev1.Pod) workload.Member {
	out := workload.Member{Pod: p, Leaving: e.desired == nil}
	c := e.active
	if c == nil || c.report.Status == nil {
		return out
	}
	out.Settled, out.Phase, out.Created = c.settled(e.desired), c.report.Status.Phase, c.report.Record.Started
	out.ReadySince, out.Ended = c.readySince, c.endedAt
	for _, s := range slices.Concat(c.report.Status.InitContainerStatuses, c.report.Status.ContainerStatuses) {
		out.Restarts += s.RestartCount
	}
	return out
}

// keepTimes notes since when a pod has been what its newest status says.
func (c *instance) keepTimes(now pod.Timestamp) {
	var ready, ended time.Time
	if st := c.report.Status; st != nil {
		if podutil.IsPodReadyConditionTrue(*st) {
			ready = podutil.GetPodReadyCondition(*st).LastTransitionTime.Time
		}
		if c.ended() {
			ended = now.Wall
			for _, s := range st.ContainerStatuses {
				if t := s.State.Terminated; t != nil && !t.FinishedAt.IsZero() {
					ended = t.FinishedAt.Time
				}
			}
		}
	}
	keep := func(at *pod.Timestamp, since time.Time) {
		if since.IsZero() {
			*at = pod.Timestamp{}
		} else if at.IsZero() {
			*at = pod.Back(since, now)
		}
	}
	keep(&c.readySince, ready)
	keep(&c.endedAt, ended)
}

// settled reports whether a version is at work in all containers of a pod.
func (c *instance) settled(desired *corev1.Pod) bool {
	r := &c.report
	if c.desired != desired || c.deleting || r.Pod != c.pod || r.Observed.TakenAt.IsZero() || !r.Record.Restart.Over() {
		return false
	}
	request, err := pod.ParseRestart(c.pod.Annotations[pod.RestartAnnotation])
	if done := r.Record.Restart; err == nil && (done == nil || done.Annotated != request.Token) {
		return false
	}
	if !c.compared.takenAt.Equal(r.Observed.TakenAt) || c.compared.pod != c.pod || c.compared.status != r.Status {
		c.compared = comparison{takenAt: r.Observed.TakenAt, pod: c.pod, status: r.Status, same: c.runsVersion()}
	}
	return c.compared.same
}

// comparison is whether the containers of a pod are those of a version, at the last look.
type comparison struct {
	takenAt time.Time
	pod     *corev1.Pod
	status  *corev1.PodStatus // two looks may be of one moment
	same    bool
}

// runsVersion compares the containers that were seen with those of the newest version.
func (c *instance) runsVersion() bool {
	for _, list := range [][]corev1.Container{c.pod.Spec.InitContainers, c.pod.Spec.Containers} {
		for i := range list {
			spec := &list[i]
			if pod.KindOf(&c.pod.Spec, spec.Name) == pod.KindInit {
				continue
			}
			inst, there := c.report.Observed.Latest(spec.Name)
			if !there || inst.State == pod.StateCreated || !pod.SameHash(inst.Hash, pod.ContainerHash(spec)) {
				return false
			}
		}
	}
	return true
}

// owned reports whether a workload made the pod.
func (c *instance) owned() bool {
	_, made := workload.OwnerOf(c.desired)
	return made
}
