package sim

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// mayStart checks that the pod is neither terminating (INV-3) nor suspended.
func (t *truth) mayStart(k *worker, a plan.Action) {
	p := t.of(k.uid)
	if p.stop != nil {
		t.w.violate("INV-3", "%s: %v after its end was asked for", k.uid, a)
	}
	t.notPaused(k, p, a)
}

func (t *truth) startingContainer(k *worker, a plan.Action) {
	if a != k.starts[0] {
		t.w.violate("INV-8", "%s: %v before %v has returned", k.uid, a, k.starts[0])
	}
	if c := t.w.machine.container(a.ID); c != nil {
		t.noneRuns(k, t.of(k.uid), a)
		t.inOrder(k, t.of(k.uid), a.Container, c.SandboxID)
		t.afterPostStart(k, a)
	}
}

// intentStored checks that the decision behind an irreversible action is on disk. Only termination and eviction ignore
// a full disk.
func (t *truth) intentStored(k *worker, a plan.Action) {
	decided, stored := k.newest.Record, t.w.disk.keptRecord(k.uid)
	evicted := decided.Suspension != nil && decided.Suspension.Reason == pod.ReasonEvicted
	if k.diskFailed && (decided.Phase != pod.PhaseSyncing || evicted) {
		return
	}
	want, got := decided.Containers[a.Container], stored.Containers[a.Container]
	if stored.Phase < decided.Phase || got.Replacing != want.Replacing || (got.Exit == nil) != (want.Exit == nil) {
		t.w.violate("INV-42", "%s: %v before its record is on disk", k.uid, a)
	}
}

// existed checks that the action is about something that was in the view.
func (t *truth) existed(k *worker, a plan.Action) {
	if _, ok := k.input.Observed.ByID(a.ID); !ok {
		t.w.violate("INV-13", "%s: %v names a container that was not in the view", k.uid, a)
	}
}

func (t *truth) sandboxExisted(k *worker, a plan.Action) {
	for _, s := range k.input.Observed.Sandboxes {
		if s.ID == a.ID {
			return
		}
	}
	t.w.violate("INV-13", "%s: %v names a sandbox that was not in the view", k.uid, a)
}

// creatingSandbox: INV-17, INV-4.
func (t *truth) creatingSandbox(k *worker, _ plan.Action) {
	p := t.of(k.uid)
	for _, c := range t.w.machine.containers {
		switch {
		case !c.alive, c.intruder:
		case c.uid == k.uid:
			t.w.violate("INV-17", "a new sandbox for %s while %s runs", k.uid, c.ID)
		case c.key == p.key && pod.FromCluster(t.of(c.uid).pod) == pod.FromCluster(p.pod) && !p.back:
			t.w.violate("INV-4", "%s starts while %s of %s, the instance before it, runs", k.uid, c.ID, c.uid)
		}
	}
	for _, s := range k.input.Observed.Sandboxes {
		if s.Ready {
			t.w.violate("INV-1", "a new sandbox for %s while %s is ready", k.uid, s.ID)
		}
	}
}

// stoppingSandbox: INV-15, containers go before their sandbox.
func (t *truth) stoppingSandbox(k *worker, a plan.Action) {
	p := t.of(k.uid)
	for _, c := range t.w.machine.containers {
		if _, planned := k.input.Observed.ByID(c.ID); c.uid == p.uid && c.alive && c.SandboxID == a.ID && planned {
			t.w.violate("INV-15", "%s: %v while %s runs in it", k.uid, a, c.ID)
		}
	}
}

// creatingContainer: INV-7, INV-8, INV-14.
func (t *truth) creatingContainer(k *worker, a plan.Action) {
	p := t.of(k.uid)
	spec, kind := pod.Find(&a.PodFor(k.input.Pod).Spec, a.Container)
	if spec == nil {
		t.w.violate("INV-13", "%s: %v names a container that the spec does not have", k.uid, a)
		return
	}
	runs := p.runsOf(a.Container)
	for _, r := range runs {
		if _, planned := k.input.Observed.ByID(r.c.ID); r.c.intruder && (!planned || t.newerExists(k, r.c)) {
			continue // the number or the next look tells
		}
		if !r.over && pod.SameHash(r.c.Hash, pod.ContainerHash(spec)) { // only a swap creates its container early
			t.w.violate("INV-1", "%s: %v while %s runs", k.uid, a, r.c.ID)
		}
	}
	if n := len(runs); n > 0 {
		t.runsOnce(k, p, spec, kind, a, runs[n-1]) // those before it were judged then
	}
	if kind == pod.KindEphemeral && len(runs) > 0 && t.exitKnown(runs[len(runs)-1]) {
		t.w.violate("instances", "%s: %v a second time", k.uid, a)
	}
	t.inOrder(k, p, a.Container, a.ID)
	if len(runs) > 0 {
		t.patient(k, p, spec, kind, a, runs[len(runs)-1])
	}
}

// noneRuns checks INV-1 for a start.
func (t *truth) noneRuns(k *worker, p *podTruth, a plan.Action) {
	for _, r := range p.runsOf(a.Container) {
		if _, seen := k.input.Observed.ByID(r.c.ID); !r.over && r.c.ID != a.ID && (seen || !r.c.intruder) {
			t.w.violate("INV-1", "%s: %v while %s runs", k.uid, a, r.c.ID)
		}
	}
}

// runsOnce: INV-7. A run that ended in a way that its policy accepts is not
// followed by another one, unless something replaced it.
func (t *truth) runsOnce(k *worker, p *podTruth, spec *corev1.Container, kind pod.Kind, a plan.Action, r *run) {
	if p.intruded || r.round != p.round || r.replaced.known(t.w) || kind == pod.KindSidecar || kind == pod.KindEphemeral {
		return
	}
	known := t.exitKnown(r)
	if kind == pod.KindInit {
		if known && r.c.SandboxID == a.ID && (r.code == 0 || !pod.ShouldRestart(&k.input.Pod.Spec, spec, r.code)) {
			t.w.violate("INV-7", "%s: %v, and %s had ended with %d", k.uid, a, r.c.ID, r.code)
		}
		return
	}
	never := pod.RestartPolicy(&k.input.Pod.Spec, spec) == corev1.RestartPolicyNever && len(spec.RestartPolicyRules) == 0
	if known && !pod.ShouldRestart(&k.input.Pod.Spec, spec, r.code) || never && (known || r.running.known(t.w)) {
		t.w.violate("INV-7", "%s: %v, and %s had ended with %d", k.uid, a, r.c.ID, r.code)
	}
}

// inOrder: INV-8. What comes first has to be done when a container is made or
// started for the first time in its sandbox.
func (t *truth) inOrder(k *worker, p *podTruth, name, sandbox string) {
	kind := pod.KindOf(&k.input.Pod.Spec, name)
	if p.intruded { // a container that runs is taken for a sign that those before it are done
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
	if round, done := p.initialised[sandbox]; done && round == p.round && kind == pod.KindNormal || t.past(p, k, at, sandbox) {
		return
	}
	for i := range k.input.Pod.Spec.InitContainers[:at] {
		c := &k.input.Pod.Spec.InitContainers[i]
		if pod.IsSidecar(c) {
			t.sidecarStarted(p, c, sandbox, name+" starts")
		} else {
			t.initDone(p, c, sandbox, name+" starts")
		}
	}
}

// sidecarStarted accepts a sidecar that was up in this sandbox once: that it went
// down since holds up nobody.
func (t *truth) sidecarStarted(p *podTruth, c *corev1.Container, sandbox, what string) {
	for _, r := range p.runsOf(c.Name) {
		if r.c.SandboxID == sandbox && r.round == p.round && (c.StartupProbe == nil || r.startupVerdict) {
			return
		}
	}
	t.w.violate("INV-8", "%s in %s of %s, and sidecar %s has not started", what, sandbox, p.uid, c.Name)
}

// past says that a container at this place in the order, or a later one, was
// there before in this sandbox.
func (t *truth) past(p *podTruth, k *worker, at int, sandbox string) bool {
	index := map[string]int{}
	for i := range k.input.Pod.Spec.InitContainers {
		index[k.input.Pod.Spec.InitContainers[i].Name] = i
	}
	for i := range k.input.Pod.Spec.Containers {
		index[k.input.Pod.Spec.Containers[i].Name] = len(k.input.Pod.Spec.InitContainers)
	}
	for _, r := range p.runs {
		if i, ok := index[r.c.Name]; ok && r.round == p.round && r.c.SandboxID == sandbox && i >= at {
			return true
		}
	}
	return false
}

// patient: INV-14, with a count of its own.
func (t *truth) patient(k *worker, p *podTruth, spec *corev1.Container, kind pod.Kind, a plan.Action, last *run) {
	w := p.waits[a.Container]
	if w == nil {
		w = &patience{boot: t.w.boots, more: p.adopted} // what ended before a record was lost may be charged now
		p.waits[a.Container] = w
	}
	if last.c.SandboxID != a.ID {
		w.more = true // it may have been waited for before the sandbox was replaced
	}
	if last.began < p.resumed {
		*w = patience{charged: last, boot: t.w.boots, vague: true} // after a suspension none is delayed
		return
	}
	if kind == pod.KindEphemeral || (kind == pod.KindInit && last.c.SandboxID != a.ID) {
		return
	}
	if last.c.SandboxID != a.ID && (last.code >= 128 || !last.itself || last.told || last.replaced.known(t.w)) { // it went down with its sandbox
		*w = patience{charged: last, boot: t.w.boots, vague: true}
		return
	}
	if k.rec().Restart.Begun(a.Container) {
		*w = patience{charged: last, boot: t.w.boots, vague: true} // somebody asked for it
		return
	}
	if w.charged == last {
		return
	}
	if runs := p.runsOf(a.Container); len(runs) > 1 && runs[len(runs)-2] != w.charged {
		w.more = true // the one before came from a request that was answered late, and counts too
	}
	if !last.exit.known(t.w) && !last.running.known(t.w) {
		w.vague = true
		return
	}
	key := runsAs(spec, spec.Image)
	if last.c.Image != spec.Image || !pod.SameHash(last.c.Hash, pod.ContainerHash(spec)) || p.edited[a.Container] >= last.began {
		*w = patience{charged: last, boot: t.w.boots, vague: !last.ousted || p.edited[a.Container] >= last.began} // another image starts with a clean slate
		return
	}
	same := w.key == key && w.delay > 0 && last.ended-w.updated <= 10*time.Minute-time.Second
	if t.w.jumped(last.ended, max(last.seenEnd, last.ended)) || last.seenEnd == 0 || (w.boot != t.w.boots || last.boot != t.w.boots) && len(t.w.jumps) > 0 || p.intruded {
		// No clock tells how long ago that was; the agent may count anew.
		*w = patience{boot: t.w.boots, charged: last, vague: true}
		return
	}
	if same && !w.vague && t.w.now-last.ended < w.delay-time.Second {
		t.w.violate("INV-14", "%s: %v %v after the end of %s, and its back-off is %v", k.uid, a, t.w.now-last.ended, last.c.ID, w.delay)
	}
	next, since := 10*time.Second, last.ended
	if same {
		next, since = min(2*w.delay, 300*time.Second), last.ended+w.delay
	}
	// The delay grows when it is over, which is before the image is there.
	*w = patience{
		delay: next, updated: since, boot: t.w.boots, charged: last, key: key,
		vague: w.vague, more: w.more || (!same && w.delay > 0),
	}
	if got := k.rec().Containers[a.Container].Backoff.Delay; !w.vague && !w.more && got > w.delay && !p.unstarted[a.Container] {
		t.w.violate("INV-14", "%s: the back-off of %s is %v after a restart that makes it %v", k.uid, a.Container, got, w.delay)
	}
}

// endingContainer: INV-21 while the pod is to run, INV-5 and INV-9 while it ends.
func (t *truth) endingContainer(k *worker, a plan.Action) {
	t.intentStored(k, a)
	t.existed(k, a)
	p := t.of(k.uid)
	c := t.w.machine.container(a.ID)
	if c == nil || !c.alive {
		return
	}
	if a.Op == plan.OpStopContainer {
		t.afterHook(k, a, c)
	}
	if k.rec().Phase == pod.PhaseSyncing {
		t.justified(k, p, a, c)
		return
	}
	if p.stop == nil {
		t.w.violate("INV-21", "%s: %v, and nobody asked for its end", k.uid, a)
	}
	left := p.stop.deadline - t.w.now
	if a.Op == plan.OpStopContainer && time.Duration(a.GraceSeconds)*time.Second > max(left, 2*time.Second)+1100*time.Millisecond {
		t.w.violate("INV-5", "%s: %v with %v of its grace left", k.uid, a, left)
	}
	if a.Op == plan.OpStopContainer && left > 0 {
		t.injectedOrder(k, c, a.String())
		if c.Kind == pod.KindSidecar && pod.KindOf(&k.input.Pod.Spec, c.Name) != pod.KindUnknown {
			t.sidecarOrder(k, a, c)
		}
	}
}

// runsAs is what a back-off is bound to.
func runsAs(c *corev1.Container, image string) string {
	return image + " " + pod.ResourcesOf(&c.Resources).Encode() + " " + pod.ContainerHash(c)
}

func (t *truth) sidecarOrder(k *worker, a plan.Action, c *container) {
	rank := func(name string) int {
		for i := range k.input.Pod.Spec.InitContainers {
			if k.input.Pod.Spec.InitContainers[i].Name == name {
				return i
			}
		}
		return -1
	}
	for _, other := range t.alive(k.uid) {
		view, planned := k.input.Observed.ByID(other.ID)
		if !planned || view.State == pod.StateCreated || other == c || other.Kind == pod.KindEphemeral {
			continue
		}
		if other.Kind != pod.KindSidecar || rank(other.Name) > rank(c.Name) {
			t.w.violate("INV-9", "%s: %v while %s (%s) runs", k.uid, a, other.ID, other.Name)
		}
	}
}

// justified: INV-21. A container of a pod that is to run is ended only for one
// of the known reasons.
func (t *truth) justified(k *worker, p *podTruth, a plan.Action, c *container) {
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
	case spec == nil, c.intruder:
	case k.rec().Suspension != nil:
		t.interrupts(k, a, c, k.rec().Suspension.Deadline)
	case !k.rec().Sandbox.Until.IsZero():
		t.interrupts(k, a, c, k.rec().Sandbox.Until)
	case !ok, !newest.Ready, ready > 1, newest.ID != c.SandboxID:
	case k.rec().RestartAll != nil:
	case seen.State == pod.StateUnknown:
	case t.newerExists(k, c):
	case !pod.SameHash(c.Hash, pod.ContainerHash(spec)):
		cr := k.rec().Containers[c.Name]
		// What is sick goes without waiting for its image or its turn.
		sick := c.run.failedVerdict || cr.PostStart.Stage == pod.HookFailed
		if !sick {
			if !t.w.machine.pulled[spec.Image] && !c.run.told && !k.replacing(c) {
				t.w.violate("swap", "%s: %v, and image %s was never pulled", k.uid, a, spec.Image)
			}
			t.swapsSerially(k, a, c)
		}
		t.w.rollouts.swaps(k, a, c)
		c.run.ousted = !sick || cr.Replacing == c.ID
	case restartsToResize(c, spec, k.rec().Containers[c.Name]):
		c.run.ousted = true
	case k.rec().Restart.Begun(c.Name) && c.run.replaced.known(t.w) && !c.run.failedVerdict:
		t.restartedOnce(k, p, a, c)
		c.run.ousted = true
	case c.run.replaced.known(t.w), k.rec().Containers[c.Name].PreStop.ContainerID == c.ID:
		// It was told to stop before, whatever the spec says now.
		c.run.ousted = c.run.ousted || c.run.replaced.known(t.w)
	case k.rec().Containers[c.Name].PostStart.Stage == pod.HookFailed:
	case c.run.failedVerdict:
		c.run.ousted = pod.RestartPolicy(&k.input.Pod.Spec, spec) != corev1.RestartPolicyNever
	default:
		t.w.violate("INV-21", "%s: %v, and it is as it should be", k.uid, a)
	}
	c.run.told = true
}

// interrupts: INV-9. What is stopped for no reason of its own comes back, and its
// sidecars are stopped after it.
func (t *truth) interrupts(k *worker, a plan.Action, c *container, deadline pod.Timestamp) {
	c.run.ousted = pod.RestartPolicy(&k.input.Pod.Spec, c.spec) != corev1.RestartPolicyNever
	if a.Op == plan.OpStopContainer && deadline.Until(t.w.stamp()) > 0 && c.Kind == pod.KindSidecar {
		t.sidecarOrder(k, a, c)
	}
}

func (t *truth) newerExists(k *worker, c *container) bool {
	for _, other := range k.input.Observed.Containers {
		if other.Name == c.Name && other.Attempt > c.Attempt {
			return true
		}
	}
	return false
}
