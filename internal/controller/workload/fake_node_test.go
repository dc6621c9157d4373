package workload_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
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

	// startDelay is how long a pod takes to become ready. stopDelay is how long a pod takes to terminate.
	startDelay, stopDelay time.Duration
	confirmDelay          time.Duration // how long a pod is ready only by an early pass
	// probedSince is when an agent without stored probe results began to probe. No pod has been ready for longer.
	probedSince time.Duration
	// jobDuration is how long a Job's pod runs, and fails decides whether it fails.
	jobDuration time.Duration
	fails       func(name string) bool
	// broken lists the images that never become ready.
	broken      string
	crashes     bool   // broken images keep exiting
	unpullable  string // an update to this image leaves the old container running
	cannotSurge string
	status      apps.Status
}

type fakePod struct {
	pod                         *corev1.Pod
	oldImage                    string // still runs, because the image of pod cannot be pulled
	created, changed, deletedAt time.Duration
	phase                       corev1.PodPhase
	ended                       time.Duration
}

var epoch = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func newFakeNode(t *testing.T, o apps.Object) *fakeNode {
	t.Helper()
	return &fakeNode{t: t, workload: o, pods: map[string]*fakePod{}, startDelay: 2 * time.Second, stopDelay: time.Second, node: &corev1.Node{}, fails: func(string) bool { return false }}
}

func (n *fakeNode) at(t time.Duration) pod.Timestamp {
	return pod.Timestamp{Wall: epoch.Add(t), Boot: t, BootID: "a"}
}

func (n *fakeNode) ready(p *fakePod) bool {
	return p.phase == corev1.PodRunning && n.now >= p.changed+n.startDelay && !strings.Contains(n.broken, p.pod.Spec.Containers[0].Image)
}

func (n *fakeNode) ownedPods() map[string]workload.OwnedPod {
	out := map[string]workload.OwnedPod{}
	for name, p := range n.pods {
		owned := workload.OwnedPod{
			Pod: p.pod, InspectedAt: n.at(n.now), RunsCurrentSpec: p.oldImage == "",
			Terminating: p.deletedAt > 0, Phase: p.phase, Created: n.at(p.created),
			Listening: apps.Listening{State: apps.PortsUnreadable}, // so the templates get a surge pod, although they have no probe
		}
		if n.ready(p) {
			since := max(p.changed+n.startDelay, n.probedSince)
			if owned.PassedEarly = n.now < since+n.confirmDelay; !owned.PassedEarly {
				since += n.confirmDelay
			}
			owned.ReadySince = n.at(since)
		}
		owned.UID = types.UID(fmt.Sprint(name, "@", p.created))
		owned.Containers = []revision.Container{n.describe(p)}
		if p.ended > 0 {
			owned.FinishedAt = n.at(p.ended)
		}
		out[name] = owned
	}
	return out
}

// describe returns the state of a pod's container. A container that crashes exits every second.
func (n *fakeNode) describe(p *fakePod) revision.Container {
	spec := &p.pod.Spec.Containers[0]
	c := revision.Container{
		Name: spec.Name, NameInPod: spec.Name, ID: fmt.Sprint(p.pod.Name, "@", p.changed), Started: true, Ready: n.ready(p),
		ImageID: "sha256:" + spec.Image, Image: spec.Image, SpecHash: pod.WholeContainerHash(spec),
		HasData: slices.ContainsFunc(p.pod.Spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil }),
	}
	if n.crashes && strings.Contains(n.broken, spec.Image) {
		c.Crashes = []revision.Crash{{ContainerID: c.ID, At: n.at(n.now), Attempt: uint32(n.now.Seconds()), Reason: "code 1 (Error)"}}
	} else {
		c.RunningSince = epoch.Add(p.changed)
	}
	return c
}

// step advances the clock by one second.
func (n *fakeNode) step() {
	for _, name := range slices.Sorted(maps.Keys(n.pods)) {
		p := n.pods[name]
		if p.deletedAt > 0 && n.now >= p.deletedAt+n.stopDelay {
			delete(n.pods, name)
			n.log("%s is gone", name)
			continue
		}
		if n.jobDuration > 0 && p.phase == corev1.PodRunning && n.now >= p.created+n.jobDuration {
			p.phase, p.ended = corev1.PodSucceeded, n.now
			if n.fails(name) {
				p.phase = corev1.PodFailed
			}
			n.log("%s %s", name, p.phase)
		}
	}
	text, err := json.Marshal(n.state) // only the stored fields survive
	require.NoError(n.t, err)
	var state workload.State
	require.NoError(n.t, json.Unmarshal(text, &state))
	d := workload.Decide(workload.Input{
		Workload: n.workload, OwnedPods: n.ownedPods(), State: state, StatePersisted: true, Node: n.node, Now: n.at(n.now),
		CannotSurge:  func(*corev1.Pod, int) string { return n.cannotSurge },
		RunsAsOrphan: noOrphan,
		LoadZone:     func(name string) *time.Location { zone, _ := time.LoadLocation(name); return zone },

		HasTargetPort:      func(*corev1.Pod) bool { return true },
		RestartsContainers: n.restartsContainers,
	})
	n.state, n.status = d.State, d.Status
	for _, e := range d.Events {
		n.events = append(n.events, e.Reason)
		if !slices.Contains(d.State.Rollout.RecordedEvents, e.Reason) { // TestRolloutEvents covers the rollout events
			n.log("%s: %s", e.Reason, e.Message)
		}
	}
	desired := map[string]bool{}
	for _, p := range d.Pods {
		desired[p.Name] = true
		switch old := n.pods[p.Name]; {
		case old == nil:
			n.pods[p.Name] = &fakePod{pod: p, created: n.now, changed: n.now, phase: corev1.PodRunning}
			n.log("%s starts with %s", p.Name, p.Spec.Containers[0].Image)
		case old.pod != p:
			n.update(old, p)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.pods)) {
		if p := n.pods[name]; !desired[name] && p.deletedAt == 0 {
			p.deletedAt = n.now
			n.log("%s ends", name)
		}
	}
	n.now += time.Second
}

func (p *fakePod) runningImage() string { return cmp.Or(p.oldImage, p.pod.Spec.Containers[0].Image) }

func (n *fakeNode) restartsContainers(next *corev1.Pod) bool {
	return n.pods[next.Name].runningImage() != next.Spec.Containers[0].Image
}

func (n *fakeNode) update(p *fakePod, next *corev1.Pod) {
	image := next.Spec.Containers[0].Image
	if image == n.unpullable {
		p.oldImage = p.runningImage()
	} else {
		p.oldImage, p.changed = "", n.now
	}
	p.pod = next
	n.log("%s changes to %s", next.Name, image)
}

func (n *fakeNode) log(format string, args ...any) {
	n.lines = append(n.lines, fmt.Sprintf("%4d  ", int(n.now.Seconds()))+fmt.Sprintf(format, args...))
}

// run advances the clock and returns the log of that period.
func (n *fakeNode) run(seconds int) string {
	n.lines = nil
	for range seconds {
		n.step()
	}
	return strings.Join(n.lines, "\n")
}

func noOrphan(*corev1.Pod) (runs, same bool) { return false, false }
