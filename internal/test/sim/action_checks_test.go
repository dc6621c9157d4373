package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// checkMayStart checks that the pod is neither terminating (INV-3) nor suspended.
func (t *oracle) checkMayStart(k *worker, a plan.Action) {
	p := t.pod(k.uid)
	if p.stop != nil {
		t.w.violate("INV-3", "%s: %v after termination was requested", k.uid, a)
	}
	t.checkNotSuspended(k, p, a)
}

func (t *oracle) checkStartContainer(k *worker, a plan.Action) {
	if a != k.starts[0] {
		t.w.violate("INV-8", "%s: %v before %v has returned", k.uid, a, k.starts[0])
	}
	if c := t.w.node.container(a.ID); c != nil {
		t.checkNoOtherInstance(k, t.pod(k.uid), a)
		t.checkStartOrder(k, t.pod(k.uid), a.Container, c.SandboxID)
		t.checkPostStartOrder(k, a)
	}
}

// checkDecisionPersisted checks that the decision behind an irreversible action is on disk. Only termination and eviction ignore
// a full disk.
func (t *oracle) checkDecisionPersisted(k *worker, a plan.Action) {
	decided, stored := k.lastPlan.Record, t.w.disk.durableRecord(k.uid)
	evicted := decided.Suspension != nil && decided.Suspension.Reason == pod.ReasonEvicted
	if k.diskFailed && (decided.Phase != pod.PhaseSyncing || evicted) {
		return
	}
	want, got := decided.Containers[a.Container], stored.Containers[a.Container]
	if got.Replacing != want.Replacing && t.w.exempts(limitWithdrawnStop, k.withdrewStop(want, got)) {
		got.Replacing = want.Replacing
	}
	if stored.Phase < decided.Phase || got.Replacing != want.Replacing || (got.Exit == nil) != (want.Exit == nil) {
		t.w.violate("INV-42", "%s: %v before its record is on disk", k.uid, a)
	}
}

// withdrewStop is the exemption for the limit "withdrawn stop". It reports whether the worker has dropped its decision to replace a
// running container after a failed flush, and the store's own retry has written that decision nevertheless.
func (k *worker) withdrewStop(decided, stored pod.ContainerRecord) bool {
	return k.diskFailed && decided.Replacing == "" && stored.Replacing == decided.Running
}

// checkContainerObserved checks that the action's container is in the status that the plan was computed from.
func (t *oracle) checkContainerObserved(k *worker, a plan.Action) {
	if _, ok := k.input.Observed.ByID(a.ID); !ok {
		t.w.violate("INV-13", "%s: %v names a container that is not in the observed status", k.uid, a)
	}
}

func (t *oracle) checkSandboxObserved(k *worker, a plan.Action) {
	for _, s := range k.input.Observed.Sandboxes {
		if s.ID == a.ID {
			return
		}
	}
	t.w.violate("INV-13", "%s: %v names a sandbox that is not in the observed status", k.uid, a)
}

// checkCreateSandbox checks that neither the pod's old sandbox (INV-17) nor its predecessor (INV-4) is still running.
func (t *oracle) checkCreateSandbox(k *worker, _ plan.Action) {
	p := t.pod(k.uid)
	for _, c := range t.w.node.containers {
		switch {
		case !c.alive, c.createdExternally:
		case c.uid == k.uid:
			t.w.violate("INV-17", "a new sandbox for %s while %s runs", k.uid, c.ID)
		case c.key == p.key && pod.FromCluster(t.pod(c.uid).pod) == pod.FromCluster(p.pod) && !p.stopRequestLost:
			t.w.violate("INV-4", "%s starts while %s of its predecessor %s runs", k.uid, c.ID, c.uid)
		}
	}
	for _, s := range k.input.Observed.Sandboxes {
		if s.Ready {
			t.w.violate("INV-1", "a new sandbox for %s while %s is ready", k.uid, s.ID)
		}
	}
}

// checkStopSandbox checks that containers stop before their sandbox (INV-15).
func (t *oracle) checkStopSandbox(k *worker, a plan.Action) {
	p := t.pod(k.uid)
	for _, c := range t.w.node.containers {
		if _, observed := k.input.Observed.ByID(c.ID); c.uid == p.uid && c.alive && c.SandboxID == a.ID && observed {
			t.w.violate("INV-15", "%s: %v while %s runs in it", k.uid, a, c.ID)
		}
	}
}

// checkCreateContainer checks the restart policy (INV-7), the start order (INV-8) and the back-off (INV-14).
func (t *oracle) checkCreateContainer(k *worker, a plan.Action) {
	p := t.pod(k.uid)
	spec, kind := pod.Find(&a.PodFor(k.input.Pod).Spec, a.Container)
	if spec == nil {
		t.w.violate("INV-13", "%s: %v names a container that the spec does not have", k.uid, a)
		return
	}
	runs := p.runsOf(a.Container)
	for _, r := range runs {
		if _, observed := k.input.Observed.ByID(r.c.ID); r.c.createdExternally && (!observed || t.newerExists(k, r.c)) {
			continue // the agent detects it by a name conflict or at the next inspection
		}
		if !r.exited && pod.SameHash(r.c.Hash, pod.ContainerHash(spec)) && !k.hasOutdatedInputs(r.c) { // only an in-place update creates its container early
			t.w.violate("INV-1", "%s: %v while %s runs", k.uid, a, r.c.ID)
		}
	}
	if n := len(runs); n > 0 {
		t.checkRestartPolicy(k, p, spec, kind, a, runs[n-1]) // earlier runs were checked at their own restarts
	}
	if kind == pod.KindEphemeral && len(runs) > 0 && t.exitKnown(runs[len(runs)-1]) {
		t.w.violate("instances", "%s: %v a second time", k.uid, a)
	}
	t.checkStartOrder(k, p, a.Container, a.ID)
	if len(runs) > 0 {
		t.checkBackoff(k, p, spec, kind, a, runs[len(runs)-1])
	}
}

// checkNoOtherInstance checks that no other instance of a starting container is running (INV-1).
func (t *oracle) checkNoOtherInstance(k *worker, p *podOracle, a plan.Action) {
	for _, r := range p.runsOf(a.Container) {
		if _, seen := k.input.Observed.ByID(r.c.ID); !r.exited && r.c.ID != a.ID && (seen || !r.c.createdExternally) {
			t.w.violate("INV-1", "%s: %v while %s runs", k.uid, a, r.c.ID)
		}
	}
}

// checkRestartPolicy checks that a container that completed under its restart policy runs again only if it was replaced (INV-7).
func (t *oracle) checkRestartPolicy(k *worker, p *podOracle, spec *corev1.Container, kind pod.Kind, a plan.Action, r *run) {
	if p.hasExternalContainers || r.restartAllRound != p.restartAllRound || r.replaced.knownToAgent(t.w) || kind == pod.KindSidecar || kind == pod.KindEphemeral {
		return
	}
	known := t.exitKnown(r)
	if kind == pod.KindInit {
		if known && r.c.SandboxID == a.ID && (r.code == 0 || !pod.ShouldRestart(&k.input.Pod.Spec, spec, r.code)) {
			t.w.violate("INV-7", "%s: %v although %s exited with code %d", k.uid, a, r.c.ID, r.code)
		}
		return
	}
	never := pod.RestartPolicy(&k.input.Pod.Spec, spec) == corev1.RestartPolicyNever && len(spec.RestartPolicyRules) == 0
	if known && !pod.ShouldRestart(&k.input.Pod.Spec, spec, r.code) || never && (known || r.running.knownToAgent(t.w)) {
		t.w.violate("INV-7", "%s: %v although %s exited with code %d", k.uid, a, r.c.ID, r.code)
	}
}

// checkStartOrder checks that the preceding init containers have completed, and sidecars have started, when a container is
// first created or started in its sandbox (INV-8).
func (t *oracle) checkStartOrder(k *worker, p *podOracle, name, sandbox string) {
	kind := pod.KindOf(&k.input.Pod.Spec, name)
	if p.hasExternalContainers { // the agent infers from a running container that its predecessors have completed
		return
	}
	if kind == pod.KindEphemeral || kind == pod.KindUnknown {
		return
	}
	at := len(k.input.Pod.Spec.InitContainers)
	for i := range k.input.Pod.Spec.InitContainers {
		if k.input.Pod.Spec.InitContainers[i].Name == name {
			at = i
		}
	}
	if round, done := p.initializedRound[sandbox]; done && round == p.restartAllRound && kind == pod.KindNormal || t.reachedPosition(p, k, at, sandbox) {
		return
	}
	for i := range k.input.Pod.Spec.InitContainers[:at] {
		c := &k.input.Pod.Spec.InitContainers[i]
		if pod.IsSidecar(c) {
			t.checkSidecarStarted(p, c, sandbox, name+" starts")
		} else {
			t.checkInitSucceeded(p, c, sandbox, name+" starts")
		}
	}
}

// checkSidecarStarted checks that a sidecar has started once in this sandbox. A later exit blocks no other container.
func (t *oracle) checkSidecarStarted(p *podOracle, c *corev1.Container, sandbox, what string) {
	for _, r := range p.runsOf(c.Name) {
		if r.c.SandboxID == sandbox && r.restartAllRound == p.restartAllRound && (c.StartupProbe == nil || r.startupPassed) {
			return
		}
	}
	t.w.violate("INV-8", "%s in %s of %s, and sidecar %s has not started", what, sandbox, p.uid, c.Name)
}

// reachedPosition reports whether a container at or after the given position in the start order has run in this sandbox.
func (t *oracle) reachedPosition(p *podOracle, k *worker, at int, sandbox string) bool {
	index := map[string]int{}
	for i := range k.input.Pod.Spec.InitContainers {
		index[k.input.Pod.Spec.InitContainers[i].Name] = i
	}
	for i := range k.input.Pod.Spec.Containers {
		index[k.input.Pod.Spec.Containers[i].Name] = len(k.input.Pod.Spec.InitContainers)
	}
	for _, r := range p.runs {
		if i, ok := index[r.c.Name]; ok && r.restartAllRound == p.restartAllRound && r.c.SandboxID == sandbox && i >= at {
			return true
		}
	}
	return false
}

// checkBackoff checks a restart against an independent model of the crash back-off (INV-14).
func (t *oracle) checkBackoff(k *worker, p *podOracle, spec *corev1.Container, kind pod.Kind, a plan.Action, last *run) {
	w := p.backoffs[a.Container]
	if w == nil {
		w = &backoffModel{boot: t.w.boots, mayBeLonger: p.recordLost} // exits from before the record was lost may count now
		p.backoffs[a.Container] = w
	}
	if w.boot != t.w.boots && pod.FromManifest(k.pod()) {
		*w = backoffModel{boot: t.w.boots, lastCounted: w.lastCounted, uncertain: w.uncertain} // a boot ends the back-off of a local pod
	}
	if last.c.SandboxID != a.ID {
		w.mayBeLonger = true // the back-off may have grown before the sandbox was replaced
	}
	if last.startedAt < p.resumed {
		*w = backoffModel{lastCounted: last, boot: t.w.boots, uncertain: true} // a resume clears the back-off
		return
	}
	if kind == pod.KindEphemeral || (kind == pod.KindInit && last.c.SandboxID != a.ID) {
		w.uncertain = w.uncertain || pod.IsOutdated(k.input.Pod, last.c.ID) // a requested restart ends the back-off, also in a new sandbox
		return
	}
	if last.c.SandboxID != a.ID && (last.code >= 128 || !last.selfExited || last.stopping || last.replaced.knownToAgent(t.w)) { // it exited with its sandbox
		*w = backoffModel{lastCounted: last, boot: t.w.boots, uncertain: true}
		return
	}
	if k.rec().Restart.InProgress(a.Container) || t.backoffWaived(k, last) {
		*w = backoffModel{lastCounted: last, boot: t.w.boots, uncertain: true} // a requested restart has no back-off
		return
	}
	if w.lastCounted == last {
		// The restart after this run has failed to start so far. A spec change since then resets the back-off too.
		w.uncertain = w.uncertain || p.specChangedAt[a.Container] >= last.startedAt
		return
	}
	if runs := p.runsOf(a.Container); len(runs) > 1 && runs[len(runs)-2] != w.lastCounted {
		w.mayBeLonger = true // the previous run came from a delayed call, and counts too
	}
	if runs := p.runsOf(a.Container); len(runs) > 1 &&
		(runs[len(runs)-2].c.build() != last.c.build() || runs[len(runs)-2].c.value != last.c.value) {
		w.uncertain = true // a start from a moved tag or edited values resets the back-off
	}
	if !last.exit.knownToAgent(t.w) && !last.running.knownToAgent(t.w) {
		w.uncertain = true
		return
	}
	key := backoffKey(spec, spec.Image)
	if last.c.Image != spec.Image || !pod.SameHash(last.c.Hash, pod.ContainerHash(spec)) || p.specChangedAt[a.Container] >= last.startedAt {
		*w = backoffModel{lastCounted: last, boot: t.w.boots, uncertain: !last.superseded || p.specChangedAt[a.Container] >= last.startedAt} // a spec change resets the back-off
		return
	}
	same := w.key == key && w.delay > 0 && last.exitedAt-w.updated <= 10*time.Minute-time.Second
	if t.w.clockStepped(last.exitedAt, max(last.exitSeenAt, last.exitedAt)) || last.exitSeenAt == 0 || (w.boot != t.w.boots || last.boot != t.w.boots) && len(t.w.clockSteps) > 0 || p.hasExternalContainers {
		// The time since the exit is unknown, so the agent may reset the back-off.
		*w = backoffModel{boot: t.w.boots, lastCounted: last, uncertain: true}
		return
	}
	if same && !w.uncertain && t.w.now-last.exitedAt < w.delay-time.Second {
		t.w.violate("INV-14", "%s: %v only %v after %s exited, but its back-off is %v", k.uid, a, t.w.now-last.exitedAt, last.c.ID, w.delay)
	}
	next, since := 10*time.Second, last.exitedAt
	if same {
		next, since = min(2*w.delay, 300*time.Second), last.exitedAt+w.delay
	}
	// The back-off doubles when it expires, before the image is pulled.
	*w = backoffModel{
		delay: next, updated: since, boot: t.w.boots, lastCounted: last, key: key,
		uncertain: w.uncertain, mayBeLonger: w.mayBeLonger || (!same && w.delay > 0),
	}
	if got := k.rec().Containers[a.Container].Backoff.Delay; !w.uncertain && !w.mayBeLonger && got > w.delay && !p.startFailed[a.Container] {
		t.w.violate("INV-14", "%s: the back-off of %s is %v after a restart, want %v", k.uid, a.Container, got, w.delay)
	}
}

// maxStartsPerMinute allows for five revisions in a row, with the three starts that a new back-off gives each. During an outage, the
// release and the good revision alternate that often in the first minute; the guide on rollbacks has the timeline.
const maxStartsPerMinute = 15

// backoffWaived reports whether the pod manager restarts a container at once, because its inputs have changed or its
// dependencies have started. That must not turn a crash loop into a busy loop.
func (t *oracle) backoffWaived(k *worker, last *run) bool {
	runs := t.pod(k.uid).runsOf(last.c.Name)
	busy := len(runs) >= maxStartsPerMinute && t.w.now-runs[len(runs)-maxStartsPerMinute].startedAt < time.Minute
	waived := pod.IsOutdated(k.input.Pod, last.c.ID)
	if waived && busy {
		t.w.violate("INV-14", "%s of %s skips its back-off after %d starts in a minute", last.c.Name, k.uid, maxStartsPerMinute)
	}
	return waived
}

// checkStopContainer checks a container stop: its reason if the pod is active (INV-21), and its grace period (INV-5) and
// order (INV-9) if the pod is terminating.
func (t *oracle) checkStopContainer(k *worker, a plan.Action) {
	t.checkDecisionPersisted(k, a)
	t.checkContainerObserved(k, a)
	p := t.pod(k.uid)
	c := t.w.node.container(a.ID)
	if c == nil || !c.alive {
		return
	}
	if a.Op == plan.OpStopContainer {
		t.checkPreStopRan(k, a, c)
	}
	if k.rec().Phase == pod.PhaseSyncing {
		t.checkStopReason(k, p, a, c)
		return
	}
	if p.stop == nil {
		t.w.violate("INV-21", "%s: %v without a termination request", k.uid, a)
	}
	left := p.stop.deadline - t.w.now
	if a.Op == plan.OpStopContainer && time.Duration(a.GraceSeconds)*time.Second > max(left, 2*time.Second)+1100*time.Millisecond {
		t.w.violate("INV-5", "%s: %v with %v of its grace period left", k.uid, a, left)
	}
	if a.Op == plan.OpStopContainer && left > 0 {
		t.checkInjectedStopOrder(k, c, a.String())
		if c.Kind == pod.KindSidecar && pod.KindOf(&k.input.Pod.Spec, c.Name) != pod.KindUnknown {
			t.checkSidecarStopOrder(k, a, c)
		}
	}
}

// backoffKey returns the parts of a container's spec whose change resets its back-off.
func backoffKey(c *corev1.Container, image string) string {
	return image + " " + pod.ResourcesOf(&c.Resources).Encode() + " " + pod.ContainerHash(c)
}

func (t *oracle) checkSidecarStopOrder(k *worker, a plan.Action, c *container) {
	rank := func(name string) int {
		for i := range k.input.Pod.Spec.InitContainers {
			if k.input.Pod.Spec.InitContainers[i].Name == name {
				return i
			}
		}
		return -1
	}
	for _, other := range t.runningContainers(k.uid) {
		view, observed := k.input.Observed.ByID(other.ID)
		if !observed || view.State == pod.StateCreated || other == c || other.Kind == pod.KindEphemeral {
			continue
		}
		if other.Kind != pod.KindSidecar || rank(other.Name) > rank(c.Name) {
			t.w.violate("INV-9", "%s: %v while %s (%s) runs", k.uid, a, other.ID, other.Name)
		}
	}
}

// checkStopReason checks that a container of an active pod is stopped only for a known reason (INV-21).
func (t *oracle) checkStopReason(k *worker, p *podOracle, a plan.Action, c *container) {
	spec, _ := pod.Find(&k.input.Pod.Spec, c.Name)
	newest, ok := k.input.Observed.Newest()
	seen, _ := k.input.Observed.ByID(c.ID)
	ready := 0
	for _, s := range k.input.Observed.Sandboxes {
		if s.Ready {
			ready++
		}
	}
	switch {
	case spec == nil, c.createdExternally:
	case k.rec().Suspension != nil:
		t.checkInterruption(k, a, c, k.rec().Suspension.Deadline)
	case !k.rec().Sandbox.Until.IsZero():
		t.checkInterruption(k, a, c, k.rec().Sandbox.Until)
	case !ok, !newest.Ready, ready > 1, newest.ID != c.SandboxID:
	case k.rec().RestartAll != nil:
	case seen.State == pod.StateUnknown:
	case t.newerExists(k, c):
	case !pod.SameHash(c.Hash, pod.ContainerHash(spec)), k.hasOutdatedInputs(c):
		cr := k.rec().Containers[c.Name]
		// An unhealthy container is stopped without waiting for the new image or for other in-place updates.
		unhealthy := c.run.probeFailed || cr.PostStart.Stage == pod.HookFailed
		if !unhealthy {
			if !t.w.node.everPulled[spec.Image] && !c.run.stopping && !k.replacing(c) {
				t.w.violate("in-place update", "%s: %v, and image %s was never pulled", k.uid, a, spec.Image)
			}
			t.checkSerialUpdate(k, a, c)
		}
		t.w.rollouts.checkSlotStop(k, a, c)
		c.run.superseded = !unhealthy || cr.Replacing == c.ID
	case restartsToResize(c, spec, k.rec().Containers[c.Name]):
		c.run.superseded = true
	case k.rec().Restart.InProgress(c.Name) && c.run.replaced.knownToAgent(t.w) && !c.run.probeFailed:
		t.checkRestartRequest(k, p, a, c)
		c.run.superseded = true
	case k.isBeingChecked(c.Name) && !c.run.stopping && !c.run.probeFailed:
		t.checkStopForDataCheck(k, a, c)
		c.run.superseded = true
	case c.run.replaced.knownToAgent(t.w), k.rec().Containers[c.Name].PreStop.ContainerID == c.ID:
		// A stop that has begun continues, even if the spec was reverted.
		c.run.superseded = c.run.superseded || c.run.replaced.knownToAgent(t.w)
	case k.rec().Containers[c.Name].PostStart.Stage == pod.HookFailed:
	case c.run.probeFailed:
		c.run.superseded = pod.RestartPolicy(&k.input.Pod.Spec, spec) != corev1.RestartPolicyNever
	default:
		t.w.violate("INV-21", "%s: %v although the container is healthy and up to date", k.uid, a)
	}
	c.run.stopping = true
}

// checkInterruption handles a container that is stopped for a suspension or a sandbox replacement. It must restart later, and
// sidecars must stop last (INV-9).
func (t *oracle) checkInterruption(k *worker, a plan.Action, c *container, deadline pod.Timestamp) {
	c.run.superseded = pod.RestartPolicy(&k.input.Pod.Spec, c.spec) != corev1.RestartPolicyNever
	if a.Op == plan.OpStopContainer && deadline.Until(t.w.timestamp()) > 0 && c.Kind == pod.KindSidecar {
		t.checkSidecarStopOrder(k, a, c)
	}
}

func (t *oracle) newerExists(k *worker, c *container) bool {
	for _, other := range k.input.Observed.Containers {
		if other.Name == c.Name && other.Attempt > c.Attempt {
			return true
		}
	}
	return false
}
