package ledger

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// simNode is a node with one plug-in. Each step of a container's creation interleaves with all other events.
type simNode struct {
	*rand.Rand
	t           *testing.T
	seed        uint64
	ledger      *Ledger
	checkpoints [][]byte // every version of the state file
	boot        int
	devices     []Device
	pods        []*simPod
	created     int
	faultsOff   bool // no faults
}

type simPod struct {
	*corev1.Pod
	containers []*simContainer // in start order
	stopped    bool
	sandbox    bool
}

type simContainer struct {
	spec     *corev1.Container
	kind     pod.Kind
	instance *pod.Container
	finished bool // an init container has completed in this sandbox

	// The creation in flight.
	stage       int
	request     Request
	reserved    []string
	assignments Assignment
}

const (
	idle = iota
	begun
	reserved
	confirmed
	saved
)

func (w *simNode) newPod() *simPod {
	w.created++
	p := &simPod{Pod: podOf(strconv.Itoa(w.created))}
	for i := range w.IntN(3) {
		c := containerOf(fmt.Sprint("init", i), 1+w.Int64N(2))
		if w.IntN(2) == 0 {
			c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
		}
		p.Spec.InitContainers = append(p.Spec.InitContainers, c)
	}
	for i := range 1 + w.IntN(2) {
		p.Spec.Containers = append(p.Spec.Containers, containerOf(fmt.Sprint("app", i), 1+w.Int64N(2)))
	}
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		p.containers = append(p.containers, &simContainer{spec: &c, kind: pod.KindOf(&p.Spec, c.Name)})
	}
	return p
}

func (p *simPod) runtimeStatus() pod.Observation {
	o := pod.Observation{Sandboxes: []pod.Sandbox{{ID: "sandbox", Ready: p.sandbox}}}
	for _, c := range p.containers {
		if c.instance != nil {
			o.Containers = append(o.Containers, *c.instance)
		}
	}
	return o
}

func (c *simContainer) exit() {
	if c.instance != nil {
		c.instance.State = pod.StateExited
	}
}

func (p *simPod) killSandbox() {
	p.sandbox = false
	for _, c := range p.containers {
		c.exit()
		c.stage, c.finished = idle, false
	}
}

// advance takes one step for a container, if the containers before it allow that.
func (w *simNode) advance(p *simPod, at int) {
	c := p.containers[at]
	if p.stopped || c.finished || slices.ContainsFunc(p.containers[:at], func(o *simContainer) bool { return o.kind == pod.KindInit && !o.finished }) {
		return
	}
	p.sandbox = true
	switch {
	case c.instance == nil || c.instance.State == pod.StateExited:
		w.create(p, c)
	case c.instance.State == pod.StateCreated:
		c.instance.State = pod.StateRunning
	case c.kind == pod.KindInit:
		c.exit()
		c.finished = true
	}
}

// create follows the steps of devices.Manager.Create.
func (w *simNode) create(p *simPod, c *simContainer) {
	var err error
	switch c.stage {
	case idle:
		var ok bool
		c.request, c.stage = w.ledger.BeginAllocation(p.Pod, c.spec)[0], begun
		if c.assignments, ok = w.ledger.Confirmed(c.request); ok {
			c.stage = confirmed
		}
	case begun:
		preferred := []string{strconv.Itoa(w.IntN(9)), strconv.Itoa(w.IntN(9))} // possibly taken, unknown or repeated
		c.reserved, err = w.ledger.Reserve(c.request, preferred)
		c.stage = reserved
	case reserved:
		switch fault := w.IntN(8); {
		case !w.faultsOff && fault == 0: // Allocate fails, before or after its effect: the API has no call to undo it
			c.stage = idle
		case !w.faultsOff && fault == 1: // Allocate is still pending
		default:
			c.assignments, err = w.ledger.Confirm(c.request, pod.DeviceEdits{Env: map[string]string{"FOR": fmt.Sprint(w.boot, c.reserved)}}, false)
			c.stage = confirmed
		}
	case confirmed:
		text, encodeErr := w.ledger.Encode()
		require.NoError(w.t, encodeErr)
		w.checkpoints, c.stage = append(w.checkpoints, text), saved
	case saved:
		edits := Merge([]Assignment{c.assignments})
		require.Len(w.t, edits.IDs[gpu], c.request.Count, "seed %d", w.seed)
		require.Equal(w.t, fmt.Sprint(w.boot, edits.IDs[gpu]), edits.Env["FOR"], "seed %d: the response is for other devices or another boot", w.seed)
		c.instance, c.stage = &pod.Container{Name: c.spec.Name, SandboxID: "sandbox", State: pod.StateCreated, Devices: edits.IDs}, idle
	}
	if err != nil {
		c.stage = idle
	}
}

// restart kills the agent and starts it with a version of the state file.
func (w *simNode) restart(state []byte) {
	var err error
	w.ledger, err = New(strconv.Itoa(w.boot), state, false)
	require.NoError(w.t, err)
	w.checkpoints = append(w.checkpoints, state)
	runtimePods := map[types.UID]pod.Observation{}
	for _, p := range w.pods {
		runtimePods[p.UID] = p.runtimeStatus()
		for _, c := range p.containers {
			c.stage = idle
		}
	}
	if p := w.pods[w.IntN(len(w.pods))]; p.stopped { // its worker reports before the initial pod list arrives
		p.killSandbox()
		w.ledger.Observe(p.Pod, p.runtimeStatus(), true)
	}
	w.ledger.Reconcile(runtimePods)
}

func (w *simNode) registerPlugin() {
	require.NoError(w.t, w.ledger.Register(gpu))
	_, err := w.ledger.Update(gpu, w.devices)
	require.NoError(w.t, err)
}

func (w *simNode) step() {
	at := w.IntN(len(w.pods))
	p := w.pods[at]
	c := w.IntN(len(p.containers))
	switch n := w.IntN(200); {
	case n < 160:
		w.advance(p, c)
	case n < 165:
		p.containers[c].exit()
	case n < 168:
		p.stopped = !p.stopped
	case n < 178 && p.stopped, n == 178:
		p.killSandbox()
	case n < 181:
	case n < 183: // a new pod replaces this one; Retain releases the old assignments
		w.pods[at] = w.newPod()
	case n < 186:
		w.ledger.Retain(w.exists)
	case n < 188:
		w.devices[w.IntN(len(w.devices))].Healthy = w.IntN(3) > 0
	case n < 195:
		w.registerPlugin()
	default:
		w.fault(n - 195)
	}
	w.ledger.Observe(p.Pod, p.runtimeStatus(), p.stopped)
}

func (w *simNode) fault(kind int) {
	newest := w.checkpoints[len(w.checkpoints)-1]
	switch kind {
	case 0:
		w.ledger.Disconnect(gpu)
	case 1:
		w.restart(newest)
	case 2:
		w.restart(nil)
	case 3: // a restored backup
		w.restart(w.checkpoints[w.IntN(len(w.checkpoints))])
	case 4:
		w.boot++
		for _, p := range w.pods {
			p.killSandbox()
		}
		w.restart(newest)
	}
}

func (w *simNode) exists(uid types.UID) bool {
	return slices.ContainsFunc(w.pods, func(p *simPod) bool { return p.UID == uid })
}

// check returns how many devices are in use, and fails if one is in two containers that run or can be started.
func (w *simNode) check() int {
	users := map[string]string{}
	for _, p := range w.pods {
		for _, c := range p.containers {
			if c.instance == nil || c.instance.State == pod.StateExited {
				continue
			}
			for _, id := range c.instance.Devices[gpu] {
				if other, used := users[id]; used {
					w.t.Fatalf("seed %d: device %s is in %s and %s/%s", w.seed, id, other, p.Name, c.spec.Name)
				}
				users[id] = p.Name + "/" + c.spec.Name
			}
		}
	}
	return len(users)
}

// recover stops injecting faults and removes all pods except one, which must then get its devices.
func (w *simNode) recover() {
	w.faultsOff, w.pods = true, w.pods[:1]
	w.ledger.Retain(w.exists)
	for i := range w.devices {
		w.devices[i].Healthy = true
	}
	w.registerPlugin()
	p := w.pods[0]
	p.stopped = false
	for range 10 * len(p.containers) {
		for at := range p.containers {
			w.advance(p, at)
			w.check()
		}
	}
	for _, c := range p.containers {
		require.True(w.t, c.finished || c.instance != nil && c.instance.Live(), "seed %d: %s does not run", w.seed, c.spec.Name)
	}
	p.killSandbox()
	w.ledger.Observe(p.Pod, p.runtimeStatus(), true)
	require.Empty(w.t, slices.Collect(maps.Keys(w.ledger.pods)), "seed %d: devices leaked", w.seed)
}

// TestNoDeviceIsAssignedTwice checks under random faults that no two running containers share a device (INV-36).
func TestNoDeviceIsAssignedTwice(t *testing.T) {
	exhausted := 0
	for seed := range uint64(100) {
		w := &simNode{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, seed: seed}
		for i := range 8 {
			w.devices = append(w.devices, Device{ID: strconv.Itoa(i), Healthy: true})
		}
		w.pods = []*simPod{w.newPod(), w.newPod(), w.newPod(), w.newPod()}
		w.restart(nil)
		for range 1500 {
			w.step()
			if w.check() == len(w.devices) {
				exhausted++
			}
		}
		w.recover()
	}
	require.Positive(t, exhausted, "the pods never competed for the last device")
}
