package revision_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	minReady = 3 * time.Second
	deadline = 5 * time.Minute
)

// fakeNode models a workload with the pods a and b, of one container each. Every action ends with a call of Judge.
type fakeNode struct {
	revision.Input
	t        *testing.T
	state    revision.ReleaseState
	requeue  minready.Requeue
	a, b     *revision.Pod
	attempts uint32
	// runtimeDown stops the inspections, and starting and crashed name neighbours.
	runtimeDown bool
	starting    string
	crashed     []string
	// changes has what a check would find, by pod name. No check ends while checkHangs is set.
	changes    map[string]pod.DataChange
	checkHangs bool
	// afterJudge may be nil.
	afterJudge func()
}

// inputs returns an image ID and a version of the ConfigMap conf.
func inputs(imageID, conf string) pod.Inputs {
	return pod.Inputs{ImageID: imageID, ConfigMaps: pod.ConfigVersions("conf@" + conf), ValuesHash: conf}
}

// firstInstall returns a node whose pods have just started from the template v1.
func firstInstall(t *testing.T) *fakeNode {
	t.Helper()
	n := &fakeNode{
		t: t, changes: map[string]pod.DataChange{},
		Desired: revision.Desired{Template: "v1", Values: inputs("", "1")}, Deadline: deadline,
		Now: pod.Timestamp{Wall: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), Boot: time.Hour, BootID: "boot"},
	}
	n.Neighbours = func(types.NamespacedName) revision.Neighbours {
		return revision.Neighbours{Starting: n.starting, Crashed: n.crashed}
	}
	for _, name := range []string{"a", "b"} {
		n.Pods = append(n.Pods, revision.Pod{
			Key: types.NamespacedName{Name: name}, UID: types.UID(name), MinReady: minReady,
			Containers: make([]revision.Container, 1),
		})
	}
	n.a, n.b = &n.Pods[0], &n.Pods[1]
	n.start(n.a, "v1", inputs("v1", "1"))
	n.start(n.b, "v1", inputs("v1", "1"))
	return n
}

// settledNode returns a node whose pods have served v1 for an hour.
func settledNode(t *testing.T) *fakeNode {
	t.Helper()
	n := firstInstall(t)
	n.serve(n.a)
	n.serve(n.b)
	n.wait(time.Hour)
	return n
}

// judge keeps only the stored fields of the release state, as a restart of the agent does.
func (n *fakeNode) judge() {
	for i := range n.Pods {
		p := &n.Pods[i]
		p.Down = p.ReadySince.IsZero()
		p.Reached = p.Template == n.Desired.Template
		if !n.runtimeDown {
			p.InspectedAt = n.Now
		}
	}
	before := n.encode(n.state)
	n.requeue = minready.Requeue{}
	result := revision.Judge(n.state, n.Input, &n.requeue)
	require.Equal(n.t, before, n.encode(n.state), "Judge does not modify its argument")
	n.state = revision.ReleaseState{}
	require.NoError(n.t, json.Unmarshal([]byte(n.encode(result.ReleaseState)), &n.state))
	n.state.SinceFailure, n.state.Repair = result.SinceFailure, result.Repair // only messages read them
	if n.afterJudge != nil {
		n.afterJudge()
	}
	if n.answerChecks() {
		n.judge()
	}
}

// answerChecks does what the workers would do, and reports whether an answer has changed.
func (n *fakeNode) answerChecks() (changed bool) {
	for i := range n.Pods {
		p := &n.Pods[i]
		requests := n.directives(p).Checks
		for _, list := range [][]revision.Container{p.Containers, p.Sidecars} {
			for k := range list {
				c, change, hasNoChange := &list[k], pod.DataChange{}, false
				if !n.checkHangs && slices.ContainsFunc(requests, func(h pod.CheckRequest) bool { return h.Container == c.NameInPod }) {
					change = n.changes[p.Key.Name]
					hasNoChange = !change.Exists()
				}
				changed = changed || c.Change != change || c.HasNoChange != hasNoChange
				c.Change, c.HasNoChange = change, hasNoChange
			}
		}
	}
	return changed
}

func (n *fakeNode) encode(rs revision.ReleaseState) string {
	text, err := json.Marshal(rs)
	require.NoError(n.t, err)
	return string(text)
}

func (n *fakeNode) wait(d time.Duration) {
	n.Now = n.Now.Add(d)
	n.judge()
}

// reboot follows an hour of downtime.
func (n *fakeNode) reboot() {
	n.Now = pod.Timestamp{Wall: n.Now.Wall.Add(time.Hour), Boot: time.Second, BootID: n.Now.BootID + "+"}
	n.b.ReadySince = pod.Timestamp{}
	n.start(n.a, n.a.Template, n.a.Containers[0].Inputs)
}

func (n *fakeNode) start(p *revision.Pod, template string, in pod.Inputs) {
	n.attempts++
	if in.ImageID != p.Containers[0].ImageID { // the worker records a new baseline for each image
		delete(n.changes, p.Key.Name)
	}
	p.Template, p.ReadySince = template, pod.Timestamp{}
	p.Containers[0] = revision.Container{
		Name: "main", NameInPod: "main", ID: fmt.Sprint("c", n.attempts), Started: true, RunningSince: n.Now.Wall,
		Inputs: in, Image: "app:" + template, Images: []string{"main=app:" + template}, SpecHash: template, HasData: p.Containers[0].HasData,
	}
	n.judge()
}

// release declares a template and starts pod a from it.
func (n *fakeNode) release(template string) {
	n.Desired.Template = template
	n.judge()
	n.start(n.a, template, inputs(template, "1"))
}

// serve makes a pod available.
func (n *fakeNode) serve(p *revision.Pod) {
	p.ReadySince, p.Containers[0].Ready = n.Now, true
	n.wait(minReady)
}

// restore starts pod a from v1 again.
func (n *fakeNode) restore() { n.start(n.a, "v1", inputs("v1", "1")) }

// crash makes the container of pod a exit with code 1 a number of times.
func (n *fakeNode) crash(times int) { n.exit(n.a, &n.a.Containers[0], times, false) }

func (n *fakeNode) exit(p *revision.Pod, c *revision.Container, times int, clean bool) {
	p.ReadySince, c.Ready, c.RunningSince = pod.Timestamp{}, false, time.Time{}
	for range times {
		n.attempts++
		crash := revision.Crash{ContainerID: c.ID, Attempt: n.attempts, At: n.Now, Clean: clean, Reason: "some code"}
		c.Crashes = append(c.Crashes[max(0, len(c.Crashes)-1):], crash)
		n.judge()
	}
}

// outcome returns the event of the failure, if any, and the template that pod a starts from.
func (n *fakeNode) outcome() string {
	return strings.TrimSpace(n.state.Report(revision.Manifest{}).EventReason + " " + n.nextTemplate())
}

func (n *fakeNode) nextTemplate() string {
	if n.state.ActionFor("a", "", revision.Reached).From == revision.UseGood {
		return n.state.LastGood().Template
	}
	return n.Desired.Template
}

func (n *fakeNode) directives(p *revision.Pod) pod.Directives {
	progress := revision.Pending
	if p.Reached {
		progress = revision.Reached
	}
	return n.state.ActionFor(p.Key.Name, p.Template, progress).Directives
}
