package plan

import "nodelet.dev/nodelet/internal/pod"

// sync is the SyncPod pipeline. It plans only the actions that can run now: the worker executes them,
// inspects the pod and calls [Compute] again, so a retry or a restart of the agent needs no special case.
func (b *builder) sync() {
	sandbox, _ := b.Observed.Newest()
	fault := b.sandboxFault(sandbox)

	// 1. Kill the pod if it must not run, or if its sandbox must be replaced.
	if b.killPod(sandbox, fault) {
		return
	}
	// 2. Create the sandbox.
	if fault != "" {
		b.createSandbox()
		return
	}
	b.active, b.rec.Sandbox.Until = sandbox, pod.Timestamp{}

	// 3. Kill the containers that must not keep running.
	if all := b.killContainers(); all {
		return
	}
	b.trackResize()

	// 4. Start ephemeral containers.
	b.ephemeralContainers()

	// 5. Start the next init container or native sidecar.
	if done := b.initContainers(); done {
		// 6. Start normal containers. Those that run get image swaps and resizes in place.
		b.normalContainers()
	}
	b.returnToService()
}

// Compute decides what the pod needs next. Equal input gives an equal plan.
func Compute(in Input) Plan {
	if in.Observed.TakenAt.IsZero() || in.Observed.TakenAt.Before(in.ActedAt) {
		return Plan{InspectFirst: true, Record: in.Record}
	}
	b := &builder{Input: in, rec: recordObservation(in)}
	switch b.rec.Phase {
	case pod.PhaseSyncing:
		b.sync()
	case pod.PhaseTerminating:
		b.terminate()
	case pod.PhaseTerminated:
		b.clean()
	case pod.PhaseFinished:
	}
	b.plan.Record = b.rec
	return b.plan
}

// killPod reports whether the pod as a whole is being stopped.
func (b *builder) killPod(sandbox pod.Sandbox, fault string) bool {
	switch {
	case b.rec.Stop != nil:
		b.beginTermination()
	case b.pastDeadline():
	case b.rec.Suspension != nil:
		b.suspend()
	default:
		return fault != "" && b.killAll(sandbox, fault)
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
	b.orphans()
	b.forget()
	return false
}
