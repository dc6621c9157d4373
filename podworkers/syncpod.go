package podworkers

import (
	"context"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// SyncPod moves the pod towards its desired state. Each step queues only the actions that can run now, and their completion
// triggers the next sync. A new pod thus takes separate syncs to create its sandbox, to create its containers and to start
// them. Neither a retry nor a restart of the agent is a special case.
//
// Unlike in the kubelet, steps 2 to 8 do not wait for each other: they only queue actions, which step 9 runs
// together. The planner decides which steps are due, and starts a container only after its sandbox and volumes exist and
// its previous instance has stopped. To change what waits for what, edit internal/podsync/plan/compute.go, which has the
// same step numbers. Only the container starts of one sync run in sequence, in the order in which they were queued.
func (w *podWorker) SyncPod(ctx context.Context) {
	// Step 1: Compute the sandbox and container changes, and publish the status that they are based on.
	actions := w.computePodActions()
	w.updateStatus(actions.Plan)
	s := w.newPodSync()

	// Step 2: Kill the containers that must not keep running. Kill the sandbox too if the pod terminates or needs a new sandbox.
	s.killContainers(actions.containersToKill)
	s.killSandboxes(actions.sandboxesToKill)

	// Step 3: Set up, refresh or tear down the volumes.
	s.syncVolumes(actions.volumes)

	// Step 4: Create the sandbox.
	s.createSandbox(actions.sandboxToCreate)

	// Step 5: Start ephemeral containers.
	s.startContainers(actions.ephemeralContainersToStart)

	// Step 6: Start the next init container or native sidecar.
	s.startContainers(actions.initContainersToStart)

	// Step 7: Resize the sandbox and running containers in place.
	s.resize(actions.resizes)

	// Step 8: Start normal containers. An in-place image update is a kill in step 2 and a start here.
	s.startContainers(actions.containersToStart)

	// Step 9: Store the decisions, run the queued actions, and inspect the pod.
	w.execute(ctx, actions.Plan, s)
}

// podActions is a plan, with its actions grouped by the steps of SyncPod.
type podActions struct {
	plan.Plan
	containersToKill           []Action
	sandboxesToKill            []Action
	volumes                    []Action
	sandboxToCreate            *Action
	ephemeralContainersToStart []Action
	initContainersToStart      []Action
	resizes                    []Action
	containersToStart          []Action
}

// computePodActions calls the planner and keeps the pod state that it returns. If the cached status predates the last
// action, the plan only requests a fresh status.
func (w *podWorker) computePodActions() podActions {
	w.rollBackUnpersistedKillDecisions()
	actions := podActions{Plan: w.config.Plan(plan.Input{
		Pod: w.pod, Observed: w.cache.get(), ActedAt: w.cache.staleBefore, Record: w.podState,
		Now: w.now, Limits: w.config.Limits(), Uses: w.configHashes(), RequiredSpec: w.requiredSpec,
		AfterOutage: w.cache.afterOutage, FirstPlan: !w.cache.hasPlanned,
	})}
	if !actions.InspectFirst {
		w.cache.afterOutage, w.cache.hasPlanned = false, true
	}
	w.podState = actions.Record
	batch := actions.Wave // the short actions that run together now
	for _, a := range slices.Concat(actions.Background, batch) {
		switch a.Op {
		case plan.OpCheckData, plan.OpPreStop, plan.OpStopContainer, plan.OpKillContainer, plan.OpRemoveContainer:
			actions.containersToKill = append(actions.containersToKill, a)
		case plan.OpStopSandbox, plan.OpKillShim, plan.OpRemoveSandbox:
			actions.sandboxesToKill = append(actions.sandboxesToKill, a)
		case plan.OpSetUpVolumes, plan.OpRefreshVolumes, plan.OpTearDownVolumes:
			actions.volumes = append(actions.volumes, a)
		case plan.OpCreateSandbox:
			actions.sandboxToCreate = &a
		case plan.OpResizeSandbox, plan.OpResizeContainer:
			actions.resizes = append(actions.resizes, a)
		case plan.OpPullImage, plan.OpCreateContainer, plan.OpStartContainer, plan.OpPostStart:
			switch pod.KindOf(&w.pod.Spec, a.Container) {
			case pod.KindEphemeral:
				actions.ephemeralContainersToStart = append(actions.ephemeralContainersToStart, a)
			case pod.KindInit, pod.KindSidecar:
				actions.initContainersToStart = append(actions.initContainersToStart, a)
			default:
				actions.containersToStart = append(actions.containersToStart, a)
			}
		default:
			panic("unknown operation " + a.Op.String())
		}
	}
	return actions
}

// configHashes hashes the ConfigMap and Secret values of each container that restarts when those values change. The planner
// compares each hash with the hash that the container was created with.
func (w *podWorker) configHashes() map[string]string {
	names := pod.RestartsOnChange(w.pod)
	if w.config.Uses == nil || len(names) == 0 {
		return nil
	}
	hashes := map[string]string{}
	for _, name := range names {
		if hash, managedByRollout := pod.RolloutConfigHash(w.pod, name); managedByRollout && hash != w.config.Uses(w.pod, name, "") {
			continue // the rollout has not reached this pod
		}
		latest, _ := w.cache.status.LatestIn("", name)
		hashes[name] = w.config.Uses(w.pod, name, latest.Uses)
	}
	return hashes
}

// execute starts the queued actions. If there is no batch to run, it schedules the next sync.
func (w *podWorker) execute(ctx context.Context, p plan.Plan, s *podSync) {
	w.resyncAt = time.Time{}
	if !p.InspectFirst {
		w.syncBackground(ctx, s.background)
	}
	w.syncHostPorts()
	if w.podState.Phase == pod.PhaseFinished {
		return
	}
	w.backOffRepeatedBatch(p)
	if w.shouldStartBatch(p) {
		w.startBatch(ctx, p, s)
		return
	}
	w.savePodState()
	w.scheduleResync(p.WakeAt)
}
