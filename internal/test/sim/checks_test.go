package sim

import (
	"bytes"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// terminationBound is how long termination may exceed the grace period if the runtime is responsive.
const terminationBound = 15 * time.Second

// check verifies the invariants that must hold after every event.
func (t *oracle) check() {
	if !t.dirty {
		return
	}
	t.dirty = false
	type containerKey struct{ uid, name string }
	runs := map[containerKey]*container{}
	for _, c := range t.w.node.containers {
		if !c.alive || c.createdExternally {
			continue
		}
		k := containerKey{string(c.uid), c.Name}
		// A hung start may complete after the agent took another client's container for the newest instance.
		if other := runs[k]; other != nil && !t.pods[c.uid].hasExternalContainers {
			t.w.violate("INV-1", "%s and %s, both %s of %s, run at the same time", other.ID, c.ID, c.Name, c.uid)
		}
		runs[k] = c
		if p := t.pods[c.uid]; p.terminalPhase != "" {
			t.w.violate("INV-2", "%s of %s runs although the pod is %s", c.ID, c.uid, p.terminalPhase)
		}
	}
}

// onStopRequest records a stop request that a worker accepted, and schedules a check for the end of its grace period
// (INV-5).
func (t *oracle) onStopRequest(k *worker, req pod.StopRequest) {
	grace := pod.GracePeriod(k.pod())
	if req.GraceSeconds != nil {
		grace = *req.GraceSeconds
	}
	grace = max(grace, 1)
	t.enforceGracePeriod(k, grace, req.GraceSeconds != nil)
}

func (t *oracle) enforceGracePeriod(k *worker, grace int64, explicit bool) {
	p := t.pod(k.uid)
	deadline := t.w.now + time.Duration(grace)*time.Second
	switch {
	case p.stop == nil:
		p.stop = &stopRequest{requestedAt: t.w.now, deadline: deadline}
	case explicit && deadline < p.stop.deadline:
		p.stop.deadline = deadline
	default:
		return
	}
	t.expectStopDeadline(p)
}

// checkGraceBegins checks that the deadline of a termination moves later only with the first plan or after a fault, and by no more
// than the grace period (INV-5). scriptedScenario.outageBeforeStop and interruptedPreStop check that it does move.
func (t *oracle) checkGraceBegins(p *podOracle, stop *pod.Stop) {
	if stop == nil || p.stop == nil || stop.GracePending {
		return
	}
	left := stop.Deadline.Until(t.w.timestamp())
	if deadline := t.w.now + left; left > 0 && deadline > p.stop.deadline {
		if p.stop.begun && p.faultsUntil < p.stop.requestedAt {
			t.w.violate("INV-5", "the deadline of %s moved by %v without any fault", p.uid, deadline-p.stop.deadline)
		}
		if left > time.Duration(stop.GraceSeconds)*time.Second {
			t.w.violate("INV-5", "%s has %v left of a grace period of %d s", p.uid, left, stop.GraceSeconds)
		}
		p.stop.deadline = deadline
		t.expectStopDeadline(p)
	}
	p.stop.begun = true
}

// expectStopDeadline checks that no container outlives the current deadline of a termination (INV-5).
func (t *oracle) expectStopDeadline(p *podOracle) {
	requestedAt := t.w.now
	t.w.at(p.stop.deadline+terminationBound, func() {
		if p.faultsUntil >= requestedAt || p.stop == nil || p.stop.deadline+terminationBound > t.w.now {
			return
		}
		for _, c := range t.runningContainers(p.uid) {
			t.w.violate("INV-5", "%s of %s still runs %v after its grace period, without any fault",
				c.ID, p.uid, terminationBound)
		}
	})
}

// checkPlan checks a plan against its input.
func (t *oracle) checkPlan(k *worker, in plan.Input, next plan.Plan) {
	t.steps++
	p := t.pod(k.uid)
	p.pod = in.Pod
	if stop := in.Record.Stop; stop != nil {
		if p.grace > 0 && stop.GraceSeconds > p.grace {
			t.w.violate("INV-5", "the grace period of %s grew from %d s to %d s", k.uid, p.grace, stop.GraceSeconds)
		}
		p.grace = stop.GraceSeconds
	}
	if t.steps%8 == 0 {
		before := encode(in.Record)
		if again := plan.Compute(in); !reflect.DeepEqual(again, next) {
			t.w.violate("determinism", "equal input gives two plans for %s:\n%v%v", k.uid, next, again)
		}
		if !bytes.Equal(before, encode(in.Record)) {
			t.w.violate("determinism", "planning for %s changed its input", k.uid)
		}
	}
	if next.InspectFirst {
		return
	}
	t.recordObservation(k.uid, in.Observed)
	visitContainers(&in.Pod.Spec, func(c *corev1.Container, image *string) {
		now := backoffKey(c, *image)
		if old, ok := p.backoffKeys[c.Name]; ok && old != now {
			p.specChangedAt[c.Name] = t.w.now
		}
		p.backoffKeys[c.Name] = now
	})
	if in.Observed.TakenAt.Before(in.ActedAt) {
		t.w.violate("INV-13", "a plan for %s used a status older than the last batch", k.uid)
	}
	t.checkTransitions(k, p, in.Record, next.Record)
	t.checkGraceBegins(p, next.Record.Stop)
	t.forgetRemovedContainers(k, p, in.Record, next.Record)
	t.checkInitialized(k, p, in, next.Record)
}

// checkTransitions checks a plan's changes to the pod record.
func (t *oracle) checkTransitions(k *worker, p *podOracle, before, after pod.Record) {
	if after.Phase < before.Phase {
		t.w.violate("phase", "%s went back from %v to %v", k.uid, before.Phase, after.Phase)
	}
	if before.Outcome != nil && !reflect.DeepEqual(before.Outcome, after.Outcome) {
		t.w.violate("INV-2", "the outcome of %s changed from %+v to %+v", k.uid, before.Outcome, after.Outcome)
	}
	if before.Stop == nil && after.Stop != nil {
		t.checkCompletion(p, after)
		t.enforceGracePeriod(k, pod.GracePeriod(k.pod()), false)
	}
	if before.Stop != nil && after.Stop != nil && after.Stop.GraceSeconds > before.Stop.GraceSeconds {
		t.w.violate("INV-5", "the grace period of %s grew", k.uid)
	}
	if r := after.RestartAll; r != nil && before.RestartAll == nil {
		t.checkRestartAll(p, r)
	}
	for name, cr := range after.Containers {
		if cr.Attempts < before.Containers[name].Attempts {
			t.w.violate("INV-11", "the attempt count of %s of %s decreased", name, k.uid)
		}
		if cr.Replacing == "" {
			continue
		}
		for _, r := range p.runs {
			if r.c.ID == cr.Replacing {
				r.replaced.seenByGeneration = t.w.agentGeneration
			}
		}
	}
}

// checkCompletion checks that a pod that terminates without a stop request has completed, failed or exceeded its deadline.
func (t *oracle) checkCompletion(p *podOracle, rec pod.Record) {
	if rec.Outcome != nil && rec.Outcome.Reason == "DeadlineExceeded" {
		t.checkActiveDeadline(p)
		return
	}
	if p.hasExternalContainers {
		return // exits of containers that another runtime client created count as well
	}
	for i := range p.pod.Spec.InitContainers {
		c := &p.pod.Spec.InitContainers[i]
		runs := p.runsOf(c.Name)
		if n := len(runs); n > 0 && !pod.IsSidecar(c) && runs[n-1].exited && runs[n-1].code != 0 && !pod.ShouldRestart(&p.pod.Spec, c, runs[n-1].code) {
			return // it failed permanently
		}
		if cr := rec.Containers[c.Name]; cr.Exit != nil && cr.Exit.ExitCode != 0 && !pod.IsSidecar(c) && !pod.ShouldRestart(&p.pod.Spec, c, 137) {
			return // a lost container counts as failed
		}
	}
	for i := range p.pod.Spec.Containers {
		c := &p.pod.Spec.Containers[i]
		runs := p.runsOf(c.Name)
		switch {
		case p.startRejected[c.Name]:
		case len(runs) == 0:
			t.w.violate("completion", "%s terminates although %s never ran", p.uid, c.Name)
		case runs[len(runs)-1].superseded && !p.hasExternalContainers:
			t.w.violate("completion", "%s terminates although %s was stopped to be replaced", p.uid, c.Name)
		case !runs[len(runs)-1].exited:
			t.w.violate("completion", "%s terminates although %s is running", p.uid, c.Name)
		case pod.RestartPolicy(&p.pod.Spec, c) == corev1.RestartPolicyAlways && len(c.RestartPolicyRules) == 0:
			t.w.violate("completion", "%s terminates although %s has restart policy Always", p.uid, c.Name)
		}
	}
}

// checkActiveDeadline checks that a pod that failed with DeadlineExceeded has really exceeded its deadline (INV-28).
func (t *oracle) checkActiveDeadline(p *podOracle) {
	limit := p.pod.Spec.ActiveDeadlineSeconds
	if limit == nil {
		t.w.violate("INV-28", "%s failed with DeadlineExceeded but has no deadline", p.uid)
	}
	age := t.w.now - p.firstSyncAt
	if len(t.w.clockSteps) > 0 && t.w.boots > 1 || p.recordLost {
		return // the agent cannot know the age: the record was lost, or the wall clock stepped across boots
	}
	if age < time.Duration(*limit)*time.Second-2*time.Second {
		t.w.violate("INV-28", "%s exceeded its deadline of %d s after %v", p.uid, *limit, age)
	}
}

// checkRestartAll checks that an exit triggers RestartAllContainers at most once.
func (t *oracle) checkRestartAll(p *podOracle, r *pod.RestartAll) {
	if round, again := p.restartAllTriggers[r.TriggerID]; again {
		for _, run := range p.runs {
			if run.restartAllRound > round {
				t.w.violate("restart all", "the exit of %s restarts all containers of %s a second time", r.TriggerID, p.uid)
			}
		}
	}
	p.restartAllTriggers[r.TriggerID] = p.restartAllRound
	p.restartAllRound++
}

// checkInitialized checks INV-8 when a pod becomes initialized.
func (t *oracle) checkInitialized(k *worker, p *podOracle, in plan.Input, after pod.Record) {
	now := after.Initialized
	// After RestartAllContainers, one plan may reset and complete initialization. A terminating pod abandons the
	// restart.
	again := after.RestartAll == nil && after.Phase == pod.PhaseSyncing && p.initializedRound[now.SandboxID] < p.restartAllRound
	if now == in.Record.Initialized && !again || now.SandboxID == "" {
		return
	}
	p.initializedRound[now.SandboxID] = p.restartAllRound
	for _, c := range in.Observed.Containers {
		if c.SandboxID == now.SandboxID && pod.KindOf(&in.Pod.Spec, c.Name) == pod.KindNormal {
			return // it was initialized earlier, and that record was lost
		}
	}
	for i := range in.Pod.Spec.InitContainers {
		c := &in.Pod.Spec.InitContainers[i]
		if pod.IsSidecar(c) {
			t.checkSidecarRunning(k, p, c, now.SandboxID, "initialization completes")
		} else {
			t.checkInitSucceeded(p, c, now.SandboxID, "initialization completes")
		}
	}
}

func (t *oracle) checkInitSucceeded(p *podOracle, c *corev1.Container, sandbox, what string) {
	for _, r := range p.runsOf(c.Name) {
		if r.c.SandboxID == sandbox && r.restartAllRound == p.restartAllRound && r.exited && r.code == 0 {
			return
		}
	}
	t.w.violate("INV-8", "%s in %s of %s, and init container %s has not succeeded", what, sandbox, p.uid, c.Name)
}

func (t *oracle) checkSidecarRunning(k *worker, p *podOracle, c *corev1.Container, sandbox, what string) {
	inst, seen := k.input.Observed.LatestIn(sandbox, c.Name)
	if !seen || inst.State != pod.StateRunning {
		t.w.violate("INV-8", "%s in %s of %s, and sidecar %s is not running", what, sandbox, p.uid, c.Name)
	}
	for _, r := range p.runsOf(c.Name) {
		if r.c.ID == inst.ID && c.StartupProbe != nil && !r.startupPassed {
			t.w.violate("INV-8", "%s in %s of %s, and sidecar %s has not passed its startup probe", what, sandbox, p.uid, c.Name)
		}
	}
}

// checkPodStatus checks a published status against what really ran.
func (t *oracle) checkPodStatus(k *worker, st *corev1.PodStatus) {
	p := t.pod(k.uid)
	if p.terminalPhase != "" && st.Phase != p.terminalPhase {
		t.w.violate("INV-2", "%s changed from terminal phase %s to %s", k.uid, p.terminalPhase, st.Phase)
	}
	if status.Terminal(st.Phase) {
		for _, c := range t.runningContainers(k.uid) {
			if c.createdExternally {
				continue
			}
			t.w.violate("INV-2", "%s is %s while %s runs", k.uid, st.Phase, c.ID)
		}
		p.terminalPhase = st.Phase
	}
	for _, list := range [][]corev1.ContainerStatus{st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses} {
		for i := range list {
			t.checkContainerStatus(k, p, st, &list[i])
		}
	}
	if newest, ok := k.input.Observed.Newest(); ok && newest.Ready && !newest.HostNetwork && !k.pod().Spec.HostNetwork && st.PodIP != newest.IPs[0] {
		t.w.violate("INV-17", "%s reports IP %s, but its newest sandbox has %s", k.uid, st.PodIP, newest.IPs[0])
	}
}

func (t *oracle) checkContainerStatus(k *worker, p *podOracle, st *corev1.PodStatus, s *corev1.ContainerStatus) {
	if s.RestartCount < p.restartCounts[s.Name] {
		t.w.violate("INV-11", "the restart count of %s of %s fell from %d to %d", s.Name, p.uid, p.restartCounts[s.Name], s.RestartCount)
	}
	p.restartCounts[s.Name] = s.RestartCount
	runs := p.runsOf(s.Name)
	t.checkReadiness(k, p, s)
	for _, terminated := range []*corev1.ContainerStateTerminated{s.State.Terminated, s.LastTerminationState.Terminated} {
		if terminated == nil || terminated.ContainerID == "" {
			continue
		}
		for _, r := range runs {
			if r.c.statusID() != terminated.ContainerID {
				continue
			}
			if !r.exited && terminated.Reason != "ContainerStatusUnknown" {
				t.w.violate("INV-12", "%s of %s is reported as terminated while it runs", r.c.ID, p.uid)
			}
			if r.exited && terminated.ExitCode == 0 && r.c.ExitCode != 0 {
				t.w.violate("INV-12", "%s of %s exited with code %d but is reported as succeeded", r.c.ID, p.uid, r.c.ExitCode)
			}
		}
	}
	if p.hasExternalContainers || st.Phase != corev1.PodSucceeded || pod.KindOf(&p.pod.Spec, s.Name) != pod.KindNormal {
		return
	}
	for _, r := range runs {
		if r.exited && r.c.ExitCode == 0 {
			return
		}
	}
	t.w.violate("INV-12", "%s is Succeeded, but %s never exited with code 0", p.uid, s.Name)
}
