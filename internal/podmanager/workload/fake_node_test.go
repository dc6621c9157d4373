package workload_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// fakeNode models a node with one workload. Pods become ready some time after they start or change, and terminate when
// they are no longer desired.
type fakeNode struct {
	t        *testing.T
	now      time.Duration
	workload apps.Object
	state    workload.State
	node     *corev1.Node
	pods     map[string]*fakePod
	lines    []string
	events   []string // event reasons

	// startDelay is how long a pod takes to become ready, and stopDelay how long to terminate.
	startDelay, stopDelay time.Duration
	// jobDuration is how long a Job's pod runs, and fails decides whether it fails.
	jobDuration time.Duration
	fails       func(name string) bool
	// broken lists the images that never become ready.
	broken      string
	crashes     bool // broken images keep exiting
	cannotSurge string
	status      apps.Status
}

type fakePod struct {
	pod                         *corev1.Pod
	created, changed, deletedAt time.Duration
	phase                       corev1.PodPhase
	ended                       time.Duration
}

var epoch = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func newFakeNode(t *testing.T, o apps.Object) *fakeNode {
	t.Helper()
	return &fakeNode{t: t, workload: o, pods: map[string]*fakePod{}, startDelay: 2 * time.Second, stopDelay: time.Second, node: &corev1.Node{}, fails: func(string) bool { return false }}
}

func (w *fakeNode) at(t time.Duration) pod.Timestamp {
	return pod.Timestamp{Wall: epoch.Add(t), Boot: t, BootID: "a"}
}

func (w *fakeNode) ready(p *fakePod) bool {
	return p.phase == corev1.PodRunning && w.now >= p.changed+w.startDelay && !strings.Contains(w.broken, p.pod.Spec.Containers[0].Image)
}

func (w *fakeNode) ownedPods() map[string]workload.OwnedPod {
	out := map[string]workload.OwnedPod{}
	for name, p := range w.pods {
		m := workload.OwnedPod{Pod: p.pod, InspectedAt: w.at(w.now), RunsCurrentSpec: true, Terminating: p.deletedAt > 0, Phase: p.phase, Created: w.at(p.created)}
		if w.ready(p) {
			m.ReadySince = w.at(p.changed + w.startDelay)
		}
		m.CrashLoops = w.crashes && strings.Contains(w.broken, p.pod.Spec.Containers[0].Image)
		if p.ended > 0 {
			m.FinishedAt = w.at(p.ended)
		}
		out[name] = m
	}
	return out
}

// step advances the clock by one second.
func (w *fakeNode) step() {
	for _, name := range slices.Sorted(maps.Keys(w.pods)) {
		p := w.pods[name]
		if p.deletedAt > 0 && w.now >= p.deletedAt+w.stopDelay {
			delete(w.pods, name)
			w.log("%s is gone", name)
			continue
		}
		if w.jobDuration > 0 && p.phase == corev1.PodRunning && w.now >= p.created+w.jobDuration {
			p.phase, p.ended = corev1.PodSucceeded, w.now
			if w.fails(name) {
				p.phase = corev1.PodFailed
			}
			w.log("%s %s", name, p.phase)
		}
	}
	text, err := json.Marshal(w.state) // only the stored fields survive
	require.NoError(w.t, err)
	var state workload.State
	require.NoError(w.t, json.Unmarshal(text, &state))
	d := workload.Decide(workload.Input{
		Workload: w.workload, OwnedPods: w.ownedPods(), State: state, StatePersisted: true, Node: w.node, Now: w.at(w.now),
		CannotSurge:  func(*corev1.Pod, int) string { return w.cannotSurge },
		RunsAsOrphan: noOrphan,
	})
	w.state, w.status = d.State, d.Status
	for _, e := range d.Events {
		w.events = append(w.events, e.Reason)
		if !slices.Contains(d.State.Rollout.RecordedEvents, e.Reason) { // TestRolloutEvents covers those
			w.log("%s: %s", e.Reason, e.Message)
		}
	}
	desired := map[string]bool{}
	for _, p := range d.Pods {
		desired[p.Name] = true
		switch old := w.pods[p.Name]; {
		case old == nil:
			w.pods[p.Name] = &fakePod{pod: p, created: w.now, changed: w.now, phase: corev1.PodRunning}
			w.log("%s starts with %s", p.Name, p.Spec.Containers[0].Image)
		case old.pod != p:
			old.pod, old.changed = p, w.now
			w.log("%s changes to %s", p.Name, p.Spec.Containers[0].Image)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.pods)) {
		if p := w.pods[name]; !desired[name] && p.deletedAt == 0 {
			p.deletedAt = w.now
			w.log("%s ends", name)
		}
	}
	w.now += time.Second
}

func (w *fakeNode) log(format string, args ...any) {
	w.lines = append(w.lines, fmt.Sprintf("%4d  ", int(w.now.Seconds()))+fmt.Sprintf(format, args...))
}

// run advances the clock and returns the log of that period.
func (w *fakeNode) run(seconds int) string {
	w.lines = nil
	for range seconds {
		w.step()
	}
	return strings.Join(w.lines, "\n")
}

func noOrphan(*corev1.Pod) (runs, same bool) { return false, false }
