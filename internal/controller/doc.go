// Package controller turns workloads and SidecarSets into desired pods. [Manager.Handle] takes an event, such as a source update or
// a worker's report, and passes it through the controllers and the pod manager. It returns the effects to apply, in order. Package
// executor applies them, in the agent and in the simulator. The whole folder is pure: no goroutine, clock, I/O or logger.
//
// # The controllers and the pod manager
//
// The controllers decide which pods should exist, and what they start from. The pod manager admits, updates and removes those pods.
// The two are separate packages, but they are coupled closely, and run on one goroutine within one call of Handle:
//
//   - The controllers read the pod manager's tables of pods and sources directly (pod_view.go), and change them through its methods.
//   - The pod manager calls back into the controllers in the middle of its own steps, through [podmanager.Controllers]. It reports
//     each change, and asks for the sidecars and the directives of a pod.
//
// # One decision
//
//  1. The pod manager reports what has changed. A table in changes.go says which of the following steps each change makes due.
//  2. Each workload whose inputs have changed generates its pods (planner.go), and the pod manager reconciles those pods.
//  3. On a Tick, each SidecarSet takes a step of its rollout (rollout.go, sidecars_rollout.go). A new pod gets its sidecars
//     when it is admitted (sidecars_inject.go).
//  4. A pod that must start from a stored revision gets directives for the images and ConfigMaps of that revision (directives.go).
//  5. A pod whose claim is copied before a release, or restored with a rollback, waits for admission meanwhile (claim_copies.go,
//     claim_guards.go).
//
// # Packages
//
//   - containerstate describes a container to package revision.
//   - hotupgrade is the state machine of a sidecar's two slots.
//   - minready decides when a pod has stayed ready for long enough to count as available.
//   - references finds the edits that break a working reference, for the sources and for apply.
//   - release numbers the releases of each application, and decides which of their objects are in force.
//   - repair recognizes an edit that replaces a server with a container that only waits.
//   - revision judges revisions, and chooses the revision that a pod starts from.
//   - sidecarset keeps the revisions of a SidecarSet, and decides the steps of its rollout.
//   - tags decides which build of a followed image tag is declared.
//   - workload expands Deployments, Jobs and the other workloads into pods, and decides the steps of their rollouts.
package controller
