package sim

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// Time limits for convergence after the last fault.
const (
	// convergenceBound covers the longest back-off of a pull and of a restart, calls
	// that hang until their timeout, and a chain of init containers.
	convergenceBound = 30 * time.Minute
	// cleanupBound covers the longest grace period, and the relist that finds the effects of delayed calls.
	cleanupBound = 5 * time.Minute
	// maxDowntime is how long a restartable container may be down: the maximum back-off.
	maxDowntime = 310 * time.Second
)

// checkConverged checks that every pod has reached its desired state, despite lost events (INV-22).
func (w *simulation) checkConverged() {
	for _, key := range sortedByKey(w.user.desired) {
		k := w.agent.activeWorker(key)
		if k == nil {
			w.violate("INV-22", "%s is desired but has no worker", key)
			continue
		}
		declared := w.user.desired[key].pod
		adopted := w.oracle.pod(k.uid).recordLost // so its worker may not have the spec that it was created from
		if w.rollouts.blocksReplacement(declared) && (adopted || needsReplacement(k.pod(), declared)) {
			continue // it keeps its old version, which may be broken too
		}
		w.checkMatchesManifest(k, declared)
		w.checkPodConverged(k)
	}
	for _, uid := range sortedKeys(w.agent.workers) {
		k := w.agent.workers[uid]
		if p := w.oracle.pod(uid); strings.HasPrefix(p.key.Name, "nightly-") && k.deleting && w.now-k.deletedAt < terminationBound {
			continue // the CronJob has just dropped an old run
		}
		if w.agent.activeWorker(pod.KeyOf(k.pod())) != k || w.user.desired[pod.KeyOf(k.pod())] == nil && !w.workloads.owns(pod.KeyOf(k.pod())) && !w.storage.owns(pod.KeyOf(k.pod())) {
			w.violate("INV-22", "%s is not desired but remains in phase %v:\n%v", uid, k.rec().Phase, k.lastPlan)
		}
	}
	w.checkNoOrphans()
	w.rollouts.checkConverged()
	w.workloads.checkConverged()
	w.logs.checkConverged()
}

func (w *simulation) checkPodConverged(k *worker) {
	if d := k.pod().Spec.ActiveDeadlineSeconds; d != nil && !w.oracle.pod(k.uid).recordLost && w.now-w.oracle.pod(k.uid).firstSyncAt > time.Duration(*d)*time.Second+10*time.Minute &&
		len(w.clockSteps) == 0 && k.rec().Phase < pod.PhaseTerminated {
		w.violate("INV-28", "%s outlived its deadline", k.uid)
	}
	switch k.rec().Phase {
	case pod.PhaseSyncing:
		w.checkPodRunning(k)
	case pod.PhaseTerminated:
		if k.rec().Status == nil || !status.Terminal(k.rec().Status.Phase) {
			w.violate("INV-22", "%s has terminated but reports no terminal phase", k.uid)
		}
		if !k.rec().TornDown {
			w.violate("INV-22", "%s has terminated but its volumes are not torn down", k.uid)
		}
		for _, c := range w.oracle.runningContainers(k.uid) {
			w.violate("INV-2", "%s has terminated but %s runs", k.uid, c.ID)
		}
		w.checkIdle(k)
	default:
		w.violate("INV-22", "%s is still in phase %v:\n%v", k.uid, k.rec().Phase, k.lastPlan)
	}
}

// checkPodRunning checks that an active pod has one ready sandbox and runs its containers.
func (w *simulation) checkPodRunning(k *worker) {
	ready := 0
	var sb *sandbox
	for _, s := range w.node.sandboxes {
		if s.UID == k.uid && s.Ready {
			sb = s
			ready++
		}
	}
	if ready != 1 {
		w.violate("INV-1", "%s has %d ready sandboxes after everything has settled:\n%v", k.uid, ready, k.lastPlan)
	}
	if w.stillInitializing(k, sb) || w.rollouts.blockedByBrokenSidecar(k) {
		return
	}
	for i := range k.pod().Spec.InitContainers {
		c := &k.pod().Spec.InitContainers[i]
		if pod.IsSidecar(c) {
			w.checkContainerRunning(k, c, sb)
		}
	}
	for i := range k.pod().Spec.Containers {
		c := &k.pod().Spec.Containers[i]
		runs := w.oracle.pod(k.uid).runsOf(c.Name)
		if n := len(runs); n > 0 && runs[n-1].exited && !runs[n-1].superseded && !pod.ShouldRestart(&k.pod().Spec, c, runs[n-1].code) {
			continue // completed
		}
		superseded := len(runs) > 0 && runs[len(runs)-1].superseded && !w.oracle.pod(k.uid).recordLost
		cr := k.rec().Containers[c.Name]
		if cr.Exit != nil && (!superseded || cr.Exit.ContainerID != runs[len(runs)-1].c.ID) && !pod.ShouldRestart(&k.pod().Spec, c, cr.Exit.ExitCode) {
			continue // lost or never started, and not restartable
		}
		if !w.oracle.pod(k.uid).hasExternalContainers {
			w.checkContainerRunning(k, c, sb)
		}
	}
	if k.operationsInFlight == 0 {
		w.checkIdle(k)
	}
}

// stillInitializing reports whether the pod's scripts prevent initialization, as when an init container runs forever or
// always fails.
func (w *simulation) stillInitializing(k *worker, sb *sandbox) bool {
	for i := range k.pod().Spec.InitContainers {
		h := pod.HookOf(&k.pod().Spec.InitContainers[i], pod.PostStart)
		if h != nil && parseRunScript(h.Exec.Command[0]).code != 0 {
			return true // its postStart hook always fails
		}
	}
	for i := range k.pod().Spec.InitContainers {
		c := &k.pod().Spec.InitContainers[i]
		last := runScriptFor(c, len(c.Args))
		if pod.IsSidecar(c) || (!last.forever && last.code == 0) {
			continue
		}
		if k.rec().Initialized.SandboxID != sb.ID || k.rec().Containers[c.Name].Running != "" {
			w.checkContainerRunning(k, c, nil)
			return true
		}
	}
	// A sidecar that keeps exiting or failing its probes intermittently blocks later containers.
	return w.keepsRestarting(k)
}

func (w *simulation) keepsRestarting(k *worker) bool {
	p := w.oracle.pod(k.uid)
	for i := range k.pod().Spec.InitContainers {
		c := &k.pod().Spec.InitContainers[i]
		runs := p.runsOf(c.Name)
		unhealthy := func(r *run) bool { return r.probeFailed }
		if last := runScriptFor(c, len(c.Args)); pod.IsSidecar(c) && len(runs) > 1 && (!last.forever || slices.ContainsFunc(runs[len(runs)-2:], unhealthy)) {
			return true
		}
	}
	return keepsRestartingAll(k.pod())
}

// keepsRestartingAll reports whether a container repeatedly triggers RestartAllContainers.
func keepsRestartingAll(p *corev1.Pod) bool {
	for _, c := range p.Spec.Containers {
		for _, text := range c.Args {
			if parseRunScript(text).code == 42 && len(c.RestartPolicyRules) > 0 {
				return true
			}
		}
	}
	return false
}

// checkContainerRunning checks that a container runs the desired image, or exited recently and has a restart scheduled.
func (w *simulation) checkContainerRunning(k *worker, c *corev1.Container, sb *sandbox) {
	runs := w.oracle.pod(k.uid).runsOf(c.Name)
	if w.rollouts.isBrokenSidecar(c) {
		return
	}
	if len(runs) == 0 {
		w.violate("INV-22", "%s of %s has never run:\n%v", c.Name, k.uid, k.lastPlan)
		return
	}
	last := runs[len(runs)-1]
	switch {
	case last.exited && w.now-last.exitedAt > maxDowntime+time.Minute:
		w.violate("INV-22", "%s of %s has been down for %v:\n%v", c.Name, k.uid, w.now-last.exitedAt, k.lastPlan)
	case last.exited && k.lastPlan.WakeAt.IsZero() && k.operationsInFlight == 0 && w.now-last.exitedAt > time.Minute:
		w.violate("INV-22", "%s of %s is down and nothing will wake its worker:\n%v", c.Name, k.uid, k.lastPlan)
	case last.exited:
	case w.now-last.startedAt > time.Minute && w.now > last.c.unhealthyUntil+time.Minute && !last.c.createdExternally && !w.ready(k, c.Name) && pod.KindOf(&k.pod().Spec, c.Name) != pod.KindInit:
		w.violate("INV-22", "%s of %s is healthy but does not become ready: %+v", c.Name, k.uid, k.rec().Containers[c.Name].Probed)
	case sb != nil && last.c.SandboxID != sb.ID:
		w.violate("INV-17", "%s of %s runs in an old sandbox", c.Name, k.uid)
	case w.rollouts != nil && w.oracle.pod(k.uid).recordLost: // its SidecarSet state was lost, so another image may be correct
	case !pod.SameHash(last.c.Hash, pod.ContainerHash(c)) && pod.KindOf(&k.pod().Spec, c.Name) != pod.KindInit:
		w.violate("INV-22", "%s of %s runs %s instead of %s:\n%v", c.Name, k.uid, last.c.Image, c.Image, k.lastPlan)
	default:
		if w.now-last.startedAt > time.Minute {
			w.checkResources(k, c, last.c)
		}
	}
}

// checkIdle checks that a fresh status of a converged pod yields an empty plan.
func (w *simulation) checkIdle(k *worker) {
	o := w.node.snapshot(k.uid)
	for _, c := range o.Containers {
		if k.rec().Phase == pod.PhaseSyncing && c.State != pod.StateRunning {
			return // a start may be pending
		}
	}
	in := k.input
	in.Observed, in.Record, in.Now = o, k.rec(), w.timestamp()
	if next := plan.Compute(in); next.InspectFirst || len(next.Wave) > 0 {
		w.violate("idle", "%s has converged, but a fresh status yields actions:\n%v", k.uid, next)
	}
}

// checkNoOrphans checks that no duplicate or orphaned container remains.
func (w *simulation) checkNoOrphans() {
	for _, c := range w.node.containers {
		for _, other := range w.node.containers {
			if c != other && c.alive && other.alive && c.uid == other.uid && c.Name == other.Name {
				w.violate("INV-1", "%s and %s, both %s of %s, run after everything has settled", c.ID, other.ID, c.Name, c.uid)
			}
			if c.alive && other.State == pod.StateCreated && c.SandboxID == other.SandboxID && c.Name == other.Name && c != other {
				w.violate("INV-22", "%s of %s is left over beside %s after everything has settled", other.ID, c.uid, c.ID)
			}
		}
		if c.alive && w.agent.workers[c.uid] == nil {
			w.violate("INV-22", "%s of %s runs without a worker", c.ID, c.uid)
		}
	}
}

// checkNoLeaks checks that no worker, container, sandbox or record remains after all pods were deleted.
func (w *simulation) checkNoLeaks() {
	for _, uid := range sortedKeys(w.agent.workers) {
		k := w.agent.workers[uid]
		w.violate("INV-22", "%s is deleted but remains in phase %v:\n%v", uid, k.rec().Phase, k.lastPlan)
	}
	for _, c := range w.node.containers {
		w.violate("INV-22", "container %s of %s has leaked", c.ID, c.uid)
	}
	for _, s := range w.node.sandboxes {
		w.violate("INV-22", "sandbox %s of %s has leaked", s.ID, s.UID)
	}
	for uid := range w.disk.pods {
		w.violate("INV-22", "the record of %s has leaked", uid)
	}
}
