// Package workload implements Deployments, ReplicaSets, StatefulSets, DaemonSets, Jobs and CronJobs for one node. Their
// pods have stable names, such as web-0 and web-1 for the Deployment web, so that a template change can be applied in
// place. The package is pure: it computes the desired pods from a workload, its existing pods and the time.
package workload
