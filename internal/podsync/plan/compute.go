package plan

import "nodelet.dev/nodelet/internal/pod"

// computePodActions is step 1 of SyncPod, in package podworkers. It plans only the actions that can run now: a stage
// that is incomplete holds back the later ones.
func (b *builder) computePodActions() {
	sandbox, _ := b.Observed.Newest()
	changeReason := b.sandboxChangeReason(sandbox)

	// Kill the pod if it must not run, or if its sandbox must be replaced.
	if b.killPod(sandbox, changeReason) {
		return
	}
	// Create the sandbox.
	if changeReason != "" {
		b.createSandbox()
		return
	}
	b.sandbox, b.rec.Sandbox.Until = sandbox, pod.Timestamp{}

	// Kill the containers that must not keep running.
	if all := b.killContainers(); all {
		return
	}
	b.syncPodResize()

	// Start ephemeral containers.
	b.syncEphemeralContainers()

	// Start the next init container or native sidecar.
	if done := b.syncInitContainers(); done {
		// Start normal containers, and update or resize running ones in place.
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
	case b.enforceActiveDeadline():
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
	if b.restartOnChange() {
		b.restartOnRequest()
	}
	b.killOrphans()
	b.pruneContainerRecords()
	return false
}
