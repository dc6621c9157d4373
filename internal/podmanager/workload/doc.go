// Package workload decides which pods the workloads of Kubernetes have on one node: Deployments,
// ReplicaSets, StatefulSets, DaemonSets, Jobs and CronJobs. Their pods have steady names, web-0 and
// web-1 for a Deployment web, so that a changed template reaches a pod in place where that is
// possible. It is pure: what is wanted, the pods that are there and the time go in, the pods that
// are wanted now come out.
package workload
