package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/probetiming"
	"nodelet.dev/nodelet/probes"
)

// probeKey names a probe of one container instance.
type probeKey struct {
	uid         types.UID
	containerID string
	kind        pod.ProbeKind
	round       int32
	provisional bool
}

// probeWorker models a probe worker of package probes, with the production schedule and thresholds.
type probeWorker struct {
	a        *agent
	inbox    probes.Inbox
	key      probeKey
	target   pod.ProbeTarget
	schedule probetiming.Schedule
	counter  probes.Counter
	result   pod.ProbeResult
	results  []probes.Result // of the runs that count, except probes.None
	stopped  bool
	firstRun time.Time
}

// Set implements podworkers.ProbeManager.
func (a *agent) Set(p *corev1.Pod, targets []pod.ProbeTarget, inbox probes.Inbox) {
	desired := map[probeKey]bool{}
	for _, t := range targets {
		key := probeKey{p.UID, t.ContainerID, t.Kind, t.Round, t.Provisional}
		desired[key] = true
		if a.probes[key] != nil {
			continue
		}
		prober := &probeWorker{a: a, inbox: inbox, key: key, target: t, result: t.Known}
		a.probes[key] = prober
		a.w.oracle.checkProbeStart(prober)
		prober.schedule = probetiming.New(p, &t, a.w.monotonic(), func(limit time.Duration) time.Duration { return a.w.between(0, limit) })
		prober.firstRun = prober.schedule.Due()
		prober.scheduleRun()
	}
	for key, prober := range a.probes {
		if key.uid == p.UID && !desired[key] {
			prober.stopped = true
			delete(a.probes, key)
		}
	}
}

var probeOutcomes = map[probes.Result]probetiming.Outcome{
	probes.None: probetiming.Unknown, probes.Success: probetiming.Success, probes.Failure: probetiming.Failure,
}

func (p *probeWorker) scheduleRun() { p.a.w.at(p.schedule.Due().Sub(epoch), p.runOnce) }

func (p *probeWorker) alive() bool { return !p.stopped && p.a.alive() }

// runOnce runs the probe once and schedules the next run.
func (p *probeWorker) runOnce() {
	if !p.alive() {
		return
	}
	w := p.a.w
	isRegular := p.isRegular()
	w.node.probe(p, func(r probes.Result) {
		if !p.alive() {
			return
		}
		if run := p.run(); run != nil && r == probes.Success && isRegular {
			run.onRegularPass(p.key.kind)
		}
		use, early := p.schedule.Finish(w.monotonic(), probeOutcomes[r])
		if early != pod.NoResult {
			w.logf("%s: the early result of the %v probe of %s is %v", p.key.uid, p.target.Kind, p.key.containerID, early)
			p.put(p.target.EarlyResults(early))
		}
		if use == probetiming.Count {
			p.recordResult(r)
		}
		p.scheduleRun()
	})
}

func (p *probeWorker) recordResult(r probes.Result) {
	if r != probes.None {
		p.results = append(p.results, r)
	}
	counter, result := probes.Count(p.counter, r, p.target.Probe(), p.result)
	p.counter = counter
	if p.publish(result) {
		p.a.w.oracle.checkThreshold(p)
	}
	if final := probes.Decided(p.target.Kind, result); final {
		p.stopped = true // stays registered, so that Set does not restart it
	}
}

// publish sends a result to the pod's worker, if it has changed.
func (p *probeWorker) publish(result pod.ProbeResult) (changed bool) {
	if result == p.result {
		return false
	}
	p.result = result
	p.a.w.logf("%s: %v of %s is %v", p.key.uid, p.target.Kind, p.key.containerID, result)
	p.put(p.target.Results(result))
	return true
}

func (p *probeWorker) put(v pod.ProbeResults) {
	if r := p.run(); r != nil {
		p.a.w.oracle.onProbeResult(r.c, v)
	}
	p.inbox.PutProbeResults(v)
}

// run asks the oracle, because the runtime may have removed the container during the probe.
func (p *probeWorker) run() *run {
	for _, r := range p.a.w.oracle.pod(p.key.uid).runs {
		if r.c.ID == p.key.containerID {
			return r
		}
	}
	return nil
}

// probe executes a probe. An exec probe needs the runtime. Any probe may hang until its timeout.
func (m *nodeModel) probe(p *probeWorker, respond func(probes.Result)) {
	w, id, kind, probe := m.w, p.key.containerID, p.key.kind, p.target.Probe()
	c := m.container(id)
	isExec := probe.Exec != nil
	if c == nil || (isExec && (m.down || !c.alive)) {
		w.after(w.between(0, 5*time.Millisecond), func() { respond(probes.None) })
		return
	}
	if c.activeProbes == nil {
		c.activeProbes = map[pod.ProbeKind]*probeWorker{}
	}
	if other := c.activeProbes[kind]; other != nil && !other.stopped {
		w.violate("INV-26", "the %v probe of %s runs twice concurrently", kind, id)
	}
	c.activeProbes[kind] = p
	latency := w.between(time.Millisecond, 300*time.Millisecond)
	hangs := w.chaos.on && w.chance(0.02)
	if hangs {
		latency = probetiming.Timeout(&p.target)
	}
	if deadline, ok := p.schedule.Deadline(); ok && w.monotonic().Add(latency).After(deadline) {
		latency, hangs = deadline.Sub(w.monotonic()), true
	}
	w.after(latency, func() {
		if c.activeProbes[kind] == p {
			delete(c.activeProbes, kind)
		}
		switch {
		case isExec && (m.down || !c.alive):
			respond(probes.None) // the exec was interrupted
		case !hangs && c.alive && c.runsTemporaryServer(w.now) && !p.isRegular():
			respond(probes.Success)
		case hangs, !c.alive, w.now < c.healthyAt, w.now < c.unhealthyUntil:
			respond(probes.Failure)
		case kind == pod.Handover && !w.rollouts.listens(c):
			respond(probes.Failure)
		default:
			respond(probes.Success)
		}
	})
}

// abortProbes aborts the probes in flight when the agent dies.
func (m *nodeModel) abortProbes() {
	for _, c := range m.containers {
		c.activeProbes = nil
	}
}

// startupDelay returns a random delay before a new process passes its probes.
func (c *chaos) startupDelay() time.Duration {
	if c.on && c.w.chance(0.2) {
		return c.w.between(0, time.Minute)
	}
	return c.w.between(0, 2*time.Second)
}

// checkProbeStart checks a new probe worker: a passed startup probe is not repeated, and the initial result is that of the same
// container instance (INV-10).
func (t *oracle) checkProbeStart(p *probeWorker) {
	c := t.w.node.container(p.key.containerID)
	if c == nil || c.run == nil || p.target.Kind == pod.Handover { // each handover round starts without a result
		return
	}
	if p.target.Kind == pod.Startup && c.run.probeResults.Startup == pod.Passed {
		t.w.violate("INV-10", "the startup probe of %s runs again after it passed", c.ID)
	}
	if p.target.Kind != pod.Startup && c.spec.StartupProbe != nil && !p.target.Provisional && !c.run.startupPassed {
		t.w.violate("INV-50", "%s is probed for %v, and no regular run of its startup probe has passed", c.ID, p.target.Kind)
	}
	if p.target.Known != c.run.probeResults.Of(p.target.Kind) {
		t.w.violate("INV-10", "the %v probe of %s has initial result %v, want %v", p.target.Kind, c.ID, p.target.Known, c.run.probeResults.Of(p.target.Kind))
	}
}

// checkThreshold checks a result change against an independent count of the probe's threshold.
func (t *oracle) checkThreshold(p *probeWorker) {
	threshold, want := p.target.Probe().SuccessThreshold, probes.Success
	if p.result == pod.Failed {
		threshold, want = p.target.Probe().FailureThreshold, probes.Failure
	}
	consecutive := int32(0)
	for _, r := range slices.Backward(p.results) {
		if r != want {
			break
		}
		consecutive++
	}
	if consecutive != threshold {
		t.w.violate("probes", "the %v probe of %s is %v after %d results in a row instead of %d", p.target.Kind, p.key.containerID, p.result, consecutive, threshold)
	}
}

// checkReadiness checks that reported readiness matches the probe results of the same container instance, even across agent
// restarts (INV-10).
func (t *oracle) checkReadiness(k *worker, p *podOracle, s *corev1.ContainerStatus) {
	spec, kind := pod.Find(&p.pod.Spec, s.Name)
	if p.hasExternalContainers || s.State.Running == nil || spec == nil || (kind != pod.KindNormal && kind != pod.KindSidecar) {
		return
	}
	if next, _ := pod.Find(&k.pod().Spec, s.Name); next != nil && pod.IsHotUpgradePlaceholder(next) != pod.IsHotUpgradePlaceholder(spec) {
		return // the hot-upgrade slot gains or loses its probes with a version that is not stored yet
	}
	for _, r := range p.runs {
		if r.c.statusID() != s.ContainerID {
			continue
		}
		r.checkReadyIsStored(k, s.Ready)
		h := k.rec().Containers[s.Name].PostStart
		postStartDone := pod.HookOf(spec, pod.PostStart) == nil || h.ContainerID != r.c.ID || h.Stage == pod.HookDone
		results := r.probeResults
		if len(p.pod.Spec.InitContainers) == 0 || k.rec().Initialized.SandboxID == r.c.SandboxID {
			results = results.WithEarlyPasses()
		}
		started := postStartDone && (spec.StartupProbe == nil || results.Startup == pod.Passed)
		ready := started && (spec.ReadinessProbe == nil || results.Readiness == pod.Passed)
		if pod.HookOf(spec, pod.PostStart) != nil {
			// The status may have been generated before the hook returned.
			started, ready = started && *s.Started, ready && s.Ready
		}
		if mountsClaim(r.c) && pod.DirectivesOf(k.pod()).CopiedClaim != "" {
			ready = ready && s.Ready // INV-47 may delay the readiness
		}
		if *s.Started != started || s.Ready != ready {
			t.w.violate("INV-10", "%s of %s is reported with started=%t ready=%t, but its probe results are %+v", r.c.ID, p.uid, *s.Started, s.Ready, r.probeResults)
		}
	}
}

// checkReadyIsStored checks that a container is reported as ready only when that result is on disk, unless the disk is full (INV-10).
func (r *run) checkReadyIsStored(k *worker, ready bool) {
	unstored := k.flushErr == nil && r.probeResults.WithEarlyPasses().Readiness != r.storedProbeResults.WithEarlyPasses().Readiness
	if ready && unstored && !k.a.w.exempts(limitRecoveryBeforeStop, r.recoveredBeforeStop(k)) {
		k.a.w.violate("INV-10", "%s of %s is reported as ready before that result is on disk", r.c.ID, k.uid)
	}
	r.reportedReady = ready
}

// recoveredBeforeStop reports whether a probe failure was stored but never reported, while the worker waits for the inspection that
// begins a grace period. That is the limit "recovery before a stop". The worker flushes nothing during that wait, so it does not know
// that the store has committed the failure.
func (r *run) recoveredBeforeStop(k *worker) bool {
	stop, suspension := k.rec().Stop, k.rec().Suspension
	gracePending := stop != nil && stop.GracePending || suspension != nil && suspension.GracePending
	failureUnreported := r.reportedReady && r.storedProbeResults.Readiness == pod.Failed
	return gracePending && failureUnreported && k.operationsInFlight > 0
}

// ready reports whether a container is reported as ready.
func (w *simulation) ready(k *worker, name string) bool {
	for _, list := range [][]corev1.ContainerStatus{k.rec().Status.InitContainerStatuses, k.rec().Status.ContainerStatuses} {
		for i := range list {
			if list[i].Name == name {
				return list[i].Ready
			}
		}
	}
	return false
}
