package plan_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// change modifies the fake runtime, one sandbox or container per line:
//
//	s1 [notready|ready] [ip=none] [hostnetwork] [age=5m] [initial-resources=?]
//	web-2 running|created|exited|unknown [in=s1] [code=1] [reason=Error] [exited-ago=5s] [image=web:1] [hash=…]
//	      [initial-resources={"cpuLimit":500}|?] [resources=cpu=100m/1,memory=-/64Mi|nothing]
//	web-2 gone
//
// initial-resources are those at creation (? for unknown), and resources those that the runtime reports.
// The number in an ID is the attempt. A container is in the newest sandbox and
// has the desired pod's image by default.
func (w *fixture) change(t *testing.T, text string) {
	t.Helper()
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		if attempt, err := strconv.Atoi(strings.TrimPrefix(f[0], "s")); err == nil {
			w.changeSandbox(t, f[0], uint32(attempt), f[1:])
			continue
		}
		w.changeContainer(t, f[0], f[1:])
	}
}

func (w *fixture) changeSandbox(t *testing.T, id string, attempt uint32, words []string) {
	t.Helper()
	i := slices.IndexFunc(w.runtime.Sandboxes, func(s pod.Sandbox) bool { return s.ID == id })
	if i < 0 {
		i = len(w.runtime.Sandboxes)
		w.runtime.Sandboxes = append(w.runtime.Sandboxes, w.sandbox(attempt))
	}
	s := &w.runtime.Sandboxes[i]
	for _, word := range words {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "gone":
			w.runtime.Sandboxes = slices.Delete(w.runtime.Sandboxes, i, i+1)
			return
		case "ready", "notready":
			s.Ready = word == "ready"
		case "ip":
			s.IPs = nil
			if value != "none" {
				s.IPs = []string{value}
			}
		case "hostnetwork":
			s.HostNetwork, s.IPs = true, nil
		case "initial-resources":
			s.Made = strings.TrimPrefix(value, "?")
		case "age":
			s.CreatedAt = w.now.Wall.Add(-duration(t, value))
		default:
			t.Fatalf("sandbox %s: unknown word %q", id, word)
		}
	}
}

func (w *fixture) sandbox(attempt uint32) pod.Sandbox {
	s := pod.Sandbox{
		ID: fmt.Sprintf("s%d", attempt), Attempt: attempt, Ready: true, CreatedAt: w.now.Wall,
		HostNetwork: w.pod.Spec.HostNetwork, Made: pod.ResourcesOfPod(w.pod).Encode(),
	}
	if !s.HostNetwork {
		s.IPs = []string{fmt.Sprintf("10.1.0.%d", attempt+1)}
	}
	return s
}

func (w *fixture) changeContainer(t *testing.T, id string, words []string) {
	t.Helper()
	i := slices.IndexFunc(w.runtime.Containers, func(c pod.Container) bool { return c.ID == id })
	if i < 0 {
		cut := strings.LastIndex(id, "-")
		attempt, err := strconv.Atoi(strings.TrimRight(id[cut+1:], "abc"))
		require.NoError(t, err, "container %s", id)
		newest, _ := w.snapshot().Newest()
		i = len(w.runtime.Containers)
		w.runtime.Containers = append(w.runtime.Containers, w.container(id[:cut], id, newest.ID, uint32(attempt)))
	}
	c := &w.runtime.Containers[i]
	for _, word := range words {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "gone":
			w.runtime.Containers = slices.Delete(w.runtime.Containers, i, i+1)
			return
		case "running":
			c.State, c.StartedAt = pod.StateRunning, w.now.Wall
		case "created":
			c.State = pod.StateCreated
		case "unknown":
			c.State = pod.StateUnknown
		case "exited":
			w.exitContainer(c, 0)
		case "code":
			n, err := strconv.ParseInt(value, 10, 32)
			require.NoError(t, err)
			w.exitContainer(c, int32(n))
		case "reason":
			c.Reason = value
		case "exited-ago":
			c.FinishedAt = w.now.Wall.Add(-duration(t, value))
		case "in":
			c.SandboxID = value
		case "hash":
			c.Hash = value
		case "initial-resources":
			c.Made = strings.TrimPrefix(value, "?")
		case "resources":
			c.Resources = parseResources(t, value)
		case "image":
			c.Image = value
			c.Hash = hashFor(c.Name, value)
		default:
			t.Fatalf("container %s: unknown word %q", id, word)
		}
	}
}

func (w *fixture) container(name, id, sandbox string, attempt uint32) pod.Container {
	c := pod.Container{ID: id, Name: name, SandboxID: sandbox, Attempt: attempt, CreatedAt: w.now.Wall}
	if spec, _ := pod.Find(&w.pod.Spec, name); spec != nil {
		c.Image, c.Hash = spec.Image, pod.ContainerHash(spec)
		c.Made = pod.ResourcesOfContainer(&w.pod.Spec, spec).Encode()
	}
	return c
}

func (w *fixture) exitContainer(c *pod.Container, code int32) {
	c.State, c.ExitCode, c.FinishedAt, c.Reason = pod.StateExited, code, w.now.Wall, "Completed"
	if code != 0 {
		c.Reason = "Error"
	}
}

// fault is a failure that a test file injects into an action:
//
//	create-container web: exists [reason] [takes-effect]
//	pull-image web: pending
//
// With "takes-effect" the action takes effect despite the error. With "no-effect" it reports
// success and has no effect.
type fault struct {
	class       pod.Class
	reason      string
	takesEffect bool
	noEffect    bool
	pending     bool
}

func parseFaults(t *testing.T, text string) map[string]fault {
	t.Helper()
	faults := map[string]fault{}
	for line := range strings.Lines(text) {
		action, options, ok := strings.Cut(strings.TrimSpace(line), ": ")
		require.True(t, ok, "a fault is written %q, not %q", "action container: class", line)
		var f fault
		for word := range strings.FieldsSeq(options) {
			switch {
			case word == "pending":
				f.pending = true
			case word == "takes-effect":
				f.takesEffect = true
			case word == "no-effect":
				f.noEffect = true
			case classNamed(word) != pod.ClassNone:
				f.class = classNamed(word)
			default:
				f.reason = word
			}
		}
		faults[action] = f
	}
	return faults
}

func classNamed(word string) pod.Class {
	for c := pod.ClassUnknown; c <= pod.ClassMissing; c++ {
		if c.String() == word {
			return c
		}
	}
	return pod.ClassNone
}

// executePlan parses the faults and executes the last plan.
func (w *fixture) executePlan(t *testing.T, text string) {
	t.Helper()
	w.execute(t, parseFaults(t, text))
}

// execute runs the actions of the last plan against the fake runtime, with the given faults.
func (w *fixture) execute(t rapid.TB, faults map[string]fault) {
	t.Helper()
	var results []plan.Result
	for _, a := range w.plannedActions() {
		f := faults[strings.TrimSpace(a.Op.String()+" "+a.Container)]
		if f.pending {
			continue
		}
		r := plan.Result{Action: a}
		if f.class != pod.ClassNone {
			r.Err = pod.Errorf(f.class, f.reason, "cannot %v: %v", a.Op, f.class)
		}
		if f.takesEffect || (r.Err == nil && !f.noEffect) {
			w.applyAction(t, a)
		}
		if a.Op == plan.OpPullImage && r.Err == nil {
			r.Image = "resolved/" + a.Image
		}
		results = append(results, w.changes.addTo(r))
	}
	w.rec = plan.ApplyResults(w.rec, results, plan.DefaultLimits(), w.now)
	w.monotonicNow = w.monotonicNow.Add(1)
	w.lastActionAt = w.monotonicNow
}

// applyAction applies a successful action to the fake runtime.
func (w *fixture) applyAction(t rapid.TB, a plan.Action) {
	t.Helper()
	at := slices.IndexFunc(w.runtime.Containers, func(c pod.Container) bool { return c.ID == a.ID })
	switch a.Op {
	case plan.OpCreateSandbox:
		w.runtime.Sandboxes = append(w.runtime.Sandboxes, w.sandbox(a.Attempt))
	case plan.OpCreateContainer:
		c := w.container(a.Container, fmt.Sprintf("%s-%d", a.Container, a.Attempt), a.ID, a.Attempt)
		c.State, c.ImageID, c.Uses = pod.StateCreated, a.Image, w.configHashes[a.Container]
		if a.PreviousImage != "" {
			spec, _ := pod.Find(&a.PodFor(w.pod).Spec, a.Container)
			c.Image, c.Hash = spec.Image, pod.ContainerHash(spec)
		}
		w.runtime.Containers = append(w.runtime.Containers, c)
	case plan.OpStartContainer:
		w.runtime.Containers[at].State = pod.StateRunning
		w.runtime.Containers[at].StartedAt = w.now.Wall
	case plan.OpStopContainer:
		w.exitContainer(&w.runtime.Containers[at], w.stopExitCode)
	case plan.OpKillContainer:
		w.exitContainer(&w.runtime.Containers[at], 137)
	case plan.OpKillShim:
		w.killShim(a.ID)
	case plan.OpRemoveContainer:
		w.runtime.Containers = slices.Delete(w.runtime.Containers, at, at+1)
	case plan.OpStopSandbox, plan.OpRemoveSandbox:
		i := slices.IndexFunc(w.runtime.Sandboxes, func(s pod.Sandbox) bool { return s.ID == a.ID })
		require.GreaterOrEqual(t, i, 0, "%v targets an unknown sandbox", a)
		w.runtime.Sandboxes[i].Ready = false
		if a.Op == plan.OpRemoveSandbox {
			w.runtime.Sandboxes = slices.Delete(w.runtime.Sandboxes, i, i+1)
		}
	case plan.OpResizeContainer:
		w.applyResize(t, a)
	case plan.OpSetUpVolumes, plan.OpRefreshVolumes, plan.OpTearDownVolumes, plan.OpPullImage, plan.OpResizeSandbox, plan.OpPostStart, plan.OpPreStop,
		plan.OpCheckData:
	}
}

// killShim stops a sandbox and its containers. id is that of the sandbox or one of the containers.
func (w *fixture) killShim(id string) {
	if c, is := w.runtime.ByID(id); is {
		id = c.SandboxID
	}
	for i := range w.runtime.Containers {
		if c := &w.runtime.Containers[i]; c.SandboxID == id && c.State == pod.StateRunning {
			w.exitContainer(c, 137)
		}
	}
	for i := range w.runtime.Sandboxes {
		if s := &w.runtime.Sandboxes[i]; s.ID == id {
			s.Ready = false
		}
	}
}
