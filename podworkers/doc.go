// Package podworkers runs one worker per pod, which syncs the pod's containers with its spec. With packages runtime, pleg and probes it
// forms a complete pod engine, and package sidecars injects SidecarSets. The example follows one pod through its life, cmd/miniagent is
// a complete small agent, and docs/embedding.md shows how to depend on the module. Only the names in that agent and on that page are
// stable; the rest of the API can change in any version. [Config] says what works without the nodelet agent.
//
// A sync loop passes desired pods and PLEG events to [Workers], and takes the resulting statuses. Each worker
// coalesces its updates and calls SyncPod (syncpod.go), which differs from the kubelet's in three ways:
//
//   - It does not block. It starts the actions that can run now, and their completion triggers the next sync. Short
//     actions run as one batch, after which the pod is inspected. Pulls, hooks and graceful stops run in the
//     background, so that they delay no other container.
//   - A pure function computes the actions from the spec, the runtime's status and the pod's stored record.
//   - A decision that the runtime cannot report later, such as a deletion or a back-off, is on disk before the worker
//     acts on it, so a restarted agent continues where the previous agent stopped.
//
// A worker has a goroutine only while it has actions, probes or a timer, so a terminated pod needs no goroutine. Stopping
// the workers leaves the pods running.
package podworkers
