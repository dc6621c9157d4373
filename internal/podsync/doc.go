// Package podsync is the pure part of a pod worker. [Syncer.Receive] takes events, and [Syncer.Next] returns the
// effects to apply in order. A Syncer tracks what is in flight: one wave of actions, background actions and
// writes. Package podworkers applies the effects to the runtime, and the simulator to a model of it.
//
//   - plan is the SyncPod pipeline: it decides the next actions.
//   - status computes the PodStatus.
//   - cache holds the latest status of every pod.
package podsync
