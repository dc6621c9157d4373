package plan

import "nodelet.dev/nodelet/internal/pod"

// computePodActions is step 1 of SyncPod, in package podworkers, and decides which of its steps 2 to 8 are due. This
// function enforces their order, not SyncPod: it plans only the actions that can run now, so a step that is incomplete
// holds back those that depend on it. Steps 2, 3 and 7 appear twice, for the pod and for its containers.
func (b *builder) computePodActions() {
	sandbox, _ := b.Observed.Newest()
	b.judgeStartsInPlace(sandbox)
	changeReason := b.sandboxChangeReason(sandbox)
	b.checkContainers(changeReason == "" && b.rec.Suspension == nil)

	// Step 2: Kill the pod if it must not run, or if its sandbox must be replaced.
	if b.killPod(sandbox, changeReason) {
		return
	}

	// Steps 3 and 4: Set up the volumes and create the sandbox, in parallel. Containers wait for both.
	if changeReason != "" {
		b.createSandbox()
		return
	}
	b.sandbox = sandbox
	b.rec.Sandbox.Until = pod.Timestamp{}

	// Steps 2 and 3: Kill the containers that must not keep running, and refresh the volumes.
	if all := b.killContainers(); all {
		return
	}

	// Step 7: Resize the sandbox. It is planned before the containers, because they wait while it is too small.
	b.syncPodResize()

	// Step 5: Start ephemeral containers.
	b.syncEphemeralContainers()

	// Step 6: Start the next init container or native sidecar.
	if done := b.syncInitContainers(); done {
		// Steps 7 and 8: Resize or update running containers in place, and start normal containers.
		b.syncNormalContainers()
	}
	b.syncReadinessGate()
}

// Compute returns the next actions for a pod. It is deterministic and does not modify its input.
func Compute(in Input) Plan {
	if in.Observed.TakenAt.IsZero() || in.Observed.TakenAt.Before(in.ActedAt) {
		return Plan{InspectFirst: true, Record: in.Record}
	}
	b := &builder{Input: in, rec: recordObservation(in)}
	b.resumeStops()
	switch b.rec.Phase {
	case pod.PhaseSyncing:
		b.computePodActions()
	case pod.PhaseTerminating:
		b.syncTerminating()
	case pod.PhaseTerminated:
		b.syncTerminated()
	case pod.PhaseFinished:
	}
	b.plan.Record = b.rec
	return b.plan
}

// killPod reports whether the pod as a whole is being stopped.
func (b *builder) killPod(sandbox pod.Sandbox, changeReason string) bool {
	switch {
	case b.rec.Stop != nil:
		b.beginTermination()
	case b.rec.Outcome != nil && b.rec.Suspension == nil:
		b.finishPod() // the suspension that failed the pod has ended before the containers stopped
	case b.rec.Outcome == nil && b.enforceActiveDeadline():
	case b.rec.Suspension != nil:
		b.suspend()
	default:
		return changeReason != "" && b.killForNewSandbox(sandbox, changeReason)
	}
	return true
}

// killContainers handles restart requests and containers that left the spec. It reports whether all containers restart.
func (b *builder) killContainers() (all bool) {
	if b.restartAll() {
		return true
	}
	b.refreshVolumes() // first, so that a restarted container finds the new content
	b.restartOnRequest()
	if b.restartOnChange() { // it has made a new request, which can begin in this sync
		b.restartOnRequest()
	}
	if b.restartReplaces(b.sandbox) {
		return b.killForNewSandbox(b.sandbox, reasonRestart)
	}
	b.killOrphans()
	b.pruneContainerRecords()
	return false
}
