// Package podsync holds the types that pod workers share with the rest of the agent.
//
//   - plan computes the actions of SyncPod.
//   - status generates the API status of a pod.
//   - diagnosis explains why a pod does not work.
//   - cache holds the latest status of every pod.
package podsync
