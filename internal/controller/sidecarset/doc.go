// Package sidecarset keeps the revisions of OpenKruise's SidecarSets (apps.kruise.io) and rolls them out on one node. It uses
// OpenKruise's names and formats. In this package, "set" always means a SidecarSet.
//
// The package is pure, and never starts or stops a container. It changes a pod's [pod.Injection], from which package injection
// derives the pod's spec. The pod's worker then swaps each container whose spec has changed: it pulls the image, stops the old
// container and starts the new container. The worker also restarts a container that exits, with the usual back-off. Each change is
// stored before the worker sees it, so everything described below also holds across a restart of the agent.
//
// # Terms
//
//	revision       an entry of the set's [History]. A pod records the revision's name together with the hashes of its sidecars'
//	               configuration ([pod.SidecarRevision])
//	target         the revision that a pod should get: the latest revision, with the current ConfigMap and Secret values
//	verified       a revision is verified once some pod has been available with it, and stays verified until it fails
//	group          the pods of one workload, or the bare Pods of one namespace. A revision passes or fails in each group separately
//	managed        a set manages a pod while the set is declared and selects the pod
//	crash          an exit that the node has not caused, or a kill for lack of memory or by a probe
//	cold upgrade   an update that stops the old container before it starts the new container
//	hot upgrade    an update that starts the new container beside the old container (package hotupgrade)
//
// By default, the progress deadline is 600 seconds and maxUnavailable is 1. The stabilization period is how long the first pod of a
// new revision must stay ready. It lasts 3 to 30 seconds, depending on the node's load.
//
// # One decision
//
// [Decide] runs soon after an edit, after a relevant report from a pod's worker, or when a timer expires. It has three stages:
//
//  1. For each group, package revision decides whether the latest revision works or has failed (judge.go, groups.go).
//  2. Every pod that has the set takes one step (pod_step.go). The step advances the pod's hot upgrades, returns the pod to the last
//     good revision, or records that the pod has become available with its revision.
//  3. Unless the latest revision has failed, the next pods get their target. The number of pods is limited by the set's
//     maxUnavailable, and by how many pods each workload can spare (pick.go, rollout.go).
//
// # Rollbacks
//
// When package revision chooses the good revision for a pod, the pod gets that revision by an ordinary update (rollback.go).
//
// A failed hot upgrade is the only case in which this package starts a rollback itself, because that rollback must happen within
// seconds. All of the set's containers in that pod are then rolled back. The revision counts as failed unless another pod of the
// group has been available with it. A retry of the revision is another hot upgrade.
//
// If a set's new configuration comes with a release of a workload, a pod gets the configuration together with the release. If the
// release is rolled back, the pod loses the configuration too (release.go).
//
// # Details
//
//   - Pods that an earlier revision broke count toward maxUnavailable.
//   - If a pod was created with a failed revision and cannot be rolled back in place, the pod is replaced.
//   - A rollback restores the ConfigMap values of the last good revision. A pod that has an older revision keeps its ConfigMap values,
//     and so does a workload's pod whose set was deleted. Secret values are never restored: a container always gets the current values.
//   - A set with on-delete Remove leaves a pod in the same step in which another set is added to the pod. A renamed set is therefore
//     exchanged pod by pod. If only new pods can get the renamed set, running pods keep the old set.
//   - With update-scope Container, an update can add a container to running pods, which OpenKruise does not allow.
package sidecarset
