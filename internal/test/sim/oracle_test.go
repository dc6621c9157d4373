package sim

import (
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// oracle is the test oracle. It records what really happened, independently of the agent's state.
type oracle struct {
	stateLosses int // times that the state file was lost
	w           *simulation
	pods        map[types.UID]*podOracle
	order       []types.UID
	dirty       bool // the runtime state changed since the last check
	steps       int  // plans checked
	// delivered holds the user's manifests as the agent last received them, and nil for the removed ones.
	delivered map[types.NamespacedName]*manifest
}

// podOracle is the oracle's state for one pod UID.
type podOracle struct {
	uid      types.UID
	key      types.NamespacedName
	pod      *corev1.Pod
	runs     []*run
	attempts map[string]map[uint32]*agentKnowledge // instances created, by name and attempt

	manifest           *manifest // the user's manifest when its first worker started, if it has one
	overriddenDeadline simTime   // the latest end of a grace period that the user set for its deletion
	deleted            bool      // the agent has decided to delete it

	firstSyncAt           simTime // when its first worker started
	recordLost            bool    // its record was lost
	stopRequestLost       bool    // a crash lost its uncommitted termination
	hasExternalContainers bool    // another runtime client created containers in it
	grace                 int64   // grace period of the worker's stop request
	stop                  *stopRequest
	restartAllRound       int // restarts of all containers so far
	restartAllTriggers    map[string]int
	storedStop            *stopRequest    // the stop request on disk
	storedRestartAllRound int             // restarts of all containers recorded on disk
	terminalPhase         corev1.PodPhase // a terminal phase that was published
	restartCounts         map[string]int32
	record                pod.Record // the record on disk
	backoffs              map[string]*backoffModel
	// startFailed holds the containers of which an instance failed to start.
	startFailed map[string]bool
	// startRejected holds those for which the runtime returned the start error.
	startRejected   map[string]bool
	backoffKeys     map[string]string  // back-off key of each container in the last plan
	specChangedAt   map[string]simTime // when that key last changed
	faultsUntil     simTime            // faults can affect the pod until then
	suspended       bool
	wasEvicted      bool
	suspendRequests int     // number of suspend and resume requests
	resumed         simTime // time of the last resume
	// initializedRound holds, by sandbox, the round in which the pod was initialized. A sidecar that is injected later
	// blocks no container.
	initializedRound map[string]int
	restarted        map[string]string // instances that were restarted, by request and container
}

// agentKnowledge records whether the agent can know a fact, from its memory or from its state file.
type agentKnowledge struct {
	seenByGeneration int // generation of the last agent process that observed it
	persisted        bool
	ran              bool // the attempt has logs, so its number must not be reused
}

func (k agentKnowledge) knownToAgent(w *simulation) bool {
	return k.persisted || (k.seenByGeneration == w.agentGeneration && k.seenByGeneration > 0)
}

// run is one execution of a container, from start to exit.
type run struct {
	c                   *container
	restartAllRound     int
	startedAt, exitedAt simTime
	exited, selfExited  bool
	code                int32
	boot                int            // the boot in which it exited
	running, exit       agentKnowledge // whether the agent knows of the start and of the exit
	replaced            agentKnowledge // whether the agent knows of the decision to replace it
	inRuntime           bool
	exitSeenAt          simTime // when an agent first observed the exit
	probeFailed         bool
	superseded          bool // it was stopped to be replaced
	startupPassed       bool // in a regular run
	readinessPassed     bool // in a regular run
	hooks               map[pod.HookKind]*call
	stopping            bool             // its preStop hook or its stop has begun
	preStopRuns         int              // how often its preStop hook has begun
	preStopGeneration   int              // of the agent process that began it last
	preStopDoneStored   bool             // the end of its preStop hook is on disk
	hookUnsaved         bool             // a hook started without a record on disk
	updatedInPlace      bool             // it was stopped for a serial in-place update
	restartToken        string           // token of the request that restarts it
	probeResults        pod.ProbeResults // in the agent's memory
	storedProbeResults  pod.ProbeResults
	reportedReady       bool // in the last published status
}

// stopRequest is a request to terminate a pod.
type stopRequest struct {
	requestedAt simTime
	deadline    simTime
	begun       bool // a plan has begun the grace period
}

// backoffModel is the oracle's independent model of a container's restart back-off.
type backoffModel struct {
	delay       time.Duration
	updated     simTime
	boot        int
	lastCounted *run
	key         string // see backoffKey
	uncertain   bool   // the agent's back-off may differ
	mayBeLonger bool   // the agent's back-off may be longer
}

func newOracle(w *simulation) *oracle {
	return &oracle{w: w, pods: map[types.UID]*podOracle{}, delivered: map[types.NamespacedName]*manifest{}}
}

func (t *oracle) pod(uid types.UID) *podOracle {
	p := t.pods[uid]
	if p == nil {
		p = &podOracle{
			uid: uid, attempts: map[string]map[uint32]*agentKnowledge{}, restartAllTriggers: map[string]int{}, restartCounts: map[string]int32{},
			backoffs: map[string]*backoffModel{}, startFailed: map[string]bool{}, startRejected: map[string]bool{}, backoffKeys: map[string]string{}, specChangedAt: map[string]simTime{}, initializedRound: map[string]int{}, firstSyncAt: t.w.now,
		}
		t.pods[uid] = p
		t.order = append(t.order, uid)
	}
	return p
}

// onWorkerStart records the start of a pod worker.
func (t *oracle) onWorkerStart(k *worker) {
	p := t.pod(k.uid)
	if p.pod == nil {
		p.manifest = t.delivered[pod.KeyOf(k.pod())]
	}
	p.key, p.pod = pod.KeyOf(k.pod()), k.pod()
	if stop := k.rec().Stop; stop != nil && p.stop == nil {
		// The request was committed as the previous agent died.
		p.stop = &stopRequest{requestedAt: t.w.now, deadline: t.w.now + stop.Deadline.Until(t.w.timestamp())}
	}
}

// recordFault records that a fault can affect a pod for the given duration. An empty UID means all pods.
func (t *oracle) recordFault(uid types.UID, duration time.Duration) {
	if uid == "" {
		t.recordNodeFault(duration)
		return
	}
	p := t.pod(uid)
	p.faultsUntil = max(p.faultsUntil, t.w.now+duration)
}

func (t *oracle) recordNodeFault(duration time.Duration) {
	for _, uid := range t.order {
		t.recordFault(uid, duration)
	}
}

// onCommit is called when a pod record has been committed.
func (t *oracle) onCommit(uid types.UID, rec pod.Record) {
	p := t.pod(uid)
	p.record = rec
	if rec.Stop != nil && p.stop != nil {
		stop := *p.stop
		p.storedStop = &stop
	}
	if r := rec.RestartAll; r != nil {
		p.storedRestartAllRound = max(p.storedRestartAllRound, p.restartAllTriggers[r.TriggerID]+1)
	}
	for name, cr := range rec.Containers {
		for attempt, k := range p.attempts[name] {
			if attempt < cr.Attempts {
				k.persisted = true
			}
		}
	}
	for _, r := range p.runs {
		cr := rec.Containers[r.c.Name]
		r.running.persisted = r.running.persisted || cr.Running == r.c.ID
		for _, e := range []*pod.Exit{cr.Exit, cr.Previous} {
			if e != nil && e.ContainerID == r.c.ID {
				r.running.persisted = true
				r.exit.persisted = r.exit.persisted || e.Reason != "ContainerStatusUnknown"
			}
		}
		r.replaced.persisted = r.replaced.persisted || cr.Replacing == r.c.ID
		r.preStopDoneStored = cr.PreStop.ContainerID == r.c.ID && cr.PreStop.Stage == pod.HookDone
		if cr.Probed.ContainerID == r.c.ID {
			r.storedProbeResults = cr.Probed
		}
	}
}

// onCreate records a new container, and checks that its attempt number is unused (INV-11).
func (t *oracle) onCreate(c *container) {
	p := t.pod(c.uid)
	byAttempt := p.attempts[c.Name]
	if byAttempt == nil {
		byAttempt = map[uint32]*agentKnowledge{}
		p.attempts[c.Name] = byAttempt
	}
	if k := byAttempt[c.Attempt]; k != nil && k.knownToAgent(t.w) && k.ran {
		t.w.violate("INV-11", "attempt %d of %s of %s is created a second time", c.Attempt, c.Name, c.uid)
	}
	byAttempt[c.Attempt] = &agentKnowledge{}
	t.dirty = true
}

// onExternalContainer records a container that another runtime client created. Ordering checks then exempt the pod.
func (t *oracle) onExternalContainer(c *container) {
	p := t.pod(c.uid)
	p.hasExternalContainers = true
	if p.attempts[c.Name] == nil {
		p.attempts[c.Name] = map[uint32]*agentKnowledge{}
	}
	p.attempts[c.Name][c.Attempt] = &agentKnowledge{}
}

func (t *oracle) onStart(c *container) {
	p := t.pod(c.uid)
	c.run = &run{c: c, restartAllRound: p.restartAllRound, startedAt: t.w.now, inRuntime: true}
	p.runs = append(p.runs, c.run)
	p.attempts[c.Name][c.Attempt].ran = true
	t.dirty = true
}

func (t *oracle) onExit(c *container) {
	c.run.exited, c.run.exitedAt, c.run.code, c.run.boot = true, t.w.now, c.ExitCode, t.w.boots
	if c.run.code == 0 && c.Reason == "OOMKilled" {
		c.run.code = 137
	}
	t.dirty = true
}

func (t *oracle) onRemove(c *container) {
	if c.run != nil {
		c.run.inRuntime = false
	}
	t.dirty = true
}

// onContainerLost records that a power failure lost a container. The agent can know its attempt number only from the state
// file.
func (t *oracle) onContainerLost(c *container) {
	if k := t.pod(c.uid).attempts[c.Name][c.Attempt]; k != nil && !k.persisted {
		*k = agentKnowledge{}
	}
}

// recordObservation records the status that a worker planned from.
func (t *oracle) recordObservation(uid types.UID, o pod.Observation) {
	p := t.pod(uid)
	for _, c := range o.Containers {
		if k := p.attempts[c.Name][c.Attempt]; k != nil {
			k.seenByGeneration = t.w.agentGeneration
		}
		for _, r := range p.runs {
			if r.c.ID != c.ID {
				continue
			}
			if c.State == pod.StateRunning {
				r.running.seenByGeneration = t.w.agentGeneration
			}
			if newest, _ := o.Latest(c.Name); c.State == pod.StateExited && newest.ID == c.ID {
				r.running.seenByGeneration, r.exit.seenByGeneration = t.w.agentGeneration, t.w.agentGeneration
				if r.exitSeenAt == 0 {
					r.exitSeenAt = t.w.now
				}
			}
		}
	}
}

// onProbeResult records a probe result.
func (t *oracle) onProbeResult(c *container, v pod.ProbeResults) {
	c.run.probeResults = c.run.probeResults.Merge(v)
	t.dirty = true
	if v.Startup == pod.Failed || v.Liveness == pod.Failed {
		c.run.probeFailed = true
	}
}

// agentDied discards the facts that were only in the agent's memory.
func (t *oracle) agentDied() {
	for _, uid := range t.order {
		p := t.pods[uid]
		p.stop = nil
		if p.record.Phase < pod.PhaseTerminated {
			p.terminalPhase = "" // the phase was published before it was stored
		}
		if p.storedStop != nil {
			stop := *p.storedStop
			p.stop = &stop
		}
		p.grace, p.restartAllRound = 0, p.storedRestartAllRound
		maps.DeleteFunc(p.restartAllTriggers, func(_ string, round int) bool { return round >= p.storedRestartAllRound })
		for _, r := range p.runs {
			if !r.exit.persisted {
				r.exitSeenAt = 0
			}
			if !r.replaced.persisted {
				r.superseded = false
			}
			r.probeResults = r.storedProbeResults
		}
		for name, w := range p.backoffs {
			if w.lastCounted != nil && p.record.Containers[name].Backoff.Charged != w.lastCounted.c.ID {
				w.uncertain = true // the disk was full
			}
		}
		p.restartCounts = map[string]int32{}
		for name, cr := range p.record.Containers {
			if cr.Attempts > 1 {
				p.restartCounts[name] = int32(cr.Attempts) - 2 // the newest may not have started
			}
		}
	}
}

// stateLost discards the facts that were in the state file.
func (t *oracle) stateLost() {
	t.stateLosses++
	for _, uid := range t.order {
		t.recordLost(t.pods[uid])
	}
}

// recordLost discards the stored facts of one pod.
func (t *oracle) recordLost(p *podOracle) {
	p.stop, p.storedStop, p.terminalPhase, p.record = nil, nil, "", pod.Record{}
	p.restartCounts = map[string]int32{}
	p.backoffs = map[string]*backoffModel{}
	p.recordLost, p.restartAllTriggers, p.restarted = true, map[string]int{}, nil
	for _, byAttempt := range p.attempts {
		for _, k := range byAttempt {
			*k = agentKnowledge{}
		}
	}
	for _, r := range p.runs {
		r.running, r.exit, r.superseded, r.exitSeenAt, r.hooks = agentKnowledge{}, agentKnowledge{}, false, 0, nil
		r.stopping, r.updatedInPlace = false, false
		r.preStopRuns, r.preStopDoneStored = 0, false // the next run counts as the first, and is repeated if it is interrupted
		r.probeResults, r.storedProbeResults = pod.ProbeResults{}, pod.ProbeResults{}
	}
}

func (t *oracle) rebooted() { t.dirty = true }

// checkFinished checks that no container runs when a worker reports its pod as finished.
func (t *oracle) checkFinished(k *worker) {
	p := t.pod(k.uid)
	for _, c := range t.w.node.containers {
		if c.uid == k.uid && c.alive {
			t.w.violate("phase", "%s is finished while %s runs", k.uid, c.ID)
		}
	}
	p.record, p.restartCounts, p.grace = pod.Record{}, map[string]int32{}, 0
	p.stop, p.storedStop, p.terminalPhase = nil, nil, "" // containers from delayed calls are now orphans
}

// runsOf returns a container's runs, oldest first, except for exited ones of other runtime clients.
func (p *podOracle) runsOf(name string) []*run {
	var list []*run
	for _, r := range p.runs {
		if r.c.Name == name && (!r.c.createdExternally || !r.exited) {
			list = append(list, r)
		}
	}
	return list
}

// exitKnown reports whether the agent can know a run's exit code.
func (t *oracle) exitKnown(r *run) bool { return r.exited && (r.inRuntime || r.exit.knownToAgent(t.w)) }

func (t *oracle) runningContainers(uid types.UID) []*container {
	var list []*container
	for _, c := range t.w.node.containers {
		if c.uid == uid && c.alive {
			list = append(list, c)
		}
	}
	return list
}

// formatObservation formats an observation on one line.
func formatObservation(w *simulation, o pod.Observation) string {
	var b strings.Builder
	fmt.Fprintf(&b, "(%v ago)", w.monotonic().Sub(o.TakenAt))
	for _, s := range o.Sandboxes {
		fmt.Fprintf(&b, " %s ready=%t", s.ID, s.Ready)
	}
	for _, c := range o.Containers {
		fmt.Fprintf(&b, " %s(%s %d) %v", c.ID, c.Name, c.Attempt, c.State)
	}
	return b.String()
}
