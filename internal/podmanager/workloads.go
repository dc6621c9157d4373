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

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// workloads is what is remembered of the workloads of the node. Their pods are wanted as if their
// source had them.
type workloads struct {
	states map[apps.Key]workload.State
	// saved are the states in the state file, by the text of their key.
	saved map[string][]byte
	// failed says that the state file did not take the newest ones.
	failed bool
	last   map[apps.Key]decided
	shown  []WorkloadView
	// next is when they are decided on again if nothing happens before, and decided when they were.
	next, decided pod.Timestamp
}

// decided is what a workload wanted last, and from what that follows.
type decided struct {
	object  apps.Object
	members map[string]workload.Member
	suffix  string
	failed  bool
	// saved says that the state file has the state of this decision.
	saved bool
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
func (w *workloads) statusOf(key apps.Key) apps.Status {
	for i := range w.shown {
		if w.shown[i].Key == key {
			return w.shown[i].Status
		}
	}
	return apps.Status{}
}

// WorkloadView is a workload and how far it is.
type WorkloadView struct {
	Key            apps.Key
	Source, Origin string
	Status         apps.Status
}

func (w *workloads) recover(saved map[string][]byte) error {
	w.states, w.saved, w.last = map[apps.Key]workload.State{}, map[string][]byte{}, map[apps.Key]decided{}
	for text, raw := range saved {
		var s workload.State
		if err := json.Unmarshal(raw, &s); err != nil {
			return fmt.Errorf("cannot read the state of workload %s: %w", text, err)
		}
		w.saved[text] = raw
		w.states[apps.ParseKey(text)] = s
	}
	return nil
}

// planWorkloads decides which pods the workloads of all sources want now, and returns the problems
// of those whose name is taken.
func (m *Manager) planWorkloads() (duplicates []objects.Problem) {
	w := &m.workloads
	if w.decided.Stepped(m.now).Abs() > clockStep {
		clear(w.last)
	}
	w.next, w.decided = pod.Timestamp{}, m.now
	members := m.members()
	suffixes := workload.Suffixes(m.declaredWorkloads(), members)
	holder := map[apps.Key]string{}
	var shown []WorkloadView
	for _, name := range slices.Sorted(maps.Keys(m.sources)) {
		set := m.sources[name]
		set.made, set.has = nil, map[types.NamespacedName]bool{}
		for _, p := range set.Pods {
			set.has[pod.KeyOf(p)] = true
		}
		for _, o := range set.Workloads {
			key := apps.KeyOf(o)
			if _, taken := holder[key]; taken {
				continue
			}
			holder[key] = name
			d := m.decide(o, members[key], suffixes[key])
			w.next = pod.Earliest(w.next, d.WakeAt)
			for _, p := range d.Pods {
				if set.has[pod.KeyOf(p)] {
					duplicates = append(duplicates, duplicate(p, "another object"))
					continue
				}
				set.has[pod.KeyOf(p)] = true
				set.made = append(set.made, p)
			}
			if d.Status.Reason == apps.ReasonStuck && w.statusOf(key).Reason != apps.ReasonStuck {
				d.Events = append(d.Events, workload.Event{Warning: true, Reason: apps.ReasonStuck, Message: d.Status.Message})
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

func (m *Manager) declaredWorkloads() (keys []apps.Key) {
	for name := range m.sources {
		for _, o := range m.sources[name].Workloads {
			keys = append(keys, apps.KeyOf(o))
		}
	}
	return keys
}

// decide returns what a workload wants now. That is what it wanted before, unless something of it has
// changed or its time has come: pods report often, and a workload makes all of its pods to compare them.
func (m *Manager) decide(o apps.Object, members map[string]workload.Member, suffix string) workload.Decision {
	w, key := &m.workloads, apps.KeyOf(o)
	last, known := w.last[key]
	same := known && last.object == o && last.failed == w.failed && last.suffix == suffix
	if same && !last.WakeAt.Reached(m.now) && maps.Equal(last.members, members) {
		return last.Decision
	}
	d := workload.Decide(workload.Input{
		Workload: o, Members: members, State: w.states[key], Stored: !w.failed, Node: m.asNode(), Now: m.now,
		Suffix: suffix, Uses: m.settings.Uses, CannotSurge: m.cannotSurge,
	})
	again := d
	again.Events = nil
	w.states[key], w.last[key] = d.State, decided{object: o, members: members, suffix: suffix, failed: w.failed, Decision: again}
	return d
}

// saveWorkloads stores the states that are others than in the state file.
func (m *Manager) saveWorkloads() {
	w := &m.workloads
	save := SaveWorkloads{Put: map[string][]byte{}}
	for key, state := range w.states {
		if w.last[key].saved {
			continue // a state holds a pod template, and most decisions change no state
		}
		raw, err := json.Marshal(state)
		if err != nil {
			panic(fmt.Sprintf("cannot encode the state of %s: %v", key, err)) // a bug in the types
		}
		if text := key.String(); !bytes.Equal(raw, w.saved[text]) && string(raw) != "{}" {
			save.Put[text] = raw
		} else if last, known := w.last[key]; known {
			last.saved = true
			w.last[key] = last
		}
	}
	for text := range w.saved {
		if _, still := w.states[apps.ParseKey(text)]; !still {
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

func workloadReference(o apps.Object) corev1.ObjectReference {
	key := apps.KeyOf(o)
	return corev1.ObjectReference{APIVersion: workload.VersionOf(o), Kind: key.Kind, Namespace: key.Namespace, Name: key.Name}
}

func eventType(warning bool) string {
	if warning {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}
