package sim

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// nodeModel models the container runtime and its processes. Slices are in creation order, so iteration is deterministic.
type nodeModel struct {
	w             *simulation
	sandboxes     []*sandbox
	containers    []*container
	reservedNames map[string]string // holder of each reserved name
	starts        map[string]int    // runs so far, by UID and container name
	tags          map[string]string // the build that the registry has for an image name
	presentImages map[string]bool   // by build
	everPulled    map[string]bool   // images that were present once
	ids           int
	resizes       int // number of resize requests
	down          bool
	calls         []*call
	// delayedUntil is when the last faulty call takes effect.
	delayedUntil simTime
	// registryDownUntil is when the registry becomes reachable.
	registryDownUntil simTime
	// stall is the scripted fault of a directed test.
	stall stall
}

type sandbox struct {
	pod.Sandbox
	name        string
	connections pod.Connections // the TCP counters of its network namespace
}

// container is a container instance. alive is the real process state; State is what the runtime reports.
type container struct {
	pod.Container
	uid    types.UID
	name   string // the reserved CRI name
	spec   *corev1.Container
	value  string // what it read from the ConfigMap of TestReleases
	script runScript
	alive  bool
	// unkillableUntil is the time until which the process survives SIGKILL.
	unkillableUntil simTime
	generation      int // incremented on start and exit, to invalidate older timers
	run             *run
	key             types.NamespacedName
	// Probes fail before both of these times.
	healthyAt, unhealthyUntil simTime
	activeProbes              map[pod.ProbeKind]*probeWorker // probes that are in flight
	// createdExternally is set if another runtime client created the container.
	createdExternally bool
	// deletedBelowCRI means that containerd no longer has the created container. CRI lists it until it is removed.
	deletedBelowCRI bool
	// The applied resources, the sequence number of the last resize, and the time until which memory usage is too high
	// to lower the limit.
	applied         pod.Resources
	resizeSeq       int
	highMemoryUntil simTime
	slot            *slotProcess // nil unless it runs in a hot-upgrade slot
}

// statusID returns the ID in the format of ContainerStatus.
func (c *container) statusID() string { return "containerd://" + c.ID }

func (m *nodeModel) id(prefix string) string {
	m.ids++
	return fmt.Sprintf("%s%d", prefix, m.ids)
}

func (m *nodeModel) sandbox(id string) *sandbox {
	for _, s := range m.sandboxes {
		if s.ID == id {
			return s
		}
	}
	return nil
}

// readySandbox returns a ready sandbox of a pod, or nil.
func (m *nodeModel) readySandbox(uid types.UID) *sandbox {
	for _, s := range m.sandboxes {
		if s.UID == uid && s.Ready {
			return s
		}
	}
	return nil
}

func (m *nodeModel) container(id string) *container {
	for _, c := range m.containers {
		if c.ID == id {
			return c
		}
	}
	return nil
}

// reserve reserves a name, as containerd does when a request arrives.
func (m *nodeModel) reserve(name string) (release func(), err error) {
	if m.reservedNames[name] != "" {
		return nil, pod.Errorf(pod.ClassExists, "", "name %q is reserved", name)
	}
	m.reservedNames[name] = "a request"
	return func() { delete(m.reservedNames, name) }, nil
}

func (m *nodeModel) createSandbox(s *callScope, p *corev1.Pod, specHash string, attempt uint32, reply func(error)) {
	name := fmt.Sprintf("%s_%d", p.UID, attempt)
	m.issue(s, request{
		op: fmt.Sprintf("create sandbox %s", name), uid: p.UID, timeout: sandboxTimeout,
		onArrival: func() (func(), error) { return m.reserve(name) },
		latency:   m.w.between(50*time.Millisecond, 2*time.Second),
		effect: func(_ *call, finish func(error)) {
			initialResources := pod.ResourcesOfPod(p).Encode()
			created := &sandbox{
				name: name,
				ID:   m.id("s"), Attempt: attempt, Ready: true, Made: initialResources, HostNetwork: p.Spec.HostNetwork, CreatedAt: m.w.wall(),
				UID: p.UID, Key: pod.KeyOf(p), Spec: specHash, GraceSeconds: pod.GracePeriod(p), Source: "file",
			}
			if pod.FromCluster(p) {
				created.Source = pod.ClusterSource
			}
			if !created.HostNetwork {
				created.IPs = []string{fmt.Sprintf("10.0.%d.%d", m.ids/250, m.ids%250)}
			}
			m.reservedNames[name] = created.ID
			m.sandboxes = append(m.sandboxes, created)
			m.w.logf("  sandbox %s of %s is ready", created.ID, p.UID)
			m.w.oracle.dirty = true
			m.notifyChange(p.UID)
			finish(nil)
		},
		reply: reply,
	})
}

func (m *nodeModel) createContainer(s *callScope, req runtime.ContainerRequest, in containerInputs, reply func(error)) {
	p, sandboxID, attempt := req.Pod, req.Sandbox.ID, req.Attempt
	spec, kind := pod.Find(&p.Spec, req.Name)
	name := fmt.Sprintf("%s_%s_%d", p.UID, spec.Name, attempt)
	key := pod.KeyOf(p)
	m.issue(s, request{
		op: fmt.Sprintf("create container %s in %s", name, sandboxID), uid: p.UID, timeout: callTimeout,
		onArrival: func() (func(), error) {
			if sb := m.sandbox(sandboxID); sb == nil || !sb.Ready {
				return nil, callError(pod.ClassUnknown, "create container "+name+": its sandbox is not running")
			}
			if !m.presentImages[buildOf(in.ImageID)] {
				return nil, callError(pod.ClassNotFound, "create container "+name+": there is no image "+spec.Image)
			}
			return m.reserve(name)
		},
		latency: m.w.between(10*time.Millisecond, 300*time.Millisecond),
		effect: func(c *call, finish func(error)) {
			if sb := m.sandbox(sandboxID); sb == nil || !sb.Ready {
				c.release()
				finish(callError(pod.ClassUnknown, "create container "+name+": its sandbox has stopped"))
				return
			}
			created := &container{
				uid: p.UID, name: name, spec: spec, key: key, value: in.value,
				ID: m.id("c"), SandboxID: sandboxID, Name: spec.Name, Kind: kind, Attempt: attempt, State: pod.StateCreated,
				Image: spec.Image, ImageID: in.ImageID, Inputs: in.Inputs, Uses: in.configHash, Hash: pod.ContainerHash(spec), CreatedAt: m.w.wall(),
			}
			if h := pod.HookOf(spec, pod.PreStop); h != nil {
				created.PreStop, _ = pod.EncodeHandler(h) // an exec handler always encodes
			}
			created.deletedBelowCRI = m.w.chaos.creationLost()
			created.initResources()
			created.slot = m.w.rollouts.slot(p, spec)
			m.reservedNames[name] = created.ID
			m.containers = append(m.containers, created)
			m.w.oracle.onCreate(created)
			m.w.dataChanges.onCreate(created)
			finish(nil)
		},
		reply: reply,
	})
}

func (m *nodeModel) startContainer(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "start container " + id, uid: uid, timeout: callTimeout,
		onArrival: func() (func(), error) {
			return func() {
				// The runtime cancels a start whose caller is gone.
				if c := m.container(id); c != nil && c.State == pod.StateCreated && !c.deletedBelowCRI {
					m.failStart(c)
				}
			}, nil
		},
		latency: m.w.between(5*time.Millisecond, 200*time.Millisecond),
		effect: func(_ *call, finish func(error)) {
			c := m.container(id)
			if c == nil || c.deletedBelowCRI {
				finish(callError(pod.ClassNotFound, "start container "+id))
				return
			}
			if sb := m.sandbox(c.SandboxID); c.State != pod.StateCreated || sb == nil || !sb.Ready {
				finish(callError(pod.ClassUnknown, "start container "+id+": it is "+c.State.String()+" or its sandbox is not running"))
				return
			}
			if m.w.chaos.startFails() {
				// As with a missing executable, the container exits immediately.
				m.failStart(c)
				m.w.oracle.pod(c.uid).startRejected[c.Name] = true
				finish(callError(pod.ClassUnknown, "start container "+id+": no such file"))
				return
			}
			m.startProcess(c)
			finish(nil)
		},
		reply: reply,
	})
}

// failStart moves a created container to the exited state with StartError.
func (m *nodeModel) failStart(c *container) {
	c.State, c.ExitCode, c.Reason, c.FinishedAt = pod.StateExited, 128, "StartError", m.w.wall()
	m.w.logf("  %s (%s of %s, attempt %d) failed to start", c.ID, c.Name, c.uid, c.Attempt)
	m.w.oracle.pod(c.uid).startFailed[c.Name] = true
	m.notifyChange(c.uid)
}

// startProcess starts a container's process.
func (m *nodeModel) startProcess(c *container) {
	n := string(c.uid) + " " + c.Name
	c.script = runScriptFor(c.spec, m.starts[n])
	m.starts[n]++
	c.alive, c.State, c.StartedAt = true, pod.StateRunning, m.w.wall()
	c.healthyAt = m.w.now + m.w.chaos.startupDelay()
	c.generation++
	m.w.logf("  %s (%s of %s, attempt %d) runs", c.ID, c.Name, c.uid, c.Attempt)
	m.w.oracle.onStart(c)
	m.w.dataChanges.onStart(c)
	m.w.logs.onStart(c)
	m.w.rollouts.onStart(c)
	m.w.workloads.onStart(c)
	m.w.releases.onStart(c)
	m.w.claim.onStart(c)
	if m.w.commands != nil {
		m.w.commands.suspensions.onStart(c)
	}
	if m.w.cluster != nil {
		m.w.cluster.onStart(c)
	}
	if u := m.w.updates; u != nil {
		u.checks.onStart(c)
	}
	m.notifyChange(c.uid)
	generation := c.generation
	if !c.script.forever {
		m.w.after(c.script.after, func() {
			if c.generation == generation {
				c.run.selfExited = true
				m.exit(c, c.script.code, "")
			}
		})
	}
}

// exit makes a container's process exit.
func (m *nodeModel) exit(c *container, code int32, reason string) {
	if !c.alive {
		return
	}
	if reason == "" {
		reason = "Error"
		if code == 0 {
			reason = "Completed"
		}
	}
	c.alive, c.State, c.ExitCode, c.Reason, c.FinishedAt = false, pod.StateExited, code, reason, m.w.wall()
	c.generation++
	m.w.logf("  %s (%s of %s) exited with code %d", c.ID, c.Name, c.uid, code)
	m.w.oracle.onExit(c)
	m.w.rollouts.onExit(c)
	if u := m.w.updates; u != nil {
		u.checks.onExit(c)
	}
	m.w.logs.onExit(c)
	m.send(pod.ContainerEvent{UID: c.uid, ID: c.ID, Exited: true})
}

// signal delivers the stop signal.
func (m *nodeModel) signal(c *container) {
	if c.script.ignoresStop || !c.alive {
		return
	}
	m.w.releases.onSignal(c)
	generation := c.generation
	m.w.after(c.script.stopDelay, func() {
		if c.generation == generation {
			m.exit(c, c.script.stopCode, "")
		}
	})
}

// kill delivers SIGKILL. An unkillable process exits later.
func (m *nodeModel) kill(c *container) {
	if !c.alive {
		return
	}
	generation := c.generation
	m.w.at(max(m.w.now, c.unkillableUntil), func() {
		if c.generation == generation {
			m.exit(c, 137, "")
		}
	})
}

// stopContainer signals a container and waits for it. After the grace period it kills the container, or gives up.
func (m *nodeModel) stopContainer(s *callScope, uid types.UID, id string, grace time.Duration, kill bool, reply func(error)) {
	m.issue(s, request{
		op: fmt.Sprintf("stop container %s", id), uid: uid, timeout: callTimeout + grace,
		effect: func(call *call, finish func(error)) {
			c := m.container(id)
			switch {
			case c == nil:
				finish(nil)
				return
			case c.State == pod.StateUnknown:
				m.reap(c)
				finish(nil)
				return
			case !c.alive:
				finish(nil)
				return
			}
			m.w.workloads.onStop(c)
			if u := m.w.updates; u != nil {
				u.checks.onStop(c)
			}
			m.signal(c)
			killAt := m.w.now + grace
			generation := c.generation
			var wait func()
			wait = func() {
				switch {
				case c.generation != generation, !kill && m.w.now >= killAt:
					finish(nil)
				case call.dropped:
				case m.w.now >= killAt:
					m.kill(c)
					m.w.after(100*time.Millisecond, wait)
				default:
					m.w.at(min(killAt, m.w.now+time.Second/4), wait)
				}
			}
			m.w.after(time.Millisecond, wait)
		},
		reply: reply,
	})
}

// reap stops a container whose state is unknown.
func (m *nodeModel) reap(c *container) {
	if c.alive {
		m.exit(c, 137, "Unknown")
		return
	}
	c.State = pod.StateExited
	m.notifyChange(c.uid)
}

func (m *nodeModel) killContainer(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "kill container " + id, uid: uid, timeout: callTimeout,
		effect: func(_ *call, finish func(error)) {
			if c := m.container(id); c != nil {
				m.kill(c)
			}
			finish(nil)
		},
		reply: reply,
	})
}

func (m *nodeModel) removeContainer(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "remove container " + id, uid: uid, timeout: callTimeout,
		effect: func(_ *call, finish func(error)) {
			c := m.container(id)
			if c == nil {
				finish(nil)
				return
			}
			m.killAndWait(c, func() { finish(m.drop(c)) })
		},
		reply: reply,
	})
}

// killAndWait kills a container if it is alive, and calls then once it has exited.
func (m *nodeModel) killAndWait(c *container, then func()) {
	if !c.alive {
		then()
		return
	}
	m.kill(c)
	m.w.at(max(m.w.now, c.unkillableUntil), then)
}

// drop removes a container that is not running.
func (m *nodeModel) drop(c *container) error {
	if c.alive {
		return callError(pod.ClassUnknown, "remove container "+c.ID+": it still runs")
	}
	if !slices.Contains(m.containers, c) {
		return nil
	}
	m.containers = slices.DeleteFunc(m.containers, func(o *container) bool { return o == c })
	delete(m.reservedNames, c.name)
	m.w.oracle.onRemove(c)
	m.w.logs.removed(c)
	m.notifyChange(c.uid)
	return nil
}

func (m *nodeModel) containersIn(sandbox string) []*container {
	var list []*container
	for _, c := range m.containers {
		if c.SandboxID == sandbox {
			list = append(list, c)
		}
	}
	return list
}
