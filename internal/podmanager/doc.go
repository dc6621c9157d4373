// Package podmanager decides which pods a node runs: it admits, updates, suspends and removes them. [Manager] takes an event,
// such as a source update or a worker's report, and returns the effects to apply in order. Package executor applies them, in
// the agent and in the simulator. The whole folder is pure: no goroutine, clock, I/O or logger.
//
// Workloads, rollouts and rollbacks belong to the [Controllers], which read its tables and declare pods as a source does.
//
// # The path of a pod
//
//  1. A source delivers a snapshot of its manifests ([SourceUpdated], sources.go).
//  2. Each pod name has an entry with the desired pod and the instances that exist (podtable.go). [Manager.Reconcile] queues,
//     adopts, updates or deletes the pod of each entry that has changed (desired.go).
//  3. [Manager.Admit] gives a queued pod its sidecars (inject.go), and checks that the node accepts it (queue.go). The effect
//     [Start] then starts its worker (admission.go).
//  4. A running pod is updated in place, by [UpdateWorker], or replaced (update.go), but only once its successor can start
//     (successor.go, startcheck.go). For a bare pod's image swap, its worker pulls first and checks that.
//  5. An update that has to wait is repeated by [Manager.RetryPostponedUpdates], which a rollout step of the controllers calls.
//     That step also requests the missing images with [PullImages].
//
// static.go has the rules for static pods, which exist only when the agent runs as the kubelet. [Preview] predicts step 4 without
// an agent.
//
// # How changes propagate
//
// Pods, the node and suspensions change only through their edit methods, which a test enforces. These update the index of
// pods (podindex.go), record the kind of change, and tell the [Watcher]. One table maps each kind to the steps that must run
// again (agenda.go).
//
// # Packages
//
//   - admission decides which pods and resizes the node accepts.
package podmanager
