package sim

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

type fault uint8

const (
	faultNone          fault = iota
	faultNoEffect            // fails without effect
	faultResponseLost        // takes effect, but returns an error
	faultDelayedEffect       // returns an error, and takes effect later
	faultHang                // hangs until the caller times out
)

func (f fault) String() string {
	return [...]string{"none", "error before the effect", "response lost", "delayed effect", "hangs"}[f]
}

// chaos injects random faults while it is on.
type chaos struct {
	w            *simulation
	on           bool
	callRate     float64       // faults per call
	eventRate    float64       // lost events
	startRate    float64       // programs that cannot be executed
	meanInterval time.Duration // mean time between disruptions
}

func (c *chaos) fault() fault {
	if !c.on || !c.w.chance(c.callRate) {
		return faultNone
	}
	return pick(c.w, []fault{faultNoEffect, faultNoEffect, faultResponseLost, faultResponseLost, faultDelayedEffect, faultDelayedEffect, faultHang})
}

func (c *chaos) startFails() bool  { return c.on && c.w.chance(c.startRate) }
func (c *chaos) volumeFails() bool { return c.on && c.w.chance(c.callRate/2) }
func (c *chaos) eventLost() bool   { return c.on && c.w.chance(c.eventRate) }

// creationLost reports whether containerd loses a container that it is creating.
func (c *chaos) creationLost() bool { return c.on && c.w.chance(c.callRate/4) }

func (c *chaos) eventDelay() time.Duration {
	if c.on && c.w.chance(0.1) {
		return c.w.between(0, 20*time.Second)
	}
	return c.w.between(0, 20*time.Millisecond)
}

// start chooses the fault rates of this simulation run and begins to inject faults.
func (c *chaos) start() {
	w := c.w
	c.on = true
	c.callRate = pick(w, []float64{0, 0, 0.03, 0.1, 0.25})
	c.eventRate = pick(w, []float64{0, 0.1, 0.5, 1})
	c.startRate = pick(w, []float64{0, 0.05})
	c.meanInterval = pick(w, []time.Duration{10 * time.Second, 40 * time.Second, 2 * time.Minute})
	c.next()
}

func (c *chaos) next() {
	c.w.after(c.w.between(time.Millisecond, 2*c.meanInterval), func() {
		if !c.on {
			return
		}
		c.injectRandom()
		c.next()
	})
}

// stop ends fault injection, and repairs the node and the manifests.
func (c *chaos) stop() {
	w := c.w
	c.on = false
	w.logf("fault injection has stopped")
	w.node.down = false
	w.disk.full = false
	for _, x := range w.node.containers {
		x.unhealthyUntil, x.highMemoryUntil = 0, 0
	}
	w.startAgent()
	w.user.fixManifests()
	w.rollouts.fixManifests()
	w.workloads.fixManifests()
	w.oracle.recordNodeFault(5 * time.Minute)
}

// injectRandom injects one fault or user action, chosen by weight.
func (c *chaos) injectRandom() {
	w := c.w
	type disruption struct {
		weight int
		do     func()
	}
	disruptions := []disruption{
		{4, c.killRandomContainer},
		{2, c.killSandbox},
		{2, c.makeUnkillable},
		{2, c.prune},
		{4, c.crash},
		{2, c.reboot},
		{4, c.stepClock},
		{2, c.createExternal},
		{2, c.outage},
		{1, c.fillDisk},
		{6, c.edit},
		{3, c.remove},
		{3, c.add},
		{2, c.failProbes},
		{1, c.removeImages},
		{2, c.raiseMemoryUsage},
		{1, c.retry},
		{2, c.restart},
	}
	total := 0
	for _, b := range disruptions {
		total += b.weight
	}
	n := w.rng.IntN(total)
	for _, b := range disruptions {
		if n -= b.weight; n < 0 {
			b.do()
			return
		}
	}
}

func (c *chaos) runningContainers() []*container {
	return slices.DeleteFunc(slices.Clone(c.w.node.containers), func(x *container) bool { return !x.alive })
}

func (c *chaos) killRandomContainer() {
	list := c.runningContainers()
	if len(list) == 0 {
		return
	}
	x := pick(c.w, list)
	reason := pick(c.w, []string{"", "OOMKilled"})
	c.w.logf("%s is killed externally (%s)", x.ID, reason)
	c.w.node.exit(x, 137, reason)
}

// killSandbox kills a sandbox's pause process. Its containers may survive.
func (c *chaos) killSandbox() {
	m := c.w.node
	if len(m.sandboxes) == 0 {
		return
	}
	sb := pick(c.w, m.sandboxes)
	c.w.logf("sandbox %s dies", sb.ID)
	c.w.oracle.recordFault(sb.UID, 0)
	c.w.dataChanges.hide(sb.UID, "a sandbox has died")
	if c.w.chance(0.6) {
		for _, x := range m.containersIn(sb.ID) {
			m.exit(x, 137, "")
		}
	}
	m.markNotReady(sb)
}

// makeUnkillable makes a process survive SIGKILL for a while, as in uninterruptible sleep.
func (c *chaos) makeUnkillable() {
	list := c.runningContainers()
	if len(list) == 0 {
		return
	}
	x := pick(c.w, list)
	x.unkillableUntil = c.w.now + c.w.between(0, 3*time.Minute)
	c.w.oracle.recordFault(x.uid, 4*time.Minute)
	c.w.logf("%s cannot be killed until %v", x.ID, x.unkillableUntil)
}

// createExternal simulates another runtime client that creates a duplicate sandbox or container.
func (c *chaos) createExternal() {
	w, m := c.w, c.w.node
	if len(m.sandboxes) == 0 || m.down {
		return
	}
	sb := pick(w, m.sandboxes)
	if w.chance(0.4) {
		m.createExternalSandbox(sb)
	} else if p := w.oracle.pod(sb.UID).pod; sb.Ready && p != nil && len(p.Spec.Containers) > 0 {
		m.startExternalContainer(sb, &p.Spec.Containers[w.rng.IntN(len(p.Spec.Containers))], p)
	}
}

// prune removes exited containers without the agent's knowledge.
func (c *chaos) prune() {
	for _, x := range slices.Clone(c.w.node.containers) {
		if x.State == pod.StateExited && c.w.chance(0.5) {
			c.w.logf("%s is removed externally", x.ID)
			_ = c.w.node.drop(x) // it has exited
		}
	}
}

func (c *chaos) crash() { c.crashLosingState(0.1) }

// crashLosingState kills the agent, and loses the state file with probability p.
func (c *chaos) crashLosingState(p float64) {
	w := c.w
	w.killAgent()
	w.oracle.recordNodeFault(2 * time.Minute)
	if w.chance(p) {
		w.logf("the state file is lost")
		w.disk.deleteStateFile()
		w.rollouts.stateLost()
		w.workloads.stateLost()
		w.oracle.stateLost()
	}
	// Hashes of another version match every spec, so simulations that expect updates skip the agent upgrade.
	if w.chance(0.1) && w.rollouts == nil && w.workloads == nil && w.objectNode == nil && w.commands == nil && w.cluster == nil {
		c.upgrade()
	}
	w.after(w.between(0, 20*time.Second), w.startAgent)
}

// upgrade relabels all containers as if another agent version, with another hash format, had created them.
func (c *chaos) upgrade() {
	c.w.logf("another version of the agent is installed")
	for _, x := range c.w.node.containers {
		x.Hash = "v0-" + x.ID
		if c.w.chance(0.3) {
			x.Made = "" // a version that did not record the initial resources
		}
	}
}

func (c *chaos) reboot() {
	w := c.w
	w.killAgent()
	w.logf("the node reboots")
	w.dataChanges.hide("", "the node has rebooted")
	w.oracle.recordNodeFault(2 * time.Minute)
	w.node.reboot(w.chance(0.5))
	w.boots++
	w.booted = w.now
	if w.chance(0.4) {
		c.stepClock() // a node without a real-time clock
	}
	w.oracle.rebooted()
	w.after(w.between(time.Second, 20*time.Second), w.startAgent)
}

func (c *chaos) stepClock() {
	w := c.w
	maxStep := pick(w, []time.Duration{30 * time.Second, 10 * time.Minute, 3 * time.Hour})
	c.stepClockBy(w.between(0, 2*maxStep) - maxStep)
}

func (c *chaos) stepClockBy(by time.Duration) {
	w := c.w
	w.clockOffset += by
	w.clockSteps = append(w.clockSteps, w.now)
	w.logf("the wall clock steps by %v", by)
	w.dataChanges.onClockStep(by)
}

// outage makes the runtime unavailable for a while. Some container states may be unknown afterwards.
func (c *chaos) outage() {
	w := c.w
	if w.node.down {
		return
	}
	w.logf("the runtime becomes unavailable")
	w.node.down = true
	w.node.failCalls()
	duration := w.between(100*time.Millisecond, time.Minute)
	w.oracle.recordNodeFault(duration + time.Minute)
	w.after(duration, func() {
		w.logf("the runtime is available again")
		w.node.down = false
		for _, x := range w.node.containers {
			if x.State == pod.StateRunning && c.on && w.chance(0.1) {
				w.logf("the state of %s is unknown", x.ID)
				x.State = pod.StateUnknown
				w.oracle.recordFault(x.uid, time.Minute)
			}
		}
	})
}

func (c *chaos) fillDisk() {
	w := c.w
	w.disk.full = true
	w.logf("the disk is full")
	w.after(w.between(time.Second, 2*time.Minute), func() {
		w.disk.full = false
		w.logf("the disk has free space again")
	})
	w.oracle.recordNodeFault(3 * time.Minute)
}

func (c *chaos) edit() {
	if keys := sortedByKey(c.w.user.desired); len(keys) > 0 {
		c.w.user.edit(pick(c.w, keys))
	}
}

// remove deletes a pod. It sometimes overrides the grace period, and sometimes shortens it soon afterwards.
func (c *chaos) remove() {
	w := c.w
	keys := sortedByKey(w.user.desired)
	if len(keys) == 0 {
		return
	}
	key := pick(w, keys)
	if w.chance(0.5) {
		w.user.remove(key, nil)
	} else {
		grace := w.rng.Int64N(20)
		w.user.remove(key, &grace)
	}
	if w.chance(0.5) {
		w.after(w.between(0, 10*time.Second), func() {
			if w.user.desired[key] == nil {
				grace := w.rng.Int64N(4)
				w.user.remove(key, &grace)
			}
		})
	}
}

var podNames = []string{"alpha", "beta", "gamma"}

func (c *chaos) add() {
	name := pick(c.w, c.w.rollouts.podNames())
	if c.w.user.desired[types.NamespacedName{Namespace: "default", Name: name}] == nil {
		c.w.user.apply(c.w.rollouts.makeLongRunning(c.w.user.randomPod(name)))
	}
}

// failProbes makes a container fail its probes for a while.
func (c *chaos) failProbes() {
	for _, x := range c.runningContainers() {
		if pod.HasProbes(x.spec) && c.w.chance(0.5) {
			x.unhealthyUntil = c.w.now + c.w.between(0, 40*time.Second)
			c.w.logf("%s fails its probes until %v", x.ID, x.unhealthyUntil)
			return
		}
	}
}

func (c *chaos) removeImages() {
	w := c.w
	w.logf("all images are removed")
	w.node.presentImages = map[string]bool{}
}

// retry makes a worker retry its blocked operations.
func (c *chaos) retry() {
	if k := c.randomWorker(); k != nil {
		k.a.podWorkers.Dispatch(k.uid, podworkers.Update{Retry: true})
	}
}

// restart requests an in-place restart without editing the manifest.
func (c *chaos) restart() {
	if k := c.randomWorker(); k != nil {
		var req pod.RestartRequest
		name := allContainers
		if list := k.pod().Spec.Containers; len(list) > 0 && c.w.chance(0.5) {
			name = pick(c.w, list).Name
			req.Containers = []string{name}
		}
		req.Token = c.w.user.newRestartToken(name)
		c.w.logf("user requests a restart of %s: %v", k.uid, req)
		k.a.podWorkers.Dispatch(k.uid, podworkers.Update{Restart: &req})
	}
}

// randomWorker returns a random worker, or nil.
func (c *chaos) randomWorker() *worker {
	if c.w.agent == nil || len(c.w.agent.workers) == 0 {
		return nil
	}
	return c.w.agent.workers[pick(c.w, sortedKeys(c.w.agent.workers))]
}
