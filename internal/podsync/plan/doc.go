// Package plan computes the actions that move a pod towards its desired state. It is pure: it has no goroutines, clock,
// I/O or logger.
//
// [Compute] is the equivalent of the kubelet's computePodActions. It takes the desired pod, its runtime status, the
// stored record and the time. It returns the batch of actions that can run now, the updated record, the time of the
// next sync and the waiting reasons. compute.go lists the steps.
//
// [RequestStop], [ApplyResults] and [ApplyProbeResults] apply a termination request, action results and probe results
// to a record. [Probes] selects the probes to run. Phases only move forward:
//
//	syncing -> terminating -> terminated -> finished
package plan
