// Package workload implements Deployments, ReplicaSets, StatefulSets, DaemonSets, Jobs and CronJobs for one node. The package is
// pure: [Decide] computes the desired pods from a workload, its existing pods, its stored [State] and the time.
//
// Jobs and CronJobs follow their Kubernetes controllers (job.go, cronjob.go). All other kinds share one reconciler, and differ
// only in their strategy (strategy.go). Their pods have stable names, such as web-0 and web-1 for the Deployment web, so there is
// no ReplicaSet per revision. To update a pod, the reconciler returns another version of the pod under the same name. The pod
// manager then applies that version in place or replaces the pod.
//
// # Revisions
//
// Package revision decides whether a revision works, and whether a pod starts from the desired revision or from the last good
// revision. This package stores the templates of the revisions, each identified by [apps.RevisionOf], and decides how many pods
// are updated at a time. A reconcile works with four revisions, which are fields of the reconciler:
//
//	declared  the desired revision, which the manifest and the latest restart request ask for
//	good      the last good revision, which the pods return to if the desired revision fails
//	current   the last verified revision that reached all pods, or at first the workload's initial revision;
//	          the pods of a paused workload, and the pods below a partition, keep this revision
//	target    the revision that pods are updated to; this is the desired revision, except that it is the good
//	          revision while the desired revision is rolled back, is postponed or waits for a Helm hook
//
// A template is verified once a pod has been available with that template. An unverified template reaches no more pods than the
// strategy allows, whatever happens to the other pods (INV-32).
//
// # Steps of a reconcile
//
// decideReplicas (reconcile.go) runs these steps:
//
//  1. Judge the revisions, and find the target (revisions.go).
//  2. Find the available pods (rollout.go, listeners.go).
//  3. Record whether the rollout has completed or missed its deadline (rollout.go, deadline.go).
//  4. Choose a revision for each missing pod (scale.go).
//  5. Update pods to the target, within the budgets (update.go). Decide whether a claim is copied or restored first (claim_copy.go).
//  6. List the desired pods (scale.go, surge.go).
//  7. Report the status and the events (status.go, events.go).
//
// # Surge
//
// With a maxUnavailable of 0, one extra pod starts with the target. This is the surge pod, named web-surge for the Deployment
// web. While the surge pod is available, the regular pods are updated one at a time. Afterwards the surge pod is removed. If the
// surge pod cannot run next to the regular pods, because of a host port for example, the rollout continues without a surge pod,
// as if maxUnavailable were 1 ([Rollout.InPlace]). So it does if nothing shows when the program has started.
package workload
