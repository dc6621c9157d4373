// Package sidecarset implements OpenKruise's SidecarSets (apps.kruise.io) for one node: pod matching, injection,
// revisions and rollouts. Names and formats are OpenKruise's. In this package, "set" always means a SidecarSet.
//
// The package is pure, and never starts or stops a container. It changes a pod's [pod.Injection], from which [Inject]
// derives the pod's spec. The pod's worker then swaps the containers whose spec has changed: it pulls the image, stops
// the old container and starts the new one. It also restarts a container that exits, with the usual back-off. Each
// change is stored before the worker sees it, so a restart of the agent changes nothing below. Package apis defaults
// and validates the core Kubernetes types within a set.
//
// # Revisions
//
// Each edit of the injected fields adds a [Revision] to the set's [History]. A pod runs a [pod.SidecarRevision], which
// adds hashes of the sidecars' configuration. The target of a pod is the latest revision with today's hashes. A revision
// is verified once some pod has stayed ready with it.
//
// # One decision
//
// [Decide] runs after each edit, each report of a pod and each timer:
//
//  1. Every injected pod takes one step (pod_step.go): its hot upgrades advance, a failed one is rolled back, and the
//     pod's readiness verifies its revision or misses the progress deadline.
//  2. A failure of the latest revision in one pod stops the rollout for all (failure.go).
//  3. Otherwise the next pods get their target, within maxUnavailable (pick.go, rollout.go). Until the revision is
//     verified, no more than maxUnavailable working pods get it. A pod whose hot upgrade is ready for the handover, or
//     is emptying a slot, gets it only afterwards (rollout_pod.go).
//
// # Hot upgrades
//
// A hot-upgrade sidecar has two containers, called slots. [pod.HotState] names their states, and hot_upgrade.go has all
// transitions. Each state has the prefix Hot in the code. A good upgrade takes this path:
//
//	from                    to                      when
//	Stable                  Starting                the pod gets a revision that changes the sidecar
//	Starting                Ready                   the new slot is ready
//	Ready                   Draining                all new slots have stayed ready for a while
//	Draining                Verifying               the old container is gone
//	Verifying               Stable                  the new container passes its probe alone, and stays ready
//
// The step from Ready to Draining is the handover. Before it, the old slot keeps running whatever happens to the new one:
//
//	Starting*, Failed*      Ready                   the new slot is ready
//	Ready                   StartingAfterTakeover   it is unready again
//	Starting                Failed                  the deadline passes, or the new slot restarts a third time
//	StartingAfterTakeover   FailedAfterTakeover     the same, or both slots are down
//
// The swap from the placeholder is the new slot's first restart, and the count is checked only while the slot is unready.
//
// Failed and FailedAfterTakeover last until an edit, unless the pod is rolled back: with on-failure Rollback, when the
// set no longer manages the pod, or when both slots are down after a takeover. A rollback is an edit to the revision of
// the serving slots, like a revert by the user. It empties the new slot, and then makes sure that the old one serves:
//
//	Starting, Failed        Reverting               an edit asks for the old revision
//	Starting, Failed        RevertingAfterTakeover  the same, but the old slot has restarted
//	*AfterTakeover          RevertingAfterTakeover  an edit asks for the old revision
//	RevertingAfterTakeover  ProbingOld              the old slot has a network probe, and is ready
//	RevertingAfterTakeover  Reverting               otherwise: restart it
//	ProbingOld              Stable                  it passes
//	ProbingOld              RestartingOld           it fails: restart it
//	Reverting               Stable                  both slots have their final containers
//	RestartingOld           Stable                  likewise
//
// After the handover, a failure is an outage, so it is always rolled back. The previous revision starts in the new slot:
//
//	Draining, Verifying     Restoring               the new container crashes or fails its probe
//	Verifying               Restoring               the deadline passes
//	Restoring               Stable                  both slots have their final containers
//
// DrainingWithoutFallback is Draining as earlier releases stored it, and leads to Stable without a check. In every
// state, an edit to a third revision starts that in the standby slot; see onEdit.
//
// A reboot changes no state. All containers start again from their specs, which counts as a restart but not as a crash,
// and the progress deadline begins again. Once the slots are Stable, the upgrade is over: a sidecar that crashes then is
// restarted like any other container.
//
// # Ways back
//
// rollback.go returns a pod to an earlier revision in three cases:
//
//   - A hot upgrade asks for it, as above. All of the set's containers in that pod go back.
//   - With on-failure Rollback, the pod is not ready at the progress deadline and no hot upgrade is in progress.
//   - The pod was created with a revision that has since failed in another pod, and has never been ready.
//
// The pod then counts against maxUnavailable, and is not updated again until its target changes.
package sidecarset
