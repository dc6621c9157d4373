// Package workload implements Deployments, ReplicaSets, StatefulSets, DaemonSets, Jobs and CronJobs for one node. It is
// pure: [Decide] computes the desired pods from a workload, its existing pods, its stored [State] and the time.
//
// Jobs and CronJobs follow their Kubernetes controllers (job.go, cronjob.go). All other kinds share one reconciler,
// which differs between them only by a strategy (strategy.go). Their pods have stable names, such as web-0 and web-1
// for the Deployment web, so there is no ReplicaSet per revision: updating a pod means returning another version of it
// under the same name. The pod manager then applies that version in place or replaces the pod.
//
// # Revisions
//
// A revision is one version of the pod template, identified by [RevisionOf]. A reconcile works with three:
//
//	declared  what the manifest and the latest restart request ask for
//	current   the last verified revision that reached all pods; initially that of the first pod
//	target    what pods are updated to: the declared revision, or the current one after a rollback
//
// A revision is unverified until some pod has been available with it. An unverified revision that would replace a
// verified current one is on trial: it reaches no more pods than the strategy allows, whatever happens to the other
// pods (INV-32). The first revision of a workload is never on trial, because there is nothing to fall back to.
//
// # Steps of a reconcile
//
// decideReplicas (reconcile.go) runs these steps:
//
//  1. Find the three revisions. A new declared revision starts a rollout (rollout.go).
//  2. Find the available pods, and mark their revisions as verified (rollout.go).
//  3. Record whether the rollout has failed, completed or missed its deadline (failure.go, rollout.go).
//  4. Choose a revision for each missing pod (scale.go).
//  5. Update pods to the target, within the budgets (update.go).
//  6. List the desired pods (scale.go, surge.go).
//  7. Report the status and the events (status.go, events.go).
//
// # Surge
//
// With a maxUnavailable of 0, one extra pod, web-surge, starts with the target. While it is available, the regular
// pods are updated one at a time, and then it is removed. If it cannot run next to them, because of a host port for
// example, the rollout continues without it as if maxUnavailable were 1 ([Rollout.InPlace]).
//
// # Failure and rollback
//
// A revision on trial fails if a container keeps crashing or the progress deadline passes ([Rollout.Failed]). Failure
// only stops the rollout: no further pod is updated, and missing pods start with the current revision. The rollout
// resumes if a pod becomes available after all. With the Recreate strategy, a revision never fails.
//
// A rollback makes the current revision the target again ([Rollout.FailedPod]), until another revision is declared.
// It happens at the progress deadline, never at a crash, and only if all of these hold:
//
//   - The strategy allows no unavailable pod, so the user did not accept the downtime.
//   - A regular pod has an unverified revision. A failing surge pod takes nothing down.
//   - The target is on trial, and its template differs from the current one.
//
// Only Deployments, and DaemonSets with maxSurge, have a progress deadline.
package workload
