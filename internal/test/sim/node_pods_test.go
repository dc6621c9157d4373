package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

func (m *nodeModel) stopSandbox(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "stop sandbox " + id, uid: uid, timeout: callTimeout,
		latency: m.w.between(5*time.Millisecond, 200*time.Millisecond),
		effect: func(_ *call, finish func(error)) {
			sb := m.sandbox(id)
			if sb == nil {
				finish(nil)
				return
			}
			if sb.EarlierBoot {
				finish(callError(pod.ClassUnknown, "stop sandbox "+id+": its network state is corrupt"))
				return
			}
			m.killSandboxContainers(id, func() {
				m.markNotReady(sb)
				finish(nil)
			})
		},
		reply: reply,
	})
}

// killShim terminates a pod, bypassing the runtime. id is a sandbox or container ID. If that container is still alive,
// only the container is killed.
func (m *nodeModel) killShim(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "kill shim of " + id, uid: uid, timeout: callTimeout,
		effect: func(_ *call, finish func(error)) {
			sandboxID := id
			if c := m.container(id); c != nil {
				if c.alive {
					m.kill(c)
					finish(callError(pod.ClassDeadline, "kill shim"))
					return
				}
				sandboxID = c.SandboxID
			}
			if sb := m.sandbox(sandboxID); sb != nil {
				m.killSandboxContainers(sandboxID, func() { m.markNotReady(sb) })
			}
			finish(nil)
		},
		reply: reply,
	})
}

// killSandboxContainers kills all containers of a sandbox, and calls then once they have exited.
func (m *nodeModel) killSandboxContainers(id string, then func()) {
	latest := m.w.now
	for _, c := range m.containersIn(id) {
		if c.alive || c.State == pod.StateUnknown {
			latest = max(latest, c.unkillableUntil)
			if c.State == pod.StateUnknown {
				m.reap(c)
				continue
			}
			m.kill(c)
		}
	}
	m.w.at(latest, then)
}

// markNotReady marks a sandbox as not ready.
func (m *nodeModel) markNotReady(sb *sandbox) {
	if !sb.Ready {
		return
	}
	sb.Ready = false
	sb.IPs = nil
	m.w.logf("  sandbox %s of %s is not ready any more", sb.ID, sb.UID)
	m.w.oracle.dirty = true
	m.send(pod.ContainerEvent{UID: sb.UID, ID: sb.ID, Exited: true})
}

func (m *nodeModel) removeSandbox(s *callScope, uid types.UID, id string, reply func(error)) {
	m.issue(s, request{
		op: "remove sandbox " + id, uid: uid, timeout: callTimeout,
		effect: func(_ *call, finish func(error)) {
			sb := m.sandbox(id)
			if sb == nil {
				finish(nil)
				return
			}
			m.killSandboxContainers(id, func() {
				for _, c := range m.containersIn(id) {
					if err := m.drop(c); err != nil {
						finish(err)
						return
					}
				}
				m.dropSandbox(sb)
				finish(nil)
			})
		},
		reply: reply,
	})
}

func (m *nodeModel) dropSandbox(sb *sandbox) {
	m.sandboxes = slices.DeleteFunc(m.sandboxes, func(o *sandbox) bool { return o == sb })
	delete(m.reservedNames, sb.name)
	m.w.oracle.dirty = true
	m.notifyChange(sb.UID)
}

func (m *nodeModel) pullImage(s *callScope, uid types.UID, name string, reply func(error)) {
	image := m.resolve(name)
	latency := m.w.between(20*time.Millisecond, 3*time.Second)
	if m.presentImages[image] {
		latency = time.Millisecond
	} else if strings.HasPrefix(image, "slow") {
		latency = m.w.between(10*time.Second, 100*time.Second)
	}
	m.issue(s, request{
		op: "pull image " + image, uid: uid, timeout: 10 * time.Minute, latency: latency,
		effect: func(_ *call, finish func(error)) {
			if strings.HasPrefix(image, "bad") || m.w.rollouts.cannotPull(image) {
				finish(pod.Errorf(pod.ClassNotFound, "ErrImagePull", "cannot pull image %s: not found", image))
				return
			}
			if strings.HasPrefix(image, "flaky") && m.w.chaos.on && m.w.chance(0.7) || m.w.now < m.registryDownUntil && !m.presentImages[image] {
				finish(pod.Errorf(pod.ClassUnavailable, "RegistryUnavailable", "cannot pull image %s: the registry is unavailable", image))
				return
			}
			m.presentImages[image], m.everPulled[name] = true, true
			finish(nil)
		},
		reply: reply,
	})
}

// inspect returns a pod's runtime status. As with two CRI list calls, sandboxes and containers are read at different
// times, in either order.
func (m *nodeModel) inspect(s *callScope, uid types.UID, reply func(pod.Observation, error)) {
	o := pod.Observation{TakenAt: m.w.monotonic()}
	m.issue(s, request{
		op: fmt.Sprintf("inspect %s", uid), uid: uid, timeout: callTimeout,
		latency: m.w.between(100*time.Microsecond, 3*time.Millisecond),
		effect: func(_ *call, finish func(error)) {
			parts := []func(){
				func() { o.Sandboxes = m.sandboxesOf(uid) },
				func() { o.Containers = m.containersOf(uid) },
			}
			first := m.w.rng.IntN(2)
			parts[first]()
			m.w.after(m.w.between(0, 2*time.Millisecond), func() {
				parts[1-first]()
				o.Sort()
				o.DoneAt = m.w.monotonic()
				finish(nil)
			})
		},
		reply: func(err error) { reply(o, err) },
	})
}

func (m *nodeModel) sandboxesOf(uid types.UID) []pod.Sandbox {
	var list []pod.Sandbox
	for _, s := range m.sandboxes {
		if s.UID == uid {
			list = append(list, s.Sandbox)
		}
	}
	return list
}

func (m *nodeModel) containersOf(uid types.UID) []pod.Container {
	var list []pod.Container
	for _, c := range m.containers {
		if c.uid == uid {
			list = append(list, c.Container)
		}
	}
	return list
}

// snapshot returns a pod's current runtime status atomically.
func (m *nodeModel) snapshot(uid types.UID) pod.Observation {
	o := pod.Observation{TakenAt: m.w.monotonic(), Sandboxes: m.sandboxesOf(uid), Containers: m.containersOf(uid)}
	o.Sort()
	return o
}

// uids lists the pods that have a sandbox or container.
func (m *nodeModel) uids() []types.UID {
	var list []types.UID
	for _, s := range m.sandboxes {
		list = append(list, s.UID)
	}
	for _, c := range m.containers {
		list = append(list, c.uid)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// list returns all pods, for a call that began at the given time.
func (m *nodeModel) list(began time.Time) map[types.UID]pod.Observation {
	pods := map[types.UID]pod.Observation{}
	for _, uid := range m.uids() {
		o := m.snapshot(uid)
		o.TakenAt, o.DoneAt = began, o.TakenAt
		pods[uid] = o
	}
	return pods
}

// notifyChange sends an event other than an exit.
func (m *nodeModel) notifyChange(uid types.UID) { m.send(pod.ContainerEvent{UID: uid}) }

// send delivers an event to the PLEG. The event may be delayed, lack its pod UID or be lost.
func (m *nodeModel) send(e pod.ContainerEvent) {
	a := m.w.agent
	if a == nil || m.down || m.w.chaos.eventLost() {
		return
	}
	if m.w.chance(0.1) {
		e.UID = ""
	}
	a.after(m.w.chaos.eventDelay(), func() {
		if a.onEvent != nil {
			a.onEvent(e)
		}
	})
}

// reboot simulates a power failure. The remaining sandboxes can be removed, but stopping them fails.
func (m *nodeModel) reboot(loseRecords bool) {
	for _, c := range slices.Clone(m.containers) {
		if c.alive {
			c.unkillableUntil = 0
			m.exit(c, 255, "Unknown")
		} else if c.State == pod.StateUnknown {
			c.State = pod.StateExited
		}
	}
	for _, s := range m.sandboxes {
		m.markNotReady(s)
		s.EarlierBoot = true
	}
	for _, c := range m.calls {
		if !c.applied && !c.dropped {
			c.dropped = true
			c.release()
		}
		c.dropped = true
		c.replied = true
	}
	m.calls = nil
	if !loseRecords {
		return
	}
	for _, c := range slices.Clone(m.containers) {
		if m.w.chance(0.5) {
			_ = m.drop(c) // nothing is alive, so this cannot fail
			m.w.oracle.onContainerLost(c)
		}
	}
	for _, s := range slices.Clone(m.sandboxes) {
		if len(m.containersIn(s.ID)) == 0 && m.w.chance(0.5) {
			m.dropSandbox(s)
		}
	}
}

// createExternalSandbox creates a duplicate ready sandbox, as another runtime client might.
func (m *nodeModel) createExternalSandbox(original *sandbox) {
	duplicate := &sandbox{name: original.name + "'", Sandbox: original.Sandbox}
	duplicate.ID, duplicate.Ready, duplicate.EarlierBoot, duplicate.CreatedAt, duplicate.IPs = m.id("s"), true, false, m.w.wall(), nil
	if m.reservedNames[duplicate.name] != "" {
		return
	}
	if m.w.chance(0.5) {
		duplicate.Attempt++
	}
	if !duplicate.HostNetwork {
		duplicate.IPs = []string{fmt.Sprintf("10.0.%d.%d", m.ids/250, m.ids%250)}
	}
	m.reservedNames[duplicate.name] = duplicate.ID
	m.sandboxes = append(m.sandboxes, duplicate)
	m.w.logf("another client creates sandbox %s (attempt %d) of %s", duplicate.ID, duplicate.Attempt, duplicate.UID)
	m.w.oracle.recordFault(duplicate.UID, 0)
	m.notifyChange(duplicate.UID)
}

// startExternalContainer starts a duplicate container with a random attempt number, unless that number is taken.
func (m *nodeModel) startExternalContainer(sb *sandbox, spec *corev1.Container, p *corev1.Pod) {
	if len(spec.Args) == 0 {
		return // the pod was reconstructed from runtime labels
	}
	attempt := uint32(m.w.rng.IntN(4))
	name := fmt.Sprintf("%s_%s_%d", sb.UID, spec.Name, attempt)
	if m.reservedNames[name] != "" {
		return
	}
	duplicate := &container{
		uid: sb.UID, name: name, spec: spec, key: pod.KeyOf(p), createdExternally: true,
		ID: m.id("c"), SandboxID: sb.ID, Name: spec.Name, Kind: pod.KindNormal, Attempt: attempt, State: pod.StateCreated,
		Image: spec.Image, ImageID: imageIDPrefix + spec.Image, Hash: pod.ContainerHash(spec), CreatedAt: m.w.wall(),
	}
	duplicate.Inputs.ImageID = duplicate.ImageID
	duplicate.initResources()
	m.reservedNames[name] = duplicate.ID
	m.containers = append(m.containers, duplicate)
	m.w.logf("another client creates %s, attempt %d of %s of %s", duplicate.ID, attempt, spec.Name, sb.UID)
	m.w.oracle.recordFault(sb.UID, 0)
	m.w.oracle.onExternalContainer(duplicate)
	m.startProcess(duplicate)
}
